/**
 * Lets a client send a write before its earlier writes of the same key have ended. The write names them, and the shard
 * refuses it unless it has run them all. The refusal leaves no record, so the client can send the write again.
 *
 * Invariant: a known name stands for writes that are in the log of this leader, behind all that they follow. The names are kept in memory, and a new epoch
 * or a split starts without any. A forgotten name only costs a refusal.
 */

import { kvErrors } from './errors.ts'
import type { Order } from './messages.ts'

const namesMin = 1024

export class RunOrder {
  #recent = new Set<string>()
  #older = new Set<string>()

  /** Whether the writes that `order` follows have run. */
  allows(order: Order | undefined): boolean {
    return order?.after?.every((name) => this.#recent.has(name) || this.#older.has(name)) ?? true
  }

  noteRun(order: Order | undefined): void {
    if (order?.name === undefined) return
    if (this.#recent.size === namesMin) [this.#older, this.#recent] = [this.#recent, new Set()]
    this.#recent.add(order.name)
  }
}

export function outOfOrder(): Error {
  return kvErrors.condition_failed({ index: 'after', found: 0 })
}
