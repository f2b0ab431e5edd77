/** The open orders that expire, as a binary heap. Each row knows its position, so that a cancel removes it at once. */

import { expiryOf } from '../record.ts'
import { link, type Rows, recordOf } from './rows.ts'

export class Expiries {
  readonly #rows: Rows
  /** The root is at 1. */
  readonly #heap: number[] = [0]

  constructor(rows: Rows) {
    this.#rows = rows
  }

  /** The row that expires first, if its time has come; otherwise 0. */
  due(nowMs: number): number {
    return this.#heap.length > 1 && this.#timeOf(this.#heap[1]!) <= nowMs ? this.#heap[1]! : 0
  }

  add(row: number): void {
    if (this.#timeOf(row) === 0) this.#rows.words[row + link.expiry] = 0
    else this.#settle(row, this.#heap.push(row) - 1)
  }

  remove(row: number): void {
    const position = this.#rows.words[row + link.expiry]!
    if (position === 0) return
    const last = this.#heap.pop()!
    if (last !== row) this.#settle(last, position)
  }

  #timeOf(row: number): number {
    return expiryOf(this.#rows.view, recordOf(row))
  }

  /** Sifts a row up or down from a vacant heap position. */
  #settle(row: number, position: number): void {
    const heap = this.#heap
    const time = this.#timeOf(row)
    for (; position > 1 && this.#timeOf(heap[position >> 1]!) > time; position >>= 1)
      this.#put(heap[position >> 1]!, position)
    for (let child = 2 * position; child < heap.length; child = 2 * position) {
      if (child + 1 < heap.length && this.#timeOf(heap[child + 1]!) < this.#timeOf(heap[child]!)) child++
      if (this.#timeOf(heap[child]!) >= time) break
      this.#put(heap[child]!, position)
      position = child
    }
    this.#put(row, position)
  }

  #put(row: number, position: number): void {
    this.#heap[position] = row
    this.#rows.words[row + link.expiry] = position
  }
}
