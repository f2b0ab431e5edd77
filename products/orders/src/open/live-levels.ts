/**
 * The price levels of an instrument without the orders whose expiry is held back (book/settle-mark.ts). It is built once,
 * and then subtracts each order when its time passes, so that a query costs no more than it does on any other book.
 *
 * Invariant: `OpenOrders` drops it with every change of an order or a scale.
 */

import { minute } from '@orbitkv/base'
import { type Amount, subtract } from '../commands/amounts.ts'
import { expiryOf, unfilledOf } from '../format/record.ts'
import type { Side } from '../types.ts'
import type { OpenOrders } from './open-orders.ts'
import { recordOf } from './rows.ts'

/** It sorts only the orders that expire within this time, and is built again afterwards. */
const horizonMs = 10 * minute

interface LiveLevel {
  total: Amount
  count: number
}

export class LiveLevels {
  /** How many orders are past their time. */
  dueCount = 0
  /** Each side's levels, best first. It is absent until an order is past its time. */
  bySide: Record<Side, Map<number, LiveLevel>> | undefined
  readonly #open: OpenOrders
  readonly #endMs: number
  /** The rows that expire next, latest first. */
  readonly #upcoming: number[]
  #nowMs: number

  constructor(open: OpenOrders, nowMs: number) {
    this.#open = open
    this.#nowMs = nowMs
    this.#endMs = nowMs + horizonMs
    const rows = open.expiries.allDue(this.#endMs)
    for (const row of rows) if (open.expiries.isDue(row, nowMs)) this.#subtract(row)
    const timeOf = (row: number): number => expiryOf(open.rows.view, recordOf(row))
    this.#upcoming = rows.filter((row) => timeOf(row) > nowMs).sort((a, b) => timeOf(b) - timeOf(a))
  }

  /** Returns false if it cannot show that time. */
  advance(nowMs: number): boolean {
    if (nowMs < this.#nowMs || nowMs > this.#endMs) return false
    this.#nowMs = nowMs
    const rows = this.#upcoming
    while (rows.length > 0 && this.#open.expiries.isDue(rows.at(-1)!, nowMs)) this.#subtract(rows.pop()!)
    return true
  }

  #subtract(row: number): void {
    const open = this.#open
    this.bySide ??= { buy: this.#copy('buy'), sell: this.#copy('sell') }
    const levels = this.bySide[open.sideAt(row)]
    const level = open.levels.of(row)
    const live = levels.get(level)!
    live.total = subtract(live.total, unfilledOf(open.rows.view, recordOf(row), open))
    if (--live.count === 0) levels.delete(level)
    this.dueCount++
  }

  #copy(side: Side): Map<number, LiveLevel> {
    const { levels } = this.#open
    const copy = new Map<number, LiveLevel>()
    levels.scan(side, undefined, (level) => {
      copy.set(level, { total: levels.total(level), count: levels.count(level) })
      return true
    })
    return copy
  }
}
