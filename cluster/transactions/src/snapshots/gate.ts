/**
 * A shard's side of a snapshot of the present. taker.ts describes the protocol.
 *
 *   state    `pause`   `close`   `open`                          its time limit, or a new leader
 *   open     paused    refused   refused                         -
 *   paused   refused   closed    open, and returns nothing       open
 *   closed   refused   refused   open, and returns its revision  open
 *
 * Invariants:
 * 1. A gate closes only when every participant has applied every decision of this shard.
 * 2. `open` returns a revision only if the gate has stayed closed since it noted that revision.
 * 3. A gate exists in memory only, and opens by itself once the limit that `pause` named has passed.
 * 4. An attempt pauses a gate at most once, because the router never repeats a `pause` that may have run.
 */

/// <reference lib="es2024.promise" />

import { assert } from '@orbitkv/base'
import { routingErrors } from '@orbitkv/routing'
import { awaited, type Timer } from '@orbitkv/runtime'
import type { Shard } from '@orbitkv/shard'

/** How long a `look` waits for decisions to be applied. */
export const lookMsMax = 5000

type GateState =
  /** Snapshots delay nothing. */
  | { readonly name: 'open' }
  /** The shard decides no transaction across shards. It still prepares and applies parts, and serves all else. */
  | ({ readonly name: 'paused' } & Visit)
  /** The shard also sends no reply that follows a write after `revision`. */
  | ({ readonly name: 'closed'; readonly revision: number; readonly releaseReplies: () => void } & Visit)

/** One attempt's use of the gate. */
interface Visit {
  readonly id: string
  readonly timer: Timer
  readonly opened: PromiseWithResolvers<void>
}

interface Waiter {
  readonly unapplied: Set<string>
  readonly end: () => void
}

export class SnapshotGate {
  readonly #shard: Shard
  #state: GateState = { name: 'open' }
  /** The decisions of this shard that some participant may not have applied. */
  readonly #unapplied = new Set<string>()
  readonly #waiters = new Set<Waiter>()

  constructor(shard: Shard) {
    this.#shard = shard
  }

  get isOpen(): boolean {
    return this.#state.name === 'open'
  }

  get opened(): Promise<void> | undefined {
    return this.#state.name === 'open' ? undefined : this.#state.opened.promise
  }

  noteDecided(id: string): void {
    assert(this.isOpen, 'a transaction is decided only while the gate is open')
    this.#unapplied.add(id)
  }

  noteApplied(id: string): void {
    this.#unapplied.delete(id)
    for (const { unapplied, end } of this.#waiters) if (unapplied.delete(id) && unapplied.size === 0) end()
  }

  /** Waits until the decisions so far are applied. Returns the shard's revision, or undefined if a later one is not. */
  async look(): Promise<number | undefined> {
    if (this.#unapplied.size > 0 && !(await this.#untilApplied(lookMsMax)))
      throw routingErrors.unavailable({ shard: this.#shard.id })
    this.#shard.signal.throwIfAborted()
    const { owner } = this.#shard.store
    owner.catchUpWithExpiry?.()
    // Later Redis writes must not join the revision.
    owner.endBatch()
    const { revision } = owner
    return this.#unapplied.size === 0 ? revision : undefined
  }

  /** Resolves to true once the shard's decisions are applied. */
  pause(id: string, limitMs: number): boolean | Promise<boolean> {
    if (this.#state.name !== 'open') return false
    const timer = this.#shard.clock.after(limitMs, () => this.#reopen(), awaited)
    this.#state = { name: 'paused', id, timer, opened: Promise.withResolvers() }
    return this.#unapplied.size === 0 || this.#untilApplied(limitMs)
  }

  close(id: string): boolean {
    const state = this.#state
    if (state.name !== 'paused' || state.id !== id) return false
    assert(this.#unapplied.size === 0, 'a gate closes once its decisions are applied')
    const { owner } = this.#shard.store
    const releaseReplies = owner.holdLaterReplies?.()
    if (releaseReplies === undefined) return false
    this.#state = { ...state, name: 'closed', revision: owner.revision, releaseReplies }
    return true
  }

  /** The host sends the reply once the revision has committed, and this replica is known to be the leader still. */
  open(id: string): number | undefined {
    const state = this.#state
    if (state.name === 'open' || state.id !== id) return undefined
    this.#reopen()
    // Reading the newest revision is what makes the host wait for its commit.
    return state.name === 'closed' ? Math.min(state.revision, this.#shard.store.owner.revision) : undefined
  }

  stop(): void {
    this.#reopen()
    for (const { end } of this.#waiters) end()
  }

  #reopen(): void {
    const state = this.#state
    if (state.name === 'open') return
    this.#state = { name: 'open' }
    state.timer.cancel()
    state.opened.resolve()
    if (state.name === 'closed') state.releaseReplies()
  }

  #untilApplied(limitMs: number): Promise<boolean> {
    return new Promise((resolve) => {
      const end = (): void => {
        timer.cancel()
        this.#waiters.delete(waiter)
        resolve(waiter.unapplied.size === 0)
      }
      const timer = this.#shard.clock.after(limitMs, end, awaited)
      const waiter: Waiter = { unapplied: new Set(this.#unapplied), end }
      this.#waiters.add(waiter)
    })
  }
}
