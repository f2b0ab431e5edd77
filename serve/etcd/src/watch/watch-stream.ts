/**
 * One Watch stream and its watchers. Each watcher is in one of three states: receiving live events (feed.ts), reading
 * past events (catch-up.ts), or paused until the client has read what it was sent.
 *
 * Invariants: each watcher gets its events once, in order, in whole revisions. A progress notification for a revision
 * follows every event up to it and precedes every later one.
 */

import { GrpcError, type Init, type StreamCall, status } from '@orbitkv/grpc'
import { type Timer, TimeSlice } from '@orbitkv/runtime'
import type { Backend } from '../api/backend.ts'
import type { Caller } from '../auth/authenticator.ts'
import { allKeys, intervalOf, mergeIntervals } from '../key-range.ts'
import { type EtcdLimits, watchersPerStreamMax } from '../limits.ts'
import type { Event, ResponseHeader, WatchCreateRequest, WatchRequest, WatchResponse } from '../wire/kv.ts'
import type { CatchUp, Latecomer } from './catch-up.ts'
import type { AuthorizedStream, EventReader } from './event-reader.ts'
import type { Feed } from './feed.ts'

export interface WatchContext {
  readonly backend: Backend
  readonly events: EventReader
  readonly feed: Feed
  readonly catchUp: CatchUp
  readonly limits: EtcdLimits
}

export type WatchOutput = Pick<StreamCall<WatchResponse>, 'send' | 'isFull' | 'drained' | 'signal'>

interface Watcher extends Latecomer {
  readonly id: bigint
  readonly options: Pick<WatchCreateRequest, 'filters' | 'fragment' | 'progress_notify'>
  /** Whether the watcher has had no event since the last periodic progress check. */
  isQuiet: boolean
}

const noWatchId = -1n
const eventOverheadBytes = 64
/** One request counts as this many units of work in deciding when to yield to the event loop. */
const stepsPerRequest = 8
const refusalNames: Readonly<Record<number, string>> = {
  [status.invalidArgument]: 'InvalidArgument',
  [status.permissionDenied]: 'PermissionDenied',
  [status.unauthenticated]: 'Unauthenticated',
}

export class WatchStream implements AuthorizedStream {
  readonly #context: WatchContext
  readonly #output: WatchOutput
  #caller: Caller
  readonly #watchers = new Map<bigint, Watcher>()
  /** The watchers that are catching up or paused, and so are not subscribed to the live feed. */
  readonly #behind = new Set<Watcher>()
  #nextId = 0n
  /** The newest header seen; set before the first watcher exists. */
  #header!: ResponseHeader
  /** The revision that an unanswered progress request must reach. */
  #progressWanted: number | undefined
  #timer: Timer | undefined
  #isClosed = false
  #fail: (error: unknown) => void = () => {}

  constructor(context: WatchContext, output: WatchOutput, caller: Caller) {
    this.#context = context
    this.#output = output
    this.#caller = caller
  }

  /** Serves the stream until the call ends. Its watchers keep running after the client has sent its last request. */
  async run(requests: AsyncIterable<WatchRequest> | Iterable<WatchRequest>): Promise<void> {
    try {
      await new Promise((resolve, reject) => {
        this.#fail = reject
        this.#output.signal.addEventListener('abort', resolve)
        this.#notifyQuietWatchers()
        this.#receive(requests).catch(reject)
      })
    } finally {
      this.#close()
    }
  }

  async reauthorize(): Promise<void> {
    const intervals = Array.from(this.#watchers.values(), ({ interval }) => interval)
    try {
      await this.#context.backend.call('checkWatch', mergeIntervals(intervals, intervals.length), this.#caller)
    } catch (error) {
      if (!isRefusal(error)) throw error
      this.#close()
      this.#fail(error)
    }
  }

  #close(): void {
    this.#isClosed = true
    this.#timer?.cancel()
    this.#context.events.delete(this)
    this.#context.feed.onAdvance.delete(this.#answerProgress)
    for (const watcher of this.#watchers.values()) this.#remove(watcher)
  }

  async #receive(requests: AsyncIterable<WatchRequest> | Iterable<WatchRequest>): Promise<void> {
    const slice = new TimeSlice(this.#context.backend.clock, this)
    for await (const { create_request, cancel_request, progress_request } of requests) {
      if (slice.isOver(0, stepsPerRequest)) await slice.next()
      await this.#output.drained()
      if (create_request) await this.#create(create_request).catch((error: unknown) => this.#refuseAccess(error))
      else if (cancel_request) this.#cancel(cancel_request.watch_id)
      else if (progress_request) await this.#requestProgress()
    }
  }

  async #create(request: WatchCreateRequest): Promise<void> {
    const { backend, events, feed } = this.#context
    const range = { key: request.key.length === 0 ? allKeys.key : request.key, range_end: request.range_end }
    const { header, compactRevision, accessVersion } = await backend.callAny('openWatch', range, this.#caller)
    if (this.#isClosed) return
    this.#caller = { ...this.#caller, startedAt: 0 }
    events.add(this, accessVersion)
    this.#header = header
    const interval = intervalOf(range)
    const { watch_id, start_revision, filters, fragment, progress_notify } = request
    if (interval.start >= interval.end) return this.#refuse('mvcc: watcher range is empty')
    if (watch_id !== 0n && this.#watchers.has(watch_id))
      return this.#refuse('mvcc: duplicate watch ID provided on the WatchStream')
    if (this.#watchers.size >= watchersPerStreamMax) return this.#refuse('too many watchers on this stream')
    const watcher: Watcher = {
      id: watch_id === 0n ? this.#unusedId() : watch_id,
      options: { filters: [...new Set(filters)], fragment, progress_notify },
      interval,
      withPrevious: request.prev_kv,
      next: start_revision === 0 ? header.revision + 1 : start_revision,
      isQuiet: true,
      offer: (offered, at) => {
        if (this.#output.isFull) return false
        this.#sendEvents(watcher, offered, at)
        return true
      },
      dropped: (error) => (error === undefined ? this.#catchUp(watcher) : this.#fail(error)),
      caughtUp: () => {
        this.#behind.delete(watcher)
        this.#answerProgress()
      },
      compacted: (revision) => this.#cancel(watcher.id, revision),
    }
    this.#watchers.set(watcher.id, watcher)
    this.#output.send({ header, watch_id: watcher.id, created: true })
    if (watcher.next < compactRevision) this.#cancel(watcher.id, compactRevision)
    else if (!feed.subscribe(watcher, header.revision)) this.#catchUp(watcher)
  }

  #unusedId(): bigint {
    while (this.#watchers.has(this.#nextId)) this.#nextId++
    return this.#nextId++
  }

  #refuse(cancel_reason: string): void {
    this.#output.send({ header: this.#header ?? {}, watch_id: noWatchId, created: true, canceled: true, cancel_reason })
  }

  /** Refuses a watcher with etcd's exact text, which the Go client compares to decide whether to fetch a new token. */
  #refuseAccess(error: unknown): void {
    if (!isRefusal(error)) throw error
    this.#refuse(`rpc error: code = ${refusalNames[error.status]} desc = ${error.message}`)
  }

  #cancel(watch_id: bigint, compact_revision = 0): void {
    const watcher = this.#watchers.get(watch_id)
    if (watcher === undefined) return
    this.#remove(watcher)
    this.#output.send({ header: this.#header, watch_id, canceled: true, compact_revision })
    this.#answerProgress()
  }

  #remove(watcher: Watcher): void {
    this.#watchers.delete(watcher.id)
    this.#behind.delete(watcher)
    this.#context.catchUp.delete(watcher)
    this.#context.feed.unsubscribe(watcher)
  }

  #catchUp(watcher: Watcher): void {
    this.#behind.add(watcher)
    this.#output.drained().then(() => {
      if (this.#behind.has(watcher)) this.#context.catchUp.add(watcher)
    }, this.#fail)
  }

  #sendEvents(watcher: Watcher, candidates: readonly Event[], header: ResponseHeader): void {
    const { id: watch_id, options, withPrevious } = watcher
    let events: Init<Event>[] = []
    let bytes = 0
    for (const { type, kv, prev_kv: previous } of candidates) {
      if (options.filters.includes(type === 'PUT' ? 'NOPUT' : 'NODELETE')) continue
      const prev_kv = withPrevious ? previous : undefined
      const eventBytes = eventOverheadBytes + 2 * kv.key.length + kv.value.length + (prev_kv?.value.length ?? 0)
      if (options.fragment && events.length > 0 && bytes + eventBytes > this.#context.limits.requestBytesMax) {
        this.#output.send({ header, watch_id, events, fragment: true })
        events = []
        bytes = 0
      }
      events.push({ type, kv, prev_kv })
      bytes += eventBytes
    }
    if (header.revision > this.#header.revision) this.#header = header
    if (events.length === 0) return
    watcher.isQuiet = false
    this.#output.send({ header, watch_id, events })
  }

  async #requestProgress(): Promise<void> {
    const { header } = await this.#context.backend.callAny('header', {}, this.#caller)
    if (this.#isClosed) return
    this.#header = header
    this.#progressWanted = header.revision
    this.#context.feed.onAdvance.add(this.#answerProgress)
    this.#answerProgress()
  }

  readonly #answerProgress = (): void => {
    if (this.#progressWanted === undefined) return
    const { feed } = this.#context
    const revision = this.#watchers.size === 0 ? this.#header.revision : feed.next - 1
    if (revision < this.#progressWanted || this.#behind.size > 0) return
    for (const watcher of this.#watchers.values()) if (!this.#isLevelWithFeed(watcher)) return
    this.#progressWanted = undefined
    feed.onAdvance.delete(this.#answerProgress)
    this.#output.send({ header: { ...this.#header, revision }, watch_id: noWatchId })
  }

  #notifyQuietWatchers(): void {
    const { backend, feed, limits } = this.#context
    for (const watcher of this.#watchers.values()) {
      if (
        watcher.options.progress_notify &&
        watcher.isQuiet &&
        this.#isLevelWithFeed(watcher) &&
        !this.#output.isFull
      ) {
        this.#output.send({ header: { ...this.#header, revision: feed.next - 1 }, watch_id: watcher.id })
      }
      watcher.isQuiet = true
    }
    this.#timer = backend.clock.after(limits.progressIntervalMs, () => this.#notifyQuietWatchers())
  }

  #isLevelWithFeed(watcher: Watcher): boolean {
    return !this.#behind.has(watcher) && watcher.next <= this.#context.feed.next
  }
}

function isRefusal(error: unknown): error is GrpcError {
  return error instanceof GrpcError && error.status in refusalNames
}
