/**
 * Deletes an instrument's old receipts, on the leader. Spec: docs/formats/orders-v4.md
 *
 * Receipts are deleted a chunk at a time, oldest first. An empty chunk takes the key of the last deleted one, so every
 * archived sequence number still leads to a chunk. The index drops their entries when it merges runs.
 */

import type { Book } from '../book/book.ts'
import type { Instrument } from '../book/instruments.ts'
import { endOf, firstEvent, isBatchMarker, timeOf, writeChunkHeader } from '../format/chunks.ts'
import { deleteRange, keysFrom, keyspaces, numberInKey, putValue, viewOfBytes } from '../format/schema.ts'
import { chunkOf } from '../format/v1.ts'
import type { IndexWriter } from '../index/index-writer.ts'

const emptyChunk = new Uint8Array(firstEvent)
writeChunkHeader(viewOfBytes(emptyChunk), 0)

export class Pruner {
  readonly #book: Book
  readonly #instrument: Instrument
  readonly #index: IndexWriter
  readonly #keptMs: number
  /** The last chunk that was passed. One without times is deleted together with the first later one that is due. */
  #passed = 0
  #dueAtMs = 0

  constructor(book: Book, instrument: Instrument, index: IndexWriter, keptMs: number) {
    this.#book = book
    this.#instrument = instrument
    this.#index = index
    this.#keptMs = keptMs
  }

  /** The time until the oldest receipts are due, as far as the last step has found. */
  get waitMs(): number {
    return this.#dueAtMs - this.#book.owner.now()
  }

  /** Examines one chunk. Returns the cost in bytes, or 0 if there is nothing to do. */
  step(): number {
    const { owner } = this.#book
    const { number, counters, index } = this.#instrument
    const after = Math.max(this.#passed, index.manifest.pruned ?? 0)
    if (after >= counters.archived || owner.now() < this.#dueAtMs) return 0
    const range = owner.range(keyspaces.receipts, { ...keysFrom(number, after + 1), limit: 1 })
    const [chunk] = Array.from(range, (record) => ({
      last: numberInKey(record),
      bytes: record.valueBytes,
      time: newestTimeIn(chunkOf(record, keyspaces.receipts, this.#instrument)),
    }))
    if (chunk === undefined) return 0
    if (chunk.time !== undefined) {
      this.#dueAtMs = chunk.time + this.#keptMs
      if (owner.now() < this.#dueAtMs) return 0
      this.#deleteThrough(chunk.last)
    }
    this.#passed = chunk.last
    return chunk.bytes
  }

  #deleteThrough(last: number): void {
    const { batch } = this.#book
    const { number, index } = this.#instrument
    this.#index.write(() => {
      deleteRange(batch, keyspaces.receipts, [number, index.manifest.pruned ?? 0], [number, last])
      putValue(batch, keyspaces.receipts, [number, last], emptyChunk)
      return { ...index.manifest, pruned: last }
    })
  }
}

function newestTimeIn(chunk: DataView): number | undefined {
  let time: number | undefined
  for (let event = firstEvent; event < chunk.byteLength; event = endOf(chunk, event))
    if (!isBatchMarker(chunk, event)) time = timeOf(chunk, event)
  return time
}
