/**
 * Coalesces a worker's inserts into one table, from all shards, to at most one a second. Each insert becomes a part
 * that ClickHouse must merge, and it refuses inserts when parts come faster than that.
 */

import { second } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'

const insertIntervalMs = 1 * second

export class InsertQueue {
  readonly #clock: Clock
  readonly #insert: (parts: readonly Uint8Array[]) => Promise<unknown>
  /** The rows of the next insert. Each shard waits for its rows before it adds more, which bounds their size. */
  #next: { parts: Uint8Array[]; done: Promise<void> } | undefined
  #previous: Promise<unknown> = Promise.resolve()
  #dueAtMs = 0

  constructor(clock: Clock, insert: (parts: readonly Uint8Array[]) => Promise<unknown>) {
    this.#clock = clock
    this.#insert = insert
  }

  /** Resolves or rejects with the insert that carries these rows. */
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
