/**
 * Tells peers that a worker is busy while a script or a large command blocks its event loop, so that the worker keeps
 * its shards and its membership. Work that reports no progress, or exceeds its time limit, looks like a failure to
 * them.
 */

import type { Clock } from '@orbitkv/runtime'
import type { BusyNotice, Peers } from '@orbitkv/transport'

/** Peers are not notified unless the event loop has been blocked for this many ticks. */
const heldTicksMin = 3

export interface BusySignalOptions {
  readonly clock: Clock
  readonly tickMs: number
  readonly peers: Peers
  /** The lease of this node's membership, which its peers renew meanwhile. */
  readonly lease: () => string | undefined
}

export class BusySignal {
  readonly #options: BusySignalOptions
  #tickedAtMs = Number.POSITIVE_INFINITY
  #dueAtMs = Number.POSITIVE_INFINITY
  /** The latest deadline reported since the last tick. A script and its commands report different deadlines. */
  #endsAtMs = 0
  #hasAnnounced = false

  constructor(options: BusySignalOptions) {
    this.#options = options
  }

  /** Whether it has announced work since the last tick. */
  get hasAnnounced(): boolean {
    return this.#hasAnnounced
  }

  tick(): void {
    const { clock, tickMs, peers } = this.#options
    this.#tickedAtMs = clock.monotonic()
    this.#dueAtMs = this.#tickedAtMs + heldTicksMin * tickMs
    this.#endsAtMs = 0
    if (this.#hasAnnounced) peers.endBusy(this.#notice())
    this.#hasAnnounced = false
  }

  /** Reports work that may block the event loop for another `remainingMs`. It serves `ShardHost.onBusy`. */
  report(remainingMs: number): void {
    const { clock, tickMs, peers } = this.#options
    const nowMs = clock.monotonic()
    this.#endsAtMs = Math.max(this.#endsAtMs, nowMs + remainingMs)
    if (nowMs < this.#dueAtMs) return
    this.#dueAtMs = nowMs + tickMs
    this.#hasAnnounced = true
    peers.announceBusy(this.#notice(), this.#endsAtMs - nowMs)
  }

  /** Reports work that has no time limit of its own. Notices stop once the loop has been blocked for `limitMs`. */
  reportProgress(limitMs: number): void {
    const remainingMs = this.#tickedAtMs + limitMs - this.#options.clock.monotonic()
    if (remainingMs > 0) this.report(remainingMs)
  }

  #notice(): BusyNotice {
    return { forMs: 2 * this.#options.tickMs, lease: this.#options.lease() }
  }
}
