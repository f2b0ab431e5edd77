/** Salvages sorted segments during a repair (repair.ts). */

import { MiB } from '@orbitkv/base'
import { largeBuffer } from '@orbitkv/bytes'
import { copyKey, type Fault } from '@orbitkv/engine'
import {
  Blocks,
  coldFormatVersion,
  decodeHeader,
  findSortedRecord,
  forEachSortedRecord,
  type LogRecord,
  readFooter,
  readWhole,
  type Salvage,
  type SegmentManifest,
  type SortedEntry,
  SortedWriter,
  segmentBytesMax,
  segmentFileName,
  segmentHeader,
  segmentHeaderBytes,
  shardDirectoryOf,
  sortedFooterBytes,
} from '@orbitkv/log'
import { writeFileSynced } from '@orbitkv/runtime'

/** Size of the cache of decompressed blocks. It can be small, because records are read in block order. */
const unpackedBytesMax = 1 * MiB

interface SortedSalvaged {
  readonly faults: Fault[]
  readonly entries: SortedEntry[]
  readonly recordsKept: number
}

/**
 * Salvages the valid records of every sorted segment in the manifest. Each segment keeps its number, because when two
 * records of a key have the same revision, the segment numbers decide which one is newer.
 */
export async function salvageSorted(
  parts: Salvage,
  directory: string,
  contents: SegmentManifest,
): Promise<SortedSalvaged> {
  const salvaged: SortedSalvaged & { recordsKept: number } = { faults: [], entries: [], recordsKept: 0 }
  for (const entry of contents.sorted) {
    const path = `${directory}/${segmentFileName(entry.number, 'sorted')}`
    const kept = await salvageSegment(parts, path, entry, salvaged.faults)
    if (kept === undefined) continue
    salvaged.entries.push(kept)
    salvaged.recordsKept += kept.records
  }
  return salvaged
}

async function salvageSegment(
  parts: Salvage,
  path: string,
  entry: SortedEntry,
  faults: Fault[],
): Promise<SortedEntry | undefined> {
  const { disk, storeId, lost, target } = parts
  const faultsBefore = faults.length
  const fault = (offset: number, problem: string): void => void faults.push({ file: path, offset, problem })
  if (!disk.exists(path)) {
    fault(0, 'it is missing')
    lost.push({ file: path, offset: 0, bytes: entry.bytes, records: entry.records })
    return undefined
  }
  const { bytes, size } = readWhole(disk, path)
  const words = new Uint32Array(bytes.buffer)
  const header = decodeHeader(path, bytes, size)
  if ('problem' in header) fault(0, header.problem)
  else if (header.number !== entry.number || header.storeId !== storeId || header.kind !== 'sorted') {
    fault(0, 'its header has another segment number or store id')
    lost.push({ file: path, offset: 0, bytes: entry.bytes, records: entry.records })
    return undefined
  }
  // Even a damaged header may hold the right checksum seed. If the seed is wrong, the record checksums will fail.
  const seed = words[segmentHeader.seed / 4]
  if (size !== entry.bytes) fault(Math.min(size, entry.bytes), `it has ${size} bytes, not ${entry.bytes}`)
  const footer = readFooter(bytes, words, seed, size)
  if ('problem' in footer) fault(Math.max(0, size - sortedFooterBytes), footer.problem)
  const recordsEnd = 'problem' in footer ? Math.min(size, entry.bytes - sortedFooterBytes) : footer.recordsEnd

  const records = recordsOf({ bytes, words, seed }, recordsEnd, (offset, end, after, before) => {
    fault(offset, `${end - offset} bytes are damaged`)
    lost.push({ file: path, offset, bytes: end - offset, keys: { after, before } })
  })
  if (recordsEnd < entry.bytes - sortedFooterBytes) {
    lost.push({ file: path, offset: recordsEnd, bytes: entry.bytes - sortedFooterBytes - recordsEnd })
  }
  if (faults.length === faultsBefore) {
    if (target !== undefined) await writeFileSynced(disk, targetPath(target, entry.number), bytes.subarray(0, size))
    // Reset `madeRevision`, the oldest retained revision when the segment was written. If the repair loses revisions in
    // other files, their numbers will be reused, and the old value would be misleading.
    return { ...entry, madeRevision: 0 }
  }
  // A compressed record refers to its block by file offset. Dropping damaged bytes changes those offsets, so such
  // records are decompressed and written again. Each surviving block precedes its records in the file.
  const blocks = new Blocks({ bytesMax: unpackedBytesMax })
  const source = { number: entry.number, seed, bytes, words, end: recordsEnd, file: { path } }
  return rewrite(parts, entry, seed, (visit) =>
    records((record) => {
      const { isPacked } = record
      if (isPacked) blocks.unpack(record, source)
      visit(record, isPacked)
    }),
  )
}

/**
 * Scans a segment and reports each damaged range with the keys around it. Returns a function that visits the valid
 * records.
 */
function recordsOf(
  image: { bytes: Uint8Array; words: Uint32Array; seed: number },
  end: number,
  damaged: (offset: number, end: number, after: Uint8Array | undefined, before: Uint8Array | undefined) => void,
): (visit: (record: LogRecord) => void) => void {
  let last: Uint8Array | undefined
  const rememberLast = (record: LogRecord): void => {
    last = copyKey(record)
  }
  const validRanges: [number, number][] = []
  for (let at = segmentHeaderBytes; at < end; ) {
    const stop = forEachSortedRecord(image, at, end, rememberLast)
    if (stop > at) validRanges.push([at, stop])
    if (stop >= end) break
    const next = findSortedRecord(image, stop + 8, end)
    const after = last
    let before: Uint8Array | undefined
    const rememberFirst = (record: LogRecord): void => {
      before ??= copyKey(record)
    }
    if (next < end) forEachSortedRecord(image, next, end, rememberFirst)
    damaged(stop, next, after, before)
    at = next
  }
  return (visit) => {
    for (const [from, to] of validRanges) forEachSortedRecord(image, from, to, visit)
  }
}

/** Writes the valid records to a segment with the same number. Returns undefined if there are none. */
async function rewrite(
  { disk, storeId, target }: Salvage,
  { number, bytes }: SortedEntry,
  seed: number,
  visitAll: (visit: (record: LogRecord, isPacked: boolean) => void) => void,
): Promise<SortedEntry | undefined> {
  let records = 0
  let capacity = segmentHeaderBytes + sortedFooterBytes
  let packs = false
  let hasColdValues = false
  visitAll(({ recordBytes, isCold }, isPacked) => {
    hasColdValues ||= isCold
    records++
    capacity += recordBytes
    packs ||= isPacked
  })
  if (records === 0) return undefined
  if (target === undefined) return { number, bytes, records, minRevision: 0, maxRevision: 0 }
  const version = hasColdValues ? { version: coldFormatVersion } : {}
  const header = { kind: 'sorted', number, seed, createdAt: 0, storeId, ...version } as const
  const image = new Uint8Array(largeBuffer(Math.min(capacity, segmentBytesMax)))
  const writer = new SortedWriter({ disk, path: targetPath(target, number), header, image, packs })
  visitAll((record) => void writer.add(record))
  const { minRevision, maxRevision } = await writer.finish()
  writer.segment.file.close()
  const { end, deletesBytes } = writer.segment
  return { number, bytes: end + sortedFooterBytes, records, minRevision, maxRevision, deletesBytes }
}

function targetPath(target: string, number: number): string {
  return `${shardDirectoryOf(target)}/${segmentFileName(number, 'sorted')}`
}
