/**
 * A sorted run of the index in the store, ordered by key and then newest first. Spec: docs/formats/orders-v4.md
 *
 * Each block is keyed by its last entry, so a range seek in the store finds the block for any entry. Client order ids
 * and trade ids also have a Bloom filter, whose pages are loaded on demand. Only the filter stays in memory, at under 2
 * bytes per id.
 */

import { countWhile } from '@orbitkv/base'
import { unlessCorrupt } from '@orbitkv/engine'
import type { TableMemory, WriteBatch } from '@orbitkv/records'
import type { ShardOwner } from '@orbitkv/store'
import { keyOf, keyspaces, putValue, u48Max, viewOf, viewOfBytes } from '../format/schema.ts'
import { prefetch } from '../open/prefetch.ts'
import { nameKeysEnd } from './keys.ts'

export interface RunInfo {
  readonly number: number
  readonly entries: number
  /** How many entries are keyed by a client order id or trade id. */
  readonly names: number
  /** The number of lines (32-byte blocks) in the Bloom filter. */
  readonly lines: number
}

export const entryBytes = 12
export const blockEntriesMax = 2048
const part = { filter: 0, entries: 1 }
/** A split-block Bloom filter: a key sets one bit in each of the eight words of one line. */
const lineBytes = 32
/** A page of the filter has 1,024 lines, or 32 KiB. */
const pageShift = 10
const pageLines = 1 << pageShift
const word = 2 ** 32

/**
 * Sizes the Bloom filter. The false positive rate is 1 in 500 with 15 bits per key, and 1 in 200 with 12. Small runs
 * get 15 because they make up most of the filters that a placement tests. Large runs get 12 because they use most of
 * the memory.
 */
const lineCountOf = (names: number): number => Math.ceil((names * (names < 2 ** 20 ? 15 : 12)) / (8 * lineBytes))
/** Maps a key to its filter line. The mapping is monotonic, so sorted keys fill the filter in one pass. */
const lineOf = (key: number, lineCount: number): number => ((key / nameKeysEnd) * lineCount) | 0
const offsetOf = (line: number): number => (line & (pageLines - 1)) * lineBytes
const nextBits = (bits: number): number => (Math.imul(bits, 0x2c1b3c6d) + 0x297a2d39) | 0

/**
 * An entry is two big-endian 48-bit numbers: the key, and 2^48 - 1 minus the sequence number, so that newer sorts
 * first.
 */
const keyAt = (block: DataView, at: number): number => block.getUint16(at) * word + block.getUint32(at + 2)
const sequenceAt = (block: DataView, at: number): number => u48Max - keyAt(block, at + 6)

export class Run {
  readonly info: RunInfo
  readonly #owner: ShardOwner
  readonly #instrument: number
  readonly #lineCount: number
  readonly #filterPages: (Int32Array | undefined)[]
  readonly #memory: TableMemory

  constructor(owner: ShardOwner, instrument: number, info: RunInfo, memory: TableMemory) {
    this.#memory = memory
    this.info = info
    this.#owner = owner
    this.#instrument = instrument
    this.#lineCount = info.lines
    this.#filterPages = new Array(Math.ceil(this.#lineCount / pageLines)).fill(undefined)
  }

  prefetch(key: number): void {
    const line = lineOf(key, this.#lineCount)
    const page = this.#filterPages[line >>> pageShift]
    if (page !== undefined) prefetch.add(page, offsetOf(line) >> 2)
  }

  /** Tests the Bloom filter for the key of a client order id or trade id. False means that the run does not have it. */
  mayContain(key: number): boolean {
    if (this.#lineCount === 0) return false
    const line = lineOf(key, this.#lineCount)
    const number = line >>> pageShift
    const page = this.#filterPages[number] ?? this.#readFilter(number)
    const at = offsetOf(line) >> 2
    let bits = key | 0
    // Test four bits at a time. Stopping at the first missing bit would cost more in mispredicted branches.
    for (let half = at; half < at + lineBytes / 4; half += 4) {
      const first = nextBits(bits)
      const second = nextBits(first)
      const third = nextBits(second)
      bits = nextBits(third)
      const firstTwo = (page[half]! >>> (first >>> 27)) & (page[half + 1]! >>> (second >>> 27))
      if ((firstTwo & (page[half + 2]! >>> (third >>> 27)) & (page[half + 3]! >>> (bits >>> 27)) & 1) === 0)
        return false
    }
    return true
  }

  /** Returns up to `countMax` of the key's sequence numbers below `before`, newest first. */
  sequences(key: number, before: number, countMax: number): number[] {
    const found: number[] = []
    for (const block of this.blocksFrom(key, before - 1)) {
      for (let at = firstAtOrAfter(block, key, before - 1); at < block.byteLength; at += entryBytes)
        if (keyAt(block, at) !== key || found.push(sequenceAt(block, at)) === countMax) return found
    }
    return found
  }

  /**
   * Yields the run's blocks, starting with the one that would hold this entry. Each is valid until the next is read.
   */
  *blocksFrom(key: number, sequence: number): Generator<DataView> {
    const { number } = this.info
    const gte = keyOf(this.#instrument, number, part.entries, key, u48Max - sequence)
    for (const record of this.#owner.range(keyspaces.index, {
      gte,
      lt: keyOf(this.#instrument, number + 1),
      expected: 1,
    }))
      yield viewOf(record)
  }

  /** Frees the filter's memory, after the run has been merged. */
  release(): void {
    for (const page of this.#filterPages) if (page !== undefined) this.#memory.release(page)
    this.#filterPages.fill(undefined)
  }

  /** Loads a filter page. A corrupt or missing page matches every key, so look-ups fall back to reading blocks. */
  #readFilter(number: number): Int32Array {
    const key = keyOf(this.#instrument, this.info.number, part.filter, number)
    // The size is rounded up to a power of two, so that another run can reuse the memory.
    const lines = 2 ** Math.ceil(Math.log2(Math.min(pageLines, this.#lineCount - number * pageLines)))
    const stored = unlessCorrupt(() => {
      const record = this.#owner.get(keyspaces.index, key, 0, key.length)
      return record?.bytes.subarray(record.valueStart, record.valueStart + record.valueBytes)
    })
    const page = this.#memory.take((lines * lineBytes) / 4).fill(-1)
    if (stored !== undefined) new Uint8Array(page.buffer, page.byteOffset, page.byteLength).set(stored)
    this.#filterPages[number] = page
    return page
  }
}

function firstAtOrAfter(block: DataView, key: number, sequence: number): number {
  const before = countWhile(block.byteLength / entryBytes, (index) => {
    const found = keyAt(block, index * entryBytes)
    return found < key || (found === key && sequenceAt(block, index * entryBytes) > sequence)
  })
  return before * entryBytes
}

/** Reads a run from start to end, across turns of the event loop. After the last entry, `key` is infinite. */
export class RunCursor {
  key = 0
  sequence = u48Max + 1
  readonly #run: Run
  readonly #bytes = new Uint8Array(blockEntriesMax * entryBytes)
  readonly #block = viewOfBytes(this.#bytes)
  #at = 0
  #end = 0

  constructor(run: Run) {
    this.#run = run
    this.advance()
  }

  advance(): void {
    if (this.#at === this.#end && !this.#readBlock()) {
      this.key = Number.POSITIVE_INFINITY
      return
    }
    this.key = keyAt(this.#block, this.#at)
    this.sequence = sequenceAt(this.#block, this.#at)
    this.#at += entryBytes
  }

  /** Reads, for the sake of a miss, all that the next `blockEntriesMax` calls of `advance` can need. */
  load(): void {
    if (this.key === Number.POSITIVE_INFINITY) return
    let blocks = 0
    for (const _ of this.#run.blocksFrom(this.key, this.sequence)) if (++blocks === 3) return
  }

  #readBlock(): boolean {
    for (const block of this.#run.blocksFrom(this.key, this.sequence - 1)) {
      this.#bytes.set(new Uint8Array(block.buffer, block.byteOffset, block.byteLength))
      this.#at = 0
      this.#end = block.byteLength
      return true
    }
    return false
  }
}

/** Writes a run from sorted entries, in one transaction or several. */
export class RunWriter {
  readonly #batch: WriteBatch
  readonly #instrument: number
  readonly #number: number
  readonly #lineCount: number
  readonly #block = new DataView(new ArrayBuffer(blockEntriesMax * entryBytes))
  #blockEnd = 0
  #page: DataView | undefined
  #pageNumber = 0
  #entries = 0
  #names = 0

  /** `names` is how many entries will be keyed by a client order id or trade id. */
  constructor(batch: WriteBatch, instrument: number, number: number, names: number) {
    this.#batch = batch
    this.#instrument = instrument
    this.#number = number
    this.#lineCount = lineCountOf(names)
  }

  add(key: number, sequence: number): void {
    const block = this.#block
    const at = this.#blockEnd
    if (key < nameKeysEnd) this.#addName(key)
    block.setUint16(at, key / word)
    block.setUint32(at + 2, key >>> 0)
    block.setUint16(at + 6, (u48Max - sequence) / word)
    block.setUint32(at + 8, (u48Max - sequence) >>> 0)
    this.#entries++
    this.#blockEnd += entryBytes
    if (this.#blockEnd === block.byteLength) this.#putBlock()
  }

  finish(): RunInfo {
    if (this.#blockEnd > 0) this.#putBlock()
    this.#putPage()
    return { number: this.#number, entries: this.#entries, names: this.#names, lines: this.#lineCount }
  }

  #addName(key: number): void {
    const line = lineOf(key, this.#lineCount)
    const number = line >>> pageShift
    if (this.#page === undefined || number !== this.#pageNumber) {
      this.#putPage()
      this.#pageNumber = number
      this.#page = new DataView(new ArrayBuffer(Math.min(pageLines, this.#lineCount - number * pageLines) * lineBytes))
    }
    const page = this.#page
    let bits = key | 0
    for (let at = offsetOf(line), end = at + lineBytes; at < end; at += 4) {
      bits = nextBits(bits)
      page.setInt32(at, page.getInt32(at, true) | (1 << (bits >>> 27)), true)
    }
    this.#names++
  }

  #putPage(): void {
    if (this.#page === undefined) return
    const key = [this.#instrument, this.#number, part.filter, this.#pageNumber] as const
    putValue(this.#batch, keyspaces.index, key, new Uint8Array(this.#page.buffer))
  }

  #putBlock(): void {
    const batch = this.#batch
    const block = this.#block
    const last = this.#blockEnd - entryBytes
    const start = batch.reserve(this.#blockEnd)
    batch.bytes.set(new Uint8Array(block.buffer, 0, this.#blockEnd), start)
    const key = [this.#instrument, this.#number, part.entries, keyAt(block, last), keyAt(block, last + 6)] as const
    putValue(batch, keyspaces.index, key, batch.bytes, start, start + this.#blockEnd)
    this.#blockEnd = 0
  }
}
