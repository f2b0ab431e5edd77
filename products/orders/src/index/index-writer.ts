/**
 * Flushes and merges an instrument's index of finished orders and executions (kept-index.ts), on the leader. In-memory
 * entries are flushed to a sorted run, and four runs of similar size are merged into one. The number of runs that a
 * look-up searches is therefore logarithmic in the number of entries.
 *
 * Every step is a transaction. An interrupted merge leaves a run that the manifest lists as unfinished. That run is
 * deleted, and the merge starts again.
 */

/// <reference lib="es2024.collection" />

import { assert, KiB } from '@orbitkv/base'
import { gather, Loads } from '@orbitkv/engine'
import type { Book } from '../book/book.ts'
import type { Instrument } from '../book/instruments.ts'
import { isExecution, orderOf, sequenceOf } from '../format/chunks.ts'
import { deleteRange, keyOf, keyspaces, numberInKey, putValue } from '../format/schema.ts'
import type { IndexManifest } from './kept-index.ts'
import { executionsKey, userKeyOf } from './keys.ts'
import { RecentEntries } from './recent.ts'
import { blockEntriesMax, entryBytes, type Run, RunCursor, RunWriter } from './run.ts'

/**
 * The number of in-memory entries that triggers a flush. 4,096 finished orders produce this many, and sorting them
 * takes about a millisecond.
 */
export const flushEntries = 12_288
/** The lower flush threshold for an instrument that has not flushed recently. */
export const flushEntriesMin = 768
/**
 * The most entries that one flush takes from `KeptIndex.others`, the longer of the two in-memory lists. It must be
 * below 2^16 (see `addSorted`) and above the number of entries that one chunk of events can produce.
 */
const listEntriesMax = 43_000
const lagEventsMax = 16_384
const mergeRuns = 4
const backfillStepBytes = 512 * KiB
/** Sorting an entry costs as much as copying this many bytes. */
const sortBytesPerEntry = 64

interface Merge {
  readonly number: number
  readonly inputs: readonly Run[]
  readonly cursors: readonly RunCursor[]
  readonly writer: RunWriter
}

const tierOf = ({ info }: Run): number => Math.floor(Math.log2(info.entries / flushEntriesMin) / Math.log2(mergeRuns))

export class IndexWriter {
  readonly #book: Book
  readonly #instrument: Instrument
  /** The merges in progress, by size tier. A large merge pauses while smaller ones run. */
  readonly #merges = new Map<number, Merge>()
  /** The last manifest that was checked for due merges. It need not be checked again. */
  #examined: IndexManifest | undefined

  constructor(book: Book, instrument: Instrument) {
    this.#book = book
    this.#instrument = instrument
  }

  /** Flushes the in-memory entries to a run if there are at least `countMin`. Returns the cost in bytes. */
  flush(countMin: number): number {
    const { names, others, executions, manifest, recentCount } = this.#instrument.index
    if (recentCount < countMin) return 0
    const isAll = others.size <= listEntriesMax
    const indexed = isAll ? others.sequenceAt(others.size - 1) : this.#chunkEndBefore(others.sequenceAt(listEntriesMax))
    assert(others.countThrough(indexed) > 0, 'a run takes at least one chunk')
    const nameCount = names.countThrough(indexed)
    const otherCount = others.countThrough(indexed)
    const next = this.#advancedTo(indexed)
    const executionCount = next.executionsIndexed === indexed ? executions.countThrough(indexed) : 0
    this.write(() => {
      const writer = new RunWriter(this.#book.batch, this.#instrument.number, manifest.nextRun, nameCount)
      addSorted(names, nameCount, writer)
      addSorted(others, otherCount, writer)
      addSorted(executions, executionCount, writer)
      return { ...next, runs: [...manifest.runs, writer.finish()], nextRun: manifest.nextRun + 1 }
    })
    return (nameCount + otherCount + executionCount) * sortBytesPerEntry
  }

  /**
   * Advances the manifest's `indexed` sequence number if it is far behind, as it can be when few orders finish.
   * Recovery would otherwise scan a long history. Returns the cost in bytes.
   */
  flushIfLagging(): number {
    const { index, counters } = this.#instrument
    if (counters.sequence - index.manifest.indexed <= lagEventsMax) return 0
    if (index.recentCount > 0) return this.flush(1)
    this.write(() => this.#advancedTo(counters.sequence))
    return sortBytesPerEntry
  }

  /**
   * Lists some executions by user that were indexed in an earlier storage format. Returns the cost in bytes: 0 if there
   * is nothing to do.
   */
  backfill(): number {
    const book = this.#book
    const { index, number, seed, open } = this.#instrument
    if (index.listsExecutions) return 0
    const { manifest } = index
    const after = manifest.executionsIndexed ?? 0
    // The entries take memory that a miss would not give back.
    if (book.owner.mayMiss) book.kept.scan(this.#instrument, after, backfillStepBytes, () => {})
    Loads.forbidRestart()
    const entries = new RecentEntries(open.rows.slabs)
    const last = book.kept.scan(this.#instrument, after, backfillStepBytes, (view, event) => {
      const sequence = sequenceOf(view, event)
      if (isExecution(view, event) && sequence > after && sequence <= manifest.indexed)
        entries.add(executionsKey(userKeyOf(seed, view, orderOf(view, event))), sequence)
    })
    this.write(() => {
      const next = { ...manifest, executionsIndexed: Math.min(last, manifest.indexed) }
      if (entries.size === 0) return next
      const writer = new RunWriter(book.batch, number, manifest.nextRun, 0)
      addSorted(entries, entries.size, writer)
      return { ...next, runs: [...manifest.runs, writer.finish()], nextRun: manifest.nextRun + 1 }
    })
    entries.release()
    return backfillStepBytes
  }

  /** Does a step of the smallest merge that is due. Returns the cost, in bytes: 0 if there is nothing to do. */
  merge(): number {
    try {
      this.#beginDue()
      if (this.#merges.size === 0) return 0
      this.#continue(Math.min(...this.#merges.keys()))
      return 2 * blockEntriesMax * entryBytes
    } catch (error) {
      if (Loads.hasMissed) throw error
      this.#merges.clear()
      this.#examined = undefined
      throw error
    }
  }

  #advancedTo(indexed: number): IndexManifest {
    const { manifest, listsExecutions } = this.#instrument.index
    return { ...manifest, indexed, ...(listsExecutions && { executionsIndexed: indexed }) }
  }

  /**
   * Returns the last sequence number before `sequence` at which a run may end. A run must not end inside a chunk in
   * format version 1: replicas number its events differently, so a follower would drop in-memory entries that the run
   * lacks.
   */
  #chunkEndBefore(sequence: number): number {
    const { number, counters } = this.#instrument
    const keyspace = this.#instrument.keyspaceOf(sequence)
    if (keyspace === keyspaces.events) return sequence - 1
    const range = { gte: keyOf(number, 0), lt: keyOf(number, sequence), reverse: true, limit: 1 }
    for (const record of this.#book.owner.range(keyspace, range)) return numberInKey(record)
    return counters.archived
  }

  #beginDue(): void {
    const { index, number: instrument } = this.#instrument
    if (index.manifest === this.#examined) return
    for (const [tier, runs] of Map.groupBy(index.runs, tierOf)) {
      if (runs.length < mergeRuns || this.#merges.has(tier)) continue
      const { manifest } = index
      const number = manifest.nextRun
      const inputs = runs.slice(0, mergeRuns)
      const cursors = inputs.map((run) => new RunCursor(run))
      const names = inputs.reduce((sum, { info }) => sum + info.names, 0)
      const running = Array.from(this.#merges.values(), (merge) => merge.number)
      this.write(() => {
        for (const abandoned of manifest.unfinished) if (!running.includes(abandoned)) this.#delete(abandoned)
        return { ...manifest, unfinished: [...running, number], nextRun: number + 1 }
      })
      this.#merges.set(tier, {
        number,
        inputs,
        cursors,
        writer: new RunWriter(this.#book.batch, instrument, number, names),
      })
    }
    this.#examined = index.manifest
  }

  #continue(tier: number): void {
    const { number, inputs, cursors, writer } = this.#merges.get(tier)!
    const { manifest } = this.#instrument.index
    // A rollback does not rewind the cursors and the writer.
    if (this.#book.owner.mayMiss) gather(cursors.length, (index) => cursors[index]!.load())
    Loads.forbidRestart()
    this.write(() => {
      if (copyBlock(cursors, writer, manifest.pruned ?? 0)) return undefined
      this.#merges.delete(tier)
      const merged = writer.finish()
      const entries = inputs.reduce((sum, { info }) => sum + info.entries, 0)
      assert(merged.entries === entries || manifest.pruned !== undefined, 'a merge drops only pruned entries')
      for (const { info } of inputs) this.#delete(info.number)
      const others = manifest.runs.filter((run) => !inputs.some(({ info }) => info.number === run.number))
      const runs = merged.entries === 0 ? others : [...others, merged]
      return { ...manifest, runs, unfinished: manifest.unfinished.filter((one) => one !== number) }
    })
  }

  #delete(run: number): void {
    const { number } = this.#instrument
    deleteRange(this.#book.batch, keyspaces.index, [number, run], [number, run + 1])
  }

  /** Runs a transaction, and stores the new manifest if `change` returns one. */
  write(change: () => IndexManifest | undefined): void {
    const book = this.#book
    const instrument = this.#instrument
    const manifest = book.write(() => {
      const next = change()
      if (next === undefined) return undefined
      book.touch(instrument)
      putValue(book.batch, keyspaces.index, [instrument.number], Buffer.from(JSON.stringify(next)))
      return next
    })
    if (manifest !== undefined) instrument.index.adopt(book.owner, instrument.number, manifest)
  }
}

/** Adds the oldest `count` entries, sorted by key and then newest first. */
function addSorted(entries: RecentEntries, count: number, writer: RunWriter): void {
  // Pack each key into the upper 48 bits and the entry's distance from the newest into the lower 16, so that one native
  // sort gives the required order.
  const order = new BigUint64Array(count)
  const halves = new Uint32Array(order.buffer)
  for (let i = 0; i < count; i++) {
    const key = entries.keyAt(i)
    halves[2 * i] = (key << 16) | (count - 1 - i)
    halves[2 * i + 1] = key / 2 ** 16
  }
  order.sort()
  for (let i = 0; i < count; i++) {
    const low = halves[2 * i]!
    writer.add(halves[2 * i + 1]! * 2 ** 16 + (low >>> 16), entries.sequenceAt(count - 1 - (low & 0xffff)))
  }
}

/**
 * Merges up to one block of entries from the cursors into the writer, without those of the events up to `pruned`.
 * Returns false once all cursors are exhausted.
 */
function copyBlock(cursors: readonly RunCursor[], writer: RunWriter, pruned: number): boolean {
  for (let count = 0; count < blockEntriesMax; count++) {
    let first = cursors[0]!
    for (let i = 1; i < cursors.length; i++) {
      const other = cursors[i]!
      if (other.key < first.key || (other.key === first.key && other.sequence > first.sequence)) first = other
    }
    if (first.key === Number.POSITIVE_INFINITY) return false
    if (first.sequence > pruned) writer.add(first.key, first.sequence)
    first.advance()
  }
  return true
}
