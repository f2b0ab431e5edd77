/**
 * Loading: how a request reads data that is not in memory, without blocking its thread. Reads are synchronous, so a
 * request runs as a series of attempts. Inside an attempt, a read that would wait starts its load and throws a miss
 * (`engine.cold`). The request waits for its loads and runs again. Outside an attempt, a read waits for the disk.
 *
 * Invariants:
 * 1. An attempt that has missed changes nothing. Its staged effects are dropped, and a write throws the miss again,
 *    even if the caller caught it.
 * 2. An attempt is restartable until it writes or calls `forbidRestart`. Its later reads wait for the disk.
 * 3. A request makes progress whatever the caches evict. It keeps its values from the cold tier, for which no read can
 *    wait, and after `diskRetriesMax` attempts its reads wait for the disk.
 * 4. Nothing that a probe computes is stored or sent.
 * 5. An attempt during which a mapped page was lost counts as a miss. The next one verifies what it reads from that file.
 */

import { assert, formatBytes, GiB, isError, MiB } from '@orbitkv/base'
import { mappingFaults, realClock } from '@orbitkv/runtime'
import type { ColdPointer, ColdReader } from './cold.ts'
import { engineErrors } from './errors.ts'

/** How often one operation may be run again for values that were not cached. */
export const coldRetriesMax = 256
/** How often one operation may be run again before its reads wait for the disk. */
export const diskRetriesMax = 32
const advancedRetries = 3
/** The most disk misses that one attempt gathers before it stops. */
export const gatheredMissesMax = 1024
/** How many records a scan loads at a miss: the first number in its first attempt, doubling up to the second. */
const readAheadRecords = { first: 32, max: 4096 }
/** The unit in which cold objects are fetched, and in which object stores verify a range. */
export const coldChunkBytes = 1 * MiB
/**
 * The most chunks that one probe may fetch, indexed by the number of retries so far. The limit starts low, because a
 * search may stop sooner with the real values than it does with the probe's zeros.
 */
const probedChunksMax = [16, 32, 64, 128]
/** The limit on values held by all waiting requests of a thread. */
const heldBytesMax = 1 * GiB

/** This thread's counters, for metrics. */
export const loadCounts: {
  /** Reads that found their data on disk and started a load. */
  misses: number
  /** Reads that found their data on disk and blocked the thread, except page faults. See `blockedReads`. */
  blocked: number
  /** Receives the duration of each wait of a request for its loads. */
  observeWait: ((ms: number) => void) | undefined
} = { misses: 0, blocked: 0, observeWait: undefined }

/** Disk misses inherit from one error, because capturing a stack trace would cost more than the rest of a miss. */
const diskMiss = engineErrors.cold()

/** What `Loads.attempt` returns for an attempt that must be restarted. */
export const missed: unique symbol = Symbol('missed')

let running: Loads | undefined
let waitingBytes = 0

/** The loads of one request. Until it has waited, an instance may be reused for the next request. */
export class Loads {
  /** How many attempts this thread has begun. */
  static attempts = 0
  /** How many times the request has waited. */
  retries = 0
  /** The first miss of the latest attempt. */
  #miss: Error | undefined
  #outer: Loads | undefined
  #isRestartable = true
  #staged: (() => void)[] | undefined
  #isProbing = false
  /** The value of `mappingFaults` when the attempt began. */
  #faults = 0
  /** The disk loads that the request has started since it last waited. */
  #started: Promise<void>[] | undefined
  #tier: TierValues | undefined

  /**
   * Runs one attempt, which may be nested in another. If it returns `missed`, call `wait` and then this again. After
   * `coldRetriesMax` waits the attempt is not restartable, so a miss becomes an ordinary error. The form with arguments
   * spares a hot path the allocation of a closure.
   */
  attempt<Result>(step: () => Result): Result | typeof missed
  attempt<A, B, Result>(step: (first: A, second: B) => Result, first: A, second: B): Result | typeof missed
  attempt(step: (first: unknown, second: unknown) => unknown, first?: unknown, second?: unknown): unknown {
    this.#begin()
    try {
      const result = step(first, second)
      if (!this.#hasMissed()) return result
      // An asynchronous function turns the miss into a rejection.
      if (result instanceof Promise) result.catch(() => {})
    } catch (error) {
      if (this.#isRestartable) this.restartFor(error)
      // After a miss, any error may be a result of it.
      if (!this.#hasMissed()) throw error
    } finally {
      this.#end()
    }
    return missed
  }

  #begin(): void {
    assert(running !== this, 'a request has one attempt at a time')
    if (this.retries === 0) this.#started = this.#tier = undefined
    Loads.attempts++
    this.#miss = undefined
    this.#isRestartable = this.retries < coldRetriesMax
    this.#faults = mappingFaults[0]
    this.#outer = running
    running = this
  }

  #end(): void {
    const staged = this.#staged
    running = this.#outer
    this.#outer = this.#staged = undefined
    // The attempt around this one may still miss, so it takes the effects over.
    if (staged !== undefined && this.#miss === undefined) for (const effect of staged) Loads.stage(effect)
  }

  #hasMissed(): boolean {
    if (mappingFaults[0] !== this.#faults && this.#isRestartable) this.#miss ??= coldMiss(Promise.resolve())
    return this.#miss !== undefined
  }

  /**
   * No read can wait for the cold tier, so its misses are errors once an attempt is not restartable. A caller that can
   * start again even then passes the error here. Returns whether the attempt now counts as missed.
   */
  restartFor(error: unknown): boolean {
    if (this.retries < coldRetriesMax && coldFetchOf(error) !== undefined) this.#miss ??= error as Error
    return this.#miss !== undefined
  }

  /** Waits for `fetched` and for all loads that the last attempt started. Never rejects. */
  async wait(fetched: Promise<void> | undefined = coldFetchOf(this.#miss)): Promise<void> {
    const bytes = this.#tier?.bytes ?? 0
    const loads = this.#started ?? []
    if (fetched !== undefined && fetched !== loads[0]) loads.push(fetched)
    if (this.#tier !== undefined) loads.push(...this.#tier.takeFetches())
    const startedMs = realClock.monotonic()
    this.#started = undefined
    this.retries++
    waitingBytes += bytes
    await (loads.length === 1 ? loads[0] : Promise.all(loads))
    waitingBytes -= bytes
    loadCounts.observeWait?.(realClock.monotonic() - startedMs)
  }

  /**
   * For long work that keeps what each attempt has read: notes progress, so that only retries without any count towards the
   * limit. The work still reads further ahead than a new request.
   */
  advanced(): void {
    this.retries = Math.min(this.retries, advancedRetries)
  }

  /** Whether a read that would wait for the disk must throw a miss instead. */
  static get mayMiss(): boolean {
    return running !== undefined && running.retries < diskRetriesMax && running.#isRestartable
  }

  /** How many records a scan of unknown length should load when it misses. */
  static get readAhead(): number {
    return Math.min(readAheadRecords.first * 2 ** (running?.retries ?? 0), readAheadRecords.max)
  }

  /**
   * Throws the miss of a read that would wait for the disk. Call it only if `mayMiss` is true. `loaded` must resolve when the
   * read should be retried, and must never reject.
   *
   * V8 finds the source position of each `throw`, which is slow in optimized code. It never optimizes a function that only throws.
   */
  static throwMiss(loaded: Promise<void>): never {
    throw Loads.#recordMiss(loaded)
  }

  /** Whether a probe is running that has room for another miss. */
  static get mayGather(): boolean {
    return Loads.isProbing && Loads.mayMiss && (running!.#started?.length ?? 0) < gatheredMissesMax - 1
  }

  /** Records a miss as `throwMiss` does, but throws nothing. Call it only if `mayGather` is true. */
  static gatherMiss(loaded: Promise<void>): void {
    Loads.#recordMiss(loaded)
  }

  static #recordMiss(loaded: Promise<void>): Error {
    assert(running !== undefined, 'only an attempt misses')
    running.#started ??= []
    if (running.#started.at(-1) !== loaded) {
      running.#started.push(loaded)
      loadCounts.misses++
    }
    if (running.#miss === undefined) {
      const miss: Error & { fetched: Promise<void> } = Object.create(diskMiss)
      miss.fetched = loaded
      running.#miss = miss
    }
    return running.#miss
  }

  /** Applies an effect on memory when the running attempt ends without a miss, or at once if none is running. */
  static stage(effect: () => void): void {
    if (running === undefined) effect()
    else if (!running.#isProbing) {
      running.#staged ??= []
      running.#staged.push(effect)
    }
  }

  /**
   * Precedes an effect that cannot be staged, and makes the attempt's later reads wait for the disk. It throws the
   * attempt's miss instead if there was one, and it ends a probe.
   */
  static forbidRestart(): void {
    for (let loads = running; loads !== undefined; loads = loads.#outer) {
      if (loads.#hasMissed()) throw loads.#miss
      if (loads.#isProbing) throw coldMiss(Promise.resolve())
      loads.#isRestartable = false
    }
  }

  /** Runs `work` outside any attempt, so that its reads wait for the disk. */
  static outside<Result>(work: () => Result): Result {
    const outer = running
    running = undefined
    try {
      return work()
    } finally {
      running = outer
    }
  }

  /**
   * Runs `reads` to start all of their loads at once. A key that is on disk reads as absent through `Owner.get`, and an
   * uncached value of the cold tier as zeros. The caller must discard any effects of `reads`.
   */
  static probe(reads: () => unknown): void {
    const loads = running ?? new Loads()
    const wasProbing = loads.#isProbing
    loads.#isProbing = true
    try {
      if (loads === running) reads()
      else loads.attempt(reads)
    } catch {
      // The placeholders may not parse. The next attempt reports any real error.
    } finally {
      loads.#isProbing = wasProbing
    }
  }

  /** The request whose attempt is running. */
  static get running(): Loads | undefined {
    return running
  }

  /** Whether the running attempt is a repeat, which may read what has just come from the disk. */
  static get isRepeat(): boolean {
    return running !== undefined && running.retries > 0
  }

  /** Whether the running attempt is going to be restarted. Code that catches an error must then not act on it. */
  static get hasMissed(): boolean {
    return running === undefined ? false : running.#hasMissed()
  }

  static throwIfMissed(): void {
    if (Loads.hasMissed) throw running!.#miss
  }

  /** Whether `error` is the miss of the running attempt, which has room to gather more of them. */
  static gathers(error: unknown): boolean {
    return running !== undefined && error === running.#miss && (running.#started?.length ?? 0) < gatheredMissesMax
  }

  static get isProbing(): boolean {
    return running === undefined ? false : running.#isProbing
  }

  /** Reads a cold value like `reader.read`. If a request is running, it keeps the value for its later attempts. */
  static read(pointer: ColdPointer, reader: ColdReader): Uint8Array {
    if (running === undefined) return reader.read(pointer)
    running.#tier ??= new TierValues()
    const value = running.#tier.read(pointer, reader)
    if (!(value instanceof Promise)) return value
    const miss = coldMiss(value)
    if (running.#isRestartable) running.#miss ??= miss
    const chunksMax = probedChunksMax[Math.min(running.retries, probedChunksMax.length - 1)]
    if (running.#isProbing && running.#tier.chunks.size < chunksMax) return new Uint8Array(pointer.bytes)
    throw miss
  }
}

/** The values that one request has read from the cold tier, or is fetching. */
class TierValues {
  bytes = 0
  /** The chunks being fetched. */
  readonly chunks = new Set<string>()
  readonly #held = new Map<string, Uint8Array | Error>()
  readonly #fetches = new Map<string, Promise<void>>()

  /** Returns the value, or its fetch if it is not cached. */
  read(pointer: ColdPointer, reader: ColdReader): Uint8Array | Promise<void> {
    const id = `${pointer.object}/${pointer.offset}`
    const held = this.#held.get(id) ?? this.#fetches.get(id)
    if (isError(held)) throw held
    if (held !== undefined) return held
    if (waitingBytes + this.bytes + pointer.bytes > heldBytesMax) {
      throw engineErrors.cold_failed({
        reason: `requests need more than ${formatBytes(heldBytesMax)} of values at once`,
      })
    }
    let found: Uint8Array | Promise<void>
    try {
      found = this.#hold(id, reader.read(pointer))
    } catch (error) {
      if (coldFetchOf(error) === undefined) throw error
      found = this.#fetch(id, pointer, reader)
    }
    this.bytes += pointer.bytes
    return found
  }

  takeFetches(): Promise<void>[] {
    const fetches = [...this.#fetches.values()]
    this.#fetches.clear()
    this.chunks.clear()
    return fetches
  }

  #fetch(id: string, pointer: ColdPointer, reader: ColdReader): Promise<void> {
    const fetched = reader.fetch(pointer).then(
      (value) => void this.#hold(id, value),
      (error: Error) => void this.#held.set(id, error),
    )
    this.#fetches.set(id, fetched)
    this.chunks.add(`${pointer.object}/${Math.floor(pointer.offset / coldChunkBytes)}`)
    return fetched
  }

  /** Keeps a value for this request. The value is copied, because as a view it would keep a whole chunk in memory. */
  #hold(id: string, value: Uint8Array): Uint8Array {
    const copy = new Uint8Array(value)
    this.#held.set(id, copy)
    return copy
  }
}

/**
 * Creates the `engine.cold` error for data that is being loaded. `fetched` must resolve when the read should be retried,
 * and must never reject.
 */
export function coldMiss(fetched: Promise<void>): Error {
  return Object.defineProperty(engineErrors.cold(), 'fetched', { value: fetched })
}

/** For an `engine.cold` error, the promise to await before retrying. Undefined for any other error. */
export function coldFetchOf(error: unknown): Promise<void> | undefined {
  return isError(error) ? (error as { fetched?: Promise<void> }).fetched : undefined
}

/**
 * Runs a request to its end. After each attempt that misses, it waits for the loads, calls `resume`, and calls `run`
 * again. `earlier` is what the request's earlier attempts hold, or only their number.
 */
export function retryCold<Result>(
  run: () => Result,
  resume?: () => void,
  earlier: Loads | number = 0,
): Result | Promise<Result> {
  const loads = typeof earlier === 'number' ? new Loads() : earlier
  if (typeof earlier === 'number') loads.retries = earlier
  const result = loads.attempt(run)
  if (result !== missed) return result
  return loads.wait().then(() => {
    resume?.()
    return retryCold(run, resume, loads)
  })
}

/**
 * Is `retryCold` for generators: yields a promise for the loads after each miss. Use this form to continue
 * synchronously after the step, or to be able to give up while waiting.
 */
export function* attempts<Result>(step: () => Result): Generator<Promise<void>, Result, unknown> {
  for (const loads = new Loads(); ; yield loads.wait()) {
    const result = loads.attempt(step)
    if (result !== missed) return result
  }
}

/**
 * Runs `reads`, which must have no side effects. If one of them misses, this starts the loads of the others too, and then
 * rethrows.
 */
export function readTogether<Result>(reads: () => Result): Result {
  try {
    return reads()
  } catch (error) {
    if (coldFetchOf(error) !== undefined) Loads.probe(reads)
    throw error
  }
}

/**
 * Calls `read` with each index below `count`, for the sake of its misses. Inside an attempt, it starts all their loads
 * and throws the miss. Other errors are left to the read or write that follows.
 */
export function gather(count: number, read: (index: number) => unknown): undefined {
  for (let index = 0; index < count; index++) {
    try {
      read(index)
    } catch (error) {
      if (!Loads.gathers(error)) break
    }
  }
  Loads.throwIfMissed()
}

/**
 * Loads what `gather` reads. Returns undefined if all of it is in memory, and otherwise a promise that never rejects.
 * It does not affect an attempt that is running.
 */
export function load(count: number, read: (index: number) => unknown): Promise<void> | undefined {
  const isDone = new Uint8Array(count)
  const readOnce = (index: number): void => {
    if (isDone[index] === 1) return
    read(index)
    isDone[index] = 1
  }
  const loaded = retryCold(() => gather(count, readOnce))
  return loaded?.catch(() => {})
}
