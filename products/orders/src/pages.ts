/**
 * The checkpoint of the book, in pages of 256 consecutive ids. Spec: docs/formats/orders-v1.md
 *
 * A page holds its open orders, and for each finished one the event that finished it. Commands only mark pages as dirty.
 * When an instrument has too many events after its checkpoint, its oldest dirty pages are written, a few before each batch.
 *
 * Invariant: a stored page and the events after its sequence number give the present state of its orders. No page is
 * dirty from an event at or before the instrument's `checkpointed`. So a page that cannot be read stays dirty and keeps
 * its events from being trimmed, while commands and the other pages go on.
 */

import { KiB, minute } from '@orbitkv/base'
import { draft } from '@orbitkv/records'
import type { Book } from './book.ts'
import { eventEndOf, finishesOrder, orderStartOf } from './chunks.ts'
import { clientHashOf } from './client-ids.ts'
import { asUnreadable } from './errors.ts'
import type { Instrument } from './instruments.ts'
import { copyWords, field, getU48, keyBytes, keyOf, keyspaces, orderBytes, putValue, setU48, viewOf } from './schema.ts'

const pageIds = 256
const headerBytes = 8
const finishedBytes = 12
/** Recovery replays about this many events for each open order. Fewer would rewrite open orders more often. */
const lagEventsPerOrder = 1.5
/** Several times what the checkpoint needs to keep up, and little enough that no batch waits long for it. */
const creditBytesPerEvent = 256
const creditBytesPerTick = 256 * KiB
const creditBytesMax = 4096 * KiB
const unreadableRetryMs = minute
const emptyPage = new DataView(new ArrayBuffer(headerBytes))

export const pageOf = (id: number): number => Math.floor(id / pageIds)
/** The page includes the events up to this one. */
export const sequenceOfPage = (page: DataView): number => getU48(page, 0)
const finishedEndOf = (page: DataView): number => headerBytes + page.getUint16(6, true) * finishedBytes

export interface PageVisitor {
  finished(id: number, clientHash: number): void
  open(page: DataView, start: number, end: number): void
}

export function readPage(number: number, page: DataView, visitor: PageVisitor): void {
  const finishedEnd = finishedEndOf(page)
  let at = headerBytes
  for (; at < finishedEnd; at += finishedBytes)
    visitor.finished(number * pageIds + page.getUint16(at, true), page.getInt32(at + 8, true))
  for (; at < page.byteLength; at += page.getUint32(at, true)) visitor.open(page, at + 4, at + page.getUint32(at, true))
}

interface DirtyPage {
  /** The first event that the stored page lacks. */
  readonly since: number
  /** For each order that has finished since: its id, that event's sequence number, and its client hash. */
  readonly finished: number[]
  /** When to read the stored page again after a failure. */
  retryAtMs: number
}

export class Pages {
  readonly #book: Book
  /** By page number, oldest first. */
  readonly #dirty = new Map<Instrument, Map<number, DirtyPage>>()
  /** Instruments that may be due, in the order in which they get their turn. */
  readonly #changed = new Set<Instrument>()
  #creditBytes = 0
  /** The last failure to read a page, until a tick reports it. */
  #failure: Error | undefined

  constructor(book: Book) {
    this.#book = book
  }

  /** Notes a stored event. */
  noteEvent(instrument: Instrument, sequence: number, chunk: DataView, event: number): void {
    const start = orderStartOf(chunk, event)
    const id = field.id.read(chunk, start)
    const dirty = this.#dirtyOf(instrument)
    let page = dirty.get(pageOf(id))
    if (page === undefined) {
      page = { since: sequence, finished: [], retryAtMs: 0 }
      dirty.set(pageOf(id), page)
    }
    if (finishesOrder(chunk, event))
      page.finished.push(id, sequence, clientHashOf(instrument.seed, chunk, start, eventEndOf(chunk, event)))
    this.#changed.add(instrument)
    this.#creditBytes += creditBytesPerEvent
  }

  /** Notes that a page is stored with all events so far. */
  noteWritten(instrument: Instrument, number: number): void {
    this.#dirtyOf(instrument).delete(number)
  }

  forget(instrument: Instrument): void {
    this.#dirty.delete(instrument)
    this.#changed.delete(instrument)
  }

  /** The sequence number of the stored event that finished an order, or 0. Reads at most one page. */
  finishOf(instrument: Instrument, id: number): number {
    const recent = this.#dirty.get(instrument)?.get(pageOf(id))?.finished ?? []
    for (let i = 0; i < recent.length; i += 3) if (recent[i] === id) return recent[i + 1]!
    const page = this.#stored(instrument, pageOf(id))
    for (let at = headerBytes; at < finishedEndOf(page); at += finishedBytes)
      if (page.getUint16(at, true) === id % pageIds) return getU48(page, at + 2)
    return 0
  }

  /** Lets the checkpoint catch up while there are no commands. Throws `orders.unreadable` after it has done so. */
  tick(): void {
    this.#creditBytes += creditBytesPerTick
    this.writeDue()
    const failure = this.#failure
    this.#failure = undefined
    if (failure !== undefined) throw failure
  }

  /** Writes as many due pages as the events since the last call have paid for, in a transaction of its own. */
  writeDue(): void {
    this.#creditBytes = Math.min(this.#creditBytes, creditBytesMax)
    for (const instrument of this.#changed) {
      if (this.#creditBytes <= 0) return
      const isDue = this.#book.instruments.get(instrument, 'checkpointed') < this.#dueUpTo(instrument)
      if (isDue)
        for (const number of this.#book.write(() => this.#advance(instrument))) this.noteWritten(instrument, number)
      this.#changed.delete(instrument)
      if (this.#creditBytes <= 0) this.#changed.add(instrument)
    }
    this.#creditBytes = Math.min(this.#creditBytes, 0)
  }

  #dueUpTo(instrument: Instrument): number {
    const { instruments } = this.#book
    return instruments.get(instrument, 'sequence') - instruments.get(instrument, 'open') * lagEventsPerOrder - pageIds
  }

  /** Returns the pages that it has added to the batch. */
  #advance(instrument: Instrument): number[] {
    const { instruments } = this.#book
    // A page's worth more than is due, so that an instrument does not come up again with every batch.
    const target = this.#dueUpTo(instrument) + pageIds
    const written: number[] = []
    let checkpointed = instruments.get(instrument, 'sequence')
    for (const [number, page] of this.#dirtyOf(instrument)) {
      const isDue = page.since <= target && this.#creditBytes > 0
      const stored = isDue ? this.#storedIfReadable(instrument, number, page) : undefined
      if (stored === undefined) checkpointed = Math.min(checkpointed, page.since - 1)
      else {
        this.#creditBytes -= this.#write(instrument, number, stored, page.finished)
        written.push(number)
      }
      if (!isDue) break
    }
    if (checkpointed !== instruments.get(instrument, 'checkpointed'))
      instruments.set(instrument, 'checkpointed', checkpointed)
    return written
  }

  #storedIfReadable(instrument: Instrument, number: number, page: DirtyPage): DataView | undefined {
    const nowMs = this.#book.owner.now()
    if (nowMs < page.retryAtMs) return undefined
    try {
      return this.#stored(instrument, number)
    } catch (error) {
      this.#failure = asUnreadable(instrument.name, error)
      page.retryAtMs = nowMs + unreadableRetryMs
      return undefined
    }
  }

  /** Returns the page's size. */
  #write(instrument: Instrument, number: number, stored: DataView, finished: readonly number[]): number {
    const { batch, instruments, open } = this.#book
    const sequence = instruments.get(instrument, 'sequence')
    const rows = this.#openRows(instrument, number, stored, sequence)
    const storedEnd = finishedEndOf(stored)
    const finishedEnd = storedEnd + (finished.length / 3) * finishedBytes
    const start = batch.reserve(finishedEnd + rows.length * (4 + orderBytes))
    const { view } = batch
    let at = copyWords(stored, 0, storedEnd, view, start)
    setU48(view, start, sequence)
    view.setUint16(start + 6, (finishedEnd - headerBytes) / finishedBytes, true)
    for (let i = 0; i < finished.length; i += 3, at += finishedBytes) {
      view.setUint16(at, finished[i]! % pageIds, true)
      setU48(view, at + 2, finished[i + 1]!)
      view.setInt32(at + 8, finished[i + 2]!, true)
    }
    for (const row of rows) {
      const length = open.rows.usedBytes(row)
      view.setUint32(at, 4 + length, true)
      at = copyWords(open.rows.view, row * orderBytes, row * orderBytes + length, view, at + 4)
    }
    putValue(batch, keyspaces.pages, instrument.number, number, batch.bytes, start, at)
    return at - start
  }

  /** An open order was either open in the stored page, or placed after it. */
  #openRows(instrument: Instrument, number: number, stored: DataView, sequence: number): number[] {
    const { primary, rows } = this.#book.open
    const found: number[] = []
    const look = (id: number): void => {
      field.id.write(rows.view, draft, id)
      const row = primary.find()
      if (row !== 0) found.push(row)
    }
    field.instrument.write(rows.view, draft, instrument.number)
    for (let at = finishedEndOf(stored); at < stored.byteLength; at += stored.getUint32(at, true))
      look(field.id.read(stored, at + 4))
    const lastId = Math.min((number + 1) * pageIds - 1, sequence)
    for (let id = Math.max(number * pageIds, sequenceOfPage(stored) + 1); id <= lastId; id++) look(id)
    return found
  }

  #stored(instrument: Instrument, number: number): DataView {
    const record = this.#book.owner.get(keyspaces.pages, keyOf(instrument.number, number), 0, keyBytes)
    return record === undefined ? emptyPage : viewOf(record)
  }

  #dirtyOf(instrument: Instrument): Map<number, DirtyPage> {
    let dirty = this.#dirty.get(instrument)
    if (dirty === undefined) {
      dirty = new Map()
      this.#dirty.set(instrument, dirty)
    }
    return dirty
  }
}
