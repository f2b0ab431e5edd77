/**
 * Groups an instrument's open orders by user. An account is the linked list of one user's orders. It exists only while
 * it has an order, and the user's name is read from its first order.
 */

import type { SplitTable } from '@orbitkv/records'
import { offsets, userBytesOf } from '../format/record.ts'
import { equalWords } from '../format/schema.ts'
import { prefetch } from './prefetch.ts'
import { link, type Rows, recordOf } from './rows.ts'

/**
 * `head`, `count` and `hash` are word offsets within an account. In a free account, `head` links to the next free one.
 */
const head = 0
const count = 1
const hash = 2
/** An account is padded to four words, so that it never crosses a cache line. */
const accountWords = 4

export class Accounts {
  readonly #rows: Rows
  readonly table: SplitTable
  /** An account is identified by the index of its first word. Account 0 is unused. */
  #words: Int32Array = new Int32Array(16)
  #end = accountWords
  #free = 0

  constructor(rows: Rows) {
    this.#rows = rows
    this.table = rows.newTable()
  }

  release(): void {
    this.#rows.slabs.release(this.#words)
  }

  /** The account of the user whose name is in `text`, or 0. */
  find(userHash: number, text: DataView, start: number, bytes: number): number {
    const { slots, mask } = this.table.partOf(userHash)
    const { view } = this.#rows
    for (let at = (userHash << 1) & mask; slots[at + 1] !== 0; at = (at + 2) & mask) {
      if (slots[at] !== userHash) continue
      const order = recordOf(this.first(slots[at + 1]!))
      if (userBytesOf(view, order) === bytes && equalWords(view, order + offsets.user, text, start, bytes))
        return slots[at + 1]!
    }
    return 0
  }

  /** The first row of an account. `link.userNext` leads to the others, which are in no particular order. */
  first(account: number): number {
    return this.#words[account + head]!
  }

  count(account: number): number {
    return this.#words[account + count]!
  }

  prefetch(account: number): void {
    prefetch.add(this.#words, account)
  }

  add(row: number, userHash: number): void {
    const { view, words } = this.#rows
    const order = recordOf(row)
    const account = this.find(userHash, view, order + offsets.user, userBytesOf(view, order)) || this.#create(userHash)
    const next = this.first(account)
    words[row + link.account] = account
    words[row + link.userPrevious] = 0
    words[row + link.userNext] = next
    if (next !== 0) words[next + link.userPrevious] = row
    this.#words[account + head] = row
    this.#words[account + count]!++
  }

  remove(row: number): void {
    const { words } = this.#rows
    const accounts = this.#words
    const account = words[row + link.account]!
    const previous = words[row + link.userPrevious]!
    const next = words[row + link.userNext]!
    if (previous === 0) accounts[account + head] = next
    else words[previous + link.userNext] = next
    if (next !== 0) words[next + link.userPrevious] = previous
    if (--accounts[account + count]! > 0) return
    this.table.remove(accounts[account + hash]!, account)
    accounts[account + head] = this.#free
    this.#free = account
  }

  #create(userHash: number): number {
    const account = this.#free || this.#end
    if (account === this.#free) this.#free = this.first(account)
    else this.#end += accountWords
    if (this.#end > this.#words.length) this.#words = this.#rows.slabs.doubled(this.#words)
    this.#words[account + head] = 0
    this.#words[account + hash] = userHash
    this.table.add(userHash, account)
    return account
  }
}
