/**
 * Finds the finished order of a late fill. The store has only the receipt of an archived order, so the fill then needs
 * the order's row from the archive.
 *
 * Invariant: no other command waits for the archive. The fill is postponed, and runs again once its row has been
 * fetched. An atomic batch is postponed as a whole.
 */

import { OrbitError } from '@orbitkv/base'
import { Loads } from '@orbitkv/engine'
import type { Book } from '../book/book.ts'
import type { Instrument } from '../book/instruments.ts'
import { isRejection, ordersErrors } from '../errors.ts'
import { someEventBetween } from '../events/events.ts'
import { type Archived, finishedOrderOf, type KeptEvent } from '../events/kept.ts'
import { orderOf, sequenceOf } from '../format/chunks.ts'
import {
  Amounts,
  amountAt,
  idOf,
  lengthOf,
  offsets,
  priceScaleOf,
  priorityOf,
  quantityScaleOf,
  readPlacedAmounts,
  recordBytesMax,
  setId,
  setState,
  sideOf,
  stateOf,
  versionOf,
  writeAmounts,
  writeIdentity,
} from '../format/record.ts'
import { copyWords, setU48 } from '../format/schema.ts'
import type { Order } from '../types.ts'
import { type Amount, rescale, subtract } from './amounts.ts'
import { CommandDraft } from './draft.ts'

export interface RowSource {
  find(instrument: string, receipt: Archived): Promise<Order | undefined>
  /** Runs a step in a later turn, if the shard is still the leader. */
  resume<Result>(step: () => Result): Result | Promise<Awaited<Result>>
}

/** The commands of one call, in either encoding. */
export interface CommandCall<Results> {
  readonly isAtomic: boolean
  run(archived: ArchivedRows): Results
  /** The call that has only the commands at these indexes. */
  part(indexes: readonly number[]): CommandCall<Results>
  /** Replaces the results at these indexes with those of the part, or with the error that has failed the part. */
  merge(results: Results, indexes: readonly number[], part: Results | OrbitError): Results
}

const notFetched = ordersErrors.archive_unavailable({ reason: 'the order has not been fetched yet' })
const tooLate = (instrument: string, reason: string): OrbitError => ordersErrors.too_late({ instrument, reason })

/** The archived orders that one call has fetched, and the commands that wait for others. */
export class ArchivedRows {
  /** The index in the call of the first command of the batch that is running. */
  firstIndex = 0
  #waiting: number[] = []
  /** Both are keyed by instrument, order id and version. */
  #wanted: Map<string, { instrument: string; receipt: Archived }> | undefined
  #fetched: Map<string, Order | Error> | undefined

  get isWaiting(): boolean {
    return this.#waiting.length > 0
  }

  /** Undoes an atomic batch in which a command waits. */
  assertNoneWaits(): void {
    if (this.isWaiting) throw notFetched
  }

  /** Whether the error only says that the command must wait for the archive. If so, the command runs again later. */
  postpones(error: Error, index: number): boolean {
    if (error === notFetched) this.#waiting.push(this.firstIndex + index)
    return error === notFetched
  }

  /** Returns the archived order, or throws an error that rejects or postpones the command. */
  get(instrument: string, found: KeptEvent): Order {
    const receipt = finishedOrderOf(found, instrument) as Archived
    const version = versionOf(found.view, found.order)
    const key = `${instrument} ${receipt.id} ${version}`
    const row = this.#fetched?.get(key)
    if (row === undefined) {
      this.#wanted ??= new Map()
      this.#wanted.set(key, { instrument, receipt })
      throw notFetched
    }
    if (row instanceof Error) throw row
    if (row.version !== version) throw ordersErrors.archive_mismatch({ instrument, id: receipt.id })
    return row
  }

  /** Runs a call. It returns a promise only if some command needs the archive. */
  run<Results>(call: CommandCall<Results>, source: RowSource): Results | Promise<Results> {
    let results: Results | undefined
    try {
      results = call.run(this)
    } catch (error) {
      if (!this.isWaiting || !call.isAtomic || !isRejection(error) || Loads.hasMissed) throw error
    }
    if (!this.isWaiting) return results!
    Loads.forbidRestart()
    if (call.isAtomic) return this.#runAfterFetch(call, source)
    const indexes = this.#waiting
    return this.#runAfterFetch(call.part(indexes), source)
      .catch((error: unknown) => (error instanceof OrbitError ? error : Promise.reject(error)))
      .then((part) => call.merge(results!, indexes, part))
  }

  async #runAfterFetch<Results>(call: CommandCall<Results>, source: RowSource): Promise<Results> {
    const fetched = this.#fetched ?? new Map()
    const lookUps = Array.from(this.#wanted!, async ([key, { instrument, receipt }]) => {
      const row = await source.find(instrument, receipt).catch((error: Error) => error)
      fetched.set(key, row ?? tooLate(instrument, 'the archive no longer has it'))
    })
    await Promise.all(lookUps)
    this.#fetched = fetched
    this.#wanted = undefined
    this.#waiting = []
    return source.resume(() => {
      // A `settle` function must run only once.
      Loads.forbidRestart()
      return this.run(call, source)
    })
  }
}

const record = new DataView(new ArrayBuffer(recordBytesMax))
const texts = new CommandDraft()

/** Returns a view that starts with the whole record of a finished order, and is valid until the next call. */
export function recordForLateFill(
  instrument: Instrument,
  command: CommandDraft,
  found: KeptEvent | undefined,
  archived: ArchivedRows,
): DataView {
  const { name, open, index } = instrument
  if (found === undefined) {
    const { pruned = 0 } = index.manifest
    if ((command.id ?? 1) > pruned) throw ordersErrors.not_found({ instrument: name })
    throw tooLate(name, 'the store has no such order, and forgets those that finished more than receiptsKeptMs ago')
  }
  const { view, order, batch } = found
  if (stateOf(view, order) === 'filled') {
    const { quantity } = instrument.rules
    const value = quantity.format(quantity.units(command.quantity))
    throw ordersErrors.overfill({ command: 'fill', id: idOf(view, order), value, remaining: '0' })
  }
  if (instrument.isRetired) throw tooLate(name, 'the instrument is retired')
  // The rules may have had more decimals when the order finished.
  open.widen(priceScaleOf(view, order), quantityScaleOf(view, order))
  if (batch === 0) copyWords(view, order, order + lengthOf(view, order), record, 0)
  else writeArchived(archived.get(name, found), found, instrument)
  return record
}

/**
 * Whether the store can show that some limit of the order has allowed this price. The record has the first limit and the last. Those in
 * between are only in the instrument's events, which may have been trimmed, and of which only so many are searched.
 */
export function hasAllowed(book: Book, instrument: Instrument, view: DataView, order: number, price: Amount): boolean {
  const { open } = instrument
  const id = idOf(view, order)
  const isBuy = sideOf(view, order) === 'buy'
  const allows = (source: DataView, at: number, offset: typeof offsets.price | typeof offsets.placedPrice): boolean => {
    // The rules may have had more decimals at that time.
    const scale = Math.max(open.priceScale, priceScaleOf(source, at))
    const limit = rescale(amountAt(source, at, offset), priceScaleOf(source, at), scale)!
    const units = rescale(price, open.priceScale, scale)!
    return isBuy ? units <= limit : units >= limit
  }
  const knowsFirstLimit = amountAt(view, order, offsets.placedQuantity) !== 0
  if (allows(view, order, offsets.price) || (knowsFirstLimit && allows(view, order, offsets.placedPrice))) return true
  return someEventBetween(
    book,
    instrument,
    id,
    lastLimitSequence(book, instrument, priorityOf(view, order)),
    (chunk, event) => {
      const at = orderOf(chunk, event)
      return idOf(chunk, at) === id && allows(chunk, at, offsets.price)
    },
  )
}

/** Every new limit gives its order a new priority. A record that was rebuilt from the archive points to an event that leads to it. */
function lastLimitSequence(book: Book, instrument: Instrument, priority: number): number {
  let earlier = priority
  const pointsBack = (chunk: DataView, event: number): boolean => {
    earlier = priorityOf(chunk, orderOf(chunk, event))
    return earlier < priority
  }
  while (someEventBetween(book, instrument, priority - 1, priority + 1, pointsBack)) priority = earlier
  return priority
}

/** Rebuilds a record. Only the receipt has the original terms, and only the row has the last ones. */
function writeArchived(row: Order, receipt: KeptEvent, { name, open }: Instrument): void {
  const unitsOf = (text: string, scale: number): Amount => {
    texts.price.setString(text)
    const units = texts.price.unitsAt(scale)
    if (units === undefined) throw ordersErrors.archive_mismatch({ instrument: name, id: row.id })
    return units
  }
  const amounts = readPlacedAmounts(receipt.view, receipt.order, open, new Amounts())
  amounts.price = unitsOf(row.price, open.priceScale)
  amounts.filled = unitsOf(row.filled, open.quantityScale)
  amounts.unfilled = subtract(unitsOf(row.quantity, open.quantityScale), amounts.filled)
  texts.user.setString(row.user)
  texts.clientOrderId.setString(row.clientOrderId)
  texts.data.setString(row.data)
  writeIdentity(record, 0, row.side, texts.user, texts.clientOrderId, texts.data)
  writeAmounts(record, 0, open, amounts)
  setId(record, 0, row.id)
  setState(record, 0, row.state)
  // The priority is not archived. See `lastLimitSequence`.
  setU48(record, offsets.priority, sequenceOf(receipt.view, receipt.event))
  record.setUint32(offsets.version, row.version, true)
  for (const time of ['createdAt', 'updatedAt', 'expiresAt'] as const) setU48(record, offsets[time], row[time])
}
