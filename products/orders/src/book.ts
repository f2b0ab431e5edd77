/**
 * The orders of one shard, and the queries on them.
 *
 * Open orders are rows of a record table in memory. Finished ones stay only in the store, until they are archived.
 * Invariant: memory equals the store at `revision`: the newest state on a leader, a committed one on a follower.
 */

import { hasCode } from '@orbitkv/base'
import {
  draft,
  formatUnits,
  type GroupIndex,
  type Index,
  RowTable,
  WriteBatch,
  writeAtomically,
} from '@orbitkv/records'
import type { ShardOwner } from '@orbitkv/store'
import { ordersErrors } from './errors.ts'
import { FinishedOrders } from './finished.ts'
import { type Instrument, Instruments } from './instruments.ts'
import type { InstrumentRules } from './rules.ts'
import { field, keyspaces, orderBytes, orderTable, readOrder } from './schema.ts'
import { type ActiveQuery, type Depth, type Level, limits, type Order, type OrderRef, type Side } from './types.ts'

export function integerIn(name: string, value: unknown, min: number, max: number): number {
  if (Number.isInteger(value) && (value as number) >= min && (value as number) <= max) return value as number
  throw ordersErrors.bad_request({ field: name, expected: `an integer from ${min} to ${max}` })
}

export class Book {
  readonly owner: ShardOwner
  readonly instruments: Instruments
  readonly finished: FinishedOrders
  readonly open = new RowTable(orderTable, keyspaces.open)
  readonly byClientId = this.open.indexes.get('byClientId') as Index
  readonly byUser = this.open.indexes.get('byUser') as GroupIndex
  readonly byLevel = this.open.indexes.get('byLevel') as GroupIndex
  readonly byExpiry = this.open.indexes.get('byExpiry') as GroupIndex
  readonly batch = new WriteBatch()
  revision: number

  /** Loads the open orders and builds their indexes. */
  constructor(owner: ShardOwner, rules: ReadonlyMap<string, InstrumentRules>) {
    this.owner = owner
    this.revision = owner.revision
    this.finished = new FinishedOrders(owner)
    this.instruments = new Instruments(rules)
    this.instruments.table.load(owner)
    for (let row = 1; row < this.instruments.table.rows.end; row++) this.instruments.adopt(row)
    this.open.load(owner)
  }

  /** Stores all that `change` does as one batch, or nothing. */
  write<Result>(change: () => Result): Result {
    try {
      return writeAtomically(this.owner, [this.instruments.table, this.open], this.batch, change)
    } catch (error) {
      this.instruments.forgetUnstored()
      throw error
    } finally {
      this.revision = this.owner.revision
    }
  }

  /** Applies what another replica has written and committed. Returns false if the book must be loaded anew. */
  follow(): boolean {
    const { owner, instruments, open } = this
    if (owner.revision === this.revision) return true
    try {
      for (const { records } of owner.changes(this.revision)) {
        for (const record of records) {
          const isInstrument = record.keyspace === keyspaces.instruments
          if (!isInstrument && record.keyspace !== keyspaces.open) continue
          // Slots have left the shard.
          if (record.kind === 'delete-range') return false
          if (isInstrument) instruments.adopt(instruments.table.apply(record))
          else open.apply(record)
        }
      }
    } catch (error) {
      if (hasCode(error, 'engine.compacted')) return false
      throw error
    }
    this.revision = owner.revision
    return true
  }

  /** Writes a user or client order id into the draft. */
  draftName(name: 'user' | 'clientOrderId', value: unknown): void {
    const target = field[name]
    if (value !== '' && target.write(this.open.rows.view, draft, value)) return
    throw ordersErrors.bad_request({ field: name, expected: `non-empty ${target.expected}` })
  }

  /** The row of an open order, or 0. Leaves the reference in the draft. */
  findOpen(instrument: Instrument, { id, user, clientOrderId }: OrderRef): number {
    const { view } = this.open.rows
    field.instrument.write(view, draft, instrument.number)
    if ((id === undefined) === (clientOrderId === undefined)) {
      throw ordersErrors.bad_request({ field: 'an order', expected: 'named by either id or clientOrderId' })
    }
    if (user !== undefined || id === undefined) this.draftName('user', user)
    if (id === undefined) {
      this.draftName('clientOrderId', clientOrderId)
      return this.byClientId.find()
    }
    field.id.write(view, draft, integerIn('id', id, 1, 2 ** 48 - 1))
    const row = this.open.primary.find()
    return row !== 0 && (user === undefined || this.byUser.key.equals(row, draft)) ? row : 0
  }

  /** The order, its id if it may be in the archive, or undefined. The caller checks the user of an archived order. */
  find(instrument: Instrument, ref: OrderRef): Order | number | undefined {
    const row = this.findOpen(instrument, ref)
    const { view } = this.open.rows
    if (row !== 0) return readOrder(view, row * orderBytes, instrument)
    const id = ref.id ?? this.finished.receiptOf(view)?.id
    if (id === undefined) return undefined
    const order = this.finished.get(instrument, id)
    if (order === undefined) return id
    return ref.user === undefined || ref.user === order.user ? order : undefined
  }

  /** Visits the user's group in each instrument. */
  groupsOfUser(user: string, name: string | undefined, visit: (group: number) => void): void {
    const { byUser } = this
    this.draftName('user', user)
    if (name !== undefined) field.instrument.write(this.open.rows.view, draft, this.instruments.named(name).number)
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
      for (const row of rows.slice(0, limit - orders.length)) orders.push(readOrder(view, row * orderBytes, instrument))
    }
    return orders
  }

  depth(name: string, levelCount: number): Depth {
    integerIn('levels', levelCount, 1, limits.depthLevelsMax)
    const instrument = this.instruments.named(name)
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
