/**
 * One log scan, shared by all watchers that are catching up through a part of the log where nothing matches them. The
 * scan only finds the next matching revision for each watcher, which then reads from there by itself.
 *
 * The scan runs in short time slices. It starts at the watcher that is furthest behind, and the others join when it
 * reaches them. Every fourth slice serves the watcher that is furthest ahead, so that a short catch-up does not wait
 * for a long one.
 */

import { type CommittedBatch, type Engine, Loads, missed } from '@orbitkv/engine'
import { type Clock, TimeSlice } from '@orbitkv/runtime'
import { intersect, type KeyInterval } from './key-interval.ts'
import { rangeOf } from './reading.ts'
import { WatcherIndex } from './watcher-index.ts'

export interface ScanMember {
  readonly interval: KeyInterval
  /** The first revision that the watcher has not processed. */
  readonly nextRevision: number
  /** Advances the watcher to `revision`. None of the skipped changes match it. */
  skipTo(revision: number): void
  /** Called when the watcher leaves the shared scan and must read the log by itself, from `nextRevision` on. */
  resumeReading(): void
}

const slicesPerFrontSlice = 4

export class SharedScan {
  readonly #engine: Engine
  readonly #clock: Clock
  readonly #slice: TimeSlice
  readonly #members = new Set<ScanMember>()
  readonly #index = new WatcherIndex<ScanMember>()
  #isRunning = false

  constructor(engine: Engine, clock: Clock) {
    this.#engine = engine
    this.#clock = clock
    this.#slice = new TimeSlice(clock, this)
  }

  add(member: ScanMember): void {
    this.#members.add(member)
    this.#index.add(member)
    if (!this.#isRunning) void this.#run()
  }

  delete(member: ScanMember): void {
    if (this.#members.delete(member)) this.#index.remove(member)
  }

  async #run(): Promise<void> {
    const loads = new Loads()
    this.#isRunning = true
    await this.#slice.next()
    for (let slices = 1; this.#members.size > 0; slices++) {
      const choose = slices % slicesPerFrontSlice === 0 ? Math.max : Math.min
      const from = [...this.#members].map(({ nextRevision }) => nextRevision).reduce((a, b) => choose(a, b))
      if (loads.attempt(() => this.#scanFrom(from) && loads.advanced()) === missed) await loads.wait()
      // Wait one event loop turn, so that a watcher that just left the scan can read its match and rejoin before the
      // next slice.
      await this.#clock.turn()
      await this.#slice.next()
    }
    this.#isRunning = false
  }

  /** Scans one slice, or up to a miss. Returns whether it passed a batch. */
  #scanFrom(from: number): boolean {
    const engine = this.#engine
    let next = from
    let isOver = false
    let isEnd = true
    try {
      for (const batch of engine.changes(engine.placeAt(from - 1).position)) {
        isEnd = !(isOver && batch.revision >= next)
        if (!isEnd) break
        if (batch.revision < from) continue
        isOver = this.#match(batch, from) || isOver
        next = batch.revision + 1
      }
    } catch {
      // Unless it is a miss, the watchers leave the scan below, and each one meets and reports it when it reads the log.
      isEnd = !Loads.hasMissed
    }
    for (const member of [...this.#members]) {
      if (member.nextRevision < from || member.nextRevision > next) continue
      if (isEnd) this.#release(member, next)
      else member.skipTo(next)
    }
    return next > from
  }

  /**
   * Removes the watchers that match a batch from the scan, so that they read it by themselves. Returns true if the
   * slice should end after this batch, because a watcher left or the time is up.
   */
  #match({ records, revision }: CommittedBatch, from: number): boolean {
    const matched = new Set<ScanMember>()
    let isOver = false
    for (const record of records) {
      const { kind, keyspace, bytes, keyStart, keyBytes } = record
      if (kind === 'delete-range') {
        const { start, end } = rangeOf(record)
        for (const member of this.#index.of(keyspace)) if (intersect(member.interval, start, end)) matched.add(member)
      } else for (const member of this.#index.match(keyspace, bytes, keyStart, keyStart + keyBytes)) matched.add(member)
      isOver = this.#slice.isOver(record.valueBytes) || isOver
    }
    for (const member of matched) {
      if (member.nextRevision < from || member.nextRevision > revision) continue
      this.#release(member, revision)
      isOver = true
    }
    return isOver
  }

  #release(member: ScanMember, revision: number): void {
    this.delete(member)
    member.skipTo(revision)
    member.resumeReading()
  }
}
