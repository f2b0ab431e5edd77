/**
 * The price levels of one instrument. Each level has the total unfilled quantity at its price, and a queue of its
 * orders' rows in time priority.
 *
 * All levels are stored in one array, at half a cache line each. A level is identified by the index of its first word,
 * and 0 means no level.
 */

import { SortedList, type SplitTable } from '@orbitkv/records'
import { type Amount, add, rescale, subtract } from '../commands/amounts.ts'
import { priorityOf, type Scales } from '../format/record.ts'
import { mix } from '../format/schema.ts'
import { type Side, sides } from '../types.ts'
import { prefetch } from './prefetch.ts'
import { link, type Rows, recordOf } from './rows.ts'

/**
 * The word offsets within a level. The price and the total take two each. In a free level, `head` links to the next
 * free one.
 */
const field = { price: 0, total: 2, count: 4, head: 5, tail: 6, flags: 7 } as const
const levelWords = 8
const sellFlag = 1
/** Marks a queue that must be sorted before it is read. Only a rollback or a load adds rows out of priority order. */
const unsortedFlag = 2

/** Hashes a price so that neighbouring prices share a cache line of the hash table. */
export function hashOfPrice(price: Amount): number {
  const low = typeof price === 'number' ? price | 0 : Number(BigInt.asIntN(32, price))
  const high = typeof price === 'number' ? (price / 2 ** 32) | 0 : 0
  return (mix(low >>> 2, high) << 2) | (low & 3)
}

export class Levels {
  readonly #rows: Rows
  /** `table` finds a level by price. `#bids` and `#asks` keep the levels sorted, best price first. */
  readonly table: SplitTable
  readonly #bids = new SortedList()
  readonly #asks = new SortedList()
  #words: Int32Array = new Int32Array(2 * levelWords)
  /**
   * A float view of `#words`, for prices and totals. NaN marks a bigint, which is stored in `#wideAmounts` under the
   * same word index.
   */
  #amounts = new Float64Array(this.#words.buffer)
  readonly #wideAmounts = new Map<number, bigint>()
  #end = levelWords
  #free = 0
  /**
   * The highest priority number (arrival sequence) seen so far. A row with a higher one can be appended without reading
   * the queue's last row.
   */
  #priorityMax = 0

  constructor(rows: Rows) {
    this.#rows = rows
    this.table = rows.newTable()
  }

  release(): void {
    this.#rows.slabs.release(this.#words)
  }

  /** The level at a price, or 0. */
  at(side: Side, price: Amount): number {
    const hash = hashOfPrice(price)
    const { slots, mask } = this.table.partOf(hash)
    for (let at = (hash << 1) & mask; slots[at + 1] !== 0; at = (at + 2) & mask) {
      const level = slots[at + 1]!
      if (slots[at] === hash && this.side(level) === side && this.price(level) === price) return level
    }
    return 0
  }

  of(row: number): number {
    return this.#rows.words[row + link.level]!
  }

  side(level: number): Side {
    return (this.#words[level + field.flags]! & sellFlag) === 0 ? 'buy' : 'sell'
  }

  price(level: number): Amount {
    return this.#amount(level + field.price)
  }

  total(level: number): Amount {
    return this.#amount(level + field.total)
  }

  count(level: number): number {
    return this.#words[level + field.count]!
  }

  /** The first row of the queue. `link.levelNext` leads to the others. */
  first(level: number): number {
    if ((this.#words[level + field.flags]! & unsortedFlag) !== 0) this.#sort(level)
    return this.#words[level + field.head]!
  }

  /** The last row of the queue, after which a new order is appended. */
  last(level: number): number {
    return this.#words[level + field.tail]!
  }

  prefetch(level: number): void {
    prefetch.add(this.#words, level)
  }

  /** Visits the levels of a side from a price on, or from the best, until `visit` returns false. */
  scan(side: Side, from: Amount | undefined, visit: (level: number) => boolean): void {
    this.#list(side).scan(from === undefined ? () => true : this.#isAtOrBehind(side, from), false, visit)
  }

  add(row: number, side: Side, price: Amount, unfilled: Amount): void {
    const level = this.at(side, price) || this.#create(side, price)
    const words = this.#words
    const last = this.last(level)
    this.#rows.words[row + link.level] = level
    this.#setAmount(level + field.total, add(this.total(level), unfilled))
    words[level + field.count]!++
    const priority = this.#priority(row)
    const isNewest = priority > this.#priorityMax
    if (isNewest) this.#priorityMax = priority
    if (last === 0 || isNewest || priority > this.#priority(last)) this.#link(level, row, last, 0)
    else {
      const head = words[level + field.head]!
      if (priority >= this.#priority(head)) words[level + field.flags]! |= unsortedFlag
      this.#link(level, row, 0, head)
    }
  }

  remove(row: number, unfilled: Amount): void {
    const rows = this.#rows.words
    const words = this.#words
    const level = this.of(row)
    const previous = rows[row + link.levelPrevious]!
    const next = rows[row + link.levelNext]!
    if (previous === 0) words[level + field.head] = next
    else rows[previous + link.levelNext] = next
    if (next === 0) words[level + field.tail] = previous
    else rows[next + link.levelPrevious] = previous
    this.#setAmount(level + field.total, subtract(this.total(level), unfilled))
    if (--words[level + field.count]! === 0) this.#delete(level)
  }

  /** Changes the quantity of an order that keeps its time priority. */
  changeQuantity(level: number, oldUnfilled: Amount, unfilled: Amount): void {
    this.#setAmount(level + field.total, add(subtract(this.total(level), oldUnfilled), unfilled))
  }

  /** Converts all levels to scales with more decimals. Order records keep their own scales. */
  rescale(from: Scales, to: Scales): void {
    this.table.clear()
    for (const side of sides) {
      this.scan(side, undefined, (level) => {
        this.#setAmount(level + field.price, rescale(this.price(level), from.priceScale, to.priceScale)!)
        this.#setAmount(level + field.total, rescale(this.total(level), from.quantityScale, to.quantityScale)!)
        this.table.add(hashOfPrice(this.price(level)), level)
        return true
      })
    }
  }

  #amount(word: number): Amount {
    const amount = this.#amounts[word >>> 1]!
    return Number.isNaN(amount) ? this.#wideAmounts.get(word)! : amount
  }

  #setAmount(word: number, amount: Amount): void {
    if (typeof amount === 'bigint') this.#wideAmounts.set(word, amount)
    else if (Number.isNaN(this.#amounts[word >>> 1])) this.#wideAmounts.delete(word)
    this.#amounts[word >>> 1] = typeof amount === 'bigint' ? Number.NaN : amount
  }

  #list(side: Side): SortedList {
    return side === 'buy' ? this.#bids : this.#asks
  }

  #priority(row: number): number {
    return priorityOf(this.#rows.view, recordOf(row))
  }

  #link(level: number, row: number, previous: number, next: number): void {
    const rows = this.#rows.words
    rows[row + link.levelPrevious] = previous
    rows[row + link.levelNext] = next
    if (previous === 0) this.#words[level + field.head] = row
    else rows[previous + link.levelNext] = row
    if (next === 0) this.#words[level + field.tail] = row
    else rows[next + link.levelPrevious] = row
  }

  #sort(level: number): void {
    const words = this.#words
    const rows: number[] = []
    for (let row = words[level + field.head]!; row !== 0; row = this.#rows.words[row + link.levelNext]!) rows.push(row)
    rows.sort((a, b) => this.#priority(a) - this.#priority(b))
    words[level + field.tail] = 0
    for (const row of rows) this.#link(level, row, this.last(level), 0)
    words[level + field.flags]! &= ~unsortedFlag
  }

  #isAtOrBehind(side: Side, price: Amount): (level: number) => boolean {
    return side === 'buy' ? (level) => this.price(level) <= price : (level) => this.price(level) >= price
  }

  #create(side: Side, price: Amount): number {
    const level = this.#free || this.#end
    if (level === this.#free) this.#free = this.#words[level + field.head]!
    else this.#end += levelWords
    if (this.#end > this.#words.length) {
      const words = this.#rows.slabs.doubled(this.#words)
      this.#words = words
      this.#amounts = new Float64Array(words.buffer, words.byteOffset, words.length / 2)
    }
    this.#words[level + field.head] = 0
    this.#words[level + field.flags] = side === 'sell' ? sellFlag : 0
    this.#setAmount(level + field.price, price)
    this.table.add(hashOfPrice(price), level)
    this.#list(side).insert(level, this.#isAtOrBehind(side, price))
    return level
  }

  /** Frees an empty level. Its total, count and tail are already 0, so they need no reset. */
  #delete(level: number): void {
    const side = this.side(level)
    const price = this.price(level)
    this.#list(side).remove(this.#isAtOrBehind(side, price))
    this.table.remove(hashOfPrice(price), level)
    this.#setAmount(level + field.price, 0)
    this.#words[level + field.head] = this.#free
    this.#free = level
  }
}
