/**
 * The open orders of one instrument in memory, indexed by id, client order id, user, price and expiry.
 *
 * Commands, rollbacks, recovery and replication all change an order in the same way, by supplying its complete new
 * record.
 *
 * Invariant: `priceScale` and `quantityScale` (numbers of decimals) are at least those of every order's record.
 */

import type { SplitTable } from '@orbitkv/records'
import { type Amount, rescale } from '../commands/amounts.ts'
import type { TextInput } from '../commands/draft.ts'
import {
  hasClientOrderId,
  hasUser,
  idOf,
  isFinished,
  lengthOf,
  priceOf,
  priceScaleOf,
  priorityOf,
  quantityScaleOf,
  type Scales,
  sideOf,
  unfilledOf,
} from '../format/record.ts'
import { mix } from '../format/schema.ts'
import { clientKeyOf, userKeyOf } from '../index/keys.ts'
import { type Side, sides } from '../types.ts'
import { Accounts } from './accounts.ts'
import { Expiries } from './expiries.ts'
import { Levels } from './levels.ts'
import { LiveLevels } from './live-levels.ts'
import { link, prefetchWalks, type Rows, recordOf, type Walk } from './rows.ts'

/** A cursor: an order's position in the priority order of the whole book. It stays valid after the order is removed. */
export interface Position {
  readonly side: Side
  readonly price: Amount
  /** The scale of `price`, which is at most the book's. */
  readonly priceScale: number
  readonly priority: number
  readonly id: number
}

/** Hashes an order id so that neighbouring ids share a cache line of the hash table. */
export const hashOfId = (id: number): number => (mix(id >>> 3, 0) << 3) | (id & 7)

export class OpenOrders implements Scales {
  priceScale = 0
  quantityScale = 0
  size = 0
  readonly rows: Rows
  readonly levels: Levels
  readonly accounts: Accounts
  readonly expiries: Expiries
  readonly #seed: number
  readonly idTable: SplitTable
  readonly clientIdTable: SplitTable
  #live: LiveLevels | undefined

  constructor(rows: Rows, seed: number) {
    this.rows = rows
    this.#seed = seed
    this.idTable = rows.newTable()
    this.clientIdTable = rows.newTable()
    this.levels = new Levels(rows)
    this.accounts = new Accounts(rows)
    this.expiries = new Expiries(rows)
  }

  /** Frees the memory of the indexes. They must be empty, and must not be used again. */
  release(): void {
    for (const table of [this.idTable, this.clientIdTable, this.levels.table, this.accounts.table]) table.release()
    this.levels.release()
    this.accounts.release()
  }

  /** The row of the order with this id, or 0. */
  byId(id: number): number {
    const hash = hashOfId(id)
    const { slots, mask } = this.idTable.partOf(hash)
    for (let at = (hash << 1) & mask; slots[at + 1] !== 0; at = (at + 2) & mask)
      if (slots[at] === hash && idOf(this.rows.view, recordOf(slots[at + 1]!)) === id) return slots[at + 1]!
    return 0
  }

  /** The row of an order, or 0. `hash` is the low 32 bits of the client order id's key (index/keys.ts). */
  byClientId(hash: number, user: TextInput, clientOrderId: TextInput): number {
    const { slots, mask } = this.clientIdTable.partOf(hash)
    const { view } = this.rows
    for (let at = (hash << 1) & mask; slots[at + 1] !== 0; at = (at + 2) & mask) {
      if (slots[at] !== hash) continue
      const order = recordOf(slots[at + 1]!)
      if (hasUser(view, order, user) && hasClientOrderId(view, order, clientOrderId)) return slots[at + 1]!
    }
    return 0
  }

  /** Raises the book's scales to at least these. */
  widen(priceScale: number, quantityScale: number): void {
    if (priceScale <= this.priceScale && quantityScale <= this.quantityScale) return
    const scales = {
      priceScale: Math.max(priceScale, this.priceScale),
      quantityScale: Math.max(quantityScale, this.quantityScale),
    }
    this.#live = undefined
    this.levels.rescale(this, scales)
    Object.assign(this, scales)
  }

  /** Applies an order's record: inserts the order, updates it, or removes it if it has finished. */
  put(view: DataView, at: number): void {
    const row = this.byId(idOf(view, at))
    this.widen(priceScaleOf(view, at), quantityScaleOf(view, at))
    if (row !== 0) this.update(row, view, at)
    else if (!isFinished(view, at)) {
      const userKey = userKeyOf(this.#seed, view, at)
      this.insert(view, at, userKey | 0, clientKeyOf(userKey, view, at) | 0)
    }
  }

  insert(view: DataView, at: number, userHash: number, clientHash: number): void {
    this.#live = undefined
    const row = this.rows.add(view, at)
    this.rows.words[row + link.clientHash] = clientHash
    this.idTable.add(hashOfId(idOf(view, at)), row)
    this.clientIdTable.add(clientHash, row)
    this.accounts.add(row, userHash)
    this.levels.add(row, sideOf(view, at), priceOf(view, at, this), unfilledOf(view, at, this))
    this.expiries.add(row)
    this.size++
  }

  /** Replaces the record of the order in `row`. The new record must be in a buffer other than `rows`. */
  update(row: number, view: DataView, at: number): void {
    const { rows, levels } = this
    const old = recordOf(row)
    this.#live = undefined
    if (isFinished(view, at)) this.remove(row)
    else if (lengthOf(view, at) !== lengthOf(rows.view, old)) {
      // Insert before removing, so that the order is unchanged if the table is full.
      const userHash = userKeyOf(this.#seed, view, at) | 0
      this.insert(view, at, userHash, rows.words[row + link.clientHash]!)
      this.remove(row)
    } else {
      const level = levels.of(row)
      const price = priceOf(view, at, this)
      const unfilled = unfilledOf(view, at, this)
      const oldUnfilled = unfilledOf(rows.view, old, this)
      const keepsPlace = price === levels.price(level) && priorityOf(view, at) === priorityOf(rows.view, old)
      rows.overwrite(row, view, at)
      if (keepsPlace) levels.changeQuantity(level, oldUnfilled, unfilled)
      else {
        levels.remove(row, oldUnfilled)
        levels.add(row, sideOf(view, at), price, unfilled)
      }
    }
  }

  remove(row: number): void {
    const { view, words } = this.rows
    this.#live = undefined
    this.idTable.remove(hashOfId(idOf(view, recordOf(row))), row)
    this.clientIdTable.remove(words[row + link.clientHash]!, row)
    this.accounts.remove(row)
    this.levels.remove(row, unfilledOf(view, recordOf(row), this))
    this.expiries.remove(row)
    this.rows.free(row)
    this.size--
  }

  /** The levels without the orders that expire by `untilMs`. With 0, it hides nothing and is undefined. */
  liveAt(untilMs: number): LiveLevels | undefined {
    if (untilMs === 0) this.#live = undefined
    else if (!this.#live?.advance(untilMs)) this.#live = new LiveLevels(this, untilMs)
    return this.#live
  }

  /** Returns the rows of one user's orders, oldest first. */
  rowsOf(account: number): number[] {
    const rows: number[] = []
    for (let row = this.accounts.first(account); row !== 0; row = this.rows.words[row + link.userNext]!) rows.push(row)
    return this.#oldestFirst(rows)
  }

  /**
   * Takes up to `countMax` rows in price priority, from one side or from bids and then asks, and returns them oldest
   * first.
   */
  bestRows(side: Side | undefined, countMax: number): number[] {
    const rows: number[] = []
    for (const one of side === undefined ? sides : [side]) {
      this.levels.scan(one, undefined, (level) => {
        const { words } = this.rows
        for (
          let row = this.levels.first(level);
          row !== 0 && rows.length < countMax;
          row = words[row + link.levelNext]!
        )
          rows.push(row)
        return rows.length < countMax
      })
    }
    return this.#oldestFirst(rows)
  }

  sideAt(row: number): Side {
    return sideOf(this.rows.view, recordOf(row))
  }

  priceAt(row: number): Amount {
    return priceOf(this.rows.view, recordOf(row), this)
  }

  positionOf(row: number): Position {
    const { view } = this.rows
    return {
      side: this.sideAt(row),
      price: this.priceAt(row),
      priceScale: this.priceScale,
      priority: priorityOf(view, recordOf(row)),
      id: idOf(view, recordOf(row)),
    }
  }

  /**
   * Visits rows in priority order, after a position or from the start, until `visit` returns false. It skips orders
   * that joined their price level after event `sequence`. Returns whether it reached the end.
   */
  scan(after: Position | undefined, sequence: number, visit: (row: number) => boolean): boolean {
    const { view, words } = this.rows
    let goesOn = true
    for (const side of after?.side === 'sell' ? [after.side] : sides) {
      const start = after?.side === side ? after : undefined
      const price = start && rescale(start.price, start.priceScale, this.priceScale)
      this.levels.scan(side, price, (level) => {
        let row =
          start !== undefined && this.levels.price(level) === price
            ? this.#rowAfter(level, start)
            : this.levels.first(level)
        for (; goesOn && row !== 0 && priorityOf(view, recordOf(row)) <= sequence; row = words[row + link.levelNext]!)
          goesOn = visit(row)
        return goesOn
      })
    }
    return goesOn
  }

  /**
   * Prefetches about `count` of the rows that `scan` will visit first. It walks the queues of several price levels at
   * once, each from both ends.
   */
  prefetchScan(after: Position | undefined, count: number): void {
    const { levels } = this
    const price = after && rescale(after.price, after.priceScale, this.priceScale)
    const walks: Walk[] = []
    let left = count
    levels.scan(after?.side ?? 'buy', price, (level) => {
      const length = levels.count(level)
      if (levels.price(level) === price) {
        // The scan resumes inside this queue, so the number of rows left in it is unknown.
        walks.push({ row: this.byId(after!.id), link: link.levelNext, steps: left })
        return length <= count
      }
      const steps = length <= left ? Math.ceil(length / 2) : left
      walks.push({ row: levels.first(level), link: link.levelNext, steps })
      if (length <= left) walks.push({ row: levels.last(level), link: link.levelPrevious, steps })
      left -= length
      return left > 0
    })
    prefetchWalks(this.rows.words, walks)
  }

  #oldestFirst(rows: number[]): number[] {
    const { view } = this.rows
    return rows.sort((a, b) => idOf(view, recordOf(a)) - idOf(view, recordOf(b)))
  }

  #rowAfter(level: number, { id, priority }: Position): number {
    const { view, words } = this.rows
    let row = this.levels.first(level)
    const known = this.byId(id)
    if (known !== 0 && this.levels.of(known) === level && priorityOf(view, recordOf(known)) === priority) row = known
    while (row !== 0 && priorityOf(view, recordOf(row)) <= priority) row = words[row + link.levelNext]!
    return row
  }
}
