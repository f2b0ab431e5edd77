/**
 * Reads the events that are kept permanently: executions, and events that finish an order. Until such an event is
 * archived, it is stored in full in the history or the archive's queue (the outbox). Afterwards only a stub (receipt)
 * remains. If a read fails, every method throws `orders.unreadable` rather than omit an event.
 *
 * The index yields sequence numbers. An event is in the first chunk whose key is at least its sequence number. Within
 * the chunk it is matched by content, because format version 1 does not store the sequence number of each event.
 */

import type { Book } from '../book/book.ts'
import type { Instrument } from '../book/instruments.ts'
import type { TextInput } from '../commands/draft.ts'
import { asUnreadable, ordersErrors } from '../errors.ts'
import {
  endOf,
  firstEvent,
  hasReportId,
  hasTradeId,
  isBatchMarker,
  isExecution,
  isLateFill,
  orderOf,
  readExecution,
  sequenceOf,
  timeOf,
} from '../format/chunks.ts'
import {
  clientOrderIdOf,
  hasClientOrderId,
  hasUser,
  idOf,
  isFinished,
  readOrder,
  sideOf,
  stateOf,
  userOf,
} from '../format/record.ts'
import { keysFrom, keyspaces, numberInKey, reportsFormatVersion } from '../format/schema.ts'
import { chunkOf } from '../format/v1.ts'
import { executionsKey, orderKey, reportKey, tradeKey, userKey } from '../index/keys.ts'
import type { Execution, Order } from '../types.ts'

/**
 * The location of an execution or order-finishing event in a stored chunk. It is valid until the store is next used.
 */
export interface KeptEvent {
  readonly view: DataView
  readonly event: number
  /** The offset of its order record, for the accessors of record.ts. */
  readonly order: number
  /** The archive batch that has the event, or 0 if it is not archived. */
  readonly batch: number
}

/** The part of an archived order that remains in the store. */
export interface Archived extends Pick<Order, 'id' | 'user' | 'clientOrderId' | 'side' | 'state'> {
  readonly batch: number
  /** When it finished. A receipt from before format version 3 does not say. */
  readonly time?: number | undefined
}

/** A finished order or an execution, with the sequence number and, unless only the archive has it, the time of its event. */
export interface Timed<Value = Order | Archived | Execution> {
  readonly sequence: number
  readonly time: number | undefined
  readonly value: Value
}

/** A page of entries, newest first. `next` is the `before` of the next page. */
interface Entries<Value> {
  readonly entries: Timed<Value>[]
  readonly next: number | undefined
}

export function finishedOrderOf({ view, event, order, batch }: KeptEvent, instrument: string): Order | Archived {
  if (batch === 0) return readOrder(view, order, instrument)
  const names = { user: userOf(view, order), clientOrderId: clientOrderIdOf(view, order) }
  const time = timeOf(view, event)
  return { batch, time, id: idOf(view, order), ...names, side: sideOf(view, order), state: stateOf(view, order) }
}

type Match = (view: DataView, order: number, event: number) => boolean

export class KeptEvents {
  readonly #book: Book

  constructor(book: Book) {
    this.#book = book
  }

  /** The last event of a finished order. */
  byId(instrument: Instrument, id: number): KeptEvent | undefined {
    if (id > instrument.counters.sequence) return undefined
    const sequences = this.#sequences(instrument, orderKey(id), 1)
    return this.#newest(instrument, sequences, (view, order) => idOf(view, order) === id && isFinished(view, order))
  }

  /**
   * Finds the event that finished the order with this client order id. For an unused id, the Bloom filters nearly
   * always avoid reading the store.
   */
  byClientId(instrument: Instrument, key: number, user: TextInput, clientOrderId: TextInput): KeptEvent | undefined {
    return this.#mayContain(instrument, key) ? this.#byClientId(instrument, key, user, clientOrderId) : undefined
  }

  /** Finds a trade by its id, and returns the fill event of its buy order. */
  byTradeId(instrument: Instrument, tradeId: TextInput): KeptEvent | undefined {
    const key = tradeKey(instrument.seed, tradeId.view, 0, tradeId.length)
    if (!this.#mayContain(instrument, key)) return undefined
    const matches: Match = (view, order, event) => hasTradeId(view, event, tradeId) && sideOf(view, order) === 'buy'
    return this.#newest(instrument, this.#sequences(instrument, key), matches)
  }

  /** Finds the fill or reduction of an order that had this report id. */
  byReportId(instrument: Instrument, id: number, reportId: TextInput): KeptEvent | undefined {
    const key = reportKey(instrument.seed, id, reportId.view, 0, reportId.length)
    if (!this.#mayContain(instrument, key)) return undefined
    const matches: Match = (view, order, event) => hasReportId(view, event, reportId) && idOf(view, order) === id
    return this.#newest(instrument, this.#sequences(instrument, key), matches)
  }

  /** The executions of an order, oldest first. */
  executions(instrument: Instrument, id: number, after: number, limit: number): Execution[] {
    const sequences = this.#sequences(instrument, orderKey(id)).filter((sequence) => sequence > after)
    const matches: Match = (view, order, event) =>
      idOf(view, order) === id && isExecution(view, event) && sequenceOf(view, event) > after
    const found: Execution[] = []
    for (const events of this.#matchesByChunk(instrument, sequences.reverse().slice(0, limit), matches))
      for (const { view, event } of events) found.push(readExecution(view, event, instrument.name))
    return found.slice(0, limit)
  }

  /** Returns a page of the user's orders that finished before sequence number `before`, newest first. */
  history(instrument: Instrument, user: TextInput, before: number, limit: number): Entries<Order | Archived> {
    const key = userKey(instrument.seed, user.view, 0, user.length)
    const matches: Match = (view, order) => hasUser(view, order, user) && isFinished(view, order)
    const read = (kept: KeptEvent): Order | Archived => finishedOrderOf(kept, instrument.name)
    if (instrument.counters.format < reportsFormatVersion)
      return this.#page(instrument, { key, before, limit }, matches, read)
    const entries: Timed<Order | Archived>[] = []
    let next: number | undefined = before
    while (next !== undefined && entries.length < limit) {
      const page: Entries<Order | Archived> = this.#page(
        instrument,
        { key, before: next, limit: limit - entries.length },
        matches,
        read,
      )
      entries.push(...page.entries.filter((entry) => !this.#isReplaced(instrument, entry)))
      next = page.next
    }
    return { entries, next }
  }

  /** Whether a late fill has changed the order since this entry. */
  #isReplaced(instrument: Instrument, { sequence, value }: Timed<Order | Archived>): boolean {
    if (value.state === 'filled' || this.#sequences(instrument, orderKey(value.id), 1)[0] === sequence) return false
    // The sequence numbers of format version 1 are not exact, so the event itself decides.
    const last = this.byId(instrument, value.id)
    return last !== undefined && isLateFill(last.view, last.event) && sequenceOf(last.view, last.event) > sequence
  }

  /** Whether `history` or `trades` may find anything for the user. It does not read the store. */
  mayList({ index, seed }: Instrument, user: TextInput): boolean {
    const key = userKey(seed, user.view, 0, user.length)
    return index.manifest.indexed > 0 || index.others.has(key) || index.executions.has(executionsKey(key))
  }

  /** Like `history`, for the user's executions. Throws `orders.indexing` until the index lists them all. */
  trades(instrument: Instrument, user: TextInput, before: number, limit: number): Entries<Execution> {
    const { name, index, seed } = instrument
    if (!index.listsExecutions) throw ordersErrors.indexing({ instrument: name })
    const key = executionsKey(userKey(seed, user.view, 0, user.length))
    const matches: Match = (view, order, event) => hasUser(view, order, user) && isExecution(view, event)
    return this.#page(instrument, { key, before, limit }, matches, ({ view, event }) =>
      readExecution(view, event, name),
    )
  }

  /**
   * Visits the events of about `bytesMax` bytes of chunks, from the one that holds the kept events after `after`.
   * Returns the sequence number up to which it has visited all kept events.
   */
  scan(
    instrument: Instrument,
    after: number,
    bytesMax: number,
    visit: (view: DataView, event: number) => void,
  ): number {
    const { archived, outboxed, sequence } = instrument.counters
    const keyspace = instrument.keyspaceOf(after + 1)
    for (const record of this.#book.owner.range(keyspace, keysFrom(instrument.number, after + 1))) {
      const view = chunkOf(record, keyspace, instrument)
      for (let event = firstEvent; event < view.byteLength; event = endOf(view, event)) visit(view, event)
      bytesMax -= view.byteLength
      if (bytesMax <= 0) return numberInKey(record)
    }
    return keyspace === keyspaces.receipts ? archived : keyspace === keyspaces.outbox ? outboxed : sequence
  }

  #page<Value>(
    instrument: Instrument,
    { key, before, limit }: { key: number; before: number; limit: number },
    matches: Match,
    read: (kept: KeptEvent) => Value,
  ): Entries<Value> {
    const sequences = this.#sequences(instrument, key, limit, before)
    const isListed: Match = (view, order, event) => sequenceOf(view, event) < before && matches(view, order, event)
    const entries: Timed<Value>[] = []
    let last = before
    for (const events of this.#matchesByChunk(instrument, sequences, isListed)) {
      for (const kept of events.reverse()) {
        last = sequenceOf(kept.view, kept.event)
        entries.push({ sequence: last, time: timeOf(kept.view, kept.event), value: read(kept) })
        if (entries.length === limit) return { entries, next: last }
      }
    }
    return { entries, next: sequences.length === limit ? Math.min(last, sequences.at(-1)!) : undefined }
  }

  #byClientId(instrument: Instrument, key: number, user: TextInput, clientOrderId: TextInput): KeptEvent | undefined {
    const matches: Match = (view, order) =>
      hasClientOrderId(view, order, clientOrderId) && hasUser(view, order, user) && isFinished(view, order)
    return this.#newest(instrument, this.#sequences(instrument, key), matches)
  }

  #mayContain(instrument: Instrument, key: number): boolean {
    try {
      return instrument.index.mayContain(key)
    } catch (error) {
      throw asUnreadable(instrument.name, error)
    }
  }

  #sequences(instrument: Instrument, key: number, countMax?: number, before?: number): number[] {
    try {
      return instrument.index.sequences(key, countMax, before)
    } catch (error) {
      throw asUnreadable(instrument.name, error)
    }
  }

  #newest(instrument: Instrument, sequences: readonly number[], matches: Match): KeptEvent | undefined {
    if (sequences.length === 0) return undefined
    for (const events of this.#matchesByChunk(instrument, sequences, matches))
      if (events.length > 0) return events.at(-1)
    return undefined
  }

  /**
   * For each chunk that contains one of the sequence numbers, yields its matching events. The numbers must be sorted,
   * in either direction.
   */
  *#matchesByChunk(instrument: Instrument, sequences: readonly number[], matches: Match): Generator<KeptEvent[]> {
    const stored = (instrument.before ?? instrument.counters).sequence
    let [first, last] = [0, 0]
    for (const sequence of sequences) {
      if (sequence > stored) {
        const { view } = this.#book.events
        const event = instrument.pending.at(sequence - instrument.counters.sequence - 1)!
        const order = orderOf(view, event)
        if (matches(view, order, event)) yield [{ view, event, order, batch: 0 }]
      } else if (sequence < first || sequence > last) {
        const { view, key } = this.#chunkAt(instrument, sequence)
        if (key === last) continue
        ;[first, last] = [sequence, key]
        yield matchesIn(view, matches)
      }
    }
  }

  #chunkAt(instrument: Instrument, sequence: number): { view: DataView; key: number; revision: number } {
    const keyspace = instrument.keyspaceOf(sequence)
    try {
      for (const record of this.#book.owner.range(keyspace, { ...keysFrom(instrument.number, sequence), limit: 1 }))
        return { view: chunkOf(record, keyspace, instrument), key: numberInKey(record), revision: record.revision }
    } catch (error) {
      throw asUnreadable(instrument.name, error)
    }
    throw ordersErrors.unreadable({ instrument: instrument.name, reason: `event ${sequence} is missing` })
  }
}

function matchesIn(view: DataView, matches: Match): KeptEvent[] {
  const found: KeptEvent[] = []
  let batch = 0
  for (let event = firstEvent; event < view.byteLength; event = endOf(view, event)) {
    const order = orderOf(view, event)
    if (isBatchMarker(view, event)) batch = sequenceOf(view, event)
    else if (matches(view, order, event)) found.push({ view, event, order, batch })
  }
  return found
}
