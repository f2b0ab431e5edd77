/**
 * Speeds up reads of old versions, like the upper level of a skip list.
 *
 * The version history (versions.ts) has one numbered entry, called a link, for each overwrite or deletion of a key.
 * This class indexes about one link in `linksPerSample` by key; those links are the samples. A read at an old revision
 * finds the nearest sample of its key by binary search, and walks back through the remaining versions from there.
 *
 * A hash of the link's number decides whether it is sampled, so every pattern of writes is sampled evenly. Only link
 * numbers are stored, which compaction does not change. Links loaded from a checkpoint are sampled by the first read
 * that needs them.
 */

import { countWhile } from '@orbitkv/base'
import { compareBytes, crc32c } from '@orbitkv/bytes'
import { gather, type Keyspace } from '@orbitkv/engine'
import { LogRecord } from '@orbitkv/log'
import type { Records } from './records.ts'
import { deadBit, newLink, type Versions } from './versions.ts'

export const linksPerSample = 32
/** Approximate memory per sample: a `#byHash` entry, its array and a slot in `#hashes`. */
const sampleBytes = 96

export class LinkSamples {
  readonly #versions: Versions
  readonly #records: Records
  /**
   * Maps a key's hash to the ascending numbers of its sampled links. Up to half of a list may be links already dropped.
   */
  readonly #byHash = new Map<number, number[]>()
  /** A queue of the samples' key hashes, oldest first. Those before index `#head` have been dropped. */
  readonly #hashes: number[] = []
  #head = 0
  /** The number of the first link that has not been considered for sampling yet. */
  #next = 0
  readonly #link = newLink()
  readonly #record = new LogRecord()

  constructor(versions: Versions, records: Records) {
    this.#versions = versions
    this.#records = records
  }

  get bytes(): number {
    return (this.#hashes.length - this.#head) * sampleBytes
  }

  /** Called after a write has added an entry to the version history. */
  pushed(): void {
    if (this.#next === this.#versions.nextNumber - 1) this.#consider(this.#next++)
  }

  /** Called after retention has dropped the oldest entry of the version history. */
  shifted(): void {
    const number = this.#versions.firstNumber - 1
    if (number === this.#next) this.#next++
    else if (isSampled(number)) this.#retire(number)
  }

  /** Called after a log truncation has removed the newest entry of the version history. */
  popped(): void {
    const number = this.#versions.nextNumber
    if (number >= this.#next) return
    this.#next = number
    if (!isSampled(number)) return
    const hash = this.#hashes.pop() as number
    const numbers = this.#byHash.get(hash) as number[]
    numbers.pop()
    if ((numbers.at(-1) ?? -1) < this.#versions.firstNumber) this.#byHash.delete(hash)
  }

  /**
   * Among the history entries of a key that this class has indexed, returns the lowest number that is at least `first`,
   * or -1 if there is none.
   */
  firstFrom(first: number, keyspace: Keyspace, key: Uint8Array): number {
    this.#catchUp()
    const numbers = this.#byHash.get(hashOf(keyspace, key, 0, key.length)) ?? []
    const skipped = countWhile(numbers.length, (index) => numbers[index] < first)
    for (let index = skipped; index < numbers.length; index++) {
      const number = numbers[index]
      const { bytes, keyStart, valueStart } = this.#keyOf(number)
      const isOwn = compareBytes(bytes, keyStart, valueStart, key, 0, key.length) === 0
      if (!isOwn || this.#link.keyspace !== keyspace) continue
      // Verify the record, because corruption may have turned another key into this one.
      this.#records.readDeleted(this.#link)
      return number
    }
    return -1
  }

  #catchUp(): void {
    const from = this.#next
    if (this.#records.guard !== undefined) {
      gather(this.#versions.nextNumber - from, (index) => isSampled(from + index) && this.#keyOf(from + index))
    }
    for (; this.#next < this.#versions.nextNumber; this.#next++) this.#consider(this.#next)
  }

  #consider(number: number): void {
    if (!isSampled(number)) return
    const { bytes, keyStart, valueStart } = this.#keyOf(number)
    const hash = hashOf(this.#link.keyspace, bytes, keyStart, Math.min(valueStart, bytes.length))
    const numbers = this.#byHash.get(hash)
    if (numbers === undefined) this.#byHash.set(hash, [number])
    else numbers.push(number)
    this.#hashes.push(hash)
  }

  #retire(number: number): void {
    const hash = this.#hashes[this.#head++]
    const numbers = this.#byHash.get(hash) as number[]
    const middle = numbers.length >>> 1
    if (numbers.at(-1) === number) this.#byHash.delete(hash)
    else if (numbers[middle] <= number) numbers.splice(0, middle + 1)
    if (2 * this.#head < this.#hashes.length) return
    this.#hashes.splice(0, this.#head)
    this.#head = 0
  }

  #keyOf(number: number): LogRecord {
    const link = this.#link
    this.#versions.load(number, link)
    if (link.alias !== 0) return this.#records.keyAt(deadBit, link.alias, this.#record)
    return this.#records.keyAt(link.segment, link.offset8, this.#record)
  }
}

/**
 * Whether the history entry with this number is one of the few that get indexed. The number is hashed first: keys that
 * are written in rotation have entry numbers at a fixed distance, so a plain modulus could miss some keys entirely.
 */
function isSampled(number: number): boolean {
  let bits = Math.imul(number ^ (number >>> 16), 0x85ebca6b)
  bits = Math.imul(bits ^ (bits >>> 13), 0xc2b2ae35)
  return (bits ^ (bits >>> 16)) % linksPerSample === 0
}

/** A 30-bit hash, which V8 stores without a heap object. */
function hashOf(keyspace: Keyspace, key: Uint8Array, start: number, end: number): number {
  return crc32c(keyspace, key, start, end) >>> 2
}
