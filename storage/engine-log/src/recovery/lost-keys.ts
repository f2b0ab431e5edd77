/**
 * Determines which keys the damaged regions (gaps) found by recovery may have held. Without this, a read would return
 * the version before the damage, or report the key as absent.
 *
 * A gap is attributed to specific keys only if every record in it can be identified: it matches its checksum, at most
 * after one byte is corrected. This only identifies the key; no value is ever reconstructed. Any other gap may have
 * held any key.
 */

import { MiB } from '@orbitkv/base'
import { crc32c } from '@orbitkv/bytes'
import {
  type At,
  copyKey,
  copyValue,
  engineErrors,
  type Fault,
  type Keyspace,
  published,
  type Range,
} from '@orbitkv/engine'
import {
  batchHeader,
  batchHeaderBytes,
  batchMagic,
  type Gap,
  LogRecord,
  matchesChecksum,
  readWhole,
  recordHeaderBytes,
  segmentHeader,
  segmentHeaderBytes,
} from '@orbitkv/log'
import type { Disk } from '@orbitkv/runtime'
import { contains } from '../ordered/bounds.ts'

/** Limit per store on the bytes checksummed while searching for the correct length fields of damaged records. */
const searchBytesMax = 512 * MiB
/** The fixed cost of one attempt, in bytes of checksum work. */
const attemptBytes = 512
/** The XOR masks to try on a damaged byte. Single bits come first, since they are the most likely damage. */
const masks = [...new Set([1, 2, 4, 8, 16, 32, 64, 128, ...Array.from({ length: 255 }, (_, i) => 255 - i)])]
const checksumBytes = 4
/**
 * Offset at which a record's length and flag fields end. They determine which bytes the checksum covers, so damage to
 * them must be found by trial.
 */
const lengthsEnd = 11
const crc32cPolynomial = 0x82f63b78

interface Loss {
  readonly revisionMin: number
  readonly revisionMax: number
  readonly fault: Fault
}

interface DamagedFile {
  readonly bytes: Uint8Array
  readonly words: Uint32Array
  readonly seed: number
}

export class LostKeys {
  /** The lost records that were identified, by keyspace and then by key as a Latin-1 string. */
  readonly #keys = new Map<Keyspace, Map<string, Loss[]>>()
  readonly #ranges: (Loss & { readonly keyspace: Keyspace; readonly range: Range })[] = []
  readonly #anyKey: Loss[] = []
  readonly #newestRevision: number
  #searchedBytes = 0

  /** A read at `newestRevision`, the last one recovered, is treated as a read of the current state. */
  constructor(disk: Disk, gaps: readonly Gap[], newestRevision: number) {
    this.#newestRevision = newestRevision
    for (const path of new Set(gaps.map(({ fault }) => fault.file))) {
      const file = /\.(log|sorted)$/.test(path) && disk.exists(path) ? readFile(disk, path) : undefined
      for (const gap of gaps.filter(({ fault }) => fault.file === path)) {
        if (file === undefined || !this.#identify(file, gap)) {
          this.#anyKey.push({ ...gap, revisionMin: Math.min(gap.revisionMin, newestRevision) })
        }
      }
    }
  }

  /**
   * Throws `engine.corrupt` if the damage may hide a newer version of a key than the one that a read found.
   * `foundRevision` is 0 if the read found none.
   */
  assertNotLost(keyspace: Keyspace, key: Uint8Array, { at, foundRevision }: { at: At; foundRevision: number }): void {
    // An equal revision counts too: a batch that changes no user data reuses the revision of the batch before it.
    const isMissed = (loss: Loss): boolean => loss.revisionMax >= foundRevision && isSeen(loss, at)
    refuse(this.#anyKey.find(isMissed))
    refuse(this.#keys.get(keyspace)?.get(nameOf(key))?.find(isMissed))
    if (foundRevision === 0) return
    refuse(
      this.#ranges.find(
        (lost) => lost.keyspace === keyspace && isMissed(lost) && contains(lost.range, key, 0, key.length),
      ),
    )
  }

  /**
   * Throws `engine.corrupt` if the damage may affect the result of a range read. `lookUp` is called for each lost key
   * in the range, and must read it through `assertNotLost`.
   */
  assertRangeComplete(keyspace: Keyspace, range: Range, lookUp: (key: Uint8Array, at: At) => unknown): void {
    const { at = published } = range
    refuse(this.#anyKey.find((loss) => isSeen(loss, at)))
    refuse(this.#ranges.find((loss) => loss.keyspace === keyspace && isSeen(loss, at)))
    for (const name of this.#keys.get(keyspace)?.keys() ?? []) {
      const key = Buffer.from(name, 'latin1')
      if (contains(range, key, 0, key.length)) lookUp(key, at)
    }
  }

  /** The keyspaces that are known to have lost a key. */
  keyspaces(): Iterable<Keyspace> {
    return this.#keys.keys()
  }

  /**
   * Identifies the records in a damaged byte range and marks their keys as lost. Returns true only if the whole range
   * was identified.
   */
  #identify(file: DamagedFile, { fault, end, positions }: Gap): boolean {
    const { bytes, words } = file
    const isLog = fault.file.endsWith('.log')
    const limit = Math.min(end, bytes.length)
    const batchesMissing = positions && positions.last - positions.first + 1
    const start = Math.max(fault.offset, segmentHeaderBytes)
    const record = new LogRecord()
    let batches = 0
    let at = start
    while (at + recordHeaderBytes <= limit && !isZeroHeader(words, at)) {
      if (isLog && (at === start || words[at >>> 2] === batchMagic)) {
        at += batchHeaderBytes
        batches++
      } else if (this.#correct(file, record.moveTo(bytes, words, at), limit)) {
        if (!record.isBlock) this.#add(record, fault)
        at += record.recordBytes
      } else return false
    }
    if (end !== Number.POSITIVE_INFINITY) return at === end && at > start && batches === (batchesMissing ?? batches)
    // The damage has no known end, and the scan stopped at zeros. They may be the segment's unused space or may have
    // replaced records of the last batch, so check against the lengths in the batch headers.
    return batches === batchesMissing && at === endOfBatches(file, start, batches)
  }

  /** Whether a record matches its checksum, at most after one byte is corrected in our copy of the file. */
  #correct({ bytes, words, seed }: DamagedFile, record: LogRecord, limit: number): boolean {
    const { start } = record
    const fits = (): boolean => record.moveTo(bytes, words, start).valueStart + record.valueBytes <= limit
    if (fits() && correctByte(record, seed) && fits()) return true
    for (const mask of masks) {
      for (let at = start + checksumBytes; at < start + lengthsEnd && this.#searchedBytes < searchBytesMax; at++) {
        bytes[at]! ^= mask
        this.#searchedBytes += attemptBytes + (fits() ? record.recordBytes : 0)
        if (fits() && matchesChecksum(record, seed)) return true
        bytes[at]! ^= mask
      }
    }
    return false
  }

  #add(record: LogRecord, fault: Fault): void {
    const { keyspace, revision } = record
    const key = copyKey(record)
    const loss = { revisionMin: Math.min(revision, this.#newestRevision), revisionMax: revision, fault }
    if (record.kind === 'delete-range') {
      const range = record.valueBytes === 0 ? { gte: key } : { gte: key, lt: copyValue(record) }
      this.#ranges.push({ ...loss, keyspace, range })
      return
    }
    const keys = this.#keys.get(keyspace) ?? new Map<string, Loss[]>()
    const losses = keys.get(nameOf(key)) ?? []
    losses.push(loss)
    this.#keys.set(keyspace, keys.set(nameOf(key), losses))
  }
}

function isSeen({ revisionMin }: Loss, at: At): boolean {
  return at < 0 || revisionMin <= at
}

function refuse(loss: Loss | undefined): void {
  if (loss !== undefined) throw engineErrors.corrupt({ ...loss.fault })
}

/**
 * Makes a record match its checksum by changing at most one byte, if that can be done. A CRC is linear: the difference
 * of the two checksums is the damage, shifted through the register once for each byte up to the end. Shifting it back
 * finds that byte.
 */
function correctByte({ bytes, words, start, valueStart, valueBytes }: LogRecord, seed: number): boolean {
  const end = valueStart + valueBytes
  let difference = (words[start >>> 2]! ^ crc32c(seed, bytes, start + checksumBytes, end)) >>> 0
  // The stored checksum itself may have the damaged byte.
  if ([0, 8, 16, 24].some((shift) => (difference & ~(255 << shift)) === 0)) return true
  for (let at = end - 1; at >= start + lengthsEnd; at--) {
    for (let bit = 0; bit < 8; bit++) {
      difference = (difference >>> 31 === 1 ? ((difference ^ crc32cPolynomial) << 1) | 1 : difference << 1) >>> 0
    }
    if (difference > 255) continue
    bytes[at]! ^= difference
    return true
  }
  return false
}

/** The end offset of `count` batches, according to the lengths in their headers. */
function endOfBatches({ words }: DamagedFile, start: number, count: number): number {
  let at = start
  for (let i = 0; i < count; i++) at += words[(at + batchHeader.batchBytes) >>> 2] ?? 0
  return at
}

function isZeroHeader(words: Uint32Array, at: number): boolean {
  return words.subarray(at >>> 2, (at + recordHeaderBytes) >>> 2).every((word) => word === 0)
}

function nameOf(key: Uint8Array): string {
  return Buffer.from(key).toString('latin1')
}

function readFile(disk: Disk, path: string): DamagedFile {
  const { bytes } = readWhole(disk, path)
  const words = new Uint32Array(bytes.buffer)
  return { bytes, words, seed: words[segmentHeader.seed / 4]! }
}
