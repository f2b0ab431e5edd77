/**
 * Lets the writes of an embedded program wait for the disk off the event loop. A write reads the records that it replaces,
 * so it runs as an attempt (loads.ts in @orbitkv/engine). If it misses, it waits here, and so do the writes after it, whose
 * records load meanwhile.
 *
 * Invariant: writes are appended in the order of their calls. A call that acts on the newest state at once, such as a
 * synchronous transaction, first calls `drain`. Background work, such as expiry, does not wait for the queue.
 */

import { Change, type Engine, Loads, missed } from '@orbitkv/engine'

/** Beyond either limit the queue drains, so a program that does not await its writes is slowed to the disk's pace. */
const queuedWritesMax = 1024
const queuedBytesMax = 16 * 1024 * 1024

/** Appends the changes, or others derived from them. It must change nothing before its first write. */
export type Write<Result> = (changes: readonly Change[]) => Promise<Result>

type Load = (changes: readonly Change[]) => Promise<void> | undefined

interface Queued {
  readonly changes: readonly Change[]
  readonly bytes: number
  readonly write: Write<unknown>
  readonly loads: Loads
  readonly resolve: (result: Promise<unknown>) => void
  isLoading: boolean
}

export class WriteQueue {
  readonly #engine: Engine
  readonly #load: Load
  readonly #queued: Queued[] = []
  #queuedBytes = 0
  /** Whether a write is running, whose own calls must not be queued behind it. */
  #isWriting = false

  constructor(engine: Engine, load: Load) {
    this.#load = load
    this.#engine = engine
  }

  /** Whether a write must go through `run`. The write of a server's attempt misses as part of that attempt instead. */
  get isNeeded(): boolean {
    return !this.#isWriting && (this.#queued.length > 0 || (!Loads.mayMiss && this.#engine.mayMiss))
  }

  /** Runs a write in its turn, and if possible after `ready`. The caller may reuse the changes' buffers once this returns. */
  run<Result>(changes: readonly Change[], write: Write<Result>, ready?: Promise<void>): Promise<Result> {
    if (ready === undefined ? !this.isNeeded : this.#isWriting) return write(changes)
    if (Loads.mayMiss || this.#queued.length >= queuedWritesMax || this.#queuedBytes >= queuedBytesMax) {
      this.drain()
      return write(changes)
    }
    const loads = new Loads()
    const mayStart = this.#queued.length === 0 && ready === undefined
    if (mayStart) {
      const result = loads.attempt(() => this.#call(write, changes))
      if (result !== missed) return result
    }
    const copies = changes.map(copyChange)
    const bytes = copies.reduce((sum, { valueEnd }) => sum + valueEnd, 0)
    return new Promise<unknown>((resolve) => {
      const queued = { changes: copies, bytes, write, loads, resolve, isLoading: false }
      this.#queued.push(queued)
      this.#queuedBytes += bytes
      const loaded = mayStart ? loads.wait() : (ready ?? this.#load(copies))
      if (loaded !== undefined) this.#resumeAfter(loaded, queued)
    }) as Promise<Result>
  }

  /** Runs all waiting writes now, blocking on the disk where they must. */
  drain(): void {
    while (this.#queued.length > 0 && !this.#isWriting) this.#runBlocking(this.#queued[0])
  }

  #runBlocking({ write, changes }: Queued): void {
    this.#finishFirst(Loads.outside(() => this.#call(write, changes)))
  }

  #resumeAfter(loaded: Promise<void>, queued: Queued): void {
    queued.isLoading = true
    void loaded.then(() => {
      queued.isLoading = false
      this.#advance()
    })
  }

  /** Runs the waiting writes up to the first whose records are not loaded. */
  #advance(): void {
    for (let [first] = this.#queued; first?.isLoading === false; [first] = this.#queued) {
      const { loads, write, changes } = first
      const result = loads.attempt(() => this.#call(write, changes))
      if (result === missed) this.#resumeAfter(loads.wait(), first)
      else this.#finishFirst(result)
    }
  }

  #finishFirst(result: Promise<unknown>): void {
    const { bytes, resolve } = this.#queued.shift() as Queued
    this.#queuedBytes -= bytes
    resolve(result)
  }

  #call<Result>(write: Write<Result>, changes: readonly Change[]): Promise<Result> {
    this.#isWriting = true
    try {
      return write(changes)
    } catch (error) {
      return Promise.reject(error)
    } finally {
      this.#isWriting = false
    }
  }
}

function copyChange(change: Change): Change {
  const key = new Uint8Array(change.key.subarray(change.keyStart, change.keyEnd))
  const value = new Uint8Array(change.value.subarray(change.valueStart, change.valueEnd))
  const spans = { key, keyStart: 0, keyEnd: key.length, value, valueStart: 0, valueEnd: value.length }
  return Object.assign(new Change(), change, spans)
}
