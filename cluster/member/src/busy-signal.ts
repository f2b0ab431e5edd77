/**
 * Speaks for a worker whose event loop is held by a script or a large command, so that it keeps its shards and its
 * membership. Work that does not report, or overruns its time limit, is silent as a failure is.
 */

import type { Clock } from '@orbitkv/runtime'
import type { BusyNotice, Peers } from '@orbitkv/transport'

/** A loop that is held for less needs no excuse. */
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
  /** The latest limit reported since the last tick. A script and the commands that it runs have different ones. */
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

  /** For `ShardHost.onBusy`. */
  report(remainingMs: number): void {
    const { clock, tickMs, peers } = this.#options
    const nowMs = clock.monotonic()
    this.#endsAtMs = Math.max(this.#endsAtMs, nowMs + remainingMs)
    if (nowMs < this.#dueAtMs) return
    this.#dueAtMs = nowMs + tickMs
    this.#hasAnnounced = true
    peers.announceBusy(this.#notice(), this.#endsAtMs - nowMs)
  }

  /** For work without a limit of its own, which is excused until the loop has been held for `limitMs`. */
  reportProgress(limitMs: number): void {
    const remainingMs = this.#tickedAtMs + limitMs - this.#options.clock.monotonic()
    if (remainingMs > 0) this.report(remainingMs)
  }

  #notice(): BusyNotice {
    return { forMs: 2 * this.#options.tickMs, lease: this.#options.lease() }
  }
}
