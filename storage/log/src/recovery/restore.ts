/**
 * Turns files copied from another store into a new store: the last step of a restore by `@orbitkv/backup`.
 *
 * The log is truncated after the requested state. The store gets a new id, so it is never confused with the original,
 * and a batch that starts a new history, above any revision that the original may have reported. Earlier revisions
 * become unreadable, which tells the original's consumers that history has restarted. The manifest is written last, by a
 * rename, so the directory is not a store until the restore is complete.
 */

import { assert } from '@orbitkv/base'
import { align8, crc32c, writeUint64 } from '@orbitkv/bytes'
import { engineErrors, type HeldContents, type HeldFile, type HistoryStart, historyChange } from '@orbitkv/engine'
import { type Clock, type Disk, type RandomUint32, readOrZeros } from '@orbitkv/runtime'
import { logDirectoryOf, segmentFileName, segmentNumberOf, shardDirectoryOf } from '../layout.ts'
import { newStoreId, writeManifest } from '../manifest.ts'
import { commitSegmentManifest, type LogBase, stageSegmentManifest } from '../segment-manifest.ts'
import { batchHeader, batchHeaderBytes, batchMagic, formatVersion, segmentHeaderBytes } from '../segments/format.ts'
import { encodeRecord, recordBytesMax } from '../segments/record.ts'
import { newBatchHead, readBatchHead, skipZeros } from '../segments/scan.ts'
import { decodeHeader, encodeHeader, type SegmentHeader } from '../segments/segment.ts'
import { installTableFiles } from '../table-files.ts'
import { readWhole } from './find-segment-manifest.ts'

export interface RestoreStoreOptions {
  readonly disk: Disk
  readonly clock: Clock
  readonly randomUint32: RandomUint32
  /** Id of the store that the files come from. */
  readonly storeId: string
  /** The original's segment manifest, as returned by `holdFiles`. */
  readonly contents: HeldContents
  /** The last revision to restore. Unlimited if absent. */
  readonly revisionMax?: number
  /** The latest time to restore, in milliseconds since 1970. Unlimited if absent. */
  readonly timeMax?: number
  /** The revision from which the restored store continues. */
  readonly revisionNext: number
}

export interface RestoredState {
  /** Id of the new store. */
  readonly storeId: string
  readonly position: number
  /** Revision and time of the restored state. */
  readonly revision: number
  readonly time: number
}

/** The path of a data file within a store's directory. */
export function storeFilePath(folder: string, kind: HeldFile['kind'], number: number): string {
  return `${kind === 'log' ? logDirectoryOf(folder) : shardDirectoryOf(folder)}/${segmentFileName(number, kind)}`
}

/** Turns the files in a directory into a store. Throws `engine.corrupt` or a disk error. */
export async function restoreStore(path: string, options: RestoreStoreOptions): Promise<RestoredState> {
  const { disk, clock, randomUint32, contents, revisionNext } = options
  const storeId = newStoreId(randomUint32)
  const logDirectory = logDirectoryOf(path)
  const shardDirectory = shardDirectoryOf(path)
  const end = await truncateLog(logDirectory, options)
  assert(revisionNext > end.revision, 'a restored store continues at a higher revision')
  const numbers = [...end.numbers, ...contents.sorted.map(({ number }) => number)]
  for (const number of end.numbers) await rewriteHeader(disk, storeFilePath(path, 'log', number), storeId)
  for (const { number } of contents.sorted) await rewriteHeader(disk, storeFilePath(path, 'sorted', number), storeId)
  const number = Math.max(contents.logStart - 1, ...numbers) + 1
  const header: SegmentHeader = { kind: 'log', number, seed: randomUint32(), createdAt: clock.now(), storeId }
  const first = firstBatch(header, end.position + 1, {
    revision: revisionNext,
    time: Math.max(end.time, clock.now()),
    cause: 'restore',
    epoch: end.epoch,
    parent: { revision: end.revision, time: end.time },
  })
  await writeFile(disk, storeFilePath(path, 'log', number), first)
  await disk.syncDirectory(logDirectory)
  await stageSegmentManifest(disk, shardDirectory, storeId, {
    generation: contents.generation + 1,
    oldestRevision: revisionNext,
    logStart: contents.logStart,
    base: contents.base,
    sorted: contents.sorted,
  })
  await commitSegmentManifest(disk, shardDirectory)
  const { table } = contents
  if (table !== undefined) await installTableFiles(disk, path, table)
  const backend = table?.backend
  await writeManifest(disk, path, { format: formatVersion, storeId, createdAt: clock.now(), shards: 1, backend })
  return { storeId, position: end.position, revision: end.revision, time: end.time }
}

interface LogEnd extends LogBase {
  readonly epoch: number
  /** Segments that are kept. */
  readonly numbers: readonly number[]
}

/** Truncates the log after the last batch to restore, verifying every batch up to there. */
async function truncateLog(directory: string, options: RestoreStoreOptions): Promise<LogEnd> {
  const { disk, storeId, contents, clock } = options
  const { revisionMax = Number.POSITIVE_INFINITY, timeMax = Number.POSITIVE_INFINITY } = options
  const numbers: number[] = []
  let { position, revision, time } = contents.base
  let epoch = 0
  let isPastTarget = false
  const head = newBatchHead()
  for (const name of disk.list(directory)) {
    const number = segmentNumberOf(name)
    if (number === undefined) continue
    const path = `${directory}/${name}`
    if (isPastTarget) {
      await disk.discard(path)
      continue
    }
    const corrupt = (offset: number, problem: string): Error => engineErrors.corrupt({ file: path, offset, problem })
    const { bytes, size } = readWhole(disk, path)
    const words = new Uint32Array(bytes.buffer)
    const header = decodeHeader(path, bytes, size)
    if ('problem' in header) throw corrupt(0, header.problem)
    if (header.storeId !== storeId || header.number !== number)
      throw corrupt(0, 'its header has another segment number or store id')
    let at = segmentHeaderBytes
    while (!isPastTarget && readBatchHead(bytes, words, header.seed, at, size, head)) {
      if (head.position !== position + 1) {
        throw corrupt(at, `position ${head.position} follows position ${position}`)
      }
      isPastTarget = head.revision > revisionMax || head.time > timeMax
      if (isPastTarget) break
      position = head.position
      revision = head.revision
      time = head.time
      epoch = head.epoch
      at += head.batchBytes
    }
    if (!isPastTarget && skipZeros(words, at, size & ~3) < (size & ~3)) throw corrupt(at, 'damaged from here on')
    numbers.push(number)
    if (at < size) {
      const file = disk.open(path, 'write')
      try {
        file.truncate(at)
      } finally {
        file.close()
      }
    }
    await clock.turn()
  }
  return { numbers, position, revision, time, epoch }
}

/** Rewrites a file's header with a new store id, then syncs the whole file. */
async function rewriteHeader(disk: Disk, path: string, storeId: string): Promise<void> {
  const file = disk.open(path, 'write')
  try {
    const image = new Uint8Array(segmentHeaderBytes)
    const header = decodeHeader(path, image, readOrZeros(file, image, 0, segmentHeaderBytes, 0))
    if ('problem' in header) throw engineErrors.corrupt({ file: path, offset: 0, problem: header.problem })
    encodeHeader(image, { ...header, storeId })
    file.write(image, 0, segmentHeaderBytes, 0)
    await file.sync()
  } finally {
    file.close()
  }
}

/** Encodes a log segment whose only batch starts a history. */
function firstBatch(header: SegmentHeader, position: number, start: HistoryStart): Uint8Array {
  const change = historyChange(start)
  const recordStart = segmentHeaderBytes + batchHeaderBytes
  const bytes = new Uint8Array(recordStart + recordBytesMax(change))
  const words = new Uint32Array(bytes.buffer)
  encodeHeader(bytes, header)
  const image = { bytes, words, view: new DataView(bytes.buffer) }
  const lineage = { exists: false, createRevision: 0, previousRevision: 0, version: 0 }
  const valueEnd = encodeRecord(image, recordStart, change, start.revision, lineage)
  words[recordStart >>> 2] = crc32c(header.seed, bytes, recordStart + 4, valueEnd)
  const end = align8(valueEnd)
  const word = segmentHeaderBytes >>> 2
  words[word + batchHeader.magic / 4] = batchMagic
  words[word + batchHeader.batchBytes / 4] = end - segmentHeaderBytes
  words[word + batchHeader.recordCount / 4] = 1
  writeUint64(words, word + batchHeader.position / 4, position)
  writeUint64(words, word + batchHeader.revision / 4, start.revision)
  writeUint64(words, word + batchHeader.time / 4, start.time)
  writeUint64(words, word + batchHeader.epoch / 4, start.epoch)
  const from = segmentHeaderBytes + batchHeader.batchBytes
  words[word + batchHeader.checksum / 4] = crc32c(header.seed, bytes, from, end)
  return bytes.subarray(0, end)
}

async function writeFile(disk: Disk, path: string, bytes: Uint8Array): Promise<void> {
  const file = disk.open(path, 'create')
  try {
    file.write(bytes, 0, bytes.length, 0)
    await file.sync()
  } finally {
    file.close()
  }
}
