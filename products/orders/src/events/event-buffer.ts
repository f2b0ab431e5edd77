/**
 * Buffers a transaction's events until they are written to the store in chunks. An event that changes an order is
 * followed by the order's previous record, for rollback.
 */

import { KiB } from '@orbitkv/base'
import type { WriteBatch } from '@orbitkv/records'
import type { Instrument } from '../book/instruments.ts'
import {
  chunkBytesMax,
  chunkEventsMax,
  endOf,
  eventBytesMax,
  firstEvent,
  sequenceOf,
  writeChunkHeader,
} from '../format/chunks.ts'
import { lengthOf, recordBytesMax } from '../format/record.ts'
import { copyWords, keyspaces, putValue } from '../format/schema.ts'

export class EventBuffer {
  view: DataView = new DataView(new ArrayBuffer(64 * KiB))
  /** Caches `view.byteLength`, because V8 does not inline that getter. */
  #capacity = this.view.byteLength
  #end = 0

  /** Returns the offset at which to write the next event. It may replace `view`. */
  next(): number {
    if (this.#end + eventBytesMax + recordBytesMax > this.#capacity) {
      this.#capacity *= 2
      const larger = new Uint8Array(this.#capacity)
      larger.set(new Uint8Array(this.view.buffer))
      this.view = new DataView(larger.buffer)
    }
    return this.#end
  }

  /** Advances past the event that was written at the offset from `next`, so that the next one does not overwrite it. */
  keep(event: number): void {
    this.#end = endOf(this.view, event)
  }

  keepReplaced(view: DataView, at: number): void {
    this.#end = copyWords(view, at, at + lengthOf(view, at), this.view, this.#end)
  }

  clear(): void {
    this.#end = 0
  }

  /** Adds the instrument's pending events to its history. */
  writeTo(batch: WriteBatch, instrument: Instrument): void {
    const { view } = this
    const { pending } = instrument
    for (let first = 0, end = 0; first < pending.length; first = end) {
      let bytes = firstEvent
      for (; end < pending.length && end - first < chunkEventsMax && bytes + eventBytesMax <= chunkBytesMax; end++)
        bytes += endOf(view, pending[end]!) - pending[end]!
      const key = [instrument.number, sequenceOf(view, pending[end - 1]!)] as const
      const start = batch.reserve(bytes)
      const target = batch.view
      let at = writeChunkHeader(target, start)
      for (let i = first; i < end; i++) at = copyWords(view, pending[i]!, endOf(view, pending[i]!), target, at)
      putValue(batch, keyspaces.events, key, batch.bytes, start, at)
    }
  }
}
