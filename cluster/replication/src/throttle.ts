/** Limits the rate at which a node sends data to new replicas. Shared by all its shards. */

import type { Clock } from '@orbitkv/runtime'

const burstMs = 200

export class Throttle {
  readonly #clock: Clock
  readonly #bytesPerMs: number
  #paidUntilMs = 0

  constructor(clock: Clock, bytesPerSecond: number) {
    this.#clock = clock
    this.#bytesPerMs = bytesPerSecond / 1000
  }

  /** How long to wait before sending more. */
  get delayMs(): number {
    return Math.max(0, this.#paidUntilMs - burstMs - this.#clock.monotonic())
  }

  charge(bytes: number): void {
    this.#paidUntilMs = Math.max(this.#paidUntilMs, this.#clock.monotonic()) + bytes / this.#bytesPerMs
  }
}
