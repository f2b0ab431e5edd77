/**
 * The start of a new shard on one node: a copy of the parent's local replica that follows its committed log.
 *
 * Invariants: the copy is a prefix of the parent's log; and it passes a freeze only once that attempt has been given up.
 * So a copy that has reported the position of a freeze stays there for as long as that attempt can succeed.
 */

import { hasCode, MiB } from '@orbitkv/base'
import type { SplitRecord } from '@orbitkv/coordination'
import { epochAt, type Replica, type ReplicaContext } from '@orbitkv/replication'
import { readOwnership } from '@orbitkv/shard'
import type { ReplicaLog, Store } from '@orbitkv/store'

const chunkBytesMax = MiB

interface Chunk {
  readonly bytes: Uint8Array
  readonly after: number
  readonly last: number
  readonly epoch: number
}

export class SplitCopy {
  readonly #copy: Replica
  readonly #context: ReplicaContext
  /** Read from the parent, and perhaps not committed there yet. */
  #chunk: Chunk | undefined

  constructor(copy: Replica, context: ReplicaContext) {
    this.#copy = copy
    this.#context = context
  }

  /** Takes one step. False if there is nothing to do for now. */
  async advance(split: SplitRecord, parent: Store): Promise<boolean> {
    const { log } = this.#copy.store
    const ownership = readOwnership(parent.owner)
    if (ownership !== undefined && ownership.last < split.first) return false
    const limit = ownership?.freeze?.position ?? Number.POSITIVE_INFINITY
    if (log.head > limit && log.committed <= limit) return this.#extend(undefined, limit)
    if (log.head >= Math.min(limit, parent.log.committed)) return false
    if (log.head === 0 || epochAt(log.epochs(), log.head) !== epochAt(parent.log.epochs(), log.head))
      return this.#seed(parent.log)
    try {
      const chunk = this.#chunkAfter(log.head, parent.log)
      return chunk.last <= parent.log.committed && (await this.#extend(chunk.bytes, limit))
    } catch (error) {
      if (!hasCode(error, 'engine.compacted')) throw error
      return this.#seed(parent.log)
    }
  }

  /** A busy log always has an uncommitted tail, so a chunk is kept until it has committed or been replaced. */
  #chunkAfter(after: number, parent: ReplicaLog): Chunk {
    const kept = this.#chunk
    if (kept?.after === after && kept.last <= parent.head && kept.epoch === epochAt(parent.epochs(), kept.last))
      return kept
    const { bytes, last } = parent.read(after, chunkBytesMax)!
    this.#chunk = { bytes, after, last, epoch: epochAt(parent.epochs(), last) }
    return this.#chunk
  }

  async #extend(bytes: Uint8Array | undefined, limit: number): Promise<boolean> {
    this.#chunk = undefined
    await this.#copy.extend(bytes, limit)
    return (bytes?.length ?? 0) > chunkBytesMax / 2
  }

  async #seed(parent: ReplicaLog): Promise<boolean> {
    const { throttle, clock, report } = this.#context
    const snapshot = await parent.exportSnapshot()
    async function* throttled(): AsyncGenerator<Uint8Array> {
      for await (const chunk of snapshot.chunks) {
        throttle.charge(chunk.length)
        await clock.sleep(throttle.delayMs)
        yield chunk
      }
    }
    report('info', 'copying the parent shard', { bytes: snapshot.bytes })
    await this.#copy.seed(throttled()).finally(() => snapshot.release())
    return true
  }
}
