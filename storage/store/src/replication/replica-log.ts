/** `store.log`: the engine's replicated log, kept in step with the store's watches, history and compaction. */

import { assert, hasCode } from '@orbitkv/base'
import {
  type Change,
  type EncodedBatches,
  type Engine,
  type EpochStart,
  type LogReplication,
  type LogSnapshot,
  load,
  type QuotaShare,
} from '@orbitkv/engine'
import type { CommitGate } from '../commit-gate.ts'
import type { Committer } from '../committer.ts'
import type { Compactor } from '../compactor.ts'
import { storeErrors } from '../errors.ts'
import type { History } from '../history.ts'
import type { SpaceGuard } from '../space-guard.ts'
import type { ReplicaLog } from './types.ts'

export interface ReplicaLogOptions {
  readonly engine: Engine
  readonly gate: CommitGate
  readonly committer: Committer
  readonly compactor: Compactor
  readonly space: SpaceGuard
  readonly history: History
  readonly assertOpen: () => void
  readonly syncOnLoop: boolean
}

export class StoreReplicaLog implements ReplicaLog {
  readonly #replication: LogReplication
  readonly #options: ReplicaLogOptions

  constructor(replication: LogReplication, options: ReplicaLogOptions) {
    this.#replication = replication
    this.#options = options
  }

  get head(): number {
    return this.#options.engine.appendedPosition
  }

  get durable(): number {
    return this.#replication.durablePosition
  }

  get committed(): number {
    return this.#options.engine.publishedPosition
  }

  get isDiskFull(): boolean {
    return this.#replication.isDiskFull
  }

  epochs(): readonly EpochStart[] {
    this.#options.assertOpen()
    return this.#replication.epochs()
  }

  startEpoch(epoch: number, first?: Parameters<LogReplication['startEpoch']>[1]): number {
    if (!Number.isSafeInteger(epoch)) {
      throw storeErrors.bad_argument({ name: 'epoch', expected: 'an integer below 2^53', found: String(epoch) })
    }
    return this.#replication.startEpoch(epoch, first)
  }

  read(after: number, bytesMax: number, into?: Uint8Array): EncodedBatches | undefined {
    return this.#replication.read(after, bytesMax, into)
  }

  append(bytes: Uint8Array): void {
    const { gate, compactor, space, assertOpen } = this.#options
    assertOpen()
    assert(gate.role === 'follower', 'only a follower appends batches of another log')
    try {
      compactor.countWrites(this.#replication.append(bytes))
      space.recordWrite(bytes.length)
    } catch (error) {
      if (hasCode(error, 'engine.full') || hasCode(error, 'engine.store_full')) compactor.markFull()
      throw error
    }
  }

  load(bytes: Uint8Array): Promise<void> | undefined {
    const { engine } = this.#options
    if (!engine.mayMiss) return undefined
    let changes: Change[]
    try {
      changes = this.#replication.changesIn(bytes)
    } catch {
      // `append` reports the malformed batch.
      return undefined
    }
    return load(changes.length, (index) => engine.readForWrite(changes[index]))
  }

  sync(): Promise<number> {
    return this.#options.engine.sync()
  }

  trySync(): number | undefined {
    const { engine, syncOnLoop } = this.#options
    return syncOnLoop ? engine.trySync() : undefined
  }

  commit(position: number): void {
    const { engine, committer, history, assertOpen } = this.#options
    if (position <= engine.publishedPosition) return
    assertOpen()
    committer.publish(position)
    history.reload()
  }

  shareQuota(share: QuotaShare): void {
    this.#replication.shareQuota?.(share)
  }

  markCommitted(): void {
    this.#options.assertOpen()
    this.#replication.markCommitted()
  }

  async truncateAfter(position: number): Promise<void> {
    assert(this.#options.gate.role === 'follower', 'only a follower truncates its log')
    await this.#options.engine.truncateAfter(position)
  }

  async exportSnapshot(): Promise<LogSnapshot> {
    const { engine, history } = this.#options
    const pin = history.pin(engine.publishedRevision, 'snapshot', 'replica')
    try {
      const snapshot = await this.#replication.exportSnapshot()
      return { ...snapshot, release: () => snapshot.release().finally(() => pin.release()) }
    } catch (error) {
      pin.release()
      throw error
    }
  }
}
