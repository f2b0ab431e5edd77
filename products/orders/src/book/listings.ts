/**
 * Lists a user's open orders, finished orders or trades across instruments, newest first.
 *
 * Within an instrument, time rises with the sequence number. A shard therefore finds the start of a page in each
 * instrument by binary search, and merges the instruments from there. The caller merges the shards. A cursor is only a
 * position in this order, so it survives failovers and splits.
 *
 * Retired instruments are listed by user and time (retired.ts), and one is read only when the page reaches it.
 *
 * The archive is asked for the orders of the page, and for the times of receipts from before storage format 3.
 */

import { minute } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import { badRequest, integerIn } from '../commands/checks.ts'
import type { Archived, Timed } from '../events/kept.ts'
import { createdAtOf, idOf } from '../format/record.ts'
import { u48Max } from '../format/schema.ts'
import { recordOf } from '../open/rows.ts'
import { type Execution, type ListQuery, limits, type Order } from '../types.ts'
import type { Book } from './book.ts'
import { holdingsOf, liveRows, orderAt, userOf } from './queries.ts'
import { hashOfUser, readSpans, retiredKinds, spansPerRead, type UserSpan } from './retired.ts'

export type Listing = 'open' | 'finished' | 'trades'

interface Position {
  readonly time: number
  readonly instrument: string
  readonly sequence: number
}

/** `value` is undefined if the archive no longer has the order. */
export interface Row<Value = Order | Execution | undefined> extends Position {
  readonly value: Value
  /** Marks the position after which a shard has not found its next row yet. The page ends there. */
  readonly isPause?: true
}

/** Asks a shard for its first `count` rows that follow `after` and are not older than `from`. */
export interface ListRequest {
  readonly kind: 'list'
  readonly listing: Listing
  readonly user: string
  readonly instrument: string | undefined
  readonly after: Position
  readonly from: number
  readonly count: number
}

export interface ListSource {
  /** Runs `read` on the book once it is up to date. Other work may run first, in proportion to `rowCount`. */
  read<Value>(rowCount: number, read: (book: Book) => Value): Promise<Value>
  find(instrument: string, receipt: Archived): Promise<Order | undefined>
  readonly lost: LostRows
}

/**
 * Remembers runs of a user's rows that have no time and that the archive has lost. A cursor cannot point into such a
 * run, so the shard keeps the progress through it. It forgets when it is idle, in case the archive is restored.
 */
export class LostRows {
  /** By instrument and user, the sequence numbers from `low` to before `high`. */
  readonly #runs = new Map<string, { high: number; low: number }[]>()
  #learnedAtMs = 0
  readonly #clock: Clock

  constructor(clock: Clock) {
    this.#clock = clock
  }

  add(key: string, high: number, low: number): void {
    this.#learnedAtMs = this.#clock.monotonic()
    if (this.#runs.size === lostKeysMax) this.#runs.clear()
    const runs = this.#runs.get(key) ?? []
    const above = runs.find((run) => run.low === high)
    if (above !== undefined) above.low = low
    else
      this.#runs.set(
        key,
        [...runs, { high, low }].sort((a, b) => b.high - a.high),
      )
  }

  /** Moves `before` past the runs that begin at it. */
  skip(key: string, before: number): number {
    if (this.#clock.monotonic() - this.#learnedAtMs > lostKeptMs) this.#runs.clear()
    for (const { high, low } of this.#runs.get(key) ?? []) if (before <= high && before > low) before = low
    return before
  }
}

/** How often one page goes back to the shards to replace orders that the archive no longer has. */
const roundsMax = 10
/** A page ends after about this many lost rows without a time in one instrument. */
const lostRowsMax = 1000
const lostKeysMax = 200_000
const lostKeptMs = 10 * minute
/** Sorts after every name. */
const lastInstrument = '~'.repeat(33)

function compare(a: Position, b: Position): number {
  return (
    b.time - a.time || (a.instrument === b.instrument ? b.sequence - a.sequence : a.instrument < b.instrument ? -1 : 1)
  )
}

/** Builds a page from the replies of the shards. */
export async function listPage<Value>(
  listing: Listing,
  query: ListQuery,
  ask: (request: ListRequest) => Promise<Row[][]>,
): Promise<{ values: Value[]; next: string | undefined }> {
  const { user, instrument } = query ?? {}
  userOf(user)
  const limit = integerIn('limit', query.limit ?? 100, 1, limits.historyOrdersMax)
  const from = integerIn('from', query.from ?? 0, 0, u48Max)
  const end = { time: integerIn('to', query.to ?? u48Max, 0, u48Max), instrument: lastInstrument, sequence: 0 }
  let after = (query.cursor ?? '') === '' ? end : [end, parseCursor(query.cursor!)].sort(compare)[1]!
  const values: Value[] = []
  for (let round = 0; round < roundsMax && values.length < limit; round++) {
    // One row more than the page tells whether another page follows.
    const count = Math.min(limit * 4 ** round, limits.historyOrdersMax) + 1
    const rows = (await ask({ kind: 'list', listing, user, instrument, after, from, count })).flat().sort(compare)
    let taken = 0
    for (const { value, isPause, ...position } of rows.slice(0, count - 1)) {
      if (isPause) return { values, next: cursorOf(after) }
      if (values.length === limit) break
      if (value !== undefined) values.push(value as Value)
      after = position
      taken++
    }
    if (taken === rows.length) return { values, next: undefined }
  }
  return { values, next: cursorOf(after) }
}

const cursorOf = ({ time, sequence, instrument }: Position): string => `${time}_${sequence}_${instrument}`

function parseCursor(cursor: string): Position {
  const [, time, sequence, instrument] = /^(\d{1,15})_(\d{1,14})_([!-~]{1,33})$/.exec(String(cursor)) ?? []
  if (instrument === undefined) throw badRequest('cursor', 'the next of the previous page')
  return { time: Number(time), instrument, sequence: Number(sequence) }
}

export function listOpen(book: Book, { user, instrument: name, after, from, count }: ListRequest): Row[] {
  if (name === undefined) book.instruments.assertAllLoaded()
  const found = holdingsOf(book, name, user).flatMap(({ instrument, rows }) => {
    const { view } = instrument.open.rows
    const newest = []
    for (const row of liveRows(book, instrument, rows()).reverse()) {
      const at = recordOf(row)
      const one = { time: createdAtOf(view, at), instrument: instrument.name, sequence: idOf(view, at), row }
      if (one.time >= from && compare(one, after) > 0 && newest.push(one) === count) break
    }
    return newest
  })
  return found
    .sort(compare)
    .slice(0, count)
    .map(({ row, ...position }) => ({ ...position, value: orderAt(book.instruments.loaded(position.instrument), row) }))
}

/** Lists the finished orders or the trades of one shard. */
export async function listKept(source: ListSource, request: ListRequest): Promise<Row[]> {
  const opened = new Set<string>()
  const readers: Reader[] = []
  let isPaused = false
  async function open(name: string): Promise<void> {
    if (opened.has(name)) return
    opened.add(name)
    const reader = new Reader(source, request, name)
    await reader.seek()
    isPaused ||= reader.isPaused
    if (reader.rows.length > 0) readers.push(reader)
  }

  const instruments = await source.read(1, ({ instruments, kept }) => {
    if (request.instrument !== undefined) return [instruments.loaded(request.instrument)]
    instruments.assertAllLoaded()
    const user = userOf(request.user)
    return instruments.withHistory().filter((instrument) => kept.mayList(instrument, user))
  })
  await Promise.all(instruments.map(({ name }) => open(name)))
  const spans = retiredSpans(source, request)
  let span = (await spans.next()).value
  const page: Row<Timed['value']>[] = []
  while (!isPaused) {
    const newest = readers.reduce((a, b) => (compare(a.rows[0]!, b.rows[0]!) <= 0 ? a : b), readers[0]!)
    if (span !== undefined && (readers.length === 0 || span.newest >= newest.rows[0]!.time)) {
      await open(span.instrument)
      span = (await spans.next()).value
      continue
    }
    if (readers.length === 0) break
    if (page.push(newest.rows.shift()!) === request.count) break
    await newest.fill()
    isPaused = newest.isPaused
    if (newest.rows.length === 0) readers.splice(readers.indexOf(newest), 1)
  }
  const rows: Row[] = await Promise.all(
    page.map(async ({ value, ...position }) => ({
      ...position,
      value: 'batch' in value ? await source.find(position.instrument, value) : value,
    })),
  )
  return isPaused ? [...rows, { ...(page.at(-1) ?? request.after), value: undefined, isPause: true }] : rows
}

/** Yields the user's spans in retired instruments that overlap the request, the one that ends last first. */
async function* retiredSpans(source: ListSource, request: ListRequest): AsyncGenerator<UserSpan, undefined> {
  if (request.instrument !== undefined) return
  const kind = request.listing === 'trades' ? retiredKinds.trades : retiredKinds.finished
  const { view, length } = userOf(request.user)
  const userHash = hashOfUser(view, 0, length)
  let after: Uint8Array | undefined
  do {
    const rowCount = after === undefined ? 1 : spansPerRead
    const { spans, next } = await source.read(rowCount, ({ owner }) => readSpans(owner, kind, userHash, after))
    for (const span of spans) {
      if (span.newest < request.from) return
      if (span.oldest <= request.after.time) yield span
    }
    after = next
  } while (after !== undefined)
  return
}

/** Reads the rows of one instrument, in growing steps, since most instruments add little to a page. */
class Reader {
  rows: Row<Timed['value']>[] = []
  readonly #source: ListSource
  readonly #request: ListRequest
  readonly #name: string
  /** The unread rows have lower sequence numbers. Undefined if none is left. */
  #before: number | undefined = u48Max
  #step = 1
  #lostCount = 0

  constructor(source: ListSource, request: ListRequest, name: string) {
    this.#source = source
    this.#request = request
    this.#name = name
  }

  /**
   * Finds the first row after the request's position. A row without a time counts as old, so the search may end too
   * early, and `fill` skips the rest.
   */
  async seek(): Promise<void> {
    const { after } = this.#request
    let high = after.instrument === this.#name ? after.sequence : u48Max
    const newest = await this.#read(high, 1, 0)
    if (newest.rows.every((row) => compare(row, after) > 0)) return this.#accept(newest.rows, newest.next).fill()
    high = newest.rows[0]!.sequence
    for (let low = 0; low < high; ) {
      const middle = Math.ceil((low + high) / 2)
      const [row] = (await this.#read(middle, 1, low)).rows
      if (row !== undefined && compare(row, after) <= 0) high = row.sequence
      else low = middle
    }
    this.#before = high
    return this.fill()
  }

  get isPaused(): boolean {
    return this.#lostCount >= lostRowsMax && this.#before !== undefined
  }

  /** Reads until there is a row, none is left, or too many were lost. */
  async fill(): Promise<void> {
    const { lost } = this.#source
    const key = `${this.#request.listing} ${this.#name} ${this.#request.user}`
    while (this.rows.length === 0 && this.#before !== undefined && !this.isPaused) {
      // An archive may be slow to say that it lacks a row, so lost rows are passed in few steps.
      this.#step = Math.min((this.#lostCount > 0 ? 32 : 2) * this.#step, limits.historyOrdersMax)
      const before = lost.skip(key, this.#before)
      if (before === 0) return void this.#accept([], undefined)
      const { rows, next } = await this.#read(before, this.#step, 0)
      if (rows.length === 0) lost.add(key, before, next ?? 0)
      this.#lostCount = rows.length === 0 ? this.#lostCount + this.#step : 0
      this.#accept(rows, next)
    }
  }

  #accept(rows: Reader['rows'], next: number | undefined): this {
    const { after, from } = this.#request
    this.rows = rows.filter((row) => row.time >= from && compare(row, after) > 0)
    this.#before = rows.some(({ time }) => time < from) ? undefined : next
    return this
  }

  /**
   * Reads up to `count` rows before a sequence number. A row without a time is dropped if the archive has lost it, or
   * if it lies below `low` and so is not worth a look-up.
   */
  async #read(before: number, count: number, low: number): Promise<{ rows: Reader['rows']; next: number | undefined }> {
    const { listing, user } = this.#request
    const instrument = this.#name
    const { entries, next } = await this.#source.read(count, ({ kept, instruments }) => {
      // A retired instrument may have been purged, or have moved to another shard.
      const found = instruments.find(instrument)
      if (found === undefined) return { entries: [], next: undefined }
      if (instruments.unloaded.has(found)) throw instruments.unloaded.get(found)
      return kept[listing === 'trades' ? 'trades' : 'history'](found, userOf(user), before, count)
    })
    const rows = entries.map(async ({ sequence, time, value }) => {
      if (time !== undefined) return [{ time, instrument, sequence, value }]
      const order = sequence < low ? undefined : await this.#source.find(instrument, value as Archived)
      return order === undefined ? [] : [{ time: order.updatedAt, instrument, sequence, value: order }]
    })
    return { rows: (await Promise.all(rows)).flat(), next }
  }
}
