/**
 * The orders of one shard, and the queries on them.
 *
 * Open orders are rows of a record table in memory, which the store holds as events (chunks.ts) and a checkpoint
 * (pages.ts). Finished ones are read from the store (finished.ts).
 * Invariant: memory equals the store at `revision`: the newest state on a leader, a committed one on a follower.
 */

import {
  draft,
  formatUnits,
  type GroupIndex,
  RowTable,
  UniqueIndex,
  WriteBatch,
  writeAtomically,
} from '@orbitkv/records'
import type { ShardOwner } from '@orbitkv/store'
import { ClientIds, clientHashOf } from './client-ids.ts'
import { ordersErrors } from './errors.ts'
import { type FinishedOrder, FinishedOrders, finishedOrderAt } from './finished.ts'
import { type Instrument, Instruments } from './instruments.ts'
import { Pages } from './pages.ts'
import { loadInstruments, loadOrders } from './replay.ts'
import type { InstrumentRules } from './rules.ts'
import { field, orderBytes, orderTable, readOrder } from './schema.ts'
import { type ActiveQuery, type Depth, type Level, limits, type Order, type OrderRef, type Side } from './types.ts'

export function integerIn(name: string, value: unknown, min: number, max: number): number {
  if (Number.isInteger(value) && (value as number) >= min && (value as number) <= max) return value as number
  throw ordersErrors.bad_request({ field: name, expected: `an integer from ${min} to ${max}` })
}

/** The row of an open order, a finished order, or undefined. */
export type Found = number | FinishedOrder | undefined

export class Book {
  readonly owner: ShardOwner
  readonly instruments: Instruments
  readonly finished: FinishedOrders = new FinishedOrders(this)
  readonly pages: Pages = new Pages(this)
  readonly clientIds = new ClientIds()
  readonly open = new RowTable(orderTable)
  readonly byUser = this.open.indexes.get('byUser') as GroupIndex
  readonly byLevel = this.open.indexes.get('byLevel') as GroupIndex
  readonly byExpiry = this.open.indexes.get('byExpiry') as GroupIndex
  readonly batch = new WriteBatch()
  revision: number
  /** The rows that the current transaction has deleted, in their final state. None is reused before it ends. */
  readonly #justFinished = new UniqueIndex(this.open.rows, orderTable, { on: orderTable.key })

  /** Loads the open orders and builds their indexes, unless the caller does that in steps. */
  constructor(owner: ShardOwner, rules: ReadonlyMap<string, InstrumentRules>, { loadsOrders = true } = {}) {
    this.owner = owner
    this.revision = owner.revision
    this.instruments = new Instruments(rules)
    loadInstruments(this)
    if (loadsOrders) for (const _ of loadOrders(this));
  }

  /** Stores all that `change` does as one batch, or nothing. */
  write<Result>(change: () => Result): Result {
    try {
      const result = writeAtomically(this.owner, [this.instruments.table, this.open], this.batch, change)
      this.clientIds.commit()
      return result
    } catch (error) {
      this.clientIds.rollback()
      this.instruments.forgetUnstored()
      throw error
    } finally {
      this.#justFinished.clear()
      this.revision = this.owner.revision
    }
  }

  /** Takes an order off the book, within a transaction. The draft holds its final state. */
  finish(row: number): void {
    this.open.delete(row)
    this.open.rows.copy(draft, row)
    this.#justFinished.add(row)
  }

  /** Writes a user or client order id into the draft. */
  draftName(name: 'user' | 'clientOrderId', value: unknown): void {
    const target = field[name]
    if (value !== '' && target.write(this.open.rows.view, draft, value)) return
    throw ordersErrors.bad_request({ field: name, expected: `non-empty ${target.expected}` })
  }

  /** With a user in the reference, the orders of others are not found. Overwrites the draft. */
  find(instrument: Instrument, { id, user, clientOrderId }: OrderRef): Found {
    field.instrument.write(this.open.rows.view, draft, instrument.number)
    if ((id === undefined) === (clientOrderId === undefined)) {
      throw ordersErrors.bad_request({ field: 'an order', expected: 'named by either id or clientOrderId' })
    }
    if (user !== undefined || id === undefined) this.draftName('user', user)
    if (id === undefined) {
      this.draftName('clientOrderId', clientOrderId)
      return this.findByClientId(instrument, this.clientHash(instrument), user!, clientOrderId!)
    }
    const found = this.#findById(instrument, integerIn('id', id, 1, 2 ** 48 - 1))
    if (user === undefined || found === undefined) return found
    return (typeof found === 'number' ? this.byUser.key.equals(found, draft) : found.user === user) ? found : undefined
  }

  /** Of the user and client order id in the draft. */
  clientHash({ seed }: Instrument): number {
    return clientHashOf(seed, this.open.rows.view, draft, orderBytes)
  }

  /** The draft has the instrument. Overwrites its id. */
  findByClientId(instrument: Instrument, clientHash: number, user: string, clientOrderId: string): Found {
    const { view } = this.open.rows
    // The current transaction may have placed orders beyond the stored sequence number.
    const idMax = this.instruments.get(instrument, 'sequence') + limits.batchCommandsMax
    for (const id of this.clientIds.candidates(clientHash, idMax)) {
      const found = this.#findById(instrument, id)
      const isMatch =
        typeof found === 'number'
          ? field.user.compare(view, found * orderBytes, view, draft) === 0 &&
            field.clientOrderId.compare(view, found * orderBytes, view, draft) === 0
          : found?.user === user && found.clientOrderId === clientOrderId
      if (isMatch) return found
    }
    return undefined
  }

  #findById(instrument: Instrument, id: number): Found {
    const { view } = this.open.rows
    field.id.write(view, draft, id)
    const row = this.open.primary.find()
    if (row !== 0) return row
    const base = this.#justFinished.find() * orderBytes
    return base === 0 ? this.finished.get(instrument, id) : finishedOrderAt(view, base, base + orderBytes, instrument)
  }

  orderAt(row: number, instrument: Instrument): Order {
    return readOrder(this.open.rows.view, row * orderBytes, instrument)
  }

  /** Visits the user's group in each instrument. */
  groupsOfUser(user: string, name: string | undefined, visit: (group: number) => void): void {
    const { byUser } = this
    this.draftName('user', user)
    if (name !== undefined) field.instrument.write(this.open.rows.view, draft, this.instruments.loaded(name).number)
    const fieldCount = name === undefined ? 1 : 2
    byUser.scan(fieldCount, false, (group) => {
      const isMatch = byUser.key.compare(byUser.first(group), draft, fieldCount) === 0
      if (isMatch) visit(group)
      return isMatch
    })
  }

  /** Visits the price levels of one side, best first, until `visit` returns false. */
  levelsOf({ number }: Instrument, side: Side, visit: (group: number) => boolean): void {
    const { byLevel } = this
    const { view } = this.open.rows
    field.instrument.write(view, draft, number)
    field.side.write(view, draft, side)
    byLevel.scan(
      2,
      side === 'buy',
      (group) => byLevel.key.compare(byLevel.first(group), draft, 2) === 0 && visit(group),
    )
  }

  instrumentOf(row: number): Instrument {
    return this.instruments.numbered(field.instrument.read(this.open.rows.view, row * orderBytes))
  }

  /** By instrument name and id. The cost follows the user's open orders in the instruments that the page touches. */
  active({ user, instrument: name, after, limit = 1000 }: ActiveQuery): Order[] {
    integerIn('limit', limit, 1, limits.pageOrdersMax)
    if (name === undefined) this.instruments.assertAllLoaded()
    const { byUser } = this
    const { view } = this.open.rows
    const groups: { group: number; instrument: Instrument }[] = []
    this.groupsOfUser(user, name, (group) => groups.push({ group, instrument: this.instrumentOf(byUser.first(group)) }))
    groups.sort((a, b) => (a.instrument.name < b.instrument.name ? -1 : 1))
    const idOf = (row: number): number => field.id.read(view, row * orderBytes)
    const orders: Order[] = []
    for (const { group, instrument } of groups) {
      if (orders.length === limit) break
      if (after !== undefined && instrument.name < after.instrument) continue
      const afterId = instrument.name === after?.instrument ? after.id : 0
      const rows: number[] = []
      for (let row = byUser.first(group); row !== 0; row = byUser.next(row)) if (idOf(row) > afterId) rows.push(row)
      rows.sort((a, b) => idOf(a) - idOf(b))
      for (const row of rows.slice(0, limit - orders.length)) orders.push(this.orderAt(row, instrument))
    }
    return orders
  }

  depth(name: string, levelCount: number): Depth {
    integerIn('levels', levelCount, 1, limits.depthLevelsMax)
    const instrument = this.instruments.loaded(name)
    const { byLevel } = this
    const { view } = this.open.rows
    const read = (side: Side): Level[] => {
      const levels: Level[] = []
      this.levelsOf(instrument, side, (group) => {
        const price = formatUnits(field.price.read(view, byLevel.first(group) * orderBytes), instrument.priceScale)
        const quantity = formatUnits(byLevel.sum(group), instrument.quantityScale)
        return levels.push({ price, quantity, orders: byLevel.count(group) }) < levelCount
      })
      return levels
    }
    return { sequence: this.instruments.get(instrument, 'sequence'), bids: read('buy'), asks: read('sell') }
  }
}
