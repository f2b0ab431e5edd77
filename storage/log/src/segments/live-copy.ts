/**
 * A dense copy of the live records of a sealed segment, which outlasts the segment's image. Locations do not change: a reader
 * asks the copy first, and reads the segment's mapping if the record is not in it. Rationale: docs/decisions/log.md
 */

import { KiB } from '@orbitkv/base'
import { copyBytes, freeBuffer, mappedBuffer } from '@orbitkv/bytes'
import { batchHeader, batchHeaderBytes, segmentHeaderBytes } from './format.ts'
import { LogRecord, recordBytesAt } from './record.ts'
import type { Segment } from './segment.ts'

/** A step of building a copy visits this many records, or copies this many bytes. */
const recordsPerStep = 8192
const bytesPerStep = 512 * KiB

export class LiveCopy {
  readonly bytes: Uint8Array<ArrayBuffer>
  readonly words: Uint32Array
  /** A hash table of pairs: a record's offset in the segment and in the copy, in 8-byte units. No record is at offset 0. */
  readonly #slots: Int32Array<ArrayBuffer>
  readonly #shift: number
  readonly #mask: number
  #end = 8

  constructor(recordCount: number, recordBytes: number) {
    this.bytes = new Uint8Array(mappedBuffer(this.#end + recordBytes))
    this.words = new Uint32Array(this.bytes.buffer)
    this.#shift = Math.clz32(recordCount + (recordCount >>> 1) + 1)
    this.#slots = new Int32Array(2 << (32 - this.#shift))
    this.#mask = this.#slots.length - 1
  }

  get heldBytes(): number {
    return this.bytes.byteLength + this.#slots.byteLength
  }

  /** The offset8 of the copy of the segment's record at `offset8`, or 0 if it has none. */
  find(offset8: number): number {
    return this.#slots[this.#slotOf(offset8) + 1]
  }

  /** Copies the record that `source` has at `sourceOffset8`, and the segment at `offset8`. Returns its size. */
  add(offset8: number, source: Pick<Segment, 'bytes' | 'words'>, sourceOffset8: number): number {
    const slot = this.#slotOf(offset8)
    const recordBytes = recordBytesAt(source.words, sourceOffset8)
    this.#slots[slot] = offset8
    this.#slots[slot + 1] = this.#end >>> 3
    copyBytes(this.bytes, this.#end, source.bytes, sourceOffset8 * 8, sourceOffset8 * 8 + recordBytes)
    this.#end += recordBytes
    return recordBytes
  }

  /** Yields the segment's offset8 of each record. */
  *offsets(): Generator<number> {
    for (let slot = 0; slot < this.#slots.length; slot += 2) if (this.#slots[slot] !== 0) yield this.#slots[slot]
  }

  free(): void {
    freeBuffer(this.bytes)
    freeBuffer(this.#slots)
  }

  #slotOf(offset8: number): number {
    const slots = this.#slots
    let slot = (Math.imul(offset8, 0x9e3779b1) >>> this.#shift) << 1
    while (slots[slot] !== offset8 && slots[slot] !== 0) slot = (slot + 2) & this.#mask
    return slot
  }
}

/**
 * Copies a segment's live records from its image, or from an `earlier` copy. It pauses after each step, and the source must
 * stay in place until the last. The result is undefined if no record is live, or if there is no memory for them.
 */
export function* copyLiveRecords(
  segment: Segment,
  earlier: LiveCopy | undefined,
  isLive: (offset8: number) => boolean,
): Generator<void, LiveCopy | undefined> {
  const source = earlier ?? segment
  const live: number[] = []
  let liveBytes = 0
  let visited = 0
  for (const offset8 of earlier?.offsets() ?? putsOf(segment)) {
    if (++visited % recordsPerStep === 0) yield
    if (!isLive(offset8)) continue
    live.push(offset8)
    liveBytes += recordBytesAt(source.words, earlier?.find(offset8) ?? offset8)
  }
  const copy = live.length === 0 ? undefined : allocateCopy(live.length, liveBytes)
  if (copy === undefined) return undefined
  let stepBytes = 0
  for (const offset8 of live) {
    stepBytes += copy.add(offset8, source, earlier?.find(offset8) ?? offset8)
    if (stepBytes < bytesPerStep) continue
    stepBytes = 0
    yield
  }
  return copy
}

function allocateCopy(recordCount: number, recordBytes: number): LiveCopy | undefined {
  try {
    return new LiveCopy(recordCount, recordBytes)
  } catch {
    // The system has refused the memory. Reads use the mapping instead.
    return undefined
  }
}

/** Yields the offset8 of each put. A caller's stray write may have changed a length, so it ends at one that is impossible. */
function* putsOf({ kind, bytes, words, end }: Segment): Generator<number> {
  const record = new LogRecord()
  let batchEnd = kind === 'log' ? segmentHeaderBytes : end
  for (let at = segmentHeaderBytes; at < end; ) {
    if (at === batchEnd) {
      batchEnd = Math.min(at + words[(at + batchHeader.batchBytes) >>> 2], end)
      at += batchHeaderBytes
      continue
    }
    const { recordBytes, isPut } = record.moveTo(bytes, words, at)
    if (!(recordBytes > 0 && at + recordBytes <= batchEnd)) return
    if (isPut) yield at >>> 3
    at += recordBytes
  }
}
