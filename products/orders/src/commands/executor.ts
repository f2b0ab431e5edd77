/**
 * Runs commands on a shard's leader. Each call is written to the log as one batch. Its commands succeed or fail
 * individually, unless the call is atomic.
 *
 * Invariant: a command passes all its checks, and its event is fully encoded, before the event is applied to the book.
 */

import { messageOf, OrbitError, second } from '@orbitkv/base'
import { Loads } from '@orbitkv/engine'
import { toPlainError } from '@orbitkv/routing'
import type { Transaction } from '@orbitkv/store'
import type { Book } from '../book/book.ts'
import type { Instrument } from '../book/instruments.ts'
import {
  type Found,
  findByClientId,
  findById,
  findOrder,
  holdingsOf,
  orderOfFound,
  viewOfFound,
} from '../book/queries.ts'
import { isRejection, ordersErrors, withIndex } from '../errors.ts'
import type { KeptEvent } from '../events/kept.ts'
import { beginEvent, sequenceOf, type Taken } from '../format/chunks.ts'
import {
  Amounts,
  expiryOf,
  idOf,
  lengthOf,
  offsets,
  readAmounts,
  setId,
  setState,
  stateOf,
  versionOf,
  writeAmounts,
  writeIdentity,
} from '../format/record.ts'
import { copyWords, setU48, u48Max } from '../format/schema.ts'
import { userKeyOf } from '../index/keys.ts'
import { recordOf } from '../open/rows.ts'
import { limits, type OrderChange, type OrderFilter, type Side, sides } from '../types.ts'
import { add, subtract } from './amounts.ts'
import { assertText, badRequest, badSide, integerIn } from './checks.ts'
import { type CommandBatch, type CommandDraft, Outcome, type TextInput } from './draft.ts'
import { badType } from './fields.ts'
import { ArchivedRows, recordForLateFill } from './late-fills.ts'
import { Lookahead, type Upcoming } from './lookahead.ts'
import { RateLimiter } from './rate-limiter.ts'
import { checkTaking, executionPrice, takenBy } from './taking.ts'
import {
  assertNoForeignFields,
  assertNoIgnoredTerms,
  assertRepeatable,
  isSamePlacement,
  isSameReport,
  isSameTrade,
} from './terms.ts'
import { eventOf, type Transition, transitions } from './transitions.ts'

/** Reads and writes the caller's own keys, in the same commit as the changes of orders. */
export type Settle = (tx: Transaction, changes: readonly OrderChange[]) => unknown

export interface RunOptions {
  readonly atomic?: boolean | undefined
  /** A transaction whose writes commit with the commands. It is not called if the commands change nothing. */
  readonly alongside?: ((tx: Transaction) => unknown) | undefined
  /** Supplies the archived orders of late fills, and learns which commands wait for one. */
  readonly archived?: ArchivedRows | undefined
}

interface Target {
  readonly instrument: Instrument
  readonly row: number
}

interface Failure {
  readonly instrument: Instrument
  readonly id: number
  readonly error: Error
}

const unlimited = Number.POSITIVE_INFINITY
const expiryRetryMs = 5 * second
const versionMax = 2 ** 32 - 1

export class Executor {
  rejectedCount = 0
  readonly #book: Book
  readonly #beforeBatch: () => void
  readonly #settle: Settle | undefined
  /** Orders whose expiry could not be settled, oldest first. They are out of `Expiries` until `retryAtMs`. */
  readonly #postponed: { instrument: Instrument; id: number; retryAtMs: number }[] = []
  readonly #lookahead: Lookahead
  readonly #outcome = new Outcome()
  readonly #amounts = new Amounts()
  readonly #rates = new RateLimiter()
  #archived = new ArchivedRows()
  #nowMs = 0

  constructor(book: Book, beforeBatch: () => void, settle?: Settle) {
    this.#settle = settle
    this.#book = book
    this.#beforeBatch = beforeBatch
    this.#lookahead = new Lookahead(book.instruments)
  }

  get settles(): boolean {
    return this.#settle !== undefined
  }

  /**
   * Runs a batch of commands. Throws and changes nothing if a read misses, if the store refuses the write, or if a
   * command of an atomic batch is rejected.
   */
  run(batch: CommandBatch, { atomic = false, alongside, archived = new ArchivedRows() }: RunOptions = {}): void {
    const { rejectedCount } = this
    this.#archived = archived
    this.#rates.begin()
    try {
      this.#transact(() => this.#runAll(batch, atomic), alongside)
    } catch (error) {
      // The batch will run again.
      if (Loads.hasMissed || archived.isWaiting) {
        this.rejectedCount = rejectedCount
        this.#rates.undo(this.#nowMs)
      }
      throw error
    }
  }

  /** Cancels up to `batchCommandsMax` matching orders, and returns how many it cancelled. */
  cancelAll({ user, instrument: name, side }: OrderFilter): number {
    const { instruments } = this.#book
    if (side !== undefined && !sides.includes(side)) throw badSide()
    if (user === undefined && name === undefined) throw badRequest('user or instrument', 'given')
    const named = user === undefined ? instruments.loaded(name!) : undefined
    const holdings = named
      ? [{ instrument: named, rows: () => named.open.bestRows(side, limits.batchCommandsMax) }]
      : holdingsOf(this.#book, name, user!)
    const targets: Target[] = []
    for (const { instrument, rows } of holdings)
      for (const row of targets.length < limits.batchCommandsMax ? rows() : [])
        if (side === undefined || side === instrument.open.sideAt(row)) targets.push({ instrument, row })
    const count = Math.min(targets.length, limits.batchCommandsMax)
    const [failure] = this.#finishAll(targets.slice(0, count), 'cancel')
    if (failure !== undefined) throw failure.error
    // If an instrument failed to load, report that only in the last batch, so that all other orders are cancelled
    // first.
    if (name === undefined && count < limits.batchCommandsMax) instruments.assertAllLoaded()
    return count
  }

  /**
   * Expires up to `batchCommandsMax` orders whose expiry time has passed. An order that cannot be settled is tried
   * again later, and the first such error is returned.
   */
  expireDue(): Error | undefined {
    const { instruments, owner } = this.#book
    const nowMs = owner.now()
    const postponed = this.#postponed
    while (postponed.length > 0 && postponed[0]!.retryAtMs <= nowMs) {
      const { instrument, id } = postponed.shift()!
      const row = instrument.open.size === 0 ? 0 : instrument.open.byId(id)
      if (row !== 0) instrument.open.expiries.resume(row)
    }
    const targets: Target[] = []
    for (const instrument of instruments.busy())
      for (const row of instrument.open.expiries.due(nowMs, limits.batchCommandsMax - targets.length))
        targets.push({ instrument, row })
    if (targets.length === 0) return undefined
    const failures = this.#finishAll(targets, 'expire')
    for (const { instrument, id } of failures) {
      instrument.open.expiries.remove(instrument.open.byId(id))
      postponed.push({ instrument, id, retryAtMs: nowMs + expiryRetryMs })
    }
    return failures[0]?.error
  }

  /** Finishes orders in one transaction. With a `settle` function each has its own, and those that fail are returned. */
  #finishAll(targets: readonly Target[], command: 'cancel' | 'expire'): Failure[] {
    if (this.#settle === undefined) {
      this.#transact(() => {
        for (const { instrument, row } of targets) this.#finish(instrument, row, command)
      })
      return []
    }
    return targets.flatMap(({ instrument, row }) => {
      const id = idOf(instrument.open.rows.view, recordOf(row))
      try {
        this.#transact(() => this.#finish(instrument, row, command))
        return []
      } catch (error) {
        if (error instanceof OrbitError) return { instrument, id, error }
        throw error
      }
    })
  }

  #transact(run: () => void, alongside?: RunOptions['alongside']): void {
    this.#nowMs = this.#book.owner.now()
    this.#beforeBatch()
    this.#book.write(run, this.#settle === undefined ? alongside : (tx) => this.#settleWith(tx, alongside))
  }

  #settleWith(tx: Transaction, alongside: RunOptions['alongside']): unknown {
    let result: unknown
    try {
      result = this.#settle!(tx, this.#book.changes())
    } catch (error) {
      throw ordersErrors.not_settled({ reason: messageOf(error) }, error)
    }
    // The store refuses a function that returns a promise.
    return result instanceof Promise ? result : alongside?.(tx)
  }

  /** After a command has missed, the others still run, so that the whole batch loads at once. It is then rolled back. */
  #runAll(batch: CommandBatch, isAtomic: boolean): void {
    const lookahead = this.#lookahead
    for (let index = 0, count = lookahead.fill(batch); count > 0; count = lookahead.fill(batch)) {
      for (let i = 0; i < count; i++) {
        try {
          this.#runOne(batch, lookahead.upcoming[i]!, isAtomic, index++)
        } catch (error) {
          if (!Loads.gathers(error)) throw error
        }
      }
    }
    Loads.throwIfMissed()
    if (isAtomic) this.#archived.assertNoneWaits()
  }

  #runOne(batch: CommandBatch, next: Upcoming, isAtomic: boolean, index: number): void {
    try {
      if (next.rejection !== undefined) throw next.rejection
      this.#outcome.sellId = 0
      this.#execute(next.instrument ?? next.bind(this.#book.instruments.loaded(next.command.instrument)), next)
    } catch (error) {
      if (!isRejection(error)) throw error
      if (!this.#archived.postpones(error, index)) {
        this.rejectedCount++
        if (isAtomic) throw withIndex(error, index)
      }
      batch.reject(toPlainError(error))
      return
    }
    batch.accept(this.#outcome)
  }

  #execute(instrument: Instrument, next: Upcoming): void {
    const { command } = next
    const { type } = command
    if (type !== 'place' && type !== 'cancel' && type !== 'trade' && !Object.hasOwn(eventOf, type!)) throw badType()
    assertNoForeignFields(command)
    if (type === 'place') this.#place(instrument, next)
    else if (type === 'trade') this.#trade(instrument, command)
    else this.#change(instrument, type!, command)
  }

  #place(instrument: Instrument, { command, userKey: keyOfUser, clientKey }: Upcoming): void {
    const book = this.#book
    const { open, rules } = instrument
    const { user, clientOrderId, data, side, expiresAt = 0 } = command
    assertText(user)
    assertText(clientOrderId)
    if (data.isGiven) assertText(data, 0)
    if (side !== 'buy' && side !== 'sell') throw badSide()
    if (!Number.isInteger(expiresAt) || expiresAt < 0 || expiresAt > u48Max) throw badExpiry()

    // Duplicates are detected before the rules are checked, so that a retry gets the same answer even if the rules have
    // changed.
    const found = findByClientId(book, instrument, clientKey, user, clientOrderId)
    if (found !== undefined) {
      this.#repeatPlacement(instrument, command, found)
      return
    }

    this.#assertTakesOrders(instrument)
    const price = rules.price.parse(command.price)
    const quantity = rules.quantity.parse(command.quantity)
    rules.check(price, quantity)
    if (expiresAt !== 0 && expiresAt <= this.#nowMs) throw badExpiry()
    const { openOrdersMax: max } = rules
    if (max !== unlimited && this.#openCount(instrument, keyOfUser, user) >= max)
      throw ordersErrors.open_order_limit({ max, instrument: instrument.name })
    if (rules.ordersPerSecondMax !== unlimited) this.#checkRate(instrument, keyOfUser)

    const id = instrument.nextSequence
    const event = book.events.next()
    const { view } = book.events
    const order = beginEvent(view, event, 'placed', id)
    const amounts = this.#amounts
    amounts.price = amounts.placedPrice = price
    amounts.unfilled = amounts.placedQuantity = quantity
    amounts.filled = 0
    writeIdentity(view, order, side, user, clientOrderId, data)
    writeAmounts(view, order, open, amounts)
    setId(view, order, id)
    setU48(view, order + offsets.createdAt, this.#nowMs)
    setU48(view, order + offsets.updatedAt, this.#nowMs)
    setU48(view, order + offsets.expiresAt, expiresAt)
    book.place(instrument, event, keyOfUser | 0, clientKey | 0)
    this.#report(view, order, id, false)
  }

  #openCount(instrument: Instrument, keyOfUser: number, user: TextInput): number {
    const { open } = instrument
    return open.accounts.count(open.accounts.find(keyOfUser | 0, user.view, 0, user.length))
  }

  #repeatPlacement(instrument: Instrument, command: CommandDraft, found: number | KeptEvent): void {
    const view = viewOfFound(found, instrument)
    const order = orderOfFound(found)
    const id = idOf(view, order)
    if (!isSamePlacement(command, view, order, instrument)) {
      // If an amount is invalid in itself, report that rather than the reused id.
      instrument.rules.price.parse(command.price)
      instrument.rules.quantity.parse(command.quantity)
      throw ordersErrors.client_id_reused({ id })
    }
    this.#reportDuplicate(instrument, found, id)
  }

  #change(instrument: Instrument, type: Transition, command: CommandDraft): void {
    const { reportId, allowLate } = command
    if (reportId.isGiven && this.#repeatReport(instrument, command)) return
    const found = findOrder(this.#book, instrument, command)
    if (allowLate && typeof found !== 'number') {
      this.#fillFinished(instrument, command, found)
      return
    }
    const row = this.#openRow(instrument, found, type, 'version', command.version, allowLate)
    assertNoIgnoredTerms(command, instrument.open.rows.view, recordOf(row))
    if (type === 'cancel' || type === 'expire') this.#finish(instrument, row, type)
    else if (type === 'amend') this.#amend(instrument, row, command)
    else {
      if (type === 'fill' && !allowLate) assertNotHalted(instrument)
      const executedAt = type === 'fill' ? this.#nowMs : 0
      const taken = takenBy(command, instrument, instrument.open.rows.view, recordOf(row), executedAt, this.#book)
      assertRepeatable(command)
      this.#take(instrument, row, type, taken)
    }
  }

  /** Answers a fill or reduction whose report id the order has had before. Returns false if the id is new. */
  #repeatReport(instrument: Instrument, command: CommandDraft): boolean {
    assertText(command.reportId)
    const found = findOrder(this.#book, instrument, command)
    if (found === undefined) return false
    const id = idOf(viewOfFound(found, instrument), orderOfFound(found))
    const earlier = this.#book.kept.byReportId(instrument, id, command.reportId)
    if (earlier === undefined) return false
    const sequence = sequenceOf(earlier.view, earlier.event)
    if (!isSameReport(command, earlier)) throw ordersErrors.report_id_reused({ id, sequence })
    this.#reportDuplicate(instrument, found, sequence)
    return true
  }

  #fillFinished(instrument: Instrument, command: CommandDraft, found: KeptEvent | undefined): void {
    const before = recordForLateFill(instrument, command, found, this.#archived)
    assertVersion(before, 0, 'version', command.version)
    assertNoIgnoredTerms(command, before, 0)
    const taken = { ...takenBy(command, instrument, before, 0, this.#nowMs, this.#book), isLate: true }
    assertRepeatable(command)
    this.#book.fillFinished(instrument, this.#writeTaking(instrument, before, 0, 'fill', taken), before)
  }

  /**
   * Returns the in-memory row of an open order. Throws if the order is missing, finished or not at the expected
   * version.
   */
  #openRow(
    instrument: Instrument,
    found: Found,
    command: Transition,
    field: string,
    expected: number | undefined,
    allowLate = false,
  ): number {
    if (found === undefined) throw ordersErrors.not_found({ instrument: instrument.name })
    const view = viewOfFound(found, instrument)
    const order = orderOfFound(found)
    if (typeof found !== 'number')
      throw ordersErrors.illegal_transition({ command, id: idOf(view, order), state: stateOf(view, order) })
    assertVersion(view, order, field, expected)
    if (command === 'cancel' || command === 'expire' || allowLate) return found
    // The order may be past its expiry although the periodic check has not yet removed it.
    const expiresAt = expiryOf(view, order)
    if (expiresAt !== 0 && expiresAt <= this.#nowMs)
      throw ordersErrors.illegal_transition({ command, id: idOf(view, order), state: 'expired' })
    return found
  }

  #amend(instrument: Instrument, row: number, command: CommandDraft): void {
    const { open, rules } = instrument
    const old = recordOf(row)
    this.#assertTakesOrders(instrument)
    if (!command.price.isGiven && !command.quantity.isGiven) throw badRequest('price or quantity', 'given')
    const amounts = readAmounts(open.rows.view, old, open, this.#amounts)
    const { filled } = amounts
    const price = command.price.isGiven ? rules.price.parse(command.price) : amounts.price
    const quantity = command.quantity.isGiven ? rules.quantity.parse(command.quantity) : add(filled, amounts.unfilled)
    rules.check(price, quantity)
    if (quantity <= filled)
      throw ordersErrors.below_filled({ id: idOf(open.rows.view, old), filled: rules.quantity.format(filled) })
    if (rules.ordersPerSecondMax !== unlimited)
      this.#checkRate(instrument, userKeyOf(instrument.seed, open.rows.view, old))
    const unfilled = subtract(quantity, filled)
    const losesPriority = price !== amounts.price || unfilled > amounts.unfilled
    amounts.price = price
    amounts.unfilled = unfilled
    const event = this.#book.events.next()
    const { view } = this.#book.events
    const order = this.#advance(instrument, open.rows.view, old, event, 'amend', 'partly')
    writeAmounts(view, order, open, amounts)
    if (losesPriority) setU48(view, order + offsets.priority, sequenceOf(view, event))
    this.#book.change(instrument, event, row)
  }

  #trade(instrument: Instrument, command: CommandDraft): void {
    const book = this.#book
    const { tradeId } = command
    const buyId = integerIn('buyId', command.id, 1, u48Max)
    const sellId = integerIn('sellId', command.sellId, 1, u48Max)
    assertText(tradeId)
    const earlier = book.kept.byTradeId(instrument, tradeId)
    if (earlier !== undefined) {
      this.#repeatTrade(instrument, command, earlier)
      return
    }
    assertNotHalted(instrument)
    const quantity = instrument.rules.quantity.units(command.quantity)
    const buy = this.#tradedRow(instrument, 'buy', buyId, command.version)
    const sell = this.#tradedRow(instrument, 'sell', sellId, command.sellVersion)
    const price = executionPrice(instrument, instrument.open.priceAt(sell), command)
    checkTaking(instrument, instrument.open.rows.view, [recordOf(buy), recordOf(sell)], 'fill', price, quantity)
    const executedAt = this.#nowMs
    const outcome = this.#outcome
    this.#take(instrument, buy, 'fill', { price, quantity, executedAt, trade: { tradeId, counterpart: sellId } })
    const { state, version, sequence } = outcome
    this.#take(instrument, sell, 'fill', { price, quantity, executedAt, trade: { tradeId, counterpart: buyId } })
    this.#reportAsSell()
    Object.assign(outcome, { id: buyId, state, version, sequence })
  }

  #repeatTrade(instrument: Instrument, command: CommandDraft, earlier: KeptEvent): void {
    const sequence = sequenceOf(earlier.view, earlier.event)
    if (!isSameTrade(command, earlier)) throw ordersErrors.trade_id_reused({ sequence })
    this.#reportDuplicate(instrument, findById(this.#book, instrument, command.sellId!)!, sequence)
    this.#reportAsSell()
    this.#reportDuplicate(instrument, findById(this.#book, instrument, command.id!)!, sequence)
  }

  #reportDuplicate(instrument: Instrument, found: number | KeptEvent, sequence: number): void {
    this.#report(viewOfFound(found, instrument), orderOfFound(found), sequence, true)
  }

  #tradedRow(instrument: Instrument, side: Side, id: number, version: number | undefined): number {
    const row = this.#openRow(instrument, findById(this.#book, instrument, id), 'fill', `${side}Version`, version)
    if (instrument.open.sideAt(row) !== side) throw badRequest(`${side}Id`, `the id of a ${side} order`)
    return row
  }

  /** Subtracts a validated quantity from an order, for a fill or a partial cancel. */
  #take(instrument: Instrument, row: number, command: 'fill' | 'reduce', taken: Taken): void {
    const event = this.#writeTaking(instrument, instrument.open.rows.view, recordOf(row), command, taken)
    this.#book.change(instrument, event, row)
  }

  /** Writes the event of a fill or partial cancel of the record at `old`, and returns its offset. */
  #writeTaking(
    instrument: Instrument,
    source: DataView,
    old: number,
    command: 'fill' | 'reduce',
    taken: Taken,
  ): number {
    const { open } = instrument
    const amounts = readAmounts(source, old, open, this.#amounts)
    const isWhole = taken.quantity === amounts.unfilled
    const event = this.#book.events.next()
    if (isWhole && command === 'reduce') {
      const order = this.#advance(instrument, source, old, event, 'cancel', 'wholly', taken.reportId && taken)
      // The event's amounts must have the scales of its record.
      if (taken.reportId !== undefined) writeAmounts(this.#book.events.view, order, open, amounts)
      return event
    }
    amounts.unfilled = subtract(amounts.unfilled, taken.quantity)
    if (command === 'fill') amounts.filled = add(amounts.filled, taken.quantity)
    const order = this.#advance(instrument, source, old, event, command, isWhole ? 'wholly' : 'partly', taken)
    writeAmounts(this.#book.events.view, order, open, amounts)
    return event
  }

  #finish(instrument: Instrument, row: number, command: 'cancel' | 'expire'): void {
    const event = this.#book.events.next()
    this.#advance(instrument, instrument.open.rows.view, recordOf(row), event, command, 'wholly')
    this.#book.change(instrument, event, row)
  }

  /**
   * Writes an event that holds a copy of the order with its next state and version, leaving the amounts for the caller
   * to update. Returns the offset of the copy.
   */
  #advance(
    instrument: Instrument,
    source: DataView,
    old: number,
    event: number,
    command: Transition,
    extent: 'partly' | 'wholly',
    taken?: Taken,
  ): number {
    const { view } = this.#book.events
    const sequence = instrument.nextSequence
    const order = beginEvent(view, event, eventOf[command], sequence, taken)
    copyWords(source, old, old + lengthOf(source, old), view, order)
    setState(view, order, transitions[stateOf(view, order)][command]![extent]!)
    view.setUint32(order + offsets.version, versionOf(view, order) + 1, true)
    setU48(view, order + offsets.updatedAt, this.#nowMs)
    this.#report(view, order, sequence, false)
    return order
  }

  #report(view: DataView, order: number, sequence: number, isDuplicate: boolean): void {
    const outcome = this.#outcome
    outcome.id = idOf(view, order)
    outcome.state = stateOf(view, order)
    outcome.version = versionOf(view, order)
    outcome.sequence = sequence
    outcome.duplicate = isDuplicate
  }

  #reportAsSell(): void {
    const outcome = this.#outcome
    outcome.sellId = outcome.id
    outcome.sellState = outcome.state
    outcome.sellVersion = outcome.version
  }

  #assertTakesOrders(instrument: Instrument): void {
    if (instrument.isRetired) throw ordersErrors.retired({ instrument: instrument.name })
    if (instrument.refusal !== undefined) throw instrument.refusal
    assertNotHalted(instrument)
  }

  /** Applies the user's rate limit. This must be the last check, so that only accepted commands count towards it. */
  #checkRate({ name, rules: { ordersPerSecondMax: max } }: Instrument, keyOfUser: number): void {
    if (!this.#rates.admit(keyOfUser, max, this.#nowMs)) throw ordersErrors.rate_limit({ max, instrument: name })
  }
}

function assertVersion(view: DataView, order: number, field: string, expected: number | undefined): void {
  const version = versionOf(view, order)
  if (expected !== undefined && integerIn(field, expected, 1, versionMax) !== version)
    throw ordersErrors.stale_version({ id: idOf(view, order), version, expected })
}

function assertNotHalted({ name, settings }: Instrument): void {
  if (settings.halted) throw ordersErrors.halted({ instrument: name })
}

const badExpiry = (): Error => badRequest('expiresAt', 'a future time in milliseconds since 1970')
