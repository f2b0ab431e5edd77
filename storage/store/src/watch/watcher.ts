/**
 * One watch: its event buffer, and the two modes that fill it.
 *
 * A watcher first *reads* the log from its start revision, no faster than its consumer takes events. Once it has caught
 * up it is *live*: `WatchHub` delivers each batch as it commits. If a live watcher's buffer overflows, the watch fails
 * with the revision to resume from. To cross a long stretch of the log without a match, a watcher joins `SharedScan`.
 *
 * Invariant: every change from `from` on is buffered exactly once and in order, including across a change of mode.
 */

import { type Engine, Loads, missed, type RecordView } from '@orbitkv/engine'
import { type Clock, type Timer, TimeSlice } from '@orbitkv/runtime'
import { storeErrors } from '../errors.ts'
import type { History, Pin } from '../history.ts'
import { eventBytes, fetchPrevious, type PendingEvent, previousOf, toPendingEvent } from './changes.ts'
import type { KeyInterval } from './key-interval.ts'
import { type ReadStep, readChanges } from './reading.ts'
import type { ScanMember, SharedScan } from './shared-scan.ts'
import type { WatchChange, WatchEvent, Watcher } from './types.ts'

/** One step of reading the log ends after this many batches, or once this many bytes are buffered for the consumer. */
const sliceBatches = 1024
const sliceBytes = 64 * 1024
/** After this many consecutive records without a match, a watcher joins the shared scan. */
const unmatchedRecordsMax = 512
/**
 * Writers yield to the consumer whenever the buffer has grown by this many bytes. This keeps events short-lived: those
 * that survive garbage collections cost twice as much.
 */
const turnBytes = 32 * 1024

/** The part of the hub that a watcher uses. */
export interface WatcherHub {
  readonly engine: Engine
  readonly clock: Clock
  readonly history: History
  readonly scan: SharedScan
  /** Starts delivering each batch to the watcher as it commits. */
  goLive(watcher: StoreWatcher): void
  /** Stops delivering batches to the watcher, which goes back to reading the log by itself. */
  leaveLive(watcher: StoreWatcher): void
  /** Removes a watcher that has ended. */
  forget(watcher: StoreWatcher): void
}

export interface WatcherOptions {
  readonly interval: KeyInterval
  readonly from: number
  readonly previous: boolean
  /** The interval of progress events, or undefined for none. */
  readonly progressMs: number | undefined
  readonly bufferBytes: number
  readonly isServed: boolean
  readonly ready: () => void
}

export class StoreWatcher implements Watcher, ScanMember {
  readonly interval: KeyInterval
  /** Whether this watcher is already in `WatchHub`'s list of watchers to notify. */
  isNotifyPending = false
  readonly #hub: WatcherHub
  readonly #options: WatcherOptions
  /** The buffered events, starting at `#head`. */
  #queue: WatchEvent[] = []
  #head = 0
  #queuedBytes = 0
  /** The buffer size at which the consumer should next get to run. */
  #turnAtBytes = turnBytes
  /** The queue index where the batch being delivered starts, or -1 between batches. */
  #batchStart = -1
  #batchBytes = 0
  #nextRevision: number
  #resumeFrom: number
  /** The log reader. Undefined while the watcher is live, and after it has ended. */
  #reading: Iterator<ReadStep> | undefined
  /** Records read since the last match. */
  readonly #unmatched = { records: 0 }
  /** Whether this watcher is waiting for `SharedScan` to find its next match. */
  #isInSharedScan = false
  #pin: Pin | undefined
  /** Whether `take` returned nothing, so that the consumer is waiting for `ready`. */
  #isAwaited = true
  #isReadQueued = false
  readonly #loads = new Loads()
  /** Whether the log reader is waiting for the disk. */
  #isLoading = false
  /** Whether the next event's previous value is being fetched from cold storage. */
  #isFetching = false
  #failure: Error | undefined
  #isEnded = false
  #progressTimer: Timer | undefined
  #lastEventMs: number
  #removeAbortListener: (() => void) | undefined

  constructor(hub: WatcherHub, options: WatcherOptions) {
    this.#hub = hub
    this.#options = options
    this.interval = options.interval
    this.#nextRevision = this.#resumeFrom = options.from
    this.#lastEventMs = hub.clock.monotonic()
    if (options.from > hub.engine.publishedRevision) this.#goLive()
    else this.read(options.from)
  }

  get resumeFrom(): number {
    return this.#resumeFrom
  }

  get isServed(): boolean {
    return this.#options.isServed
  }

  get isEnded(): boolean {
    return this.#isEnded && this.#failure === undefined && this.#head === this.#queue.length
  }

  take(): WatchEvent | undefined {
    if (this.#head === this.#queue.length && this.#reading !== undefined) this.#readSlice()
    if (this.#head === this.#queue.length) {
      this.#isAwaited = true
      if (this.#failure !== undefined) {
        const failure = this.#failure
        this.#failure = undefined
        throw failure
      }
      return undefined
    }
    this.#isAwaited = this.#options.previous && this.#waitsForFetch()
    if (this.#isAwaited) return undefined
    const event = this.#queue[this.#head++]
    if (event.kind === 'progress') this.#resumeFrom = event.revision + 1
    else {
      this.#queuedBytes -= eventBytes(event)
      this.#resumeFrom = event.last ? event.revision + 1 : event.revision
    }
    if (this.#head === this.#queue.length) {
      this.#queue.length = 0
      this.#head = 0
      this.#turnAtBytes = turnBytes
    } else if (this.#head >= 1024 && 2 * this.#head > this.#queue.length) {
      this.#queue = this.#queue.slice(this.#head)
      this.#head = 0
    }
    return event
  }

  #waitsForFetch(): boolean {
    if (this.#isFetching) return true
    const event = this.#queue[this.#head]
    const fetch = event.kind === 'progress' ? undefined : event.previous && fetchPrevious(event.previous)
    if (fetch === undefined) return false
    this.#isFetching = true
    const onFetched = (): void => {
      this.#isFetching = false
      this.notify()
    }
    fetch.then(onFetched, (error: Error) => {
      // Ignore the error if the watch was closed meanwhile.
      if (this.#queue[this.#head] === event) this.#discard(error)
    })
    return true
  }

  close(): void {
    this.#discard(undefined)
  }

  /** Ends the watch and drops its buffered events. */
  #discard(failure: Error | undefined): void {
    this.#end(undefined)
    this.#queue = []
    this.#head = this.#queuedBytes = 0
    this.#failure = failure
    this.notify()
  }

  /** Ends the watch. Buffered events can still be taken, after which `take` throws `failure`, if any. */
  end(failure: Error | undefined): void {
    this.#end(failure)
    this.notify()
  }

  /** Ends the watch with the signal's reason when it is aborted. */
  endWith(signal: AbortSignal): void {
    const abort = (): void => this.end(signal.reason)
    signal.addEventListener('abort', abort, { once: true })
    this.#removeAbortListener = () => signal.removeEventListener('abort', abort)
  }

  #end(failure: Error | undefined): void {
    if (this.#isEnded) return
    this.#isEnded = true
    this.#failure = failure
    this.#dropBatch()
    this.#stopReading()
    this.#progressTimer?.cancel()
    this.#removeAbortListener?.()
    this.#hub.forget(this)
  }

  // ---- live

  /** Whether this watcher has yet to receive `revision`. */
  wants(revision: number): boolean {
    return revision >= this.#nextRevision
  }

  /**
   * Whether the consumer should get to run: the buffer is half full, or has grown by `turnBytes` since this last returned
   * true.
   */
  needsYield(): boolean {
    const waiting = this.#queuedBytes
    if (waiting > this.#options.bufferBytes / 2) return true
    if (waiting < this.#turnAtBytes) return false
    this.#turnAtBytes = waiting + turnBytes
    return true
  }

  /** Buffers a change of the batch being delivered, with the bytes of `shared` if given. Returns true for the batch's first. */
  put(record: RecordView, time: number, shared?: PendingEvent): boolean {
    const queue = this.#queue
    const isFirst = this.#batchStart < 0
    if (isFirst) this.#batchStart = queue.length
    const { previous } = this.#options
    const before = previous
      ? previousOf(this.#hub.engine, record, queue as PendingEvent[], this.#batchStart)
      : undefined
    const pending = shared === undefined ? toPendingEvent(record, time, before) : { ...shared }
    queue.push(pending as WatchChange)
    this.#batchBytes += eventBytes(pending)
    return isFirst
  }

  /** Completes the batch being delivered. The consumer is notified later, by `notify`. */
  endBatch(): void {
    // The watcher switched to reading the log during this batch, and will get the batch from there.
    if (this.#batchStart < 0) return
    const last = this.#queue.at(-1) as PendingEvent
    const { bufferBytes, progressMs } = this.#options
    // An empty buffer accepts a batch of any size. Otherwise no watch could ever get past a large batch.
    if (this.#queuedBytes > 0 && this.#queuedBytes + this.#batchBytes > bufferBytes) {
      if (this.isServed) this.read(last.revision)
      else this.#end(storeErrors.watch_slow({ bufferBytes, resumeFrom: last.revision }))
      return
    }
    last.last = true
    this.#queuedBytes += this.#batchBytes
    this.#nextRevision = last.revision + 1
    this.#batchStart = -1
    this.#batchBytes = 0
    if (progressMs !== undefined) this.#lastEventMs = this.#hub.clock.monotonic()
  }

  /** Removes the events of a partly delivered batch. */
  #dropBatch(): void {
    if (this.#batchStart >= 0) this.#queue.length = this.#batchStart
    this.#batchStart = -1
    this.#batchBytes = 0
  }

  /** Notifies a waiting consumer of new events or of the end. If the callback throws, only this watch fails. */
  notify(): void {
    if (!this.#isAwaited || (this.#head === this.#queue.length && !this.#isEnded)) return
    this.#isAwaited = false
    try {
      this.#options.ready()
    } catch (error) {
      this.#end(storeErrors.watch_threw({ reason: String(error) }, error))
    }
  }

  #goLive(): void {
    this.#stopReading()
    this.#hub.goLive(this)
    if (this.#options.progressMs !== undefined) this.#startProgress(this.#options.progressMs)
  }

  // ---- progress events

  #startProgress(progressMs: number): void {
    const { clock } = this.#hub
    if (this.#progressTimer === undefined && this.#options.from <= this.#hub.engine.publishedRevision)
      this.#queueProgress()
    const waitMs = this.#lastEventMs + progressMs - clock.monotonic()
    this.#progressTimer?.cancel()
    this.#progressTimer = clock.after(Math.max(waitMs, 1), () => {
      if (clock.monotonic() - this.#lastEventMs >= progressMs) {
        const isIdle = this.#reading === undefined && this.#head === this.#queue.length
        // A progress event is redundant while other events are waiting, so check again after another interval.
        if (isIdle) this.#queueProgress()
        else this.#lastEventMs = clock.monotonic()
      }
      this.notify()
      if (!this.#isEnded) this.#startProgress(progressMs)
    })
  }

  #queueProgress(): void {
    this.#lastEventMs = this.#hub.clock.monotonic()
    const revision = Math.max(this.#hub.engine.publishedRevision, this.#options.from - 1)
    this.#queue.push({ kind: 'progress', revision })
  }

  // ---- reading

  /** Leaves live mode, and reads the log from a revision until it has caught up. */
  read(from: number): void {
    this.#hub.leaveLive(this)
    this.#dropBatch()
    this.#nextRevision = Math.max(this.#nextRevision, from)
    this.#pin = this.#hub.history.pin(this.#nextRevision - 1, 'watch')
    this.resumeReading()
  }

  get nextRevision(): number {
    return this.#nextRevision
  }

  skipTo(revision: number): void {
    this.#nextRevision = Math.max(this.#nextRevision, revision)
    this.#pin?.move(this.#nextRevision - 1)
  }

  resumeReading(): void {
    this.#isInSharedScan = false
    this.#unmatched.records = 0
    this.#reading?.return?.()
    this.#reading = this.#changesFrom(this.#nextRevision)
    this.#readLater()
  }

  *#changesFrom(from: number): Generator<ReadStep, void> {
    const { engine } = this.#hub
    const changes = engine.changes(engine.placeAt(from - 1).position)
    const { previous } = this.#options
    yield* readChanges({ engine, interval: this.interval, previous, from, changes, meter: this.#unmatched })
  }

  /** Schedules more reading for a later turn, if the consumer is waiting. */
  #readLater(): void {
    if (this.#isReadQueued || this.#isInSharedScan) return
    this.#isReadQueued = true
    const { clock } = this.#hub
    void clock.turn().then(async () => {
      const slice = new TimeSlice(clock, this.#hub)
      if (slice.isOver(0, unmatchedRecordsMax)) await slice.next()
      this.#isReadQueued = false
      if (this.#reading === undefined || !this.#isAwaited) return
      this.#readSlice()
      this.notify()
    })
  }

  /** Reads one slice, and schedules another if it produced no events. */
  #readSlice(): void {
    if (this.#isInSharedScan || this.#isLoading) return
    const loads = this.#loads
    const [from, queued] = [this.#nextRevision, this.#queue.length]
    const failure = loads.attempt(() => {
      try {
        this.#readSome()
      } catch (error) {
        if (!Loads.hasMissed) return error as Error
        // The miss has ended the log reader, between two batches.
        this.#reading = this.#changesFrom(this.#nextRevision)
      }
      return undefined
    })
    if (this.#nextRevision > from || this.#queue.length > queued) loads.advanced()
    if (failure === missed) this.#readAfterLoads()
    else if (failure !== undefined) this.#end(failure)
    else if (this.#reading !== undefined && this.#head === this.#queue.length) this.#readLater()
  }

  #readAfterLoads(): void {
    this.#isLoading = true
    void this.#loads.wait().then(() => {
      this.#isLoading = false
      this.#readLater()
    })
  }

  #readSome(): void {
    const pin = this.#pin as Pin
    if (pin.failure !== undefined) throw pin.failure
    const reading = this.#reading as Iterator<ReadStep>
    const bytesMax = Math.min(sliceBytes, this.#options.bufferBytes / 2)
    for (let batches = 0; batches < sliceBatches && this.#queuedBytes < bytesMax; ) {
      const { done, value } = reading.next()
      if (done === true) {
        this.#goLive()
        return
      }
      if (value === missed) return
      if (typeof value !== 'number') {
        this.#unmatched.records = 0
        this.#queue.push(value)
        this.#queuedBytes += eventBytes(value)
        if (!value.last) continue
      }
      const revision = typeof value === 'number' ? value : value.revision
      batches++
      this.skipTo(revision + 1)
      if (this.#unmatched.records < unmatchedRecordsMax) continue
      this.#isInSharedScan = true
      this.#hub.scan.add(this)
      return
    }
  }

  #stopReading(): void {
    this.#hub.scan.delete(this)
    this.#reading?.return?.()
    this.#reading = undefined
    this.#pin?.release()
    this.#pin = undefined
  }
}
