/**
 * Repairs a damaged store by copying everything valid to a new directory and listing what was lost.
 *
 * The damaged directory is only read, apart from its lock: it is evidence, a failing disk should not be written to, and an
 * interrupted repair can simply be rerun. The new store's manifest is written after the copy, so a partial copy is not a store.
 *
 * - Valid files are copied unchanged.
 * - A damaged sorted segment keeps its valid records.
 * - A damaged log segment keeps its valid batches, and the valid records of the others. An empty batch replaces each lost
 *   one, so that positions stay contiguous.
 * - Lost deletes that the checkpoint reflects are written again.
 *
 * A batch that lost records is no longer atomic, and a key that lost its newest record shows an older value or none. The
 * report lists the positions and keys that may be affected.
 */

import { assert } from '@orbitkv/base'
import { type Engine, engineErrors, type Fault } from '@orbitkv/engine'
import {
  commitSegmentManifest,
  entriesOf,
  findLostEnd,
  findManifest,
  findNewerFile,
  findSegmentManifest,
  Log,
  type Lost,
  lockSource,
  logDirectoryOf,
  manifestOfNewerFiles,
  type RepairReport,
  rewrittenManifest,
  type Salvage,
  type SortedEntry,
  salvageLog,
  shardDirectoryOf,
  stageSegmentManifest,
  writeManifest,
} from '@orbitkv/log'
import { type Clock, type Disk, makeDurableDirectory, realClock, realDisk, realRandomUint32 } from '@orbitkv/runtime'
import { type LogConfig, logConfig } from '../config.ts'
import { openLogEngine } from '../open.ts'
import { recoverDeletes } from './repair-deletes.ts'
import { salvageSorted } from './repair-sorted.ts'
import { findLeftovers } from './sorted-recovery.ts'

export interface RepairOptions {
  /** Replaces the real file system. */
  readonly disk?: Disk
  /** The directory for the repaired store. It must be empty or not exist. */
  readonly target: string
  /** If true, only reports the damage and writes nothing. */
  readonly dryRun?: boolean
  readonly clock?: Clock
  readonly config?: Partial<LogConfig>
}

/**
 * Repairs an `mmap` store into another folder. `known` is damage in files that are not the engine's.
 * Errors: `disk.locked`, `engine.newer_format`, `engine.not_a_store`, …
 */
export async function repairStore(
  path: string,
  options: RepairOptions,
  known: readonly Fault[] = [],
): Promise<RepairReport> {
  const { disk = realDisk(), dryRun = false, clock = realClock } = options
  const config = logConfig.parse({ ...options.config })
  const { manifest, faults: manifestFaults } = findManifest(disk, path)
  const [found] = entriesOf(disk, options.target)
  if (found !== undefined) throw engineErrors.not_a_store({ path: options.target, found })
  const { lock } = await lockSource(disk, path)
  const { storeId } = manifest
  const logDirectory = logDirectoryOf(path)
  const log = new Log({ disk, clock, directory: logDirectory, config, storeId, randomUint32: realRandomUint32 })
  try {
    const files = { disk, directory: shardDirectoryOf(path), logDirectory, storeId }
    const { contents, faults } = findSegmentManifest(files)
    log.contents = contents
    faults.unshift(...manifestFaults, ...known)
    const lost: Lost[] = []
    const survey: Salvage = { disk, storeId, lost, target: undefined }
    // The first pass only reads, so a healthy store is left alone.
    let found = await salvage(survey, path, log, config)
    faults.push(...found.faults)
    const lostEnd = findLostEnd(log, { ...found, oldestRevision: contents.oldestRevision })
    if (faults.length === 0 && lostEnd !== undefined) {
      faults.push(lostEnd)
      lost.push({ file: lostEnd.file, offset: lostEnd.offset, bytes: 0 })
    }
    let leftovers = findLeftovers({ ...files, log }, faults)
    const newer = faults.length === 0 ? findNewerFile(disk, leftovers, found.revision) : undefined
    if (newer !== undefined) {
      faults.push(newer)
      log.contents = manifestOfNewerFiles(files)
      found = await salvage(survey, path, log, config)
      leftovers = []
    }
    const unused = faults.length === 0 ? [] : [...new Set([...leftovers, ...found.unused])]
    const { batchesKept, recordsKept } = found
    const report = { faults, lost, batchesKept, recordsKept, ...(unused.length > 0 && { unused }) }
    if (faults.length === 0 || dryRun) return { ...report, isWritten: false }
    await makeDurableDirectory(disk, logDirectoryOf(options.target))
    await makeDurableDirectory(disk, shardDirectoryOf(options.target))
    const writing: Salvage = { disk, storeId, lost: [], target: options.target }
    const { sorted, base } = await salvage(writing, path, log, config)
    const oldestRevision = Math.min(Math.max(log.contents.oldestRevision, base.revision), found.revision)
    const next = { generation: contents.generation + 1, oldestRevision, logStart: 1, base, sorted }
    await stageSegmentManifest(disk, shardDirectoryOf(options.target), storeId, next)
    await commitSegmentManifest(disk, shardDirectoryOf(options.target))
    await disk.syncDirectory(logDirectoryOf(options.target))
    await writeManifest(disk, options.target, rewrittenManifest(manifest, realRandomUint32))
    const repaired = await openLogEngine(options.target, { disk, clock, config, createIfMissing: false })
    try {
      if (lost.length > 0) await recoverDeletes(repaired, { disk, clock, path, config, storeId, lock })
      await assertValid(repaired)
    } finally {
      await repaired.close()
    }
    return { ...report, isWritten: true }
  } finally {
    log.close()
    lock.release()
  }
}

interface Salvaged {
  readonly faults: Fault[]
  readonly sorted: SortedEntry[]
  readonly base: Log['contents']['base']
  readonly position: number
  readonly revision: number
  readonly batchesKept: number
  readonly recordsKept: number
  readonly unused: readonly string[]
}

async function salvage(parts: Salvage, path: string, log: Log, config: LogConfig): Promise<Salvaged> {
  const sorted = await salvageSorted(parts, shardDirectoryOf(path), log.contents)
  const kept = await salvageLog(parts, log, config)
  return {
    ...kept,
    faults: [...sorted.faults, ...kept.faults],
    sorted: sorted.entries,
    revision: Math.max(kept.revision, ...sorted.entries.map(({ maxRevision }) => maxRevision)),
    recordsKept: sorted.recordsKept + kept.recordsKept,
  }
}

async function assertValid(repaired: Engine): Promise<void> {
  const { faults } = await repaired.verify()
  assert(faults.length === 0, `the repaired store passes verification: ${faults[0]?.file} ${faults[0]?.problem}`)
}
