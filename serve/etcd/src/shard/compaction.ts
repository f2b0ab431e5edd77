/**
 * Implements the Compact and Defragment RPCs, and automatic compaction.
 *
 * A compaction takes effect for new requests at once. The store drops the history some seconds later, because running
 * watches read the log a moment behind its end and must not be cancelled for that. History that a paged read still
 * needs is kept longer (see `hold`).
 */

import { Loads } from '@orbitkv/engine'
import type { Shard } from '@orbitkv/shard'
import { failures } from '../wire/failures.ts'
import { isOutOfSpace, type State } from './state.ts'

const graceMs = 5000
/** How long a paged read may pin its revision. It exceeds the time after which a stalled client's call is reset. */
const holdMs = 150_000
const samplesPerRetention = 10

interface Sample {
  readonly atMs: number
  readonly revision: number
}

export class Compaction {
  readonly #shard: Shard
  readonly #state: State
  readonly #retentionMs: number
  readonly #samples: Sample[] = []
  /** The compaction that is waiting for `graceMs` to pass before its history is dropped. */
  #pending: Sample | undefined
  #dropped = -1
  readonly #holds = new Map<number, Sample>()
  #nextHold = 0

  constructor(shard: Shard, state: State, retentionMs: number) {
    this.#shard = shard
    this.#state = state
    this.#retentionMs = retentionMs
  }

  /** Keeps a revision readable, for at most `holdMs`. Returns an id to pass to `release`. */
  hold(revision: number): number {
    // The id is unique across leaders, since a listener may present a hold from an earlier leader.
    const hold = this.#shard.epoch * 2 ** 32 + this.#nextHold++
    Loads.stage(() => this.#holds.set(hold, { atMs: this.#shard.clock.monotonic(), revision }))
    return hold
  }

  release(hold: number | undefined): void {
    if (hold !== undefined) Loads.stage(() => this.#holds.delete(hold))
  }

  /**
   * Compacts the history before a revision. This is synchronous unless the store is full, when it returns a promise.
   */
  compact(revision: number): Promise<void> | undefined {
    if (revision <= this.#state.metadata.compactRevision) throw failures.compacted()
    this.#state.assertReadable(revision)
    try {
      this.#state.updateMetadata({ compactRevision: revision })
      return undefined
    } catch (error) {
      if (!isOutOfSpace(error)) throw error
      return this.#compactFullStore(revision)
    }
  }

  /** Compacts a store that has no room even for the compaction's record, by dropping the history first. */
  async #compactFullStore(revision: number): Promise<void> {
    this.#state.hideHistory(revision)
    this.#holds.clear()
    await this.defragment()
    this.#shard.signal.throwIfAborted()
    this.#state.updateMetadata({})
  }

  async defragment(): Promise<void> {
    await this.#dropHistory(this.#state.metadata.compactRevision)
    this.#shard.signal.throwIfAborted()
    await this.#shard.store.compact({ keepHistory: true })
  }

  tick(): void {
    const nowMs = this.#shard.clock.monotonic()
    for (const [hold, { atMs }] of this.#holds) if (nowMs - atMs > holdMs) this.#holds.delete(hold)
    if (this.#retentionMs > 0) this.#compactByAge(nowMs)
    const { compactRevision } = this.#state.metadata
    if (compactRevision <= this.#dropped) return
    this.#pending ??= { atMs: nowMs, revision: compactRevision }
    if (nowMs - this.#pending.atMs < graceMs) return
    this.#dropHistory(this.#pending.revision).catch((error: unknown) => this.#shard.reportError(error))
    this.#pending = undefined
  }

  #compactByAge(nowMs: number): void {
    const samples = this.#samples
    const newest = samples.at(-1)
    if (newest === undefined || nowMs - newest.atMs >= this.#retentionMs / samplesPerRetention) {
      samples.push({ atMs: nowMs, revision: this.#state.revision })
    }
    if (nowMs - samples[0]!.atMs < this.#retentionMs) return
    const { revision } = samples.shift()!
    if (revision <= this.#state.metadata.compactRevision) return
    this.compact(revision)?.catch((error: unknown) => this.#shard.reportError(error))
  }

  async #dropHistory(compactRevision: number): Promise<void> {
    await this.#shard.commit()
    this.#shard.signal.throwIfAborted()
    let revision = compactRevision
    for (const held of this.#holds.values()) revision = Math.min(revision, held.revision)
    // A watch may start at the compaction revision, and its events need the state before it.
    await this.#shard.store.compactTo(this.#state.toStore(revision - 1))
    this.#dropped = Math.max(this.#dropped, revision)
  }
}
