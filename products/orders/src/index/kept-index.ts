/**
 * An index of the events that an instrument keeps permanently: executions, and events that finish an order. It finds
 * them by order id, client order id, user or trade id, without holding them in memory.
 *
 * It is a small LSM tree from keys to sequence numbers. Recent entries are in memory, and older ones are in sorted runs
 * in the store. index-writer.ts writes and merges the runs.
 *
 * Invariant: the runs cover all kept events up to sequence number `indexed`, and the in-memory lists cover all later
 * ones.
 */

import type { TableMemory } from '@orbitkv/records'
import type { ShardOwner } from '@orbitkv/store'
import { isExecution, orderOf, reportIdBytesOf, sequenceOf, tradeIdBytesOf, tradeIdStartOf } from '../format/chunks.ts'
import { idOf, isFinished, sideOf } from '../format/record.ts'
import { u48Max } from '../format/schema.ts'
import { clientKeyOf, executionsKey, nameKeysEnd, orderKey, reportKey, tradeKey, userKeyOf } from './keys.ts'
import { RecentEntries } from './recent.ts'
import { Run, type RunInfo } from './run.ts'

/** Lists the runs of an instrument. Stored as JSON. */
export interface IndexManifest {
  readonly indexed: number
  readonly runs: readonly RunInfo[]
  /** The numbers of runs that a merge has begun to write. */
  readonly unfinished: readonly number[]
  readonly nextRun: number
  /** The runs list the executions up to this event by user. It lags behind `indexed` in a store of an earlier format. */
  readonly executionsIndexed?: number
  /** The receipts up to this event have been deleted. */
  readonly pruned?: number
}

export class KeptIndex {
  manifest: IndexManifest = { indexed: 0, runs: [], unfinished: [], nextRun: 1 }
  runs: readonly Run[] = []
  /**
   * The in-memory entries, in two lists: those keyed by a client order id or trade id, which every placement searches,
   * and the others. Each indexed event has at least one entry in `others`.
   */
  readonly names: RecentEntries
  readonly others: RecentEntries
  /** The in-memory entries that list executions by user. */
  readonly executions: RecentEntries
  readonly #memory: TableMemory
  readonly #seed: number

  constructor(seed: number, memory: TableMemory) {
    this.names = new RecentEntries(memory)
    this.others = new RecentEntries(memory)
    this.executions = new RecentEntries(memory)
    this.#memory = memory
    this.#seed = seed
  }

  get recentCount(): number {
    return this.names.size + this.others.size
  }

  /** Whether the index lists all executions by user. */
  get listsExecutions(): boolean {
    return (this.manifest.executionsIndexed ?? 0) === this.manifest.indexed
  }

  /** Adds the index entries for a kept event. */
  note(view: DataView, event: number): void {
    const { names, others } = this
    const order = orderOf(view, event)
    const sequence = sequenceOf(view, event)
    const tradeIdBytes = tradeIdBytesOf(view, event)
    others.add(orderKey(idOf(view, order)), sequence)
    if (tradeIdBytes > 0 && sideOf(view, order) === 'buy')
      names.add(tradeKey(this.#seed, view, tradeIdStartOf(event), tradeIdBytes), sequence)
    const reportIdBytes = reportIdBytesOf(view, event)
    if (reportIdBytes > 0)
      names.add(reportKey(this.#seed, idOf(view, order), view, tradeIdStartOf(event), reportIdBytes), sequence)
    const user = userKeyOf(this.#seed, view, order)
    if (isExecution(view, event)) this.executions.add(executionsKey(user), sequence)
    if (!isFinished(view, order)) return
    others.add(user, sequence)
    names.add(clientKeyOf(user, view, order), sequence)
  }

  /** Removes the entries of the events after `sequence`. They must not have been flushed to a run. */
  dropAfter(sequence: number): void {
    this.names.dropAfter(sequence)
    this.others.dropAfter(sequence)
    this.executions.dropAfter(sequence)
  }

  /** Switches to a newly stored manifest, and drops the in-memory entries that its runs now cover. */
  adopt(owner: ShardOwner, instrument: number, manifest: IndexManifest): void {
    const known = new Map(this.runs.map((run) => [run.info.number, run]))
    this.runs = manifest.runs.map((info) => known.get(info.number) ?? new Run(owner, instrument, info, this.#memory))
    for (const run of known.values()) if (!this.runs.includes(run)) run.release()
    if (manifest.indexed > this.manifest.indexed) {
      this.names.dropThrough(manifest.indexed)
      this.others.dropThrough(manifest.indexed)
      this.executions.dropThrough(manifest.indexed)
    }
    this.manifest = manifest
  }

  /** Frees the index's memory. It must not be used again. */
  release(): void {
    for (const part of [this.names, this.others, this.executions, ...this.runs]) part.release()
  }

  /** Prefetches what `mayContain` will read. */
  prefetchName(key: number): void {
    const { runs } = this
    this.names.prefetch(key | 0)
    for (let i = 0; i < runs.length; i++) runs[i]!.prefetch(key)
  }

  /** Whether any event may have this client order id key or trade id key. False positives are possible. */
  mayContain(key: number): boolean {
    const { runs } = this
    for (let i = 0; i < runs.length; i++) if (runs[i]!.mayContain(key)) return true
    return this.names.has(key)
  }

  /** Returns up to `countMax` of the key's sequence numbers below `before`, newest first. */
  sequences(key: number, countMax = Number.POSITIVE_INFINITY, before = u48Max): number[] {
    const recent = key < nameKeysEnd ? this.names : key < executionsKey(nameKeysEnd) ? this.others : this.executions
    let found = recent.sequences(key, before, countMax)
    for (const run of found.length === countMax ? [] : this.runs)
      if (key >= nameKeysEnd || run.mayContain(key)) found = found.concat(run.sequences(key, before, countMax))
    const { pruned = 0 } = this.manifest
    return found
      .filter((sequence) => sequence > pruned)
      .sort((a, b) => b - a)
      .slice(0, countMax)
  }
}
