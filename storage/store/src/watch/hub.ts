/**
 * Reads each batch from the log when it is published (becomes visible to readers), and dispatches its records to the
 * matching live watchers. A watcher is live once it has caught up with the log.
 *
 * Invariants:
 * 1. Without live watchers, the hub does no work on the write path.
 * 2. A batch is dispatched synchronously when it is published, so a watcher misses none between catching up and going
 *    live.
 * 3. A batch is skipped only if all of its changes are known to match no watcher.
 */

import { hasCode } from '@orbitkv/base'
import type { Change, CommittedBatch, Engine, Keyspace } from '@orbitkv/engine'
import { decodeHistoryStart, engineErrors, voidsPositions } from '@orbitkv/engine'
import type { Clock } from '@orbitkv/runtime'
import type { Committer } from '../committer.ts'
import { storeErrors } from '../errors.ts'
import type { History } from '../history.ts'
import { checkSignal } from '../options.ts'
import { type PendingEvent, toPendingEvent } from './changes.ts'
import { intersect, toInterval } from './key-interval.ts'
import { rangeOf } from './reading.ts'
import { SharedScan } from './shared-scan.ts'
import type { Watcher, WatchOptions } from './types.ts'
import { StoreWatcher, type WatcherHub } from './watcher.ts'
import { WatcherIndex } from './watcher-index.ts'

const bufferBytesMax = 1024 ** 3
const progressMsMax = 24 * 3_600_000
/** After more skipped batches than this, the hub seeks in the log instead of iterating past them. */
const iteratedBatchesMax = 64
/**
 * When batches keep matching watchers, checking them in `onAppended` saves nothing, so it stops checking for up to this
 * many batches in a row.
 */
const uncheckedBatchesMax = 63

export interface WatchHubOptions {
  readonly engine: Engine
  readonly clock: Clock
  readonly history: History
  readonly committer: Committer
  /** The default buffer limit of a watch. */
  readonly bufferBytes: number
}

export class WatchHub implements WatcherHub {
  readonly engine: Engine
  readonly clock: Clock
  readonly history: History
  readonly scan: SharedScan
  readonly #committer: Committer
  readonly #bufferBytes: number
  readonly #watchers = new Set<StoreWatcher>()
  readonly #live = new WatcherIndex<StoreWatcher>()
  /** The log cursor, present while there are live watchers. No other code runs while it advances. */
  #changes: Iterator<CommittedBatch> | undefined
  /**
   * `#followed` is the log position of the cursor. `#passed` is the position up to which every batch has been
   * dispatched or skipped.
   */
  #followed = 0
  #passed = 0
  /** Batches after `#passed` and up to this position match no live watcher, and need not be read. */
  #unmatchedUpTo = 0
  /** How many more batches to read without checking them first, because the preceding ones kept matching. */
  #uncheckedBatchesLeft = 0
  #matchStreak = 0
  #isNotifying = false
  /** Set when a watcher's buffer has grown enough that its consumer should get to run. */
  #needsYield = false
  /** The watchers that match the current batch. `#toNotify` holds those waiting to be notified. */
  readonly #matched: StoreWatcher[] = []
  #toNotify: StoreWatcher[] = []

  constructor({ engine, clock, history, committer, bufferBytes }: WatchHubOptions) {
    this.engine = engine
    this.clock = clock
    this.history = history
    this.scan = new SharedScan(engine, clock)
    this.#committer = committer
    this.#bufferBytes = bufferBytes
    committer.onFailure = (failure) => this.end(failure)
  }

  get watchersOpen(): number {
    return this.#watchers.size
  }

  /**
   * Whether a writer must yield before it is acknowledged. A loop of awaited writes would otherwise starve the consumers,
   * and their watches would fail as too slow.
   */
  get mustWait(): boolean {
    return this.#needsYield
  }

  /** Yields to the event loop, so that consumers can run. */
  wait(): Promise<void> {
    this.#needsYield = false
    return this.clock.turn()
  }

  watch(keyspace: Keyspace, options: WatchOptions, ready: () => void): Watcher {
    const interval = toInterval(keyspace, options)
    const { engine, history } = this
    const { from, previous = false, progress, bufferBytes = this.#bufferBytes, signal } = options
    if (from !== undefined) checkNumber('from', from, 0, Number.MAX_SAFE_INTEGER)
    if (progress !== undefined) checkNumber('progress', progress, 1, progressMsMax)
    checkNumber('bufferBytes', bufferBytes, 1, bufferBytesMax)
    checkSignal(signal)
    signal?.throwIfAborted()
    const failure = this.#committer.failure
    if (failure !== undefined) throw failure
    const first = from === undefined ? engine.publishedRevision + 1 : Math.max(from, 1)
    const oldest = history.readableFrom(first - 1) + 1
    if (first < oldest) {
      throw engineErrors.compacted({ what: 'the change of revision', asked: first, oldest })
    }
    const watcher = new StoreWatcher(this, {
      interval,
      from: first,
      previous,
      progressMs: progress,
      bufferBytes,
      isServed: options.isServed === true && !previous,
      ready,
    })
    this.#watchers.add(watcher)
    if (signal !== undefined) watcher.endWith(signal)
    return watcher
  }

  /**
   * Checks newly appended changes against the live watchers, so that batches without a match need not be read from the
   * log. Most changes match nothing, and checking their keys here is several times cheaper than reading them back.
   * `isBatch` is false if the changes were added to the previous batch. A batch that is not reported here is always
   * read.
   */
  onAppended(changes: readonly Change[], isBatch: boolean): void {
    if (this.#changes === undefined) return
    const position = this.engine.appendedPosition
    if (this.#unmatchedUpTo < position - 1) return
    if (this.#uncheckedBatchesLeft > 0) {
      this.#uncheckedBatchesLeft--
      this.#unmatchedUpTo = this.#passed
      return
    }
    for (let i = 0; i < changes.length; i++) {
      const { kind, keyspace, key, keyStart, keyEnd } = changes[i]
      if (kind !== 'delete-range' && !this.#live.hasMatch(keyspace, key, keyStart, keyEnd)) continue
      this.#unmatchedUpTo = this.#passed
      this.#matchStreak = Math.min(2 * this.#matchStreak + 1, uncheckedBatchesMax)
      this.#uncheckedBatchesLeft = this.#matchStreak
      return
    }
    this.#matchStreak = 0
    if (isBatch) this.#unmatchedUpTo = Math.max(this.#unmatchedUpTo, position)
  }

  /**
   * Forgets which uncommitted batches matched no watcher. Called when the store stops being leader, since the next
   * leader may replace those batches.
   */
  forgetUnpublished(): void {
    this.#unmatchedUpTo = this.#passed
  }

  /** Ends every watch, with `failure` if there is one. */
  end(failure: Error | undefined): void {
    for (const watcher of this.#watchers) watcher.end(failure)
  }

  // ---- for watchers

  goLive(watcher: StoreWatcher): void {
    this.#live.add(watcher)
    // Batches that matched no watcher so far may match this one.
    this.#unmatchedUpTo = this.#passed
    if (this.#changes !== undefined) return
    this.#follow(this.engine.publishedPosition)
    this.#committer.onPublished = () => this.#published()
    if (this.engine.capabilities.follows === true) this.engine.onFollowed = this.#committer.onPublished
  }

  leaveLive(watcher: StoreWatcher): void {
    this.#live.remove(watcher)
    if (this.#live.size > 0) return
    this.#changes = undefined
    this.#committer.onPublished = undefined
    if (this.engine.capabilities.follows === true) this.engine.onFollowed = undefined
  }

  forget(watcher: StoreWatcher): void {
    this.leaveLive(watcher)
    this.#watchers.delete(watcher)
  }

  // ---- dispatching

  #follow(position: number): void {
    this.#changes = this.engine.changes(position)
    this.#followed = this.#passed = this.#unmatchedUpTo = position
  }

  #published(): void {
    const position = this.engine.publishedPosition
    if (this.#unmatchedUpTo >= position) this.#passed = position
    else this.#pump(position)
  }

  #pump(position: number): void {
    try {
      this.#skipUnmatched()
      while (this.#changes !== undefined) {
        const step = this.#changes.next()
        if (step.done === true) break
        this.#dispatch(step.value)
        if (step.value.position === position) break
      }
      this.#followed = this.#passed = position
      this.#unmatchedUpTo = Math.max(this.#unmatchedUpTo, position)
    } catch (error) {
      // The log cannot be read any further. Fail the watches, but not the write that has just committed.
      this.end(error as Error)
    }
    if (this.#toNotify.length === 0 || this.#isNotifying) return
    this.#isNotifying = true
    // Notify in a microtask, because the commit is still in progress and the callbacks may write to the store.
    void Promise.resolve().then(this.#notifyAll)
  }

  /** Advances the cursor past the skipped batches. */
  #skipUnmatched(): void {
    const batches = this.#passed - this.#followed
    if (batches <= iteratedBatchesMax) {
      try {
        for (let i = 0; i < batches; i++) this.#changes?.next()
        return
      } catch (error) {
        // Compaction may already have removed the skipped batches.
        if (!hasCode(error, 'engine.compacted')) throw error
      }
    }
    this.#follow(this.#passed)
  }

  /**
   * Notifies the watchers that have new events. It is scheduled through a promise, which costs half as much as
   * `queueMicrotask`; with a busy watch, every put pays that cost.
   */
  readonly #notifyAll = (): void => {
    this.#isNotifying = false
    const toNotify = this.#toNotify
    this.#toNotify = []
    for (const watcher of toNotify) {
      watcher.isNotifyPending = false
      watcher.notify()
    }
  }

  #dispatch(batch: CommittedBatch): void {
    const { revision, time } = batch
    const matched = this.#matched
    for (const record of batch.records) {
      if (voidsPositions(record)) {
        // A watcher that waits for a revision of the abandoned history must learn that what it has seen is undone.
        const { keepsPositions, parent } = decodeHistoryStart(record)
        const error = engineErrors.compacted({ what: 'the change of revision', asked: revision, oldest: revision + 1 })
        for (const watcher of this.#watchers) {
          const isInGap = !watcher.wants(parent.revision + 1) && watcher.wants(revision - 1)
          if (isInGap || !keepsPositions) watcher.end(error)
        }
        return
      }
      if (record.kind === 'delete-range') {
        const { start, end } = rangeOf(record)
        for (const watcher of this.#live.of(record.keyspace)) {
          // A range delete becomes one event per key, so the watcher reads them from the log at its consumer's pace.
          if (watcher.wants(revision) && intersect(watcher.interval, start, end) !== undefined) watcher.read(revision)
        }
        continue
      }
      const { keyspace, bytes, keyStart, keyBytes } = record
      let shared: PendingEvent | undefined
      for (const watcher of this.#live.match(keyspace, bytes, keyStart, keyStart + keyBytes)) {
        if (!watcher.wants(revision)) continue
        if (watcher.isServed) shared ??= toPendingEvent(record, time, undefined)
        if (watcher.put(record, time, watcher.isServed ? shared : undefined)) matched.push(watcher)
      }
    }
    for (let watcher = matched.pop(); watcher !== undefined; watcher = matched.pop()) {
      watcher.endBatch()
      if (watcher.needsYield()) this.#needsYield = true
      if (watcher.isNotifyPending) continue
      watcher.isNotifyPending = true
      this.#toNotify.push(watcher)
    }
  }
}

function checkNumber(name: string, value: number, min: number, max: number): void {
  if (Number.isInteger(value) && value >= min && value <= max) return
  throw storeErrors.bad_argument({ name, expected: `a whole number from ${min} to ${max}`, found: String(value) })
}
