/**
 * The leader's background work on retired instruments. Spec: docs/formats/orders-v4.md
 *
 * 1. `Eviction` lists an instrument under each of its users, and then removes it from memory.
 * 2. `Purge` deletes all of it once its receipts are due.
 *
 * Invariant: the eviction starts only once the instrument has no open order. From then on, it gets no new event, and loses
 * no receipt before its purge. Every scan therefore finds the same spans, so either job can start again after a crash,
 * and the purge deletes exactly what the eviction wrote.
 */

import { KiB } from '@orbitkv/base'
import type { Book } from '../book/book.ts'
import type { Instrument } from '../book/instruments.ts'
import { hashOfUser, purgedKey, retiredKey, retiredKinds, spanKey, type UserSpan } from '../book/retired.ts'
import { finishesOrder, isBatchMarker, isExecution, orderOf, timeOf } from '../format/chunks.ts'
import { offsets, userBytesOf } from '../format/record.ts'
import {
  deleteRange,
  deleteValue,
  jsonOf,
  type Key,
  keyOf,
  keyspaces,
  putValue,
  slotKeyspaces,
} from '../format/schema.ts'
import type { IndexWriter } from '../index/index-writer.ts'

const scanStepBytes = 128 * KiB
const keysPerStep = 500
/** The costs of a transaction and of one key in it, expressed in bytes. */
const stepBytes = 1 * KiB
const keyBytes = 256

const json = (value: unknown): Uint8Array => Buffer.from(JSON.stringify(value))
const queueKey = ({ settings, number }: Instrument): Key => [retiredKinds.queue, settings.retiredAt!, number]

/** Finds the spans of an instrument's users, and then passes them to a transaction, a few at a time. */
class SpanScan {
  readonly instrument: Instrument
  readonly #book: Book
  readonly #finished = new Map<number, UserSpan>()
  readonly #trades = new Map<number, UserSpan>()
  readonly #left: { kind: number; userHash: number; span: UserSpan }[] = []
  #scanned = 0

  constructor(book: Book, instrument: Instrument) {
    this.#book = book
    this.instrument = instrument
  }

  /** Returns the cost in bytes, or 0 once `write` has had every span. */
  step(write: (key: Key, span: UserSpan) => void): number {
    const { number, counters } = this.instrument
    if (this.#scanned < counters.sequence) return this.#scan()
    const some = this.#left.slice(-keysPerStep)
    this.#book.write(() => {
      for (const { kind, userHash, span } of some) write(spanKey(kind, userHash, span.newest, number), span)
    })
    this.#left.length -= some.length
    return some.length * keyBytes
  }

  #scan(): number {
    let eventCount = 0
    this.#scanned = this.#book.kept.scan(this.instrument, this.#scanned, scanStepBytes, (view, event) => {
      eventCount++
      if (isBatchMarker(view, event)) return
      if (finishesOrder(view, event)) this.#note(retiredKinds.finished, this.#finished, view, event)
      if (isExecution(view, event)) this.#note(retiredKinds.trades, this.#trades, view, event)
    })
    return stepBytes + eventCount * keyBytes
  }

  /** Noting an event twice, as after a miss, changes nothing. */
  #note(kind: number, spans: Map<number, UserSpan>, view: DataView, event: number): void {
    const { name, settings } = this.instrument
    const order = orderOf(view, event)
    const userHash = hashOfUser(view, order + offsets.user, userBytesOf(view, order))
    let span = spans.get(userHash)
    if (span === undefined) {
      span = { instrument: name, oldest: Number.POSITIVE_INFINITY, newest: 0 }
      spans.set(userHash, span)
      this.#left.push({ kind, userHash, span })
    }
    // A receipt from before format version 3 has no time.
    const time = timeOf(view, event)
    span.oldest = Math.min(span.oldest, time ?? 0)
    span.newest = Math.max(span.newest, time ?? settings.retiredAt!)
  }
}

export class Eviction {
  readonly #book: Book
  readonly #index: IndexWriter
  readonly #spans: SpanScan

  constructor(book: Book, instrument: Instrument, index: IndexWriter) {
    this.#book = book
    this.#index = index
    this.#spans = new SpanScan(book, instrument)
  }

  /** Returns the cost in bytes. The last step removes the instrument from the book. */
  step(): number {
    const { batch, instruments } = this.#book
    const { instrument } = this.#spans
    const bytes =
      this.#index.flush(1) ||
      this.#index.backfill() ||
      this.#spans.step((key, span) => putValue(batch, keyspaces.retiredIndex, key, json(span)))
    if (bytes > 0) return bytes
    this.#book.write(() => {
      instrument.writeTo(batch, keyspaces.retired, retiredKey(instrument.name))
      deleteValue(batch, keyspaces.instruments, [instrument.number])
      // What no archive has is never purged.
      if (!instrument.awaitsArchive)
        putValue(batch, keyspaces.retiredIndex, queueKey(instrument), json(instrument.name))
    })
    instruments.evict(instrument)
    return stepBytes
  }
}

/** Deletes the evicted instruments that were retired at least `keptMs` ago, oldest first. */
export class Purge {
  readonly #book: Book
  readonly #keptMs: number
  #spans: SpanScan | undefined

  constructor(book: Book, keptMs: number) {
    this.#book = book
    this.#keptMs = keptMs
  }

  /** Returns the cost in bytes, or 0 if there is nothing to do. */
  step(): number {
    this.#spans ??= this.#nextDue()
    if (this.#spans === undefined) return 0
    const bytes = this.#spans.step((key) => deleteValue(this.#book.batch, keyspaces.retiredIndex, key))
    if (bytes > 0) return bytes
    this.#delete(this.#spans.instrument)
    this.#spans = undefined
    return slotKeyspaces.length * stepBytes
  }

  #nextDue(): SpanScan | undefined {
    const { owner, instruments } = this.#book
    const due = {
      gt: keyOf(retiredKinds.queue),
      lt: keyOf(retiredKinds.queue, Math.max(owner.now() - this.#keptMs, 0)),
    }
    const [name] = Array.from(owner.range(keyspaces.retiredIndex, { ...due, limit: 1 }), jsonOf<string>)
    // After a split, the queue has instruments of the other shard until the sweep deletes them.
    const instrument = name === undefined ? undefined : instruments.find(name)
    return instrument && new SpanScan(this.#book, instrument)
  }

  #delete(instrument: Instrument): void {
    const { owner, batch, instruments } = this.#book
    const { name, number, counters } = instrument
    const floor = Math.max(instruments.sequenceFloor, counters.sequence)
    this.#book.write(() => {
      const keys = { gte: keyOf(number), lt: keyOf(number + 1) }
      for (const keyspace of slotKeyspaces)
        if (owner.count(keyspace, keys) > 0) deleteRange(batch, keyspace, [number], [number + 1])
      deleteValue(batch, keyspaces.retired, retiredKey(name))
      // The name stays, so that the rule `*` never opens the instrument again.
      putValue(batch, keyspaces.retired, purgedKey(name), new Uint8Array(0))
      deleteValue(batch, keyspaces.retiredIndex, queueKey(instrument))
      putValue(batch, keyspaces.retiredIndex, [retiredKinds.sequenceFloor], json(floor))
    })
    instruments.sequenceFloor = floor
  }
}
