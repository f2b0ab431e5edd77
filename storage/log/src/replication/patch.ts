/**
 * Repairs the log of a closed replica. Each hole, a range of damaged or missing batches, is filled with other replicas'
 * copies of those batches.
 *
 * A batch has the same length on every replica, so it is written where it was. No valid byte is overwritten, and a crash
 * leaves a smaller hole. A copy is used only if it is provably the batch that was there, by one of:
 *   1. it reproduces the checksum that the damaged batch still has;
 *   2. its position has committed, both here and where it comes from;
 *   3. it has the epoch of the valid batch after the hole, so one leader wrote both;
 *   4. it is valid, and passes 1 once a single bit of that checksum or of the watermark is corrected.
 */

import { MiB } from '@orbitkv/base'
import { align8, crc32c } from '@orbitkv/bytes'
import { type Disk, directBlockBytes, readOrZeros, writeZeros } from '@orbitkv/runtime'
import { batchHeader, batchHeaderBytes, batchMagic, segmentHeaderBytes } from '../segments/format.ts'
import { LogRecord } from '../segments/record.ts'
import { newBatchHead, readBatchHead } from '../segments/scan.ts'
import { encodeHeader } from '../segments/segment.ts'
import { shippedBytes, shippedPrefixBytes } from './shipping.ts'
import { correctBit, type Extent, type Hole, type LogSurvey } from './survey.ts'

/** The largest hole that is patched. Each batch costs a round trip, so a snapshot is faster for a larger hole. */
const holeBatchesMax = 4096
const copyBytesMax = 64 * MiB
/** The largest batch in which a flipped bit is searched for. Each candidate bit costs a checksum of the whole batch. */
const correctedBytesMax = 1 * MiB
const crc32cPolynomial = 0x82f63b78

/** A peer's copy of one batch, in the format of shipping.ts. It may be damaged, and other bytes may follow it. */
export interface BatchCopy {
  readonly bytes: Uint8Array
  readonly isCommitted: boolean
}

export type FetchCopies = (position: number) => Promise<readonly BatchCopy[]>

/** A buffer that starts with a batch, which may be damaged, and the checksum seed of the batch's segment. */
interface Image {
  readonly bytes: Uint8Array
  readonly words: Uint32Array
  readonly seed: number
}

/** Reads a closed replica's copy of a batch, even if it is damaged, for a peer that is repairing its own log. */
export function copyBatch(disk: Disk, survey: LogSurvey, position: number): BatchCopy | undefined {
  const isCommitted = position <= survey.committed
  const bytes = readBatches(disk, survey, position, 1)
  if (bytes !== undefined) return { bytes, isCommitted }
  const gap = survey.holes.find(({ after }) => after + 1 === position)?.gaps.find(({ isBlank }) => !isBlank)
  return gap && { bytes: shippedBytes(gap.seed, readExtent(disk, gap).subarray(0, copyBytesMax)), isCommitted }
}

/**
 * Reads up to `countMax` valid batches of a closed replica, starting at `position`, in the format of shipping.ts. Stops
 * at the end of the `Run` of consecutive batches that contains the position.
 */
export function readBatches(disk: Disk, survey: LogSurvey, position: number, countMax: number): Uint8Array | undefined {
  const run = survey.runs.find(({ first, last }) => first <= position && position <= last)
  if (run === undefined) return undefined
  const { bytes, words, seed } = imageOf(readExtent(disk, run), run.seed)
  const head = newBatchHead()
  let start = 0
  let end = 0
  while (readBatchHead(bytes, words, seed, end, bytes.length, head) && head.position - position < countMax) {
    end += head.batchBytes
    if (head.position < position) start = end
  }
  return end > start ? shippedBytes(seed, bytes.subarray(start, end)) : undefined
}

/**
 * Repairs the holes and segment headers that the survey found. Resolves to the number of batches and headers written,
 * once they are durable. Run another survey to find any remaining damage.
 */
export async function patchLog(disk: Disk, survey: LogSurvey, fetch: FetchCopies): Promise<number> {
  let count = 0
  for (const [path, header] of survey.badHeaders) {
    if (header === undefined) continue
    await writeAt(disk, path, 0, header)
    count++
  }
  for (const hole of survey.holes)
    count += (await restoreHeader(disk, hole, fetch)) ? 1 : await fillHole(disk, hole, survey.committed, fetch)
  return count
}

/**
 * Restores the lost header of a segment in the hole, whose seed every batch of that segment needs. The seed is taken only
 * from a batch that lies where the lengths of the peers' copies put its position, because stale bytes or a stored value
 * can look like a batch too.
 */
async function restoreHeader(disk: Disk, { after, gaps }: Hole, fetch: FetchCopies): Promise<boolean> {
  const gap = gaps.find(({ lostHeader }) => lostHeader !== undefined)
  if (gap?.lostHeader === undefined) return false
  let unreadableEnd = 0
  const own = readExtent(disk, gap, (_, end) => {
    unreadableEnd = end
  })
  const lastBatchAt = 4 * imageOf(own, 0).words.lastIndexOf(batchMagic)
  // The disk may read those blocks again later, and a new seed would make their batches invalid.
  if (lastBatchAt < 0 && unreadableEnd > directBlockBytes) return false
  const head = newBatchHead()
  let seed = seedOf(own, after + 1)
  for (let at = 0, position = after + 1; seed === undefined; position++) {
    const isValid = ({ bytes, words, seed }: Image): boolean => readBatchHead(bytes, words, seed, 0, bytes.length, head)
    if (position - after > holeBatchesMax || !(await fetch(position)).map(imageOfCopy).some(isValid)) return false
    at += head.batchBytes
    // If no batch is left, any seed will do that differs from those of other files.
    if (lastBatchAt < 0) seed = crc32c(0, Buffer.from(gap.path), 0, Buffer.byteLength(gap.path))
    else if (at > lastBatchAt) return false
    else seed = seedOf(own.subarray(at), position + 1)
  }
  const header = new Uint8Array(segmentHeaderBytes)
  encodeHeader(header, { ...gap.lostHeader, seed })
  await writeAt(disk, gap.path, 0, header)
  return true
}

/**
 * The seed with which `bytes` start with a valid batch of this position, if there is one. Running the first record's
 * checksum backwards gives a seed, and the batch's checksum confirms it.
 */
function seedOf(bytes: Uint8Array, position: number): number | undefined {
  const { words } = imageOf(bytes, 0)
  if (words[0] !== batchMagic) return undefined
  const { start, valueStart, valueBytes } = new LogRecord().moveTo(bytes, words, batchHeaderBytes)
  let crc = ~words[start >>> 2]
  for (let at = Math.min(valueStart + valueBytes, bytes.length) - 1; at >= start + 4; at--) {
    for (let bit = 0; bit < 8; bit++) crc = crc < 0 ? ((crc ^ crc32cPolynomial) << 1) | 1 : crc << 1
    crc ^= bytes[at]
  }
  const seed = ~crc >>> 0
  const head = newBatchHead()
  return readBatchHead(bytes, words, seed, 0, bytes.length, head) && head.position === position ? seed : undefined
}

async function fillHole(disk: Disk, hole: Hole, committed: number, fetch: FetchCopies): Promise<number> {
  const { after, next } = hole
  const last = next === undefined ? committed : next.position - 1
  if (last - after > holeBatchesMax) return 0
  const damaged = hole.gaps.filter(({ isBlank, isLast }) => !isBlank || !isLast)
  if (next !== undefined && last === after) {
    // No batch is missing: the damage is in the zeros that end a segment.
    const ends = damaged.filter(({ isLast }) => isLast)
    for (const { path, start, end } of ends) await writeAt(disk, path, start, new Uint8Array(end - start))
    return ends.length
  }
  let position = after
  for (const gap of damaged.length > 0 ? damaged : hole.gaps.slice(0, 1)) {
    if (gap.lostHeader !== undefined) break
    const own = readExtent(disk, gap)
    const usedBytes = gap.isLast ? own.findLastIndex((byte) => byte !== 0) + 1 : own.length
    const mayGrow = gap.isLast && (damaged.at(-1) ?? gap) === gap
    for (let at = 0; position < last ? at < usedBytes || mayGrow : next === undefined && at < usedBytes; ) {
      const isSame = (copy: BatchCopy, epoch: number): boolean =>
        (copy.isCommitted && position < committed) || epoch === next?.epoch
      const batch = restore(imageOf(own.subarray(at), gap.seed), position + 1, await fetch(position + 1), isSame)
      if (batch === undefined || (!gap.isLast && at + batch.length > own.length)) return position - after
      await writeAt(disk, gap.path, gap.start + at, batch)
      at += batch.length
      position++
    }
  }
  return position - after
}

/**
 * Rebuilds the damaged batch at `position` from the local bytes and other replicas' copies, checksummed with this
 * segment's seed. Returns undefined if it cannot.
 */
function restore(
  own: Image,
  position: number,
  copies: readonly BatchCopy[],
  isSame: (copy: BatchCopy, epoch: number) => boolean,
): Uint8Array | undefined {
  const images = copies.map(imageOfCopy)
  const head = newBatchHead()
  for (const source of [own, ...images]) {
    const batch = assemble(source, [own, ...images], own.seed)
    if (batch === undefined) continue
    const { bytes, words, seed } = batch
    bytes.set(own.bytes.subarray(batchHeader.durableSegment, batchHeader.zero), batchHeader.durableSegment)
    words[batchHeader.checksum / 4] = own.words[batchHeader.checksum / 4] ?? 0
    if (readBatchHead(bytes, words, seed, 0, bytes.length, head) && head.position === position) return bytes
    const isValid = readBatchHead(source.bytes, source.words, source.seed, 0, source.bytes.length, head)
    const copy = copies[images.indexOf(source)]
    if (copy === undefined || !isValid || head.position !== position) continue
    if (!isSame(copy, head.epoch)) {
      if (correctLocalFields(batch)) return bytes
      continue
    }
    // The batch's original durable watermark is unknown. Any lower value is safe, so write zero.
    bytes.fill(0, batchHeader.durableSegment, batchHeader.zero)
    words[batchHeader.checksum / 4] = crc32c(seed, bytes, 8, bytes.length)
    return bytes
  }
  return undefined
}

/**
 * Corrects one flipped bit in a batch's checksum or durable watermark. No peer can supply these fields, because they
 * differ between replicas. CRC-32C detects any three flipped bits, so it also refuses a batch that differs from the
 * original only in one bit of its epoch.
 */
function correctLocalFields({ bytes, words, seed }: Image): boolean {
  if (bytes.length > correctedBytesMax) return false
  const isValid = (): boolean => words[batchHeader.checksum / 4] === crc32c(seed, bytes, 8, bytes.length)
  return (
    correctBit(bytes.subarray(batchHeader.checksum, batchHeader.batchBytes), isValid) ||
    correctBit(bytes.subarray(batchHeader.durableSegment, batchHeader.zero), isValid)
  )
}

/**
 * Assembles a batch from the header in `header` and, for each record, the first source in which that record is intact.
 * The caller must set the batch's own checksum.
 */
function assemble(header: Image, sources: readonly Image[], seed: number): Image | undefined {
  const batchBytes = header.words[batchHeader.batchBytes / 4] ?? 0
  if (batchBytes < batchHeaderBytes || batchBytes % 8 !== 0 || batchBytes > header.bytes.length) return undefined
  const batch = imageOf(new Uint8Array(batchBytes), seed)
  batch.bytes.set(header.bytes.subarray(0, batchHeaderBytes))
  const record = new LogRecord()
  for (let at: number = batchHeaderBytes; at < batchBytes; at = align8(record.valueStart + record.valueBytes)) {
    const source = sources.find(({ bytes, words, seed }) => {
      const end = record.moveTo(bytes, words, at).valueStart + record.valueBytes
      return end <= Math.min(bytes.length, batchBytes) && words[at >>> 2] === crc32c(seed, bytes, at + 4, end)
    })
    if (source === undefined) return undefined
    const end = record.valueStart + record.valueBytes
    batch.bytes.set(source.bytes.subarray(at, end), at)
    batch.words[at >>> 2] = crc32c(seed, batch.bytes, at + 4, end)
  }
  return batch
}

function imageOf(bytes: Uint8Array, seed: number): Image {
  return { bytes, words: new Uint32Array(bytes.buffer, bytes.byteOffset, bytes.length >>> 2), seed }
}

function imageOfCopy({ bytes }: BatchCopy): Image {
  const prefix = imageOf(new Uint8Array(bytes.subarray(0, shippedPrefixBytes)), 0)
  return imageOf(new Uint8Array(bytes.subarray(shippedPrefixBytes)), prefix.words[1])
}

function readExtent(
  disk: Disk,
  { path, start, end }: Omit<Extent, 'seed'>,
  onUnreadable?: (start: number, end: number) => void,
): Uint8Array {
  const bytes = new Uint8Array(end - start)
  const file = disk.open(path, 'read')
  try {
    readOrZeros(file, bytes, 0, bytes.length, start, onUnreadable)
    return bytes
  } finally {
    file.close()
  }
}

/**
 * Durably overwrites damaged bytes. After a failure the file reads as damaged again, since the disk may still be. An
 * unreadable block is first replaced whole, because the kernel would have to read it to change a part of it.
 */
export async function writeAt(disk: Disk, path: string, offset: number, bytes: Uint8Array): Promise<void> {
  const damaged = readExtent(disk, { path, start: offset, end: offset + bytes.length })
  const file = disk.open(path, 'write')
  try {
    const sizeBytes = file.size()
    const first = offset - (offset % directBlockBytes)
    const blocks = new Uint8Array(Math.ceil((offset + bytes.length) / directBlockBytes) * directBlockBytes - first)
    readOrZeros(file, blocks, 0, blocks.length, first, (start, end) =>
      writeZeros(file, start, Math.ceil(end / directBlockBytes) * directBlockBytes - start),
    )
    if (file.size() > sizeBytes) file.truncate(sizeBytes)
    file.write(bytes, 0, bytes.length, offset)
    await file.sync().catch((error: unknown) => {
      file.write(damaged, 0, damaged.length, offset)
      throw error
    })
  } finally {
    file.close()
  }
}
