/**
 * Queries on a book. The cost of each is proportional to the size of its result, or to the number of the user's open
 * orders in the instruments that it searches.
 */

import { formatUnits } from '@orbitkv/records'
import { amountOf } from '../commands/amounts.ts'
import { assertText, badRequest, integerIn } from '../commands/checks.ts'
import { readRef } from '../commands/commands.ts'
import { CommandDraft, type TextInput } from '../commands/draft.ts'
import { ordersErrors } from '../errors.ts'
import { type Archived, finishedOrderOf, type KeptEvent } from '../events/kept.ts'
import { hasClientOrderId, hasUser, idOf, readOrder } from '../format/record.ts'
import { u48Max } from '../format/schema.ts'
import { hashText, userKey } from '../index/keys.ts'
import type { Position } from '../open/open-orders.ts'
import { recordOf } from '../open/rows.ts'
import {
  type ActiveQuery,
  type Depth,
  type Execution,
  type ExecutionQuery,
  type Level,
  limits,
  type Order,
  type OrderHistoryQuery,
  type OrderRef,
  type Side,
  type SnapshotPage,
  type SnapshotQuery,
} from '../types.ts'
import type { Book } from './book.ts'
import type { Instrument } from './instruments.ts'

/** The result of a look-up: the row of an open order, the last event of a finished order, or undefined. */
export type Found = number | KeptEvent | undefined

const draft = new CommandDraft()

/** Finds the order that a command refers to. If the command specifies a user, only that user's orders match. */
export function findOrder(book: Book, instrument: Instrument, command: CommandDraft): Found {
  const { id, user, clientOrderId } = command
  if (id === undefined && !clientOrderId.isGiven) throw badRequest('an order', 'named by either id or clientOrderId')
  if (user.isGiven || (clientOrderId.isGiven && !command.isForAnyUser)) assertText(user)
  if (clientOrderId.isGiven) assertText(clientOrderId)
  if (id === undefined) {
    const key = hashText(
      userKey(instrument.seed, user.view, 0, user.length),
      clientOrderId.view,
      0,
      clientOrderId.length,
    )
    return findByClientId(book, instrument, key, user, clientOrderId)
  }
  const found = findById(book, instrument, integerIn('id', id, 1, u48Max))
  if (found === undefined || (!user.isGiven && !clientOrderId.isGiven)) return found
  const view = viewOfFound(found, instrument)
  const order = orderOfFound(found)
  if (user.isGiven && !hasUser(view, order, user)) return undefined
  return !clientOrderId.isGiven || hasClientOrderId(view, order, clientOrderId) ? found : undefined
}

export const findById = (book: Book, instrument: Instrument, id: number): Found =>
  instrument.open.byId(id) || book.kept.byId(instrument, id)

export function findByClientId(
  book: Book,
  instrument: Instrument,
  key: number,
  user: TextInput,
  clientOrderId: TextInput,
): Found {
  return (
    instrument.open.byClientId(key | 0, user, clientOrderId) ||
    book.kept.byClientId(instrument, key, user, clientOrderId)
  )
}

/**
 * `viewOfFound` and `orderOfFound` return the buffer and offset of the order's record, for the accessors of record.ts.
 */
export const viewOfFound = (found: number | KeptEvent, { open }: Instrument): DataView =>
  typeof found === 'number' ? open.rows.view : found.view
export const orderOfFound = (found: number | KeptEvent): number =>
  typeof found === 'number' ? recordOf(found) : found.order

export const orderAt = ({ open, name }: Instrument, row: number): Order =>
  readOrder(open.rows.view, recordOf(row), name)

export function findRef(book: Book, instrument: Instrument, ref: OrderRef): Found {
  readRef(ref, draft)
  return findOrder(book, instrument, draft)
}

export function getOrder(book: Book, ref: OrderRef): Order | Archived | undefined {
  const instrument = book.instruments.loaded(ref.instrument)
  const found = findRef(book, instrument, ref)
  if (typeof found !== 'number') return found && finishedOrderOf(found, instrument.name)
  if (!instrument.open.expiries.isDue(found, book.hiddenUntilMs())) return orderAt(instrument, found)
  const { priority: _, ...order } = orderAt(instrument, found)
  return { ...order, state: 'expired', remaining: '0' }
}

export function executionsOf(book: Book, query: ExecutionQuery): Execution[] {
  const after = integerIn('after', query.after ?? 0, 0, u48Max)
  const limit = integerIn('limit', query.limit ?? limits.historyOrdersMax, 1, limits.historyOrdersMax)
  const instrument = book.instruments.loaded(query.instrument)
  const found = findRef(book, instrument, query)
  if (found === undefined) throw ordersErrors.not_found({ instrument: instrument.name })
  return book.kept.executions(instrument, idOf(viewOfFound(found, instrument), orderOfFound(found)), after, limit)
}

export function orderHistoryOf(
  book: Book,
  query: OrderHistoryQuery,
): { orders: (Order | Archived)[]; next: number | undefined } {
  const before = integerIn('before', query.before ?? u48Max, 1, u48Max)
  const limit = integerIn('limit', query.limit ?? 100, 1, limits.historyOrdersMax)
  const { entries, next } = book.kept.history(
    book.instruments.loaded(query.instrument),
    userOf(query.user),
    before,
    limit,
  )
  return { orders: entries.map(({ value }) => value), next }
}

export function userOf(user: unknown): TextInput {
  draft.user.setString(user)
  assertText(draft.user)
  return draft.user
}

/**
 * Returns a user's open orders grouped by instrument, sorted by name. It searches the named instrument, or all loaded
 * instruments if `name` is undefined.
 */
export function holdingsOf(
  book: Book,
  name: string | undefined,
  user: string,
): { instrument: Instrument; rows: () => number[] }[] {
  const text = userOf(user)
  const found = []
  for (const instrument of name === undefined ? book.instruments.busy() : [book.instruments.loaded(name)]) {
    const { open, seed } = instrument
    const account =
      open.size && open.accounts.find(userKey(seed, text.view, 0, text.length) | 0, text.view, 0, text.length)
    if (account !== 0) found.push({ instrument, rows: () => open.rowsOf(account) })
  }
  return found.sort((a, b) => (a.instrument.name < b.instrument.name ? -1 : 1))
}

/** Leaves out the orders whose expiry is held back. */
export function liveRows(book: Book, { open }: Instrument, rows: number[]): number[] {
  const untilMs = book.hiddenUntilMs()
  return untilMs === 0 ? rows : rows.filter((row) => !open.expiries.isDue(row, untilMs))
}

/** A page of a user's open orders, sorted by instrument name and id. */
export function activeOrders(book: Book, { user, instrument: name, after, limit = 1000 }: ActiveQuery): Order[] {
  integerIn('limit', limit, 1, limits.pageOrdersMax)
  if (name === undefined) book.instruments.assertAllLoaded()
  const orders: Order[] = []
  for (const { instrument, rows } of holdingsOf(book, name, user)) {
    if (after && instrument.name < after.instrument) continue
    const afterId = instrument.name === after?.instrument ? after.id : 0
    for (const row of liveRows(book, instrument, rows())) {
      if (idOf(instrument.open.rows.view, recordOf(row)) > afterId && orders.push(orderAt(instrument, row)) === limit)
        return orders
    }
  }
  return orders
}

export function depthOf({ open, counters }: Instrument, levelCount: number, hiddenUntilMs: number): Depth {
  integerIn('levels', levelCount, 1, limits.depthLevelsMax)
  const live = open.liveAt(hiddenUntilMs)?.bySide
  const read = (side: Side): Level[] => {
    const levels: Level[] = []
    const add = (level: number, total = open.levels.total(level), orders = open.levels.count(level)): boolean => {
      const price = formatUnits(open.levels.price(level), open.priceScale)
      return levels.push({ price, quantity: formatUnits(total, open.quantityScale), orders }) < levelCount
    }
    if (live === undefined) open.levels.scan(side, undefined, (level) => add(level))
    else for (const [level, { total, count }] of live[side]) if (!add(level, total, count)) break
    return levels
  }
  return { sequence: counters.sequence, bids: read('buy'), asks: read('sell') }
}

/**
 * Returns a page of open orders in priority order. The cursor holds all the state, so any replica can serve the next
 * page.
 */
export function snapshotOf(book: Book, { instrument: name, cursor, limit = 1000 }: SnapshotQuery): SnapshotPage {
  const instrument = book.instruments.loaded(name)
  integerIn('limit', limit, 1, limits.pageOrdersMax)
  const { sequence, position } =
    (cursor ?? '') === ''
      ? { sequence: instrument.counters.sequence, position: undefined }
      : parseCursor(cursor!, instrument)
  const rows: number[] = []
  const untilMs = book.hiddenUntilMs()
  const visit = (row: number): boolean => instrument.open.expiries.isDue(row, untilMs) || rows.push(row) <= limit
  const isLast = instrument.open.scan(position, sequence, visit)
  const orders = rows.slice(0, limit).map((row) => orderAt(instrument, row))
  if (isLast) return { sequence, orders, next: undefined }
  const { side, price, priceScale, priority, id } = instrument.open.positionOf(rows[limit - 1]!)
  return { sequence, orders, next: [sequence, side, price, priceScale, priority, id].join('_') }
}

function parseCursor(cursor: string, { open, counters }: Instrument): { sequence: number; position: Position } {
  const [, sequence, side, price, priceScale, priority, id] =
    /^(\d{1,15})_(buy|sell)_(-?\d{1,60})_(\d{1,2})_(\d{1,15})_(\d{1,15})$/.exec(String(cursor)) ?? []
  if (price === undefined || Number(sequence) > counters.sequence || Number(priceScale) > open.priceScale)
    throw badRequest('cursor', 'the next of a recent page of this instrument')
  const position = {
    side: side as Side,
    price: amountOf(BigInt(price)),
    priceScale: Number(priceScale),
    priority: Number(priority),
    id: Number(id),
  }
  return { sequence: Number(sequence), position }
}
