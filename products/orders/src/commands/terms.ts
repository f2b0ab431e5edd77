/**
 * Compares a command's fields with the stored order, to recognise retries and to reject fields that would be ignored.
 */

import type { Instrument } from '../book/instruments.ts'
import type { KeptEvent } from '../events/kept.ts'
import { counterpartOf, isExecution, takenOf } from '../format/chunks.ts'
import { Amounts, expiryOf, hasData, idOf, readAmounts, readPlacedAmounts, scalesOf, sideOf } from '../format/record.ts'
import { fingerprintOf } from '../format/v1.ts'
import { add } from './amounts.ts'
import { badRequest } from './checks.ts'
import type { CommandDraft, DecimalInput } from './draft.ts'

const amounts = new Amounts()

/** Whether a placement has the same terms as the one that created this order, which may be archived. */
export function isSamePlacement(
  command: CommandDraft,
  view: DataView,
  at: number,
  { firstScales }: Instrument,
): boolean {
  const { side, expiresAt = 0 } = command
  if (!hasData(view, at, command.data)) return false
  const own = scalesOf(view, at)
  const { placedPrice, placedQuantity } = readPlacedAmounts(view, at, own, amounts)
  const scales = placedQuantity === 0 ? firstScales : own
  const price = command.price.unitsAt(scales.priceScale)
  const quantity = command.quantity.unitsAt(scales.quantityScale)
  if (placedQuantity !== 0)
    return (
      price === placedPrice &&
      quantity === placedQuantity &&
      side === sideOf(view, at) &&
      expiresAt === expiryOf(view, at)
    )
  return (
    typeof price === 'number' &&
    typeof quantity === 'number' &&
    fingerprintOf(side!, price, quantity, expiresAt) === placedPrice
  )
}

export function isSameTrade(command: CommandDraft, { view, event, order }: KeptEvent): boolean {
  const { priceScale, quantityScale } = scalesOf(view, order)
  return (
    command.id === idOf(view, order) &&
    command.sellId === counterpartOf(view, event) &&
    command.price.unitsAt(priceScale) === takenOf(view, event, 'price') &&
    command.quantity.unitsAt(quantityScale) === takenOf(view, event, 'quantity')
  )
}

/** Whether a fill or reduction repeats this event. A fill without a price matches any. */
export function isSameReport({ type, price, quantity }: CommandDraft, { view, event, order }: KeptEvent): boolean {
  const { priceScale, quantityScale } = scalesOf(view, order)
  return (
    (type === 'fill') === isExecution(view, event) &&
    quantity.unitsAt(quantityScale) === takenOf(view, event, 'quantity') &&
    (type === 'reduce' || isOneOf(price, priceScale, [takenOf(view, event, 'price')]))
  )
}

/**
 * Rejects order fields that the command would ignore, such as a price on a cancel, unless they match the order's
 * current or original values.
 */
export function assertNoIgnoredTerms(command: CommandDraft, view: DataView, at: number): void {
  const { type, side, expiresAt, data, price, quantity } = command
  if (side !== undefined && side !== sideOf(view, at)) throw ignored('side', command)
  if (expiresAt !== undefined && expiresAt !== expiryOf(view, at)) throw ignored('expiresAt', command)
  if (data.isGiven && (data.length < 0 || !hasData(view, at, data))) throw ignored('data', command)
  if (type === 'amend' || type === 'fill' || !(price.isGiven || quantity.isGiven)) return
  const scales = scalesOf(view, at)
  const known = readAmounts(view, at, scales, amounts)
  const prices = known.placedQuantity === 0 ? [known.price] : [known.price, known.placedPrice]
  const quantities = [known.unfilled, add(known.unfilled, known.filled), known.placedQuantity || known.unfilled]
  if (!isOneOf(price, scales.priceScale, prices)) throw ignored('price', command)
  if (type !== 'reduce' && !isOneOf(quantity, scales.quantityScale, quantities)) throw ignored('quantity', command)
}

const isOneOf = (input: DecimalInput, scale: number, values: readonly unknown[]): boolean =>
  !input.isGiven || values.includes(input.unitsAt(scale))

const ignored = (field: string, { type }: CommandDraft): Error =>
  badRequest(field, `left out or that of the order, since ${type} does not act on it`)

/** Rejects a fill or reduction that would count twice if it were repeated. */
export function assertRepeatable({ type, reportId, version }: CommandDraft): void {
  if (!reportId.isGiven && version === undefined) throw badRequest('reportId or version', `given in each ${type}`)
}

/** Rejects fields that do not apply to the command's type, such as a `tradeId` on a placement. */
export function assertNoForeignFields(command: CommandDraft): void {
  const field = foreignFieldOf(command)
  if (field !== undefined) throw badRequest(field, `left out of ${command.type}`)
}

function foreignFieldOf(command: CommandDraft): string | undefined {
  if (command.allowLate && command.type !== 'fill') return 'allowLate'
  if (command.reportId.isGiven && command.type !== 'fill' && command.type !== 'reduce') return 'reportId'
  if (command.type === 'trade') {
    if (command.side !== undefined) return 'side'
    if (command.expiresAt !== undefined) return 'expiresAt'
    return [command.user, command.clientOrderId, command.data].find(({ isGiven }) => isGiven)?.field
  }
  if (command.tradeId.isGiven) return 'tradeId'
  if (command.sellId !== undefined) return 'sellId'
  if (command.sellVersion !== undefined) return 'sellVersion'
  if (command.type !== 'place') return undefined
  return command.id !== undefined ? 'id' : command.version !== undefined ? 'version' : undefined
}
