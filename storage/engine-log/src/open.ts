/** Opens a log engine: prepares and locks the directory, reads the manifest and runs recovery. */

import { type Engine, engineErrors } from '@orbitkv/engine'
import {
  type EngineOptions,
  ensureCommitMark,
  findNewerFile,
  Log,
  lockPath,
  logDirectoryOf,
  openManifest,
  prepareFolder,
  readCommitMark,
  runAtOnce,
  runInSlices,
  shardDirectoryOf,
  syncStoreDirectories,
  WatermarkPublisher,
} from '@orbitkv/log'
import { lockOffLoop, makeDirectoryOffLoop, realClock, realRandomUint32 } from '@orbitkv/runtime'
import { keepCheckpoint } from './checkpoint/read-checkpoint.ts'
import { type LogConfig, logConfig } from './config.ts'
import { configureBuffers, segmentIndexOf } from './memory/memory.ts'
import { prefaultSegments } from './memory/prefault.ts'
import { loadEngine } from './recovery/load.ts'
import { findLeftovers } from './recovery/sorted-recovery.ts'

export interface OpenLogOptions extends EngineOptions<LogConfig> {
  /** Limits the indexes of all stores in the process together, unless this store has an `indexBytesMax`. */
  readonly indexBudgetBytes?: number | undefined
}

/**
 * Opens the store in a directory, creating it if needed. Errors: `disk.not_a_directory`, `disk.read_only`,
 * `disk.locked`, `engine.newer_format`, `engine.not_a_store`. Corruption does not fail the open: the engine becomes
 * read-only and reports why.
 */
export async function openLogEngine(path: string, options: OpenLogOptions): Promise<Engine & { validate(): void }> {
  const { disk, clock = realClock, randomUint32 = realRandomUint32 } = options
  const config = logConfig.parse({ ...options.config })
  configureBuffers(config)
  if (options.readOnly === true) {
    const { openReader } = await import('./readers/open-reader.ts')
    return openReader(path, { ...options, clock, config, randomUint32 })
  }
  await prepareFolder(disk, path, options.createIfMissing ?? true)
  const lock = await lockOffLoop(disk, lockPath(path))
  let log: Log | undefined
  try {
    const { storeId } = await openManifest(disk, path, { randomUint32, now: clock.now() })
    const directory = logDirectoryOf(path)
    await makeDirectoryOffLoop(disk, directory)
    log = new Log({ disk, clock, directory, config, storeId, randomUint32, isReplica: options.replica })
    // Tell readers in other processes how far they may read the log. An in-memory store has no such readers.
    if (disk.kind !== 'memory') log.publisher = await WatermarkPublisher.open({ disk, clock, path, log })
    const { replica = false, progress, memory } = options
    const committedPosition = readCommitMark(disk, directory)
    // A replica's directory opens read-only outside its cluster: a local write would take a log position that the
    // leader may have assigned to another batch.
    const readOnly =
      committedPosition !== undefined && !replica ? 'it is a replica; write through its cluster' : undefined
    const loading = { disk, clock, path, config, storeId, log, lock, progress, replica, committedPosition, readOnly }
    const steps = loadEngine({ ...loading, memory, indexBudgetBytes: options.indexBudgetBytes })
    // A replica shares the event loop with other shards, whose peers would declare a blocked node dead.
    const loaded = replica ? await runInSlices(steps, { clock, sliceMs: 2 }) : runAtOnce(steps)
    const { engine, index, faults, gaps, cut, orphans, unsynced, checkpointFile, opening } = loaded!
    const shard = shardDirectoryOf(path)
    const leftovers = findLeftovers({ disk, log, storeId, directory: shard }, faults)
    if (faults.length === 0) {
      const newer = findNewerFile(disk, leftovers, engine.appendedRevision)
      if (newer !== undefined) throw engineErrors.corrupt({ ...newer })
      await syncStoreDirectories(disk, path)
      for (const file of [...leftovers, ...orphans]) await disk.discard(file)
      await keepCheckpoint(disk, shard, checkpointFile)
      await log.start(cut, unsynced, segmentIndexOf(index, memory))
      await log.finish()
      if (replica) await ensureCommitMark(disk, directory, committedPosition ?? engine.appendedPosition)
    }
    if (config.prefault) await prefaultSegments(log, config)
    engine.start({ faults, gaps }, opening())
    return engine
  } catch (error) {
    log?.close()
    lock.release()
    throw error
  }
}
