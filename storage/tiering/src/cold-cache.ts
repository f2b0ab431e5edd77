/**
 * Reads cold values by range, through a bounded cache of chunks. Each value is checked against the checksum in its
 * pointer, which never left the store.
 */

import { messageOf, second } from '@orbitkv/base'
import { crc32c } from '@orbitkv/bytes'
import {
  type ColdPointer,
  type ColdReader,
  coldChunkBytes as chunkBytes,
  coldMiss,
  engineErrors,
} from '@orbitkv/engine'
import type { Clock } from '@orbitkv/runtime'
import { type ColdStorage, objectKey } from './cold-storage.ts'

const fetchesMax = 16
const fetchMsMax = 30 * second
/** A failed fetch is cached for this long, so that retried operations get its error instead of fetching again. */
const failureMs = 2 * second

export class ColdCache implements ColdReader {
  readonly counters = { coldCacheBytes: 0, coldFetches: 0, coldFetchFailures: 0 }
  readonly #storage: ColdStorage
  readonly #clock: Clock
  readonly #capacityBytes: number
  /** Keyed by object and chunk index, in LRU order. */
  readonly #chunks = new Map<string, Uint8Array>()
  readonly #fetches = new Map<string, Promise<Uint8Array>>()
  readonly #failures = new Map<string, Error>()
  /** Fetches that are waiting for the concurrency limit. */
  readonly #queue: (() => void)[] = []
  #running = 0

  constructor(storage: ColdStorage, clock: Clock, capacityBytes: number) {
    this.#storage = storage
    this.#clock = clock
    this.#capacityBytes = capacityBytes
  }

  read(pointer: ColdPointer): Uint8Array {
    const indexes = chunkIndexes(pointer)
    const chunks = indexes.map((index) => this.#cached(`${pointer.object}/${index}`))
    if (chunks.every((chunk) => chunk !== undefined)) return this.#assemble(pointer, chunks)
    for (const index of indexes) {
      const failure = this.#failures.get(`${pointer.object}/${index}`)
      if (failure !== undefined) throw failure
    }
    throw coldMiss(Promise.allSettled(indexes.map((index) => this.#chunk(pointer.object, index))).then(() => {}))
  }

  async fetch(pointer: ColdPointer): Promise<Uint8Array> {
    const chunks = await Promise.all(chunkIndexes(pointer).map((index) => this.#chunk(pointer.object, index)))
    return this.#assemble(pointer, chunks)
  }

  #assemble(pointer: ColdPointer, chunks: readonly Uint8Array[]): Uint8Array {
    const start = pointer.offset % chunkBytes
    const value = (chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks)).subarray(start, start + pointer.bytes)
    if (value.length === pointer.bytes && crc32c(0, value, 0, value.length) === pointer.checksum) return value
    for (const index of chunkIndexes(pointer)) this.#evict(`${pointer.object}/${index}`)
    const reason = `the object ${objectKey(pointer.object)} fails its checksum at offset ${pointer.offset}`
    throw engineErrors.cold_failed({ reason })
  }

  #cached(id: string): Uint8Array | undefined {
    const chunk = this.#chunks.get(id)
    if (chunk === undefined) return undefined
    this.#chunks.delete(id)
    this.#chunks.set(id, chunk)
    return chunk
  }

  #chunk(object: string, index: number): Uint8Array | Promise<Uint8Array> {
    const id = `${object}/${index}`
    const known = this.#cached(id) ?? this.#fetches.get(id)
    if (known !== undefined) return known
    const fetch = this.#download(id, object, index).finally(() => this.#fetches.delete(id))
    this.#fetches.set(id, fetch)
    return fetch
  }

  async #download(id: string, object: string, index: number): Promise<Uint8Array> {
    // The timeout includes time in the queue, so it bounds every read under any load.
    const deadline = new AbortController()
    const timer = this.#clock.after(fetchMsMax, () => deadline.abort())
    if (this.#running < fetchesMax) this.#running++
    else await new Promise<void>((resolve) => this.#queue.push(resolve))
    try {
      deadline.signal.throwIfAborted()
      this.counters.coldFetches++
      const chunk = await this.#storage.getRange(object, index * chunkBytes, (index + 1) * chunkBytes, deadline.signal)
      this.#add(id, chunk)
      return chunk
    } catch (error) {
      const reason = deadline.signal.aborted ? `no answer within ${fetchMsMax / second} seconds` : messageOf(error)
      const failure = engineErrors.cold_failed({ reason }, error)
      this.counters.coldFetchFailures++
      this.#failures.set(id, failure)
      this.#clock.after(failureMs, () => this.#failures.delete(id))
      throw failure
    } finally {
      timer.cancel()
      const next = this.#queue.shift()
      if (next === undefined) this.#running--
      else next()
    }
  }

  #add(id: string, chunk: Uint8Array): void {
    this.#chunks.set(id, chunk)
    this.counters.coldCacheBytes += chunk.length
    for (const oldest of this.#chunks.keys()) {
      if (this.counters.coldCacheBytes <= this.#capacityBytes) break
      this.#evict(oldest)
    }
  }

  #evict(id: string): void {
    this.counters.coldCacheBytes -= this.#chunks.get(id)?.length ?? 0
    this.#chunks.delete(id)
  }
}

export function chunkIndexes({ offset, bytes }: ColdPointer): number[] {
  const first = Math.floor(offset / chunkBytes)
  return Array.from({ length: Math.ceil((offset + bytes) / chunkBytes) - first }, (_, i) => first + i)
}
