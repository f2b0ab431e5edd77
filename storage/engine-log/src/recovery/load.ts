/**
 * Loads a store's files into an engine that is not started yet: the checkpoint, or else the sorted segments, and then
 * the rest of the log. Changes nothing on disk, so writers (open.ts) and readers (readers/) share it.
 */

import { MiB } from '@orbitkv/base'
import { align8 } from '@orbitkv/bytes'
import type { Fault } from '@orbitkv/engine'
import {
  BatchDirectory,
  findLostEnd,
  findSegmentManifest,
  type Gap,
  type Log,
  type LogAddress,
  logFileBytes,
  recoverLogInSteps,
  type Segment,
  type Steps,
  shardDirectoryOf,
  type Tail,
  type UnsyncedTail,
  unboundedGap,
} from '@orbitkv/log'
import { type Clock, type Disk, type DiskLock, noteOpening } from '@orbitkv/runtime'
import type { Opening } from '../checkpoint/checkpoints.ts'
import { type LoadedCheckpoint, readCheckpoint } from '../checkpoint/read-checkpoint.ts'
import type { LogConfig } from '../config.ts'
import { LogEngine, type LogEngineOptions } from '../engine.ts'
import { shareBytesOf, usableBytesOf } from '../memory/memory.ts'
import { VersionIndex } from '../versions/version-index.ts'
import { ColdRecords } from './cold-records.ts'
import { KeyCopies } from './key-copies.ts'
import { KeyRun } from './key-run.ts'
import { NewKeys } from './new-keys.ts'
import { Replay } from './replay.ts'
import { recoverSorted } from './sorted-recovery.ts'

export interface LoadOptions
  extends Pick<LogEngineOptions, 'replica' | 'committedPosition' | 'readOnly' | 'memory' | 'indexBudgetBytes'> {
  readonly disk: Disk
  readonly clock: Clock
  /** The folder of the store. */
  readonly path: string
  readonly config: LogConfig
  readonly storeId: string
  /** A log with no segments open yet. */
  readonly log: Log
  readonly lock: DiskLock
  /** Set by a repair, for which even an untrusted checkpoint is the only record of lost deletes. */
  readonly usesOldCheckpoint?: boolean
  /** Reports loading progress. */
  readonly progress?: ((bytesDone: number, bytesTotal: number) => void) | undefined
  /**
   * Set when opening read-only beside a writer: the reason to give for rejected writes, and the last position to load.
   */
  readonly reader?: { readonly reason: string; readonly positionMax: number } | undefined
}

export interface Loaded {
  readonly engine: LogEngine
  readonly index: VersionIndex
  readonly faults: Fault[]
  readonly gaps: Gap[]
  /** If a crash left the last writes incomplete, where they start. `orphans` are the segment files after that point. */
  readonly cut: LogAddress | undefined
  readonly orphans: readonly string[]
  readonly unsynced: UnsyncedTail
  /** The checkpoint file that was loaded, if any. */
  readonly checkpointFile: string | undefined
  /** Describes how the store was opened, for checkpoint scheduling. Call it only after the log has been started. */
  readonly opening: () => Opening
}

/** New keys that a replica or a reader indexes in one step. More would delay heartbeats, or the reads beside a reload. */
const slicedKeysPerStep = 2 ** 14
/** A run of new keys takes up to this fraction of the store's share of memory, within these bounds. */
const runLimit = { share: 1 / 16, bytesMin: 1 * MiB, bytesMax: 128 * MiB }

/** Keys are copied if recovery reads more than this fraction of the store's share of memory. */
const uncopiedShare = 1 / 4
/** The index and the copies together take at most this fraction of the memory that the store can use. */
const copiesShare = 0.85

export function* loadEngine(options: LoadOptions): Steps<Loaded> {
  const { disk, config, path, storeId, log, reader, usesOldCheckpoint } = options
  const directory = shardDirectoryOf(path)
  const { contents, faults, gaps } = findSegmentManifest({ disk, directory, logDirectory: log.directory, storeId })
  log.contents = contents
  const progress = (bytesDone: number, bytesTotal: number): void =>
    noteOpening({ path, phase: 'loading the checkpoint', bytesDone, bytesTotal })
  const checkpoint =
    faults.length > 0 || config.checkpointBytes === 0
      ? { problem: 'checkpoints are disabled, or the segment manifest is damaged' }
      : yield* readCheckpoint({ disk, config, log, storeId, folder: directory, usesOldCheckpoint, progress })
  const loaded: LoadedCheckpoint | undefined = 'index' in checkpoint ? checkpoint : undefined
  const index = loaded?.index ?? new VersionIndex(log, config)
  const engine = new LogEngine({
    ...options,
    index,
    directory: loaded?.directory ?? new BatchDirectory(),
    readOnly: reader?.reason ?? options.readOnly,
  })
  engine.recoverBase(loaded ?? log.contents)
  const totalBytes = bytesToRead(disk, log, loaded?.tail)
  const done = progressReporter(options, totalBytes)
  const copies =
    totalBytes > shareBytesOf(options.memory) * uncopiedShare
      ? new KeyCopies(() => usableBytesOf(options.memory) * copiesShare - index.bytes)
      : undefined
  const replay = new Replay({
    log,
    superseded: index.parts.superseded,
    copies,
    meanRecordBytes: loaded?.meanRecordBytes,
  })
  const { trust } = index
  const isReplayed = ({ kind, number }: Segment): boolean =>
    loaded === undefined || (kind === 'log' && number >= loaded.tail.segment)
  trust.isJustVerified = isReplayed
  index.replay = replay
  index.records.copies = copies
  const run = new KeyRun({
    bytesMax: Math.min(
      totalBytes,
      runLimit.bytesMax,
      Math.max(runLimit.bytesMin, shareBytesOf(options.memory) * runLimit.share),
    ),
    keysMax: options.replica === true || reader !== undefined ? slicedKeysPerStep : Number.POSITIVE_INFINITY,
  })
  // Without a full point index, lookups use the ordered indexes, so inserts into them cannot be deferred.
  if (config.pointIndex) index.newKeys = new NewKeys(index, run)
  if (loaded === undefined) {
    const sorted = yield* recoverSorted({ disk, log, storeId, directory, replay: index.sortedReplay, done })
    faults.push(...sorted.faults)
    gaps.push(...sorted.gaps)
  }
  if (loaded !== undefined) {
    const cold = new ColdRecords(log)
    index.prefetch.beforeRecords = (locations, count) => cold.request(locations, count)
  }
  const { segmentBytes } = config
  const { cut, orphans, unsynced, ...recovered } = yield* recoverLogInSteps(
    { disk, log, storeId, segmentBytes, done, tail: loaded?.tail, positionMax: reader?.positionMax },
    (segment, batch) => {
      replay.beginBatch(batch, engine.appendedPosition)
      engine.recover(segment, batch)
    },
  )
  index.prefetch.beforeRecords = undefined
  trust.run('note', () => index.newKeys?.flush())
  const { oldestRevision } = engine
  const hasReadAll = reader === undefined || reader.positionMax === Number.POSITIVE_INFINITY
  // Without all of the log, the state may be older than the oldest that was retained.
  if (hasReadAll) engine.oldestRevision = Math.min(oldestRevision, engine.publishedRevision)
  // Replay may have restored versions that were dropped before the restart. Dropping them again needs their keys.
  while (reader === undefined && !engine.retain(engine.oldestRevision)) yield
  index.newKeys = index.replay = index.records.copies = trust.isJustVerified = undefined
  copies?.free()
  run.free()
  noteOpening({ path, phase: 'replaying the log', bytesDone: totalBytes, bytesTotal: totalBytes })
  // A machine with more memory wrote larger segments. Appending to one would keep all of it in memory.
  const { newestLog } = log
  if (reader === undefined && newestLog !== undefined && newestLog.capacity > align8(segmentBytes)) log.seal(newestLog)
  faults.push(...recovered.faults)
  gaps.push(...recovered.gaps)
  const lostEnd = findLostEnd(log, {
    position: engine.appendedPosition,
    revision: engine.appendedRevision,
    committedPosition: options.committedPosition,
    oldestRevision: hasReadAll ? oldestRevision : 0,
  })
  if (faults.length === 0 && lostEnd !== undefined) {
    faults.push(lostEnd)
    gaps.push(unboundedGap(lostEnd))
  }
  if (faults.length === 0) {
    // A page may have become unreadable between its verification and the use of its keys.
    for (const segment of log.inOrder()) if (isReplayed(segment)) trust.distrust(segment.damage, 'lookups')
    if (trust.fault !== undefined) faults.push(trust.fault)
  }
  const opening = (): Opening => ({
    checkpoint: loaded?.known,
    problem: 'problem' in checkpoint ? checkpoint.problem : '',
    replayedBytes: log.storedBytes - (loaded?.coveredBytes ?? 0),
  })
  return { engine, index, faults, gaps, cut, orphans, unsynced, checkpointFile: loaded?.path, opening }
}

function bytesToRead(disk: Disk, log: Log, tail: Tail | undefined): number {
  const sorted = tail === undefined ? log.contents.sorted : []
  return sorted.reduce((sum, { bytes }) => sum + bytes, logFileBytes(disk, log, tail))
}

/** Returns a function that accumulates progress. The phase does not end with the last file, whose keys may not be indexed yet. */
function progressReporter({ path, progress }: LoadOptions, total: number): (bytes: number) => void {
  let done = 0
  const note = (): void => noteOpening({ path, phase: 'replaying the log', bytesDone: done, bytesTotal: total })
  note()
  return (bytes) => {
    done += bytes
    progress?.(done, total)
    if (done < total) note()
  }
}
