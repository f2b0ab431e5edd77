/**
 * Rebuilds a book's memory from the store: from checkpoints and events at startup, and from the leader's writes on a
 * follower.
 */

import { hasCode, KiB } from '@orbitkv/base'
import { keyAfter } from '@orbitkv/bytes'
import { copyKey, startsHistory } from '@orbitkv/engine'
import { attempts } from '@orbitkv/shard'
import { asUnreadable, ordersErrors } from '../errors.ts'
import { endOf, finishesOrder, firstEvent, isBatchMarker, isKept, orderOf, sequenceOf } from '../format/chunks.ts'
import { idOf, lengthOf } from '../format/record.ts'
import {
  instrumentInKey,
  jsonOf,
  keyOf,
  keysFrom,
  keyspaces,
  numberInKey,
  type Stored,
  u48Max,
  viewOf,
} from '../format/schema.ts'
import { chunkOf, visitPage } from '../format/v1.ts'
import type { Book } from './book.ts'
import { FinishedIds } from './finished-ids.ts'
import type { Instrument } from './instruments.ts'
import { firstSequenceIn } from './numbering.ts'
import { retiredKinds } from './retired.ts'

/**
 * A long task that yields wherever it can pause for the event loop. A load yields the instrument that it is reading.
 */
export type Steps<Result = void> = Generator<Instrument | Promise<void> | undefined, Result>

const stepBytes = 256 * KiB
/** The fixed cost of a seek or a batch, expressed in bytes. */
const overheadBytes = 1 * KiB
const manifestKeyBytes = 4

class Budget {
  #bytes = 0

  /** Returns true if the step has used up its budget. */
  spend(bytes: number): boolean {
    this.#bytes += bytes
    if (this.#bytes < stepBytes) return false
    this.#bytes = 0
    return true
  }
}

export function loadInstruments({ owner, instruments }: Book): void {
  for (const record of owner.range(keyspaces.instruments, {})) instruments.adopt(record)
}

/**
 * Loads the open orders into an empty book, as of revision `at`. Without `at`, the store's orders must not change
 * during the load. An unreadable instrument is skipped entirely and recorded in `instruments.unloaded`. With `mayWait`,
 * the steps yield a promise instead of blocking on the disk.
 */
export function* loadOrders(book: Book, at?: number, mayWait = false): Steps {
  const { instruments } = book
  const budget = new Budget()
  for (const instrument of instruments.stored()) {
    try {
      yield* loadInstrument(book, instrument, { at, budget, mayWait })
    } catch (error) {
      instruments.unloaded.set(instrument, asUnreadable(instrument.name, error))
      unload(instrument)
    }
  }
}

function unload({ open, index }: Instrument): void {
  const rows: number[] = []
  open.scan(undefined, u48Max, (row) => rows.push(row) > 0)
  for (const row of rows) open.remove(row)
  index.dropAfter(0)
}

function* loadInstrument(
  { owner, histories }: Book,
  instrument: Instrument,
  { at, budget, mayWait }: { at: number | undefined; budget: Budget; mayWait: boolean },
): Steps {
  const { number, open, index } = instrument
  const { checkpointed, checkpointParts, archived, outboxed } = instrument.counters
  /** Visits a range in steps. No cursor stays open from one step to the next. */
  function* read(
    keyspace: number,
    { gte, lt }: { gte: Uint8Array; lt: Uint8Array },
    visit: (record: Stored) => void,
  ): Steps {
    if (budget.spend(overheadBytes)) yield instrument
    let next = gte
    /** Returns whether more remain. After a miss, it goes on behind the last record that it has visited. */
    const visitSome = (): boolean => {
      for (const record of owner.range(keyspace, { gte: next, lt, ...(at !== undefined && { at }) })) {
        visit(record)
        next = keyAfter(copyKey(record))
        if (budget.spend(record.valueBytes)) return true
      }
      return false
    }
    while (mayWait ? yield* attempts(visitSome) : visitSome()) yield instrument
  }

  const settings = owner.get(keyspaces.settings, keyOf(number), 0, manifestKeyBytes, at)
  if (settings !== undefined) instrument.adopt(jsonOf(settings))
  const manifest = owner.get(keyspaces.index, keyOf(number), 0, manifestKeyBytes, at)
  if (manifest !== undefined) index.adopt(owner, number, jsonOf(manifest))

  const history = histories.at(-1)
  if (history !== undefined) {
    // The newest chunk of events is never trimmed, and its revision tells in which history it was written.
    const { sequence } = instrument.counters
    const key = keyOf(number, sequence)
    const revision = owner.get(keyspaces.events, key, 0, key.length, at)?.revision ?? 0
    instrument.sequenceMin = revision < history.revision ? firstSequenceIn(history, sequence) : 0
  }

  const readEvents = (keyspace: number, after: number, visit: (chunk: DataView, event: number) => void): Steps =>
    read(keyspace, keysFrom(number, after + 1), (record) => {
      const chunk = chunkOf(record, keyspace, instrument)
      for (let event = firstEvent, end = chunk.byteLength; event < end; event = endOf(chunk, event)) visit(chunk, event)
    })

  // Most orders in the checkpoint and the events have since finished. A first pass finds them, which costs far less
  // than inserting them.
  const finished = new FinishedIds()
  yield* readEvents(keyspaces.events, checkpointed, (chunk, event) => {
    if (finishesOrder(chunk, event)) finished.add(idOf(chunk, orderOf(chunk, event)))
  })
  const put = (view: DataView, order: number): void => {
    if (!finished.has(idOf(view, order))) open.put(view, order)
  }
  if (checkpointParts === 0)
    yield* read(keyspaces.pagesV1, keysFrom(number, 0), (page) => visitPage(viewOf(page), instrument, put))
  const parts = { gte: keyOf(number, checkpointed), lt: keyOf(number, checkpointed, checkpointParts) }
  yield* read(keyspaces.checkpoints, parts, (record) => {
    const part = viewOf(record)
    for (let order = 0; order < record.valueBytes; order += lengthOf(part, order)) put(part, order)
  })
  yield* readEvents(keyspaces.events, checkpointed, (chunk, event) => put(chunk, orderOf(chunk, event)))
  if (open.size !== instrument.counters.open) {
    const reason = `${open.size} open orders were found, not ${instrument.counters.open}`
    throw ordersErrors.unreadable({ instrument: instrument.name, reason })
  }

  const { indexed } = index.manifest
  const note = (chunk: DataView, event: number): void => {
    if (!isBatchMarker(chunk, event) && isKept(chunk, event) && sequenceOf(chunk, event) > indexed)
      index.note(chunk, event)
  }
  if (indexed < archived) yield* readEvents(keyspaces.receipts, indexed, note)
  if (indexed < outboxed) yield* readEvents(keyspaces.outbox, indexed, note)
  yield* readEvents(keyspaces.events, Math.max(indexed, archived, outboxed), note)
}

/**
 * Brings a follower's book up to date with the committed writes. Returns false if the book must be reloaded instead.
 */
export function* follow(book: Book): Steps<boolean> {
  for (;;) {
    const progress = followStep(book)
    if (progress !== 'paused') return progress === 'current'
    yield
  }
}

function followStep(book: Book): 'current' | 'paused' | 'lost' {
  const { owner, instruments } = book
  if (owner.revision === book.revision) return 'current'
  // A read-only store can go back when it is read again after its writer has died.
  if (owner.revision < book.revision) return 'lost'
  const budget = new Budget()
  try {
    for (const { revision, records } of owner.changes(book.revision)) {
      // A new instrument's record comes after its other values in the batch, so those are applied last.
      const later: (Stored & { keyspace: number })[] = []
      for (const record of records) {
        const { keyspace, kind } = record
        // Some hash slots, and their instruments, have moved to another shard.
        if (kind === 'delete-range' && keyspace === keyspaces.instruments) return 'lost'
        if (kind === 'delete' && keyspace === keyspaces.instruments)
          instruments.evict(instruments.numbered(instrumentInKey(record)))
        if (kind !== 'put') continue
        if (startsHistory(record)) return 'lost'
        if (keyspace === keyspaces.instruments) instruments.adopt(record)
        else if (keyspace === keyspaces.retiredIndex && instrumentInKey(record) === retiredKinds.sequenceFloor)
          instruments.sequenceFloor = jsonOf(record)
        else if (changesMemory(keyspace, record)) later.push({ keyspace, ...copyRecord(record) })
      }
      for (const record of later) apply(book, record.keyspace, record)
      // Each batch of the order store has its own revision, so the next step can resume after this one.
      if (later.length > 0 && budget.spend(later.reduce((sum, { valueBytes }) => sum + valueBytes, overheadBytes))) {
        book.revision = revision
        return 'paused'
      }
    }
  } catch (error) {
    if (hasCode(error, 'engine.compacted') || hasCode(error, 'engine.corrupt')) return 'lost'
    throw error
  }
  book.revision = owner.revision
  return 'current'
}

const changesMemory = (keyspace: number, { keyBytes }: Stored): boolean =>
  keyspace === keyspaces.events ||
  keyspace === keyspaces.settings ||
  (keyspace === keyspaces.index && keyBytes === manifestKeyBytes)

function copyRecord({ bytes, keyStart, keyBytes, valueStart, valueBytes }: Stored): Stored {
  const copy = Buffer.concat([
    bytes.subarray(keyStart, keyStart + keyBytes),
    bytes.subarray(valueStart, valueStart + valueBytes),
  ])
  return { bytes: copy, keyStart: 0, keyBytes, valueStart: keyBytes, valueBytes }
}

function apply(book: Book, keyspace: number, record: Stored): void {
  const { owner, instruments } = book
  const instrument = instruments.numbered(instrumentInKey(record))
  if (instruments.unloaded.has(instrument)) return
  if (keyspace === keyspaces.settings) instrument.adopt(jsonOf(record))
  else if (keyspace === keyspaces.index) instrument.index.adopt(owner, instrument.number, jsonOf(record))
  // Archived events are written again only when their chunks are joined.
  else if (numberInKey(record) > instrument.counters.archived) {
    const chunk = chunkOf(record, keyspace, instrument)
    for (let event = firstEvent; event < chunk.byteLength; event = endOf(chunk, event)) {
      instrument.open.put(chunk, orderOf(chunk, event))
      if (isKept(chunk, event)) instrument.index.note(chunk, event)
      book.onFollowed(instrument, chunk, event)
    }
  }
}
