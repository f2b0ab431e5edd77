/** Brings a book's memory up to the store: from pages and events at the start, and from a leader's writes on a follower. */

import { hasCode, KiB } from '@orbitkv/base'
import { draft } from '@orbitkv/records'
import type { Book } from './book.ts'
import { eventCountOf, eventEndOf, eventTypeAt, finishesOrder, firstEvent, orderStartOf } from './chunks.ts'
import { clientHashOf } from './client-ids.ts'
import { asUnreadable } from './errors.ts'
import type { Instrument } from './instruments.ts'
import { pageOf, readPage, sequenceOfPage } from './pages.ts'
import { copyWords, field, instrumentInKey, keysFrom, keyspaces, numberInKey, viewOf } from './schema.ts'

const ownKeyspaces = new Set(Object.values(keyspaces))

/** Work that yields whenever the event loop should get a turn. */
export type Steps<Result = void> = Generator<void, Result>

const stepBytes = 256 * KiB
/** What a seek or a batch counts for beside its values. */
const overheadBytes = 1 * KiB

class Budget {
  #bytes = 0

  /** True if the step is over. */
  spend(bytes: number): boolean {
    this.#bytes += bytes
    if (this.#bytes < stepBytes) return false
    this.#bytes = 0
    return true
  }
}

export function loadInstruments({ owner, instruments }: Book): void {
  instruments.table.load(owner)
  for (let row = 1; row < instruments.table.rows.end; row++) instruments.adopt(row)
}

/** Fills an empty book from a revision, or from a state that does not change. An unreadable instrument is left out whole. */
export function loadOrders(book: Book, at?: number): Steps {
  // Pages are of different times, so the totals of price levels mean nothing until all events are applied.
  return book.open.restoreInSteps(loadRows(book, at))
}

function* loadRows(book: Book, at: number | undefined): Steps {
  const { instruments } = book
  const budget = new Budget()
  for (const instrument of instruments.stored()) {
    try {
      yield* loadInstrument(book, instrument, at, budget)
    } catch (error) {
      instruments.unloaded.set(instrument, asUnreadable(instrument.name, error))
    }
  }
  if (instruments.unloaded.size > 0) unload(book, new Set(instruments.unloaded.keys()))
}

/** Removes the orders of instruments from memory. Their client hashes stay, as candidates that match nothing. */
function unload(book: Book, instruments: ReadonlySet<Instrument>): void {
  const { open, pages } = book
  for (const instrument of instruments) pages.forget(instrument)
  for (let row = 1; row < open.rows.end; row++) {
    if (!open.has(row) || !instruments.has(book.instrumentOf(row))) continue
    open.rows.copy(row, draft)
    open.applyDelete()
  }
}

function* loadInstrument(book: Book, instrument: Instrument, at: number | undefined, budget: Budget): Steps {
  const { owner, instruments, clientIds } = book
  /** No range stays open from one step to the next. */
  function* read(keyspace: number, first: number, visit: (number: number, value: DataView) => void): Steps {
    if (budget.spend(overheadBytes)) yield
    for (let isPaused = true; isPaused; ) {
      isPaused = false
      for (const record of owner.range(keyspace, {
        ...keysFrom(instrument.number, first),
        ...(at !== undefined && { at }),
      })) {
        first = numberInKey(record) + 1
        isPaused = budget.spend(record.valueBytes)
        visit(first - 1, viewOf(record))
        if (isPaused) break
      }
      if (isPaused) yield
    }
  }
  const checkpointed = instruments.get(instrument, 'checkpointed')
  const newerPages = new Map<number, number>()
  yield* read(keyspaces.pages, 0, (number, page) => {
    if (sequenceOfPage(page) > checkpointed) newerPages.set(number, sequenceOfPage(page))
    readPage(number, page, {
      finished: (id, clientHash) => clientIds.add(clientHash, id),
      open: (view, start, end) => putOrder(book, instrument, view, start, end, true),
    })
  })
  const isNew = (id: number, sequence: number): boolean => sequence > (newerPages.get(pageOf(id)) ?? checkpointed)
  yield* read(keyspaces.events, checkpointed + 1, (last, chunk) => applyChunk(book, instrument, last, chunk, isNew))
}

/** Applies what another replica has written and committed. Returns false if the book must be loaded anew. */
export function* follow(book: Book): Steps<boolean> {
  for (;;) {
    const progress = followStep(book)
    if (progress !== 'paused') return progress === 'current'
    yield
  }
}

function followStep(book: Book): 'current' | 'paused' | 'lost' {
  const { owner, instruments, pages } = book
  if (owner.revision === book.revision) return 'current'
  const budget = new Budget()
  try {
    for (const { revision, records } of owner.changes(book.revision)) {
      // The record of a new instrument comes after its first events.
      const chunks: { number: number; last: number; chunk: DataView }[] = []
      for (const record of records) {
        const { keyspace, kind, bytes, valueStart, valueBytes } = record
        // Slots have left the shard.
        if (kind === 'delete-range' && ownKeyspaces.has(keyspace)) return 'lost'
        if (kind !== 'put') continue
        if (keyspace === keyspaces.instruments) instruments.adopt(instruments.table.apply(record))
        else if (keyspace === keyspaces.pages)
          pages.noteWritten(instruments.numbered(instrumentInKey(record)), numberInKey(record))
        else if (keyspace === keyspaces.events) {
          const chunk = new DataView(new Uint8Array(bytes.subarray(valueStart, valueStart + valueBytes)).buffer)
          chunks.push({ number: instrumentInKey(record), last: numberInKey(record), chunk })
        }
      }
      for (const { number, last, chunk } of chunks) applyChunk(book, instruments.numbered(number), last, chunk)
      // A batch of events has a revision of its own, so the next step can resume after it.
      if (chunks.length > 0 && budget.spend(chunks.reduce((sum, { chunk }) => sum + chunk.byteLength, overheadBytes))) {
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

function applyChunk(
  book: Book,
  instrument: Instrument,
  last: number,
  chunk: DataView,
  isNew?: (id: number, sequence: number) => boolean,
): void {
  const { instruments, open, pages } = book
  if (instruments.unloaded.has(instrument)) return
  let sequence = last - eventCountOf(chunk)
  for (let event = firstEvent; event < chunk.byteLength; event = eventEndOf(chunk, event)) {
    const start = orderStartOf(chunk, event)
    const id = field.id.read(chunk, start)
    sequence++
    if (isNew?.(id, sequence) === false) continue
    pages.noteEvent(instrument, sequence, chunk, event)
    if (finishesOrder(chunk, event)) {
      field.instrument.write(open.rows.view, draft, instrument.number)
      field.id.write(open.rows.view, draft, id)
      open.applyDelete()
    } else putOrder(book, instrument, chunk, start, eventEndOf(chunk, event), eventTypeAt(chunk, event) === 'placed')
  }
}

function putOrder(
  book: Book,
  { seed }: Instrument,
  view: DataView,
  start: number,
  end: number,
  isFirst: boolean,
): void {
  const { open, clientIds } = book
  open.rows.clearDraft()
  copyWords(view, start, end, open.rows.view, draft)
  open.applyPut()
  if (isFirst) clientIds.add(clientHashOf(seed, view, start, end), field.id.read(view, start))
}
