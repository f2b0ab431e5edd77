/**
 * The orders of one shard, and the transactions that change them.
 *
 * Open orders are in memory (open/); the store holds them as events (chunks.ts) and a checkpoint (checkpoint.ts).
 * Finished orders and executions are read from the store (kept.ts).
 * Invariant: memory equals the store at `revision`: the newest state on a leader, a committed one on a follower.
 */

import { assert } from '@orbitkv/base'
import { WriteBatch } from '@orbitkv/records'
import type { ShardOwner, Transaction } from '@orbitkv/store'
import { add, subtract } from './amounts.ts'
import { endEvent, endOf, finishesOrder, isExecution, orderOf, typeOf } from './chunks.ts'
import { EventBuffer } from './event-buffer.ts'
import { type Counters, type Instrument, Instruments, type Settings } from './instruments.ts'
import { KeptEvents } from './kept.ts'
import { recordOf } from './open/rows.ts'
import { Outbox } from './outbox.ts'
import { activeOrders, depthOf, type FinishedOrder, findRef, finishedOf, orderAt } from './queries.ts'
import { idOf, priceOf, sideOf, unfilledOf } from './record.ts'
import { loadInstruments, loadOrders } from './replay.ts'
import type { InstrumentRules } from './rules.ts'
import { formatVersion, keyspaces, putValue } from './schema.ts'
import type { ActiveQuery, Depth, Order, OrderRef } from './types.ts'
import { assertFitsV1, needsUpgrade } from './v1.ts'

export class Book {
  readonly owner: ShardOwner
  readonly instruments: Instruments
  readonly kept: KeptEvents = new KeptEvents(this)
  readonly outbox: Outbox = new Outbox(this)
  readonly batch = new WriteBatch()
  readonly events = new EventBuffer()
  revision: number
  /** Whether every node that may get this shard's data reads the current format. */
  isUpgraded: () => boolean = () => true
  /** Called for each instrument whose `pending` events have just been appended. */
  onEvents: (instrument: Instrument) => void = () => {}
  readonly #touched: Instrument[] = []
  readonly #created: Instrument[] = []
  #isWriting = false

  /** Loads the open orders and builds their indexes, unless the caller does that in steps. */
  constructor(owner: ShardOwner, rules: ReadonlyMap<string, InstrumentRules>, { loadsOrders = true } = {}) {
    this.owner = owner
    this.revision = owner.revision
    this.instruments = new Instruments(rules)
    loadInstruments(this)
    if (loadsOrders) for (const _ of loadOrders(this));
  }

  depth(name: string, levelCount: number): Depth {
    return depthOf(this.instruments.loaded(name), levelCount)
  }

  /** @deprecated Use `Orders.active`. */
  active(query: ActiveQuery): Order[] {
    return activeOrders(this, query)
  }

  /**
   * The row of an open order, for `orderAt`, or a finished order.
   * @deprecated Use `Orders.get`.
   */
  find(instrument: Instrument, ref: OrderRef): number | FinishedOrder | undefined {
    const found = findRef(this, instrument, ref)
    return typeof found === 'object' ? finishedOf(found, instrument) : found
  }

  /** @deprecated Use `Orders.get`. */
  orderAt(row: number, instrument: Instrument): Order {
    return orderAt(instrument, row)
  }

  /** Whether the instrument's records must still be written in format version 1. */
  writesV1({ counters }: Instrument): boolean {
    return counters.format === 1 && !this.isUpgraded()
  }

  /** Writes the changes that `change` makes and the writes of `alongside` as one atomic batch. */
  write<Result>(change: () => Result, alongside?: (tx: Transaction) => unknown): Result {
    assert(!this.#isWriting, 'transactions do not nest')
    this.#isWriting = true
    try {
      const result = this.#append(change, alongside)
      for (const instrument of this.#touched) if (instrument.pending.length > 0) this.onEvents(instrument)
      return result
    } finally {
      for (const instrument of this.#touched) {
        instrument.before = undefined
        instrument.pending.length = 0
      }
      this.#touched.length = this.#created.length = 0
      this.batch.clear()
      this.events.clear()
      this.revision = this.owner.revision
      this.#isWriting = false
    }
  }

  /** Adds the instrument to the transaction and returns its mutable counters. Its first write upgrades its stored format. */
  touch(instrument: Instrument): Counters {
    if (instrument.before !== undefined) return instrument.counters
    assert(this.#isWriting, 'changes belong to a transaction')
    if (this.instruments.store(instrument)) this.#created.push(instrument)
    instrument.before = { ...instrument.counters }
    this.#touched.push(instrument)
    if (this.isUpgraded()) instrument.counters.format = formatVersion
    return instrument.counters
  }

  /**
   * Applies the placement that was written at `events.next`. The hashes are the low 32 bits of the user's and the client
   * order id's keys.
   */
  place(instrument: Instrument, event: number, userHash: number, clientHash: number): void {
    const { view } = this.events
    const counters = this.#admit(instrument, event, 0)
    instrument.open.insert(view, orderOf(view, event), userHash, clientHash)
    instrument.pending.push(event)
    counters.sequence++
    counters.open++
  }

  /** Applies the event that is written at `events.next` to its order's row. */
  change(instrument: Instrument, event: number, row: number): void {
    const { view } = this.events
    const { open } = instrument
    const counters = this.#admit(instrument, event, row)
    const isFill = isExecution(view, event)
    const isFinal = finishesOrder(view, event)
    this.events.keepReplaced(open.rows.view, recordOf(row))
    open.update(row, view, orderOf(view, event))
    instrument.pending.push(event)
    counters.sequence++
    if (isFill || isFinal) instrument.index.note(view, event)
    if (isFill) counters.executions++
    if (!isFinal) return
    counters.open--
    counters.finished++
  }

  /** Stores an instrument's settings, in a transaction of its own. */
  configure(instrument: Instrument, settings: Settings): void {
    if (this.writesV1(instrument)) throw needsUpgrade('changing an instrument')
    const json = JSON.stringify(settings)
    this.write(() => {
      this.touch(instrument)
      putValue(this.batch, keyspaces.settings, [instrument.number], Buffer.from(json))
    })
    instrument.adopt(JSON.parse(json))
  }

  /** Makes the last checks of an event and adds it to the transaction. If a check throws, nothing has changed. */
  #admit(instrument: Instrument, event: number, row: number): Counters {
    endEvent(this.events.view, event)
    if (this.writesV1(instrument)) this.#assertFitsV1(instrument, event, row)
    const counters = this.touch(instrument)
    this.events.keep(event)
    return counters
  }

  #assertFitsV1(instrument: Instrument, event: number, row: number): void {
    const { view } = this.events
    const { open } = instrument
    const order = orderOf(view, event)
    const level = open.levels.at(sideOf(view, order), priceOf(view, order, open))
    const own = row !== 0 && open.levels.of(row) === level ? unfilledOf(open.rows.view, recordOf(row), open) : 0
    assertFitsV1(view, event, add(subtract(open.levels.total(level), own), unfilledOf(view, order, open)), instrument)
  }

  #append<Result>(change: () => Result, alongside: ((tx: Transaction) => unknown) | undefined): Result {
    const { owner, batch } = this
    try {
      const result = change()
      for (const instrument of this.#touched) {
        this.events.writeTo(batch, instrument)
        instrument.writeTo(batch)
      }
      const changes = batch.changes()
      if (changes.length === 0) return result
      // The batch gets a revision of its own, because followers resume by revision.
      owner.endBatch()
      if (alongside === undefined) owner.write(changes)
      else owner.writeWith(changes, alongside)
      owner.endBatch()
      return result
    } catch (error) {
      for (const instrument of this.#touched) this.#rollBack(instrument)
      for (const instrument of this.#created) this.instruments.forget(instrument)
      throw error
    }
  }

  #rollBack(instrument: Instrument): void {
    const { view } = this.events
    const { open, pending, index, counters } = instrument
    for (const event of pending.toReversed()) {
      if (typeOf(view, event) === 'placed') open.remove(open.byId(idOf(view, orderOf(view, event))))
      else open.put(view, endOf(view, event))
    }
    Object.assign(counters, instrument.before)
    index.dropAfter(counters.sequence)
  }
}
