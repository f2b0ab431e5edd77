/**
 * The parent's side of a split's copy (copy.ts). The two replicas may be in different workers, so it answers calls.
 *
 * Invariant: each answer to a split reflects one state of the parent and contains only committed batches. The copy may
 * therefore apply it at any later time, because any freeze that the answer does not mention comes after those batches.
 */

import { hasCode, MiB, minute } from '@orbitkv/base'
import { type LogSnapshot, retryCold } from '@orbitkv/engine'
import { epochAt, replicationErrors } from '@orbitkv/replication'
import type { Clock, Timer } from '@orbitkv/runtime'
import { readOwnership } from '@orbitkv/shard'
import type { ReplicaLog, Store } from '@orbitkv/store'

/** The state of a copy. */
export interface CopyPosition {
  /** The first slot of the new shard. */
  readonly first: number
  readonly head: number
  /** The epoch of the entry at `head`. */
  readonly epoch: number
  readonly committed: number
}

export type CopyStep =
  | { readonly kind: 'wait' | 'snapshot' }
  | {
      readonly kind: 'extend'
      /** Undefined if the copy only needs to be truncated to `limit`. */
      readonly batches: Uint8Array | undefined
      /** The position of the parent's freeze. */
      readonly limit: number | undefined
      readonly parentCommitted: number
    }

export interface SourceProtocol {
  next(copy: CopyPosition): CopyStep | Promise<CopyStep>
  /** Starts a snapshot, replacing any earlier one, and resolves to its size in bytes. */
  begin(): Promise<number>
  /** Returns the snapshot's next chunk, or undefined after the last. */
  chunk(): Promise<Uint8Array | undefined>
  release(): Promise<void>
  /** For a recovery: the next batches after `head`, committed or not, or undefined after the last. */
  rest(copy: Pick<CopyPosition, 'head'>): Uint8Array | undefined | Promise<Uint8Array | undefined>
}

export const sourceMethod = 'copy-source'
export type SourceRequest = readonly [parent: number, method: keyof SourceProtocol, copy?: CopyPosition]

export const chunkBytesMax: number = MiB
const snapshotIdleMsMax = minute

interface Chunk {
  readonly bytes: Uint8Array
  readonly after: number
  readonly last: number
  readonly epoch: number
}

export class SplitSource implements SourceProtocol {
  readonly #shard: number
  readonly #store: () => Store
  readonly #clock: Clock
  /** A chunk that was read from the log but had not committed yet. */
  #chunk: Chunk | undefined
  #export: { readonly snapshot: LogSnapshot; readonly chunks: AsyncIterator<Uint8Array> } | undefined
  #idleTimer: Timer | undefined

  constructor(shard: number, store: () => Store, clock: Clock) {
    this.#shard = shard
    this.#store = store
    this.#clock = clock
  }

  next(copy: CopyPosition): CopyStep | Promise<CopyStep> {
    return retryCold(() => this.#decide(copy))
  }

  #decide(copy: CopyPosition): CopyStep {
    const { log, owner } = this.#store()
    const ownership = readOwnership(owner)
    if (ownership !== undefined && ownership.last < copy.first) return { kind: 'wait' }
    if (hasDiverged(copy, log)) return { kind: 'snapshot' }
    const limit = ownership?.freeze?.position
    const extend = (batches?: Uint8Array): CopyStep => ({
      kind: 'extend',
      batches,
      limit,
      parentCommitted: log.committed,
    })
    if (limit !== undefined && copy.head > limit && copy.committed <= limit) return extend()
    if (copy.head >= Math.min(limit ?? log.committed, log.committed)) return { kind: 'wait' }
    if (copy.head === 0) return { kind: 'snapshot' }
    try {
      const chunk = this.#chunkAfter(copy.head, log)
      // A busy log always has an uncommitted tail, so a chunk is kept until it has committed or been replaced.
      this.#chunk = chunk.last > log.committed ? chunk : undefined
      return this.#chunk === undefined ? extend(chunk.bytes) : { kind: 'wait' }
    } catch (error) {
      if (!hasCode(error, 'engine.compacted')) throw error
      return { kind: 'snapshot' }
    }
  }

  async begin(): Promise<number> {
    await this.release()
    const snapshot = await this.#store().log.exportSnapshot()
    this.#export = { snapshot, chunks: snapshot.chunks[Symbol.asyncIterator]() }
    this.#keepSnapshot()
    return snapshot.bytes
  }

  async chunk(): Promise<Uint8Array | undefined> {
    if (this.#export === undefined) throw replicationErrors.not_ready({ shard: this.#shard })
    this.#keepSnapshot()
    return (await this.#export.chunks.next()).value
  }

  async release(): Promise<void> {
    const held = this.#export
    this.#export = undefined
    this.#idleTimer?.cancel()
    await held?.chunks.return?.()
    await held?.snapshot.release()
  }

  rest({ head }: Pick<CopyPosition, 'head'>): Uint8Array | undefined | Promise<Uint8Array | undefined> {
    return retryCold(() => this.#store().log.read(head, chunkBytesMax)?.bytes)
  }

  #keepSnapshot(): void {
    this.#idleTimer?.cancel()
    // Releasing fails only if the store has closed, which frees the files too.
    this.#idleTimer = this.#clock.after(snapshotIdleMsMax, () => void this.release().catch(() => {}))
  }

  #chunkAfter(after: number, log: ReplicaLog): Chunk {
    const kept = this.#chunk
    if (kept?.after === after && kept.last <= log.head && kept.epoch === epochAt(log.epochs(), kept.last)) return kept
    const { bytes, last } = log.read(after, chunkBytesMax)!
    return { bytes, after, last, epoch: epochAt(log.epochs(), last) }
  }
}

/** Whether the copy has batches that a forced recovery of the parent gave up. It may then be longer than the parent. */
function hasDiverged({ head, epoch }: CopyPosition, log: ReplicaLog): boolean {
  const parentEpoch = epochAt(log.epochs(), Math.min(head, log.committed))
  return head <= log.committed ? parentEpoch !== epoch : parentEpoch > epoch
}
