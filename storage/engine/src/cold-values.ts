/**
 * The cold values of one request. Reads are synchronous, so a request that needs an uncached value throws and runs again.
 *
 * - A request keeps the values that it has read or fetched until it ends, so it makes progress whatever the cache evicts.
 * - After a miss, a probe reruns its reads with zeros in place of uncached values, so that they are all fetched together.
 *
 * Invariant: nothing that a probe computes is stored or sent.
 */

import { formatBytes, GiB, isError, MiB } from '@orbitkv/base'
import type { ColdPointer, ColdReader } from './cold.ts'
import { engineErrors } from './errors.ts'

/** How often one operation may be run again for values that were not cached. */
export const coldRetriesMax = 256
/** The unit in which cold objects are fetched, and in which object stores verify a range. */
export const coldChunkBytes = 1 * MiB
/**
 * The most chunks that one probe may fetch, indexed by the number of retries so far. The limit starts low, because a
 * search may stop sooner with the real values than it does with the probe's zeros.
 */
const probedChunksMax = [16, 32, 64, 128]
/** The limit on values held by all waiting requests of a thread. */
const heldBytesMax = 1 * GiB

let running: ColdValues | undefined
let waitingBytes = 0

export class ColdValues {
  /** How many times the request has waited for a fetch. */
  retries = 0
  readonly #held = new Map<string, Uint8Array | Error>()
  readonly #fetches = new Map<string, Promise<void>>()
  readonly #chunks = new Set<string>()
  #bytes = 0
  #isProbing = false

  /** Runs one attempt of the request. Meanwhile, `ColdValues.read` uses the values that this instance holds. */
  run<Result>(attempt: () => Result): Result {
    const outer = running
    running = this
    try {
      return attempt()
    } finally {
      running = outer
    }
  }

  /** Waits for the missed value and all other fetches that the last attempt started. Never rejects. */
  async wait(fetched: Promise<void>): Promise<void> {
    const bytes = this.#bytes
    this.retries++
    waitingBytes += bytes
    await Promise.all([fetched, ...this.#fetches.values()])
    waitingBytes -= bytes
    this.#fetches.clear()
    this.#chunks.clear()
  }

  /** Reads a cold value like `reader.read`. If a request is running, it keeps the value for its later attempts. */
  static read(pointer: ColdPointer, reader: ColdReader): Uint8Array {
    return running === undefined ? reader.read(pointer) : running.#read(pointer, reader)
  }

  /**
   * Runs `reads` with zeros in place of uncached values, to start fetching all of those values at once. The caller must
   * discard any effects of `reads`.
   */
  static probe(reads: () => unknown): void {
    const values = running ?? new ColdValues()
    values.#isProbing = true
    try {
      values.run(reads)
    } catch {
      // Zeros may not parse. The next attempt reports any real error.
    } finally {
      values.#isProbing = false
    }
  }

  #read(pointer: ColdPointer, reader: ColdReader): Uint8Array {
    const id = `${pointer.object}/${pointer.offset}`
    const held = this.#held.get(id)
    if (isError(held)) throw held
    if (held !== undefined) return held
    if (!this.#fetches.has(id)) {
      if (waitingBytes + this.#bytes + pointer.bytes > heldBytesMax) {
        throw engineErrors.cold_failed({
          reason: `requests need more than ${formatBytes(heldBytesMax)} of values at once`,
        })
      }
      try {
        const value = this.#hold(id, reader.read(pointer))
        this.#bytes += pointer.bytes
        return value
      } catch (error) {
        if (coldFetchOf(error) === undefined) throw error
        this.#fetch(id, pointer, reader)
      }
    }
    const chunksMax = probedChunksMax[Math.min(this.retries, probedChunksMax.length - 1)]
    if (this.#isProbing && this.#chunks.size < chunksMax) return new Uint8Array(pointer.bytes)
    throw coldMiss(this.#fetches.get(id) as Promise<void>)
  }

  #fetch(id: string, pointer: ColdPointer, reader: ColdReader): void {
    const fetched = reader.fetch(pointer).then(
      (value) => void this.#hold(id, value),
      (error: Error) => void this.#held.set(id, error),
    )
    this.#fetches.set(id, fetched)
    this.#chunks.add(`${pointer.object}/${Math.floor(pointer.offset / coldChunkBytes)}`)
    this.#bytes += pointer.bytes
  }

  /** Keeps a value for this request. The value is copied, because as a view it would keep a whole chunk in memory. */
  #hold(id: string, value: Uint8Array): Uint8Array {
    const copy = new Uint8Array(value)
    this.#held.set(id, copy)
    return copy
  }
}

/**
 * Creates the `engine.cold` error for an uncached value. `fetched` must resolve when the read should be retried, and
 * must never reject.
 */
export function coldMiss(fetched: Promise<void>): Error {
  return Object.defineProperty(engineErrors.cold(), 'fetched', { value: fetched })
}

/** For an `engine.cold` error, the promise to await before retrying. Undefined for any other error. */
export function coldFetchOf(error: unknown): Promise<void> | undefined {
  return isError(error) ? (error as { fetched?: Promise<void> }).fetched : undefined
}

/**
 * Calls `run`. Whenever it throws because a cold value is not cached, this waits for the fetch, calls `resume`, and
 * calls `run` again. `run` must have changed nothing when it throws. `earlier` is what the request's earlier attempts
 * hold, or only their number.
 */
export function retryCold<Result>(
  run: () => Result,
  resume?: () => void,
  earlier: ColdValues | number = 0,
): Result | Promise<Result> {
  try {
    return typeof earlier === 'number' ? run() : earlier.run(run)
  } catch (error) {
    const fetched = coldFetchOf(error)
    if (fetched === undefined) throw error
    const held = typeof earlier === 'number' ? Object.assign(new ColdValues(), { retries: earlier }) : earlier
    if (held.retries === coldRetriesMax) throw error
    return held
      .wait(fetched)
      .then(resume)
      .then(() => retryCold(run, resume, held))
  }
}

/**
 * Runs `reads`, which must have no side effects. If one of them needs an uncached cold value, this starts fetching the
 * values of the others too, and then rethrows.
 */
export function readTogether<Result>(reads: () => Result): Result {
  try {
    return reads()
  } catch (error) {
    if (coldFetchOf(error) !== undefined) ColdValues.probe(reads)
    throw error
  }
}
