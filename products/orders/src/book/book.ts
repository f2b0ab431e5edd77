/**
 * The orders of one shard, and the transactions that change them.
 *
 * Open orders are held in memory (open/), and stored as events (chunks.ts) plus a checkpoint (checkpoint.ts). Finished
 * orders and executions are read from the store (kept.ts).
 *
 * Invariant: the in-memory state matches the store at `revision`. That is the newest revision on a leader, and a
 * committed one on a follower.
 */

import { assert } from '@orbitkv/base'
import { type HistoryStart, readHistories } from '@orbitkv/engine'
import { WriteBatch } from '@orbitkv/records'
import type { ShardOwner, Transaction } from '@orbitkv/store'
import type { InstrumentRules } from '../commands/rules.ts'
import { ordersErrors } from '../errors.ts'
import { EventBuffer } from '../events/event-buffer.ts'
import { KeptEvents } from '../events/kept.ts'
import { Outbox } from '../events/outbox.ts'
import {
  endEvent,
  endOf,
  finishesOrder,
  isExecution,
  isKept,
  isReport,
  orderOf,
  readEvent,
  typeOf,
} from '../format/chunks.ts'
import { idOf, readOrder } from '../format/record.ts'
import { formatVersion, keyspaces, putValue, reportsFormatVersion } from '../format/schema.ts'
import { recordOf } from '../open/rows.ts'
import type { Depth, OrderChange } from '../types.ts'
import { type Counters, type Instrument, Instruments, putFormatMarker, type Settings } from './instruments.ts'
import { depthOf } from './queries.ts'
import { loadInstruments, loadOrders } from './replay.ts'

export class Book {
  readonly owner: ShardOwner
  readonly histories: readonly HistoryStart[]
  readonly instruments: Instruments
  readonly kept: KeptEvents = new KeptEvents(this)
  readonly outbox: Outbox = new Outbox(this)
  readonly batch = new WriteBatch()
  readonly events = new EventBuffer()
  revision: number
  /** Whether expiry is held back (settle-mark.ts), so that queries must hide the orders that are past their time. */
  hidesDue = false
  /** Called for each event that another replica or process has written, once the book has applied it. */
  onFollowed: (instrument: Instrument, chunk: DataView, event: number) => void = () => {}
  /** Called after a transaction is written, for each instrument that has new events in its `pending` list. */
  onEvents: (instrument: Instrument) => void = () => {}
  /** Called after a transaction is written, for each instrument that it has changed without an event. */
  onChange: (instrument: Instrument) => void = () => {}
  readonly #touched: Instrument[] = []
  readonly #created: Instrument[] = []
  #isWriting = false

  /** Loads the instruments and their open orders. With `loadsOrders: false`, the caller runs `loadOrders` itself. */
  constructor(owner: ShardOwner, rules: ReadonlyMap<string, InstrumentRules>, { loadsOrders = true } = {}) {
    this.owner = owner
    this.revision = owner.revision
    this.histories = readHistories(owner)
    this.instruments = new Instruments(owner, rules, this.histories.at(-1))
    loadInstruments(this)
    if (loadsOrders) for (const _ of loadOrders(this));
  }

  depth(name: string, levelCount: number): Depth {
    return depthOf(this.instruments.loaded(name), levelCount, this.hiddenUntilMs())
  }

  /** An order in memory counts as expired if its expiry time is at most this. It is 0 unless expiry is held back. */
  hiddenUntilMs(): number {
    return this.hidesDue ? this.owner.now() : 0
  }

  /**
   * Runs `change` as a transaction. Its changes, and any writes that `alongside` makes, are stored as one atomic batch.
   */
  write<Result>(change: () => Result, alongside?: (tx: Transaction) => unknown): Result {
    assert(!this.#isWriting, 'transactions do not nest')
    this.#isWriting = true
    try {
      const result = this.#append(change, alongside)
      for (const instrument of this.#touched) {
        this.instruments.noteChange(instrument)
        if (instrument.pending.length > 0) this.onEvents(instrument)
        else this.onChange(instrument)
      }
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

  /**
   * Adds the instrument to the current transaction and returns its mutable counters. This also switches
   * the instrument to the current storage format.
   */
  touch(instrument: Instrument): Counters {
    if (instrument.before !== undefined) return instrument.counters
    assert(this.#isWriting, 'changes belong to a transaction')
    if (this.instruments.store(instrument)) this.#created.push(instrument)
    instrument.before = { ...instrument.counters }
    this.#touched.push(instrument)
    if (instrument.counters.format === 1) instrument.counters.format = formatVersion
    return instrument.counters
  }

  /**
   * Adds a new order to the book, from the `placed` event at offset `event` in `events`. The hashes are the low 32 bits
   * of the index keys of the user and the client order id.
   */
  place(instrument: Instrument, event: number, userHash: number, clientHash: number): void {
    const { view } = this.events
    const counters = this.#admit(instrument, event)
    instrument.open.insert(view, orderOf(view, event), userHash, clientHash)
    instrument.pending.push(event)
    counters.sequence = instrument.nextSequence
    counters.open++
  }

  /** Updates or removes the open order in `row`, from the event at offset `event` in `events`. */
  change(instrument: Instrument, event: number, row: number): void {
    const { view } = this.events
    const { open } = instrument
    const counters = this.#admit(instrument, event)
    const isFill = isExecution(view, event)
    const isFinal = finishesOrder(view, event)
    this.events.keepReplaced(open.rows.view, recordOf(row))
    open.update(row, view, orderOf(view, event))
    instrument.pending.push(event)
    counters.sequence = instrument.nextSequence
    if (isKept(view, event)) instrument.index.note(view, event)
    if (isReport(view, event)) counters.format = reportsFormatVersion
    if (isFill) counters.executions++
    if (!isFinal) return
    counters.open--
    counters.finished++
  }

  /** Adds the late fill at offset `event` in `events`. `before` holds the record of the finished order. */
  fillFinished(instrument: Instrument, event: number, before: DataView): void {
    const counters = this.#admit(instrument, event)
    this.events.keepReplaced(before, 0)
    instrument.pending.push(event)
    counters.sequence = instrument.nextSequence
    instrument.index.note(this.events.view, event)
    counters.format = reportsFormatVersion
    counters.executions++
    // The archive gets a new row for the order.
    counters.finished++
  }

  /** The changes of orders in the current transaction, in the order in which they were made. */
  changes(): OrderChange[] {
    const { view } = this.events
    const events = this.#touched.flatMap(({ name, pending }) => pending.map((event) => ({ name, event })))
    return events
      .sort((a, b) => a.event - b.event)
      .map(({ name, event }) => {
        const { order: after, ...rest } = readEvent(view, event, name)
        return {
          ...rest,
          before: rest.type === 'placed' ? undefined : readOrder(view, endOf(view, event), name),
          after,
        }
      })
  }

  /** Stores an instrument's settings, in a transaction of its own. */
  configure(instrument: Instrument, settings: Settings): void {
    if (instrument.isRetired) throw ordersErrors.retired({ instrument: instrument.name })
    const json = JSON.stringify(settings)
    this.write(() => {
      this.touch(instrument)
      putValue(this.batch, keyspaces.settings, [instrument.number], Buffer.from(json))
      if (settings.retiredAt !== undefined) putFormatMarker(this.batch)
    })
    instrument.adopt(JSON.parse(json))
  }

  /** Adds an event to the transaction. */
  #admit(instrument: Instrument, event: number): Counters {
    endEvent(this.events.view, event)
    const counters = this.touch(instrument)
    this.events.keep(event)
    return counters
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
