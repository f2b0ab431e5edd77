/**
 * Runs commands on a shard's leader. A call is one batch of the log; its commands succeed or fail one by one.
 *
 * Invariant: a command builds its order in the draft row and makes every check before it changes anything.
 */

import { OrbitError } from '@orbitkv/base'
import { draft } from '@orbitkv/records'
import { toPlainError } from '@orbitkv/routing'
import { type Book, integerIn } from './book.ts'
import { EventBuffer } from './chunks.ts'
import { ordersErrors } from './errors.ts'
import type { Receipt } from './finished.ts'
import type { Instrument } from './instruments.ts'
import { isActive, type Transition, transitions } from './lifecycle.ts'
import { RateLimiter } from './rate-limiter.ts'
import { field, fingerprintOf, orderBytes } from './schema.ts'
import {
  type Ack,
  type Amendment,
  type Command,
  type EventType,
  type Fill,
  limits,
  type OrderFilter,
  type Placement,
  type Result,
  sides,
} from './types.ts'

/** What the current transaction has done to an instrument. */
interface Activity {
  readonly sequenceBefore: number
  readonly eventOffsets: number[]
  placed: number
  finished: number
}

const eventOf: Readonly<Record<Transition, EventType>> = {
  amend: 'amended',
  reduce: 'reduced',
  fill: 'filled',
  cancel: 'cancelled',
  expire: 'expired',
}

export class Executor {
  eventCount = 0
  rejectedCount = 0
  readonly #book: Book
  readonly #onEvents: (instrument: string) => void
  readonly #events = new EventBuffer()
  readonly #rates = new RateLimiter()
  readonly #activity = new Map<Instrument, Activity>()
  #nowMs = 0

  constructor(book: Book, onEvents: (instrument: string) => void) {
    this.#book = book
    this.#onEvents = onEvents
  }

  execute(commands: readonly Command[]): Result[] {
    return this.#transact(() => commands.map((command) => this.#tryCommand(command)))
  }

  /** Cancels at most one batch of orders, and returns how many. */
  cancelAll({ user, instrument, side }: OrderFilter): number {
    const book = this.#book
    if (side !== undefined && !sides.includes(side)) throw badSide()
    const rows: number[] = []
    const collect = (index: Book['byUser'], group: number): boolean => {
      for (let row = index.first(group); row !== 0 && rows.length < limits.batchCommandsMax; row = index.next(row)) {
        if (side === undefined || field.side.read(book.open.rows.view, row * orderBytes) === side) rows.push(row)
      }
      return rows.length < limits.batchCommandsMax
    }
    if (user !== undefined) book.groupsOfUser(user, instrument, (group) => collect(book.byUser, group))
    else if (instrument === undefined)
      throw ordersErrors.bad_request({ field: 'user or instrument', expected: 'given' })
    else {
      const named = book.instruments.loaded(instrument)
      for (const one of side ? [side] : sides) book.levelsOf(named, one, (group) => collect(book.byLevel, group))
    }
    const count = this.#finishAll(rows, 'cancel')
    // Only after the last batch, so that all that can be cancelled is.
    if (instrument === undefined && count < limits.batchCommandsMax) book.instruments.assertAllLoaded()
    return count
  }

  /** Expires at most one batch of the orders whose time has come. */
  expireDue(): void {
    const { byExpiry, open, owner } = this.#book
    const rows: number[] = []
    byExpiry.scan(0, false, (group) => {
      let row = byExpiry.first(group)
      if (field.expiresAt.read(open.rows.view, row * orderBytes) > owner.now()) return false
      for (; row !== 0 && rows.length < limits.batchCommandsMax; row = byExpiry.next(row)) rows.push(row)
      return row === 0
    })
    this.#finishAll(rows, 'expire')
  }

  #finishAll(rows: number[], command: 'cancel' | 'expire'): number {
    if (rows.length === 0) return 0
    const book = this.#book
    const idOf = (row: number): number => field.id.read(book.open.rows.view, row * orderBytes)
    this.#transact(() => {
      for (const row of rows.sort((a, b) => idOf(a) - idOf(b))) {
        book.open.rows.copy(row, draft)
        this.#advance(book.instrumentOf(row), row, command, 'wholly', 0, 0)
      }
    })
    return rows.length
  }

  #transact<Value>(run: () => Value): Value {
    const book = this.#book
    const { instruments } = book
    this.#nowMs = book.owner.now()
    // First, so that a failure of the store leaves the commands undone.
    book.pages.writeDue()
    try {
      const value = book.write(() => {
        const result = run()
        for (const [instrument, { sequenceBefore, eventOffsets, placed, finished }] of this.#activity) {
          this.#events.writeTo(book.batch, instrument.number, sequenceBefore, eventOffsets)
          instruments.set(instrument, 'sequence', sequenceBefore + eventOffsets.length)
          instruments.set(instrument, 'open', instruments.get(instrument, 'open') + placed - finished)
          if (finished > 0) instruments.set(instrument, 'finished', instruments.get(instrument, 'finished') + finished)
        }
        return result
      })
      for (const [instrument, { sequenceBefore, eventOffsets }] of this.#activity) {
        let sequence = sequenceBefore
        for (const event of eventOffsets) book.pages.noteEvent(instrument, ++sequence, this.#events.view, event)
        this.eventCount += eventOffsets.length
        this.#onEvents(instrument.name)
      }
      return value
    } finally {
      this.#activity.clear()
      this.#events.clear()
    }
  }

  #tryCommand(command: Command): Result {
    try {
      const instrument = this.#book.instruments.loaded(command.instrument)
      if (command.type === 'place') return this.#place(instrument, command)
      if (Object.hasOwn(eventOf, command.type)) return this.#change(instrument, command)
      throw ordersErrors.bad_request({ field: 'type', expected: `one of place, ${Object.keys(eventOf).join(', ')}` })
    } catch (error) {
      // Any other error may have come in the middle of a change, so it fails the whole batch.
      if (!(error instanceof OrbitError && error.code.startsWith('orders.'))) throw error
      this.rejectedCount++
      return { error: toPlainError(error) }
    }
  }

  #place(instrument: Instrument, placement: Placement): Ack {
    const book = this.#book
    const { view } = book.open.rows
    const { rules } = instrument
    const { expiresAt = 0 } = placement
    const price = rules.price.parse(placement.price)
    const quantity = rules.quantity.parse(placement.quantity)
    book.draftName('user', placement.user)
    book.draftName('clientOrderId', placement.clientOrderId)
    if (!field.side.write(view, draft, placement.side)) throw badSide()
    if (!field.expiresAt.write(view, draft, expiresAt)) throw badExpiry()
    field.instrument.write(view, draft, instrument.number)
    field.price.write(view, draft, price)
    field.unfilled.write(view, draft, quantity)
    const fingerprint = fingerprintOf(view, draft)

    // Before the rules: a retry gets the same answer even if they have changed since.
    let clientHash = book.clientHash(instrument)
    const found = book.findByClientId(instrument, clientHash, placement.user, placement.clientOrderId)
    if (found !== undefined) {
      const earlier = typeof found === 'number' ? receiptAt(view, found * orderBytes) : found
      const { id, state, version } = earlier
      if (earlier.fingerprint !== fingerprint) throw ordersErrors.client_id_reused({ id })
      return { id, state, version, sequence: id, duplicate: true }
    }

    if (instrument.refusal !== undefined) throw instrument.refusal
    rules.check(price, quantity)
    if (expiresAt !== 0 && expiresAt <= this.#nowMs) throw badExpiry()
    this.#checkLevel(instrument, quantity)
    const { openOrdersMax: max } = rules
    if (max !== Number.POSITIVE_INFINITY && book.byUser.count(book.byUser.findGroup()) >= max) {
      throw ordersErrors.open_order_limit({ max, instrument: instrument.name })
    }
    this.#checkRate(instrument)
    if (instrument.row === 0) {
      book.instruments.store(instrument)
      field.instrument.write(view, draft, instrument.number)
      clientHash = book.clientHash(instrument)
    }

    const activity = this.#activityOf(instrument)
    const id = activity.sequenceBefore + activity.eventOffsets.length + 1
    field.id.write(view, draft, id)
    field.version.write(view, draft, 1)
    field.filled.write(view, draft, 0)
    field.createdAt.write(view, draft, this.#nowMs)
    field.updatedAt.write(view, draft, this.#nowMs)
    field.fingerprint.write(view, draft, fingerprint)
    field.state.write(view, draft, 'open')
    book.open.insertUnchecked()
    book.clientIds.insert(clientHash, id)
    activity.placed++
    activity.eventOffsets.push(this.#events.add('placed', book.open.rows, 0, 0))
    return { id, state: 'open', version: 1, sequence: id, duplicate: false }
  }

  #change(instrument: Instrument, command: Exclude<Command, { type: 'place' }>): Ack {
    const { open } = this.#book
    const { view } = open.rows
    const { type } = command
    const row = this.#book.find(instrument, command)
    if (row === undefined) throw ordersErrors.not_found({ instrument: instrument.name })
    if (typeof row !== 'number') throw ordersErrors.illegal_transition({ command: type, id: row.id, state: row.state })
    open.rows.copy(row, draft)
    const id = field.id.read(view, draft)
    const version = field.version.read(view, draft)
    if (command.version !== undefined && integerIn('version', command.version, 1, 2 ** 32 - 1) !== version) {
      throw ordersErrors.stale_version({ id, version, expected: command.version })
    }
    if (type === 'cancel' || type === 'expire') return this.#advance(instrument, row, type, 'wholly', 0, 0)
    // The tick that expires it may still be to come.
    const expiresAt = field.expiresAt.read(view, draft)
    if (expiresAt !== 0 && expiresAt <= this.#nowMs) {
      throw ordersErrors.illegal_transition({ command: type, id, state: 'expired' })
    }
    return type === 'amend' ? this.#amend(instrument, row, command) : this.#take(instrument, row, type, command as Fill)
  }

  #amend(instrument: Instrument, row: number, amendment: Amendment): Ack {
    const { view } = this.#book.open.rows
    const { rules } = instrument
    if (instrument.refusal !== undefined) throw instrument.refusal
    if (amendment.price === undefined && amendment.quantity === undefined) {
      throw ordersErrors.bad_request({ field: 'price or quantity', expected: 'given' })
    }
    const oldPrice = field.price.read(view, draft)
    const oldUnfilled = field.unfilled.read(view, draft)
    const filled = field.filled.read(view, draft)
    const price = amendment.price === undefined ? oldPrice : rules.price.parse(amendment.price)
    const quantity = amendment.quantity === undefined ? filled + oldUnfilled : rules.quantity.parse(amendment.quantity)
    rules.check(price, quantity)
    if (quantity <= filled) {
      throw ordersErrors.below_filled({ id: field.id.read(view, draft), filled: rules.quantity.format(filled) })
    }
    field.price.write(view, draft, price)
    field.unfilled.write(view, draft, quantity - filled)
    this.#checkLevel(instrument, quantity - filled - (price === oldPrice ? oldUnfilled : 0))
    this.#checkRate(instrument)
    return this.#advance(instrument, row, 'amend', 'partly', 0, 0)
  }

  /** Takes a quantity off the book, by a fill or a partial cancel. */
  #take(instrument: Instrument, row: number, command: 'fill' | 'reduce', fill: Fill): Ack {
    const { view } = this.#book.open.rows
    const { rules } = instrument
    const id = field.id.read(view, draft)
    const unfilled = field.unfilled.read(view, draft)
    const limit = field.price.read(view, draft)
    const quantity = rules.quantity.parse(fill.quantity)
    if (quantity > unfilled) {
      throw ordersErrors.overfill({ command, id, value: fill.quantity, remaining: rules.quantity.format(unfilled) })
    }
    // An order from before a change of the lot can always be completed.
    if (quantity < unfilled) rules.quantity.checkStep(quantity)
    const price = command === 'reduce' || fill.price === undefined ? limit : rules.price.parse(fill.price)
    if (field.side.read(view, draft) === 'buy' ? price > limit : price < limit) {
      throw ordersErrors.fill_price({ id, value: fill.price, limit: rules.price.format(limit) })
    }
    if (command === 'reduce' && quantity === unfilled) return this.#advance(instrument, row, 'cancel', 'wholly', 0, 0)
    field.unfilled.write(view, draft, unfilled - quantity)
    if (command === 'fill') field.filled.write(view, draft, field.filled.read(view, draft) + quantity)
    return this.#advance(instrument, row, command, quantity === unfilled ? 'wholly' : 'partly', price, quantity)
  }

  /** Moves the order in the draft to its next state, stores it and records the event. */
  #advance(
    instrument: Instrument,
    row: number,
    command: Transition,
    extent: 'partly' | 'wholly',
    price: number,
    quantity: number,
  ): Ack {
    const { open } = this.#book
    const { view } = open.rows
    const state = transitions[field.state.read(view, draft)]![command][extent]!
    const version = field.version.read(view, draft) + 1
    field.state.write(view, draft, state)
    field.version.write(view, draft, version)
    field.updatedAt.write(view, draft, this.#nowMs)
    const activity = this.#activityOf(instrument)
    if (isActive(state)) open.replace(row)
    else {
      this.#book.finish(row)
      activity.finished++
    }
    const count = activity.eventOffsets.push(this.#events.add(eventOf[command], open.rows, price, quantity))
    return {
      id: field.id.read(view, draft),
      state,
      version,
      sequence: activity.sequenceBefore + count,
      duplicate: false,
    }
  }

  /** Keeps the total at the draft's price exact. */
  #checkLevel({ rules }: Instrument, added: number): void {
    const { byLevel } = this.#book
    if (added <= Number.MAX_SAFE_INTEGER - byLevel.sum(byLevel.findGroup())) return
    throw rules.quantity.overflow('the total quantity at this price')
  }

  /** The last check, so that only accepted commands use up the rate. */
  #checkRate({ name, rules: { ordersPerSecondMax: max } }: Instrument): void {
    if (max === Number.POSITIVE_INFINITY) return
    const user = field.user.read(this.#book.open.rows.view, draft)
    if (!this.#rates.admit(`${name} ${user}`, max, this.#nowMs))
      throw ordersErrors.rate_limit({ max, instrument: name })
  }

  #activityOf(instrument: Instrument): Activity {
    let activity = this.#activity.get(instrument)
    if (activity === undefined) {
      const sequenceBefore = this.#book.instruments.get(instrument, 'sequence')
      activity = { sequenceBefore, eventOffsets: [], placed: 0, finished: 0 }
      this.#activity.set(instrument, activity)
    }
    return activity
  }
}

function receiptAt(view: DataView, base: number): Omit<Receipt, 'user' | 'clientOrderId'> {
  return {
    id: field.id.read(view, base),
    state: field.state.read(view, base),
    version: field.version.read(view, base),
    fingerprint: field.fingerprint.read(view, base),
  }
}

const badSide = (): Error => ordersErrors.bad_request({ field: 'side', expected: 'buy or sell' })
const badExpiry = (): Error =>
  ordersErrors.bad_request({ field: 'expiresAt', expected: 'a future time in milliseconds since 1970' })
