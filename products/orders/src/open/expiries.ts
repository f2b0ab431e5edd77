/**
 * A binary min-heap of open orders by expiry time. Each order's row stores its heap position, so a cancel can remove it
 * without a search.
 */

import { IntegerList } from '@orbitkv/records'
import { expiryOf } from '../format/record.ts'
import { link, type Rows, recordOf } from './rows.ts'

export class Expiries {
  readonly #rows: Rows
  /** The rows in heap order. Index 0 is unused, and the root is at index 1. */
  readonly #heap = new IntegerList()

  constructor(rows: Rows) {
    this.#rows = rows
    this.#heap.push(0)
  }

  /** Returns up to `countMax` of the rows whose time has passed, earliest first. */
  due(nowMs: number, countMax: number): readonly number[] {
    const heap = this.#heap.items
    const rows: number[] = []
    while (rows.length < countMax && this.#heap.length > 1 && this.#timeOf(heap[1]!) <= nowMs) {
      rows.push(heap[1]!)
      this.remove(heap[1]!)
    }
    for (const row of rows) this.add(row)
    return rows
  }

  /** Returns all the rows whose time has passed, in no order. */
  allDue(nowMs: number): number[] {
    const { items: heap, length } = this.#heap
    const rows: number[] = []
    const positions = [1]
    for (const position of positions) {
      if (position >= length || this.#timeOf(heap[position]!) > nowMs) continue
      rows.push(heap[position]!)
      positions.push(2 * position, 2 * position + 1)
    }
    return rows
  }

  isDue(row: number, nowMs: number): boolean {
    return this.#timeOf(row) !== 0 && this.#timeOf(row) <= nowMs
  }

  /** Adds a row that may have been removed while its order stayed open. */
  resume(row: number): void {
    if (this.#rows.words[row + link.expiry] === 0) this.add(row)
  }

  add(row: number): void {
    if (this.#timeOf(row) === 0) this.#rows.words[row + link.expiry] = 0
    else this.#settle(row, this.#heap.push(row))
  }

  remove(row: number): void {
    const position = this.#rows.words[row + link.expiry]!
    if (position === 0) return
    const last = this.#heap.pop()!
    if (last !== row) this.#settle(last, position)
    this.#rows.words[row + link.expiry] = 0
  }

  #timeOf(row: number): number {
    return expiryOf(this.#rows.view, recordOf(row))
  }

  /** Sifts a row up or down from a vacant heap position. */
  #settle(row: number, position: number): void {
    const { items: heap, length } = this.#heap
    const time = this.#timeOf(row)
    for (; position > 1 && this.#timeOf(heap[position >> 1]!) > time; position >>= 1)
      this.#put(heap[position >> 1]!, position)
    for (let child = 2 * position; child < length; child = 2 * position) {
      if (child + 1 < length && this.#timeOf(heap[child + 1]!) < this.#timeOf(heap[child]!)) child++
      if (this.#timeOf(heap[child]!) >= time) break
      this.#put(heap[child]!, position)
      position = child
    }
    this.#put(row, position)
  }

  #put(row: number, position: number): void {
    this.#heap.items[position] = row
    this.#rows.words[row + link.expiry] = position
  }
}
