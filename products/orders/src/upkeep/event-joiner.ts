/**
 * Joins the small chunks of an instrument's history, on the leader. A command that is sent alone writes a chunk of its own, and
 * each chunk is a key in the store's memory. Spec: docs/formats/orders-v5.md
 *
 * Invariant: a chunk keeps its end if anything depends on it. So only archived events before the checkpoint are joined, never
 * the newest chunk, and never across a jump in the sequence numbers.
 */

import type { Book } from '../book/book.ts'
import type { Instrument } from '../book/instruments.ts'
import { chunkBytesMax, chunkEventsMax, firstEvent, sequenceOf, writeChunkHeader } from '../format/chunks.ts'
import { copyWords, deleteValue, keyOf, keyspaces, numberInKey, putValue } from '../format/schema.ts'
import { chunkOf } from '../format/v1.ts'

/** Fewer chunks take too little memory to be worth rewriting. */
const chunksMin = 16
/** The fixed cost of a step, expressed in bytes. */
const overheadBytes = 4096

export class EventJoiner {
  readonly #book: Book
  readonly #instrument: Instrument
  /** The chunks up to this sequence number are done. A new leader does not search the older history, which trimming removes. */
  #passed: number

  constructor(book: Book, instrument: Instrument) {
    this.#book = book
    this.#instrument = instrument
    this.#passed = this.#limit - chunkEventsMax
  }

  /** Returns the cost in bytes, or 0 if there is nothing to do. */
  step(): number {
    const { owner, batch } = this.#book
    const { number, counters } = this.#instrument
    const after = Math.max(this.#passed, counters.trimmed)
    if (this.#limit - after < chunkEventsMax) return 0
    const range = { gt: keyOf(number, after), lte: keyOf(number, this.#limit), limit: chunkEventsMax }
    const ends: number[] = []
    const bytes = this.#book.write(() => {
      const start = batch.reserve(chunkBytesMax)
      let end = writeChunkHeader(batch.view, start)
      for (const record of owner.range(keyspaces.events, range)) {
        const chunk = chunkOf(record, keyspaces.events, this.#instrument)
        const last = numberInKey(record)
        const fits = end - start + chunk.byteLength <= chunkBytesMax
        if (ends.length > 0) {
          const first = sequenceOf(batch.view, start + firstEvent)
          if (!fits || last - first >= chunkEventsMax || sequenceOf(chunk, firstEvent) !== ends.at(-1)! + 1) break
        }
        ends.push(last)
        if (!fits) break
        end = copyWords(chunk, firstEvent, chunk.byteLength, batch.view, end)
      }
      if (ends.length < chunksMin) return end - start
      putValue(batch, keyspaces.events, [number, ends.at(-1)!], batch.bytes, start, end)
      for (const last of ends.slice(0, -1)) deleteValue(batch, keyspaces.events, [number, last])
      return end - start
    })
    this.#passed = ends.at(-1) ?? this.#limit
    return bytes + overheadBytes
  }

  get #limit(): number {
    const { archived, checkpointed, sequence } = this.#instrument.counters
    return Math.min(archived, checkpointed, sequence - 1)
  }
}
