/** Checks the price and quantity that a fill, a partial cancel or a trade takes from its orders. */

import type { Book } from '../book/book.ts'
import type { Instrument } from '../book/instruments.ts'
import { ordersErrors } from '../errors.ts'
import type { Taken } from '../format/chunks.ts'
import { idOf, priceOf, sideOf, unfilledOf } from '../format/record.ts'
import { type Amount, isMultiple, subtract } from './amounts.ts'
import type { CommandDraft } from './draft.ts'
import { hasAllowed } from './late-fills.ts'

/** Parses and checks what a `fill` or `reduce` takes from the order whose record is at `order`. */
export function takenBy(
  command: CommandDraft,
  instrument: Instrument,
  view: DataView,
  order: number,
  executedAt: number,
  book: Book,
): Taken {
  const type = command.type === 'fill' ? 'fill' : 'reduce'
  const quantity = instrument.rules.quantity.units(command.quantity)
  const limit = priceOf(view, order, instrument.open)
  const price = type === 'reduce' || !command.price.isGiven ? limit : executionPrice(instrument, limit, command)
  const isFromBefore = command.allowLate && price !== limit && hasAllowed(book, instrument, view, order, price)
  checkTaking(instrument, view, [order], type, isFromBefore ? limit : price, quantity)
  return { price, quantity, executedAt, reportId: command.reportId.isGiven ? command.reportId : undefined }
}

/**
 * Parses a fill's price. It may be negative if the rules allow that, or if the order was placed at a negative price
 * under earlier rules.
 */
export function executionPrice({ rules }: Instrument, limit: Amount, { type, price }: CommandDraft): Amount {
  const isSigned = rules.price.min < 0 || limit < 0
  // The limits of its two orders bound the price of a trade.
  return type === 'trade' ? rules.price.units(price, isSigned) : rules.price.parse(price, isSigned)
}

/**
 * Checks a fill or partial cancel of one order, or a trade of two. The quantity must be whole lots, or leave one of the
 * orders with whole lots or nothing. So the smaller remainder of two crossing orders can trade under any rules.
 */
export function checkTaking(
  { open, rules }: Instrument,
  view: DataView,
  orders: readonly number[],
  command: 'fill' | 'reduce',
  price: Amount,
  quantity: Amount,
): void {
  const leavesLots = (order: number): boolean =>
    isMultiple(subtract(unfilledOf(view, order, open), quantity), rules.quantity.step)
  for (const order of orders) {
    const id = idOf(view, order)
    const unfilled = unfilledOf(view, order, open)
    const limit = priceOf(view, order, open)
    if (quantity > unfilled)
      throw ordersErrors.overfill({
        command,
        id,
        value: rules.quantity.format(quantity),
        remaining: rules.quantity.format(unfilled),
      })
    if (!orders.some(leavesLots)) rules.quantity.checkStep(quantity)
    if (sideOf(view, order) === 'buy' ? price > limit : price < limit)
      throw ordersErrors.fill_price({ id, value: rules.price.format(price), limit: rules.price.format(limit) })
  }
}
