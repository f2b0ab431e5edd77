/**
 * Restores damaged records in a closed replica's sorted segments from a peer's files.
 *
 * Replicas compact independently, so a record's location differs on each, and the peer has to search all its files. The
 * peer receives the damaged bytes (the remains), and its copy is used only if those bytes prove that it is the same
 * record. No such proof is possible for zeroed sectors or compressed blocks, so this is the last resort when no replica
 * can send a snapshot.
 */

import { assert, MiB } from '@orbitkv/base'
import { crc32c } from '@orbitkv/bytes'
import { copyKey } from '@orbitkv/engine'
import type { Disk } from '@orbitkv/runtime'
import { entriesOf, logDirectoryOf, segmentNumberOf, shardDirectoryOf } from '../layout.ts'
import { readWhole } from '../recovery/find-segment-manifest.ts'
import type { Steps } from '../recovery/steps.ts'
import { segmentHeader, segmentHeaderBytes, sortedFooterBytes } from '../segments/format.ts'
import { LogRecord } from '../segments/record.ts'
import { findBatch, forEachRecord, newBatchHead } from '../segments/scan.ts'
import { findSortedRecord, forEachSortedRecord, readFooter, type SortedImage } from '../segments/sorted-segment.ts'
import { writeAt } from './patch.ts'
import { correctBit, hasValidHeader } from './survey.ts'

/**
 * The most damaged ranges, and the most bytes, in one repair request to a peer. Further ranges are requested after
 * these have been repaired.
 */
const remainsMax = 64
const remainsBytesMax = 64 * MiB
const stepBytes = MiB

/** A damaged byte range that starts at a record boundary, and the checksum seed of its segment. */
export interface Remains {
  readonly seed: number
  readonly bytes: Uint8Array
}

export interface SortedDamage extends Remains {
  readonly path: string
  readonly offset: number
  /** The bytes are a header or footer that has already been corrected using its own checksum. */
  readonly isCorrected: boolean
}

export function* findSortedDamage(disk: Disk, store: string): Steps<SortedDamage[]> {
  const found: SortedDamage[] = []
  let foundBytes = 0
  for (const path of segmentPaths(disk, shardDirectoryOf(store), 'sorted')) {
    const { image, size, wasCorrected } = readImage(disk, path)
    const { bytes, words, seed } = image
    const add = (offset: number, end: number, isCorrected: boolean): void => {
      if (found.length >= remainsMax || foundBytes + end - offset > remainsBytesMax) return
      foundBytes += end - offset
      found.push({ path, offset, seed, bytes: bytes.slice(offset, end), isCorrected })
    }
    if (wasCorrected) add(0, segmentHeaderBytes, true)
    const end = size - sortedFooterBytes
    const hasFooter = (): boolean => !('problem' in readFooter(bytes, words, seed, size))
    if (!hasFooter() && correctBit(bytes.subarray(end, size), hasFooter)) add(end, size, true)
    yield* walkSorted(
      image,
      end,
      () => {},
      (start, next) => add(start, next, false),
    )
  }
  return found
}

/**
 * Runs on the peer. Finds an intact copy of each damaged record, and checksums it with the seed of the requester's
 * segment.
 */
export function* findRecords(disk: Disk, store: string, wanted: readonly Remains[]): Steps<(Uint8Array | undefined)[]> {
  const found: (Uint8Array | undefined)[] = wanted.map(() => undefined)
  const remains = wanted.map(({ bytes }) => {
    const aligned = new Uint8Array(bytes)
    return new LogRecord().moveTo(aligned, new Uint32Array(aligned.buffer), 0)
  })
  const visit = (record: LogRecord): void => {
    for (const [index, { seed }] of wanted.entries()) found[index] ??= restore(remains[index], seed, record)
  }
  for (const path of segmentPaths(disk, shardDirectoryOf(store), 'sorted')) {
    const { image, size } = readImage(disk, path)
    yield* walkSorted(image, size - sortedFooterBytes, visit, () => {})
  }
  const [head, cursor] = [newBatchHead(), new LogRecord()]
  for (const path of segmentPaths(disk, logDirectoryOf(store), 'log')) {
    const { image, size } = readImage(disk, path)
    const { bytes, words, seed } = image
    for (let at = 0; findBatch(bytes, words, seed, at, size, head); at = head.offset + head.batchBytes) {
      forEachRecord(bytes, words, head, cursor, visit)
      yield
    }
  }
  return found
}

/**
 * Overwrites the damage with `records`, a peer's result of `findRecords`. Resolves to the number of locations restored,
 * once they are durable.
 */
export async function patchSorted(
  disk: Disk,
  damage: readonly SortedDamage[],
  records: readonly (Uint8Array | undefined)[],
): Promise<number> {
  let count = 0
  for (const [index, { path, offset, bytes, isCorrected }] of damage.entries()) {
    const restored = isCorrected ? bytes : records[index]
    if (restored === undefined) continue
    assert(restored.length <= bytes.length, 'a restored record overwrites no valid one')
    await writeAt(disk, path, offset, restored)
    count++
  }
  return count
}

/**
 * Returns a copy of `record`, checksummed with `seed`, if it is the original of the damaged record. Among many records
 * one can match a checksum by chance, so the revision or the key must match as well.
 */
function restore(remains: LogRecord, seed: number, record: LogRecord): Uint8Array | undefined {
  const { start, valueStart, valueBytes, recordBytes, keyBytes } = record
  if (recordBytes > remains.bytes.length) return undefined
  const hasSameKey = (): boolean =>
    keyBytes === remains.keyBytes && Buffer.compare(copyKey(record), copyKey(remains)) === 0
  if (record.revision !== remains.revision && !hasSameKey()) return undefined
  const body = record.bytes.subarray(start + 4, valueStart + valueBytes)
  const checksum = crc32c(seed, body, 0, body.length)
  if (checksum !== remains.words[0] && Buffer.compare(body, remains.bytes.subarray(4, 4 + body.length)) !== 0)
    return undefined
  const bytes = record.bytes.slice(start, start + recordBytes)
  new Uint32Array(bytes.buffer)[0] = checksum
  return bytes
}

function* walkSorted(
  image: SortedImage,
  end: number,
  visit: (record: LogRecord) => void,
  onDamage: (start: number, next: number) => void,
): Steps<void> {
  for (let at: number = segmentHeaderBytes; at < end; yield) {
    let next = forEachSortedRecord(image, at, Math.min(at + stepBytes, end), visit)
    // No progress: the next record is either larger than a step or damaged.
    if (next === at) next = forEachSortedRecord(image, at, end, visit)
    if (next === at) {
      next = findSortedRecord(image, at + 8, end)
      onDamage(at, next)
    }
    at = next
  }
}

function readImage(disk: Disk, path: string): { image: SortedImage; size: number; wasCorrected: boolean } {
  const { bytes, size } = readWhole(disk, path)
  const words = new Uint32Array(bytes.buffer)
  const isValid = (): boolean => hasValidHeader(bytes)
  const wasCorrected = !isValid() && correctBit(bytes.subarray(0, segmentHeaderBytes), isValid)
  return { image: { bytes, words, seed: words[segmentHeader.seed / 4] }, size, wasCorrected }
}

function segmentPaths(disk: Disk, directory: string, kind: 'log' | 'sorted'): string[] {
  const names = entriesOf(disk, directory).filter((name) => segmentNumberOf(name, kind) !== undefined)
  return names.map((name) => `${directory}/${name}`)
}
