/** The shard's side of the Status, Alarm and HashKV RPCs. */

import { crc32 } from 'node:zlib'
import { TimeSlice } from '@orbitkv/runtime'
import { loadAndRun, type Shard } from '@orbitkv/shard'
import { dataBytesOf } from '@orbitkv/store'
import { allKeys } from '../key-range.ts'
import { failures } from '../wire/failures.ts'
import { KeyValue } from '../wire/kv.ts'
import type { BodyOf, RequestOf } from '../wire/methods.ts'
import { type Alarm, isOutOfSpace, type State } from './state.ts'

/** The etcd version that we report. Kubernetes enables watch progress requests from this version on. */
export const apiVersion = '3.5.13'

export class Maintenance {
  readonly #shard: Shard
  readonly #state: State
  /**
   * Whether the last write that needed space failed for lack of it. This is reported as a NOSPACE alarm, but unlike an
   * alarm raised through the API, it clears when such a write next succeeds.
   */
  #isFull = false

  constructor(shard: Shard, state: State) {
    this.#shard = shard
    this.#state = state
  }

  assertNotCorrupt(): void {
    if (this.#state.metadata.alarms.includes('CORRUPT')) throw failures.corrupt()
  }

  /** Runs a write that needs disk space, and records whether the store was full. Throws while NOSPACE is activated. */
  grow<Result>(write: () => Result): Result {
    if (this.#state.metadata.alarms.includes('NOSPACE')) throw failures.noSpace()
    try {
      const result = write()
      this.#isFull = false
      return result
    } catch (error) {
      if (isOutOfSpace(error)) this.#isFull = true
      throw error
    }
  }

  alarm({ action, alarm }: RequestOf<'alarm'>): BodyOf<'alarm'> {
    const stored = this.#state.metadata.alarms
    const others = stored.filter((name) => name !== alarm)
    let affected = this.#activeAlarms().filter((name) => name === alarm || (alarm === 'NONE' && action === 'GET'))
    if (action === 'ACTIVATE' && (alarm === 'NOSPACE' || alarm === 'CORRUPT')) {
      this.#state.updateMetadata({ alarms: [...others, alarm] })
      affected = [alarm]
    } else if (action === 'DEACTIVATE') {
      if (others.length < stored.length) this.#state.updateMetadata({ alarms: others })
      if (alarm === 'NOSPACE') this.#isFull = false
    }
    return { alarms: affected.map((name) => ({ memberID: this.#state.clusterId, alarm: name })) }
  }

  status(): BodyOf<'status'> {
    const stats = this.#shard.store.stats()
    const { diskBytes, publishedPosition } = stats
    const { clusterId } = this.#state
    return {
      version: apiVersion,
      dbSize: diskBytes,
      dbSizeInUse: Math.min(dataBytesOf(stats), diskBytes),
      leader: clusterId,
      raftIndex: publishedPosition,
      raftAppliedIndex: publishedPosition,
      raftTerm: this.#shard.epoch + 1,
      errors: this.#activeAlarms().map((name) => `memberID:${clusterId} alarm:${name} `),
    }
  }

  /** Computes the CRC-32 of all keys and values at a revision. Yields regularly, so that other requests can run. */
  async hash(requested: number): Promise<BodyOf<'hashKv'>> {
    const state = this.#state
    const revision = requested > 0 ? requested : state.revision
    await this.#shard.commit()
    const slice = new TimeSlice(this.#shard.clock, this)
    let hash = 0
    let key: Uint8Array = allKeys.key
    /** Returns whether more remain. After a miss, it goes on behind the last key that it has hashed. */
    const hashSome = (): boolean => {
      state.assertReadable(revision)
      for (const kv of state.scan({ ...allKeys, key }, { revision, withValues: true })) {
        hash = crc32(KeyValue.encode(kv), hash)
        key = Buffer.concat([kv.key, Buffer.of(0)])
        if (slice.isOver(kv.value.length)) return true
      }
      return false
    }
    do await slice.next()
    while (await loadAndRun(this.#shard, hashSome))
    return { hash, hash_revision: revision, compact_revision: state.metadata.compactRevision }
  }

  #activeAlarms(): Alarm[] {
    const alarms = new Set(this.#state.metadata.alarms)
    if (this.#isFull) alarms.add('NOSPACE')
    if (this.#shard.store.health.status !== 'ok') alarms.add('CORRUPT')
    return [...alarms]
  }
}
