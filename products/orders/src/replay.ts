/** Brings a book's memory up to the store: from pages and events at the start, and from a leader's writes on a follower. */

import { hasCode } from '@orbitkv/base'
import { draft } from '@orbitkv/records'
import type { Book } from './book.ts'
import { eventCountOf, eventEndOf, eventTypeAt, finishesOrder, firstEvent, orderStartOf } from './chunks.ts'
import { clientHashOf } from './client-ids.ts'
import { asUnreadable } from './errors.ts'
import type { Instrument } from './instruments.ts'
import { pageOf, readPage, sequenceOfPage } from './pages.ts'
import { copyWords, field, instrumentInKey, keysFrom, keyspaces, numberInKey, viewOf } from './schema.ts'

const ownKeyspaces = new Set(Object.values(keyspaces))

/** Fills an empty book. An instrument that cannot be read is left out whole. */
export function load(book: Book): void {
  const { owner, instruments, open } = book
  instruments.table.load(owner)
  for (let row = 1; row < instruments.table.rows.end; row++) instruments.adopt(row)
  // Pages are of different times, so the totals of price levels mean nothing until all events are applied.
  open.restore(() => {
    for (const instrument of instruments.stored()) {
      try {
        loadInstrument(book, instrument)
      } catch (error) {
        instruments.unloaded.set(instrument, asUnreadable(instrument.name, error))
      }
    }
    if (instruments.unloaded.size > 0) unload(book, new Set(instruments.unloaded.keys()))
  })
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

function loadInstrument(book: Book, instrument: Instrument): void {
  const { owner, instruments, clientIds } = book
  const checkpointed = instruments.get(instrument, 'checkpointed')
  const newerPages = new Map<number, number>()
  for (const record of owner.range(keyspaces.pages, keysFrom(instrument.number, 0))) {
    const page = viewOf(record)
    if (sequenceOfPage(page) > checkpointed) newerPages.set(numberInKey(record), sequenceOfPage(page))
    readPage(numberInKey(record), page, {
      finished: (id, clientHash) => clientIds.add(clientHash, id),
      open: (view, start, end) => putOrder(book, instrument, view, start, end, true),
    })
  }
  const isNew = (id: number, sequence: number): boolean => sequence > (newerPages.get(pageOf(id)) ?? checkpointed)
  for (const record of owner.range(keyspaces.events, keysFrom(instrument.number, checkpointed + 1)))
    applyChunk(book, instrument, numberInKey(record), viewOf(record), isNew)
}

/** Applies what another replica has written and committed. Returns false if the book must be loaded anew. */
export function follow(book: Book): boolean {
  const { owner, instruments, pages } = book
  if (owner.revision === book.revision) return true
  try {
    for (const { records } of owner.changes(book.revision)) {
      // The record of a new instrument comes after its first events.
      const chunks: { number: number; last: number; chunk: DataView }[] = []
      for (const record of records) {
        const { keyspace, kind, bytes, valueStart, valueBytes } = record
        // Slots have left the shard.
        if (kind === 'delete-range' && ownKeyspaces.has(keyspace)) return false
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
    }
  } catch (error) {
    if (hasCode(error, 'engine.compacted')) return false
    throw error
  }
  book.revision = owner.revision
  return true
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
