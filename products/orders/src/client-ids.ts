/**
 * Finds an order by its user and client order id, whether it is open, finished or archived.
 *
 * It holds only a hash and an id for each order, so it gives candidates, which the caller compares with the order itself.
 * It is the one structure in memory that grows with finished orders: 10 to 20 bytes for each.
 */

import { HashTable } from '@orbitkv/records'
import { field, mix } from './schema.ts'

/** Each table grows by itself, which keeps the pauses short. */
const tableCount = 256
const loadMax = 0.8
/** An entry is the low bits of an id under a set top bit, since zero marks a free slot. */
const idSpan = 2 ** 31
const none: readonly number[] = []

/** Of the user and client order id of the record from `start` to `end`. Part of the format. */
export function clientHashOf(seed: number, view: DataView, start: number, end: number): number {
  let hash = seed
  for (let at = start + field.user.offset; at < end; at += 4) {
    const word = view.getInt32(at, true)
    if (word !== 0) hash = mix(hash + at - start, word)
  }
  return mix(hash, 0)
}

export class ClientIds {
  readonly #tables = Array.from({ length: tableCount }, () => new HashTable(loadMax))
  /** Pairs of a hash and an id. */
  readonly #uncommitted: number[] = []

  /** The ids up to `idMax` that may have this hash. */
  candidates(hash: number, idMax: number): readonly number[] {
    const { slots, mask } = this.#tables[hash >>> 24]!
    let ids = none
    for (let at = (hash << 1) & mask; slots[at + 1] !== 0; at = (at + 2) & mask) {
      if (slots[at] !== hash) continue
      for (let id = slots[at + 1]! + idSpan; id <= idMax; id += idSpan) ids = [...ids, id]
    }
    return ids
  }

  /** For an order that is stored. */
  add(hash: number, id: number): void {
    this.#tables[hash >>> 24]!.add(hash, id | idSpan)
  }

  /** For an order of the current transaction. */
  insert(hash: number, id: number): void {
    this.add(hash, id)
    this.#uncommitted.push(hash, id)
  }

  commit(): void {
    this.#uncommitted.length = 0
  }

  rollback(): void {
    const pairs = this.#uncommitted
    for (let i = 0; i < pairs.length; i += 2) this.#tables[pairs[i]! >>> 24]!.remove(pairs[i]!, pairs[i + 1]! | idSpan)
    this.commit()
  }
}
