/**
 * Combines the rows that a worker's shards add to one table into at most one insert a second. Each insert creates a
 * data part that ClickHouse must merge, and ClickHouse refuses inserts if parts are created faster than it merges them.
 */

import { second } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'

const insertIntervalMs = 1 * second

export class InsertQueue {
  readonly #clock: Clock
  readonly #insert: (parts: readonly Uint8Array[]) => Promise<unknown>
  /** The rows of the next insert. Their size is bounded because each shard waits for its insert before adding more. */
  #next: { parts: Uint8Array[]; done: Promise<void> } | undefined
  #previous: Promise<unknown> = Promise.resolve()
  #dueAtMs = 0

  constructor(clock: Clock, insert: (parts: readonly Uint8Array[]) => Promise<unknown>) {
    this.#clock = clock
    this.#insert = insert
  }

  /** Queues rows for the next insert, and resolves or rejects when that insert does. */
  add(rows: Uint8Array): Promise<void> {
    if (this.#next === undefined) {
      const parts: Uint8Array[] = []
      this.#next = { parts, done: this.#previous.then(() => this.#send(parts)) }
      this.#previous = this.#next.done.catch(() => {})
    }
    this.#next.parts.push(rows)
    return this.#next.done
  }

  async #send(parts: readonly Uint8Array[]): Promise<void> {
    const waitMs = this.#dueAtMs - this.#clock.monotonic()
    if (waitMs > 0) await this.#clock.sleep(waitMs)
    this.#next = undefined
    this.#dueAtMs = this.#clock.monotonic() + insertIntervalMs
    await this.#insert(parts)
  }
}
