/** Opens a store whose state is in a table, and replays the log that the table lacks. Spec: docs/formats/table-v1.md */

import { hasCode } from '@orbitkv/base'
import { type Engine, engineErrors, type OpenTable, type Table, type TableContext } from '@orbitkv/engine'
import {
  BatchDirectory,
  commitSegmentManifest,
  dataDirectoryNames,
  type EngineOptions,
  ensureCommitMark,
  findLostEnd,
  hasStraySegment,
  Log,
  type LogSettings,
  lockPath,
  lockSource,
  logDirectoryOf,
  logSettings,
  newerFileFault,
  openManifest,
  prepareFolder,
  ReserveFile,
  readCommitMark,
  readSegmentManifest,
  recoverLog,
  segmentHeaderBytes,
  segmentManifestPath,
  segmentNumberOf,
  shardDirectoryOf,
  stageSegmentManifest,
  syncStoreDirectories,
  tableDirectoryOf,
  walkBatches,
} from '@orbitkv/log'
import {
  type Disk,
  type DiskLock,
  handOver,
  lockOffLoop,
  makeDirectoryOffLoop,
  noteOpening,
  realClock,
  realRandomUint32,
} from '@orbitkv/runtime'
import { TableEngine, type TableEngineOptions } from './engine.ts'
import { readOnlyTable } from './read-only.ts'
import { SegmentSummaries } from './segments.ts'
import { StoredVersions } from './stored.ts'
import { unwrittenTable } from './unwritten-table.ts'

/** The default engine's index settings, which a table engine accepts and ignores. */
type IgnoredSettings = Record<'prefault' | 'hugePages' | 'pointIndex', boolean> &
  Record<'numaNode' | 'indexBytesMax', number>

export interface OpenTableOptions extends EngineOptions<LogSettings & IgnoredSettings> {
  /** Recorded in the manifest of a new store, and checked against that of an existing one. */
  readonly backend: string
  readonly openTable: OpenTable
}

type Recovery = Omit<TableEngineOptions, 'directory' | 'summaries'> &
  Pick<EngineOptions, 'progress'> & {
    readonly inspect: boolean
    /** False for an inspection, and for a reader that has no permission to write. */
    readonly mayWrite: boolean
  }

/**
 * Fails like `openLogEngine`, or with `engine.wrong_backend`, or `engine.corrupt` if the table is damaged. With a damaged
 * log the engine is read-only, and reads fail if the table lacks the lost batches. A read-only engine also takes the lock.
 */
export async function openTableEngine(path: string, options: OpenTableOptions): Promise<Engine> {
  const { disk, backend, clock = realClock, randomUint32 = realRandomUint32 } = options
  const { replica = false, inspect = false } = options
  const isReader = options.readOnly === true || inspect
  const config = tableLogSettings({ ...options.config, ...(isReader && { scrubBytesPerSecond: 0 }) })
  await prepareFolder(disk, path, !isReader && (options.createIfMissing ?? true))
  const { lock, isWritable } = await takeLock(disk, path, { backend, isReader })
  const mayWrite = isWritable && !inspect
  let table: Table | undefined
  let log: Log | undefined
  try {
    const { storeId } = await openManifest(disk, path, { randomUint32, now: clock.now(), backend })
    const context = { directory: tableDirectoryOf(path), disk, clock }
    const { base } = readSegmentManifest(disk, shardDirectoryOf(path), storeId)
    // Opening a table for writing discards files that its metadata does not list. Unless the log is complete, check it
    // read-only first.
    if (!mayWrite || base.position > 0) table = await openReadOnly(options.openTable, context, base.position)
    if (table !== undefined) assertNoNewerFiles(disk, path, table)
    if (table !== undefined && !mayWrite && !inspect) table = unwrittenTable(table, context)
    if (mayWrite) {
      await table?.close()
      table = undefined
      for (const name of dataDirectoryNames) await makeDirectoryOffLoop(disk, `${path}/${name}`)
      await syncStoreDirectories(disk, path)
    }
    table ??= await new ReserveFile(disk, logDirectoryOf(path), config.reserveBytes, config.reserveDirectory).spendOn(
      () => options.openTable(context),
    )
    // A library makes files even for a reader.
    if (mayWrite) handOver(disk, tableDirectoryOf(path))
    const stored = new StoredVersions(table)
    const isReplica = readCommitMark(disk, logDirectoryOf(path)) !== undefined
    let readOnly = isReplica && !replica ? 'it is a replica; write through its cluster' : undefined
    if (isReader) readOnly = 'it was opened with readOnly'
    const { progress } = options
    const recovery = { disk, clock, path, config, storeId, stored, lock, replica, readOnly, name: backend }
    for (;;) {
      log = new Log({ disk, clock, directory: logDirectoryOf(path), config, storeId, randomUint32, isReplica: replica })
      const engine = await recover({
        ...recovery,
        inspect,
        mayWrite,
        log,
        ...(progress === undefined ? {} : { progress }),
      })
      if (engine !== undefined) return engine
      log.close()
    }
  } catch (error) {
    log?.close()
    await Promise.allSettled([table?.close()])
    if (mayWrite) handOver(disk, tableDirectoryOf(path))
    lock.release()
    throw error
  }
}

export function tableLogSettings(settings: Partial<LogSettings> = {}): LogSettings {
  // Callers may pass the default engine's index settings too, which have no meaning here.
  const given = Object.entries(settings).filter(([name]) => name in logSettings.settings)
  // Sealed segments are read only by watches and replicas, so they keep no image in memory.
  return logSettings.parse({ ...Object.fromEntries(given), imageBytesMax: 0 })
}

async function openReadOnly(openTable: OpenTable, context: TableContext, position: number): Promise<Table> {
  const { disk, directory } = context
  const table = disk.exists(directory) ? await openTable({ ...context, readOnly: true }) : readOnlyTable()
  try {
    assertReaches(new StoredVersions(table), directory, position)
    return table
  } catch (error) {
    await table.close()
    throw error
  }
}

/** The table's unlisted files belong to a later state of the store if the log has a segment of such a state too. */
function assertNoNewerFiles(disk: Disk, path: string, table: Table): void {
  const { position } = new StoredVersions(table).meta
  const [file] = hasStraySegment(disk, logDirectoryOf(path), position) ? (table.unlistedFiles?.() ?? []) : []
  if (file !== undefined) throw engineErrors.corrupt({ ...newerFileFault(file) })
}

/** The table must hold every batch that was removed from the log. */
function assertReaches({ meta }: StoredVersions, directory: string, position: number): void {
  if (meta.position >= position) return
  const problem = `the table ends at position ${meta.position}, but the log starts after ${position}`
  throw engineErrors.corrupt({ file: directory, offset: 0, problem })
}

async function takeLock(
  disk: Disk,
  path: string,
  { backend, isReader }: { backend: string; isReader: boolean },
): Promise<{ lock: DiskLock; isWritable: boolean }> {
  try {
    return isReader ? await lockSource(disk, path) : { lock: await lockOffLoop(disk, lockPath(path)), isWritable: true }
  } catch (error) {
    if (!isReader || !hasCode(error, 'disk.locked')) throw error
    const what = `read ${path} while it is open elsewhere; read through its server or an owner with the option share, or close it there`
    throw engineErrors.not_supported({ engine: backend, what }, error)
  }
}

/** Undefined if the log had to be restarted, after which recovery is run again. */
async function recover(options: Recovery): Promise<TableEngine | undefined> {
  const { disk, path, storeId, log, stored, config, inspect, mayWrite } = options
  log.contents = readSegmentManifest(disk, shardDirectoryOf(path), storeId)
  const { meta } = stored
  const { base, logStart } = log.contents
  const directory = new BatchDirectory()
  const summaries = new SegmentSummaries({ disk, table: stored.table, log, directory, storeId, isReadOnly: !mayWrite })
  const tail = summaries.load()
  const engine = new TableEngine({ ...options, directory, summaries })
  engine.recoverBase(tail?.lastBatch ?? base)

  // Unapplied batches are replayed only once the log is truncated and durable.
  const unapplied = new BatchDirectory()
  let unappliedBytes = 0
  let lastPosition = tail?.position ?? base.position
  let lastRevision = engine.appendedRevision
  const recovering = { disk, log, storeId, tail, segmentBytes: config.segmentBytes, done: () => {} }
  const positionMax = mayWrite ? undefined : Number.POSITIVE_INFINITY
  const { faults, gaps, cut, orphans, unsynced } = recoverLog({ ...recovering, positionMax }, (segment, head) => {
    lastPosition = head.position
    lastRevision = head.revision
    if (head.position <= meta.position) void engine.recover(segment, head, true)
    else {
      unapplied.add(segment.number, head)
      unappliedBytes += head.batchBytes
    }
  })
  let gap = gaps.find(({ positions }) => positions === undefined || positions.last > meta.position)?.fault
  const firstPosition = directory.first()?.position ?? base.position + 1
  if (faults.length === 0 && firstPosition !== base.position + 1) {
    const problem = `it is missing or outdated: the log starts at position ${firstPosition}, not ${base.position + 1}`
    faults.push({ file: segmentManifestPath(shardDirectoryOf(path)), offset: 0, problem })
  }
  const committedPosition = readCommitMark(disk, log.directory)
  const lostEnd = findLostEnd(log, {
    position: Math.max(lastPosition, meta.position),
    revision: lastRevision,
    committedPosition,
    // If the table is ahead of the log, history restarts at the table's state.
    oldestRevision: lastPosition < meta.position ? 0 : log.contents.oldestRevision,
  })
  if (faults.length === 0 && lostEnd !== undefined) {
    gap = lostEnd
    faults.push(gap)
  }
  if (faults.length === 0 && mayWrite) {
    if (engine.appendedPosition < meta.position) return restartLog(options)
    const stale = disk.list(log.directory).filter((name) => (segmentNumberOf(name) ?? logStart) < logStart)
    for (const name of stale) await disk.discard(`${log.directory}/${name}`)
    for (const orphan of orphans) await disk.discard(orphan)
    await log.start(cut, unsynced)
    await log.finish()
  } else if (engine.appendedPosition < meta.position) engine.recoverBase(meta)

  if (!inspect)
    await replay(engine, options, { unapplied, unappliedBytes, committedPosition, isDamaged: faults.length > 0 })
  if (faults.length === 0 && options.replica) {
    await ensureCommitMark(disk, log.directory, committedPosition ?? engine.appendedPosition)
  }
  // Without all of the log, the state may be older than the oldest that was retained.
  if (inspect || gap !== undefined) engine.oldestRevision = Math.min(engine.oldestRevision, engine.publishedRevision)
  engine.start(faults)
  // A damaged replica serves nothing. It opens so that it can be repaired from its peers.
  if (!options.replica && !inspect) engine.gap = gap
  return engine
}

/** A replica shares the event loop with other shards, and with the node's reports of its progress. */
const replicaSliceMs = 2

interface Backlog {
  readonly unapplied: BatchDirectory
  readonly unappliedBytes: number
  readonly committedPosition: number | undefined
  readonly isDamaged: boolean
}

/** Applies the batches that the table lacks, up to the first that is lost. */
async function replay(
  engine: TableEngine,
  { path, clock, log, stored, replica, progress }: Recovery,
  backlog: Backlog,
): Promise<void> {
  const { unapplied, unappliedBytes, committedPosition = Number.POSITIVE_INFINITY, isDamaged } = backlog
  const { meta } = stored
  const publishedPosition = Math.max(committedPosition, meta.position + Number(meta.resumeIndex !== undefined))
  const note = (bytesDone: number): void =>
    noteOpening({ path, phase: 'replaying the log', bytesDone, bytesTotal: unappliedBytes })
  let doneBytes = 0
  let resumedMs = clock.monotonic()
  for (const { segment, head } of walkBatches(log, unapplied, meta.position, isDamaged)) {
    if (head.position !== engine.appendedPosition + 1) break
    const isNewSegment = doneBytes === 0 || head.offset === segmentHeaderBytes
    if (isNewSegment) progress?.(doneBytes, unappliedBytes)
    note(doneBytes)
    doneBytes += head.batchBytes
    // The oldest retained revision was published, however stale the commit mark is.
    const isPublished = head.position <= publishedPosition || engine.appendedRevision < engine.oldestRevision
    const draining = engine.recover(segment, head, isPublished)
    if (draining !== undefined) await draining
    if (!replica || clock.monotonic() - resumedMs < replicaSliceMs) continue
    await clock.turn()
    resumedMs = clock.monotonic()
  }
  progress?.(unappliedBytes, unappliedBytes)
  note(unappliedBytes)
}

/** Handles a power cut that lost unsynced batches which had already reached the table. History restarts at the table's state. */
async function restartLog({ disk, path, storeId, log, stored }: Recovery): Promise<undefined> {
  const { position, revision, time } = stored.meta
  const logStart =
    Math.max(log.contents.logStart, ...disk.list(log.directory).map((name) => segmentNumberOf(name) ?? 0)) + 1
  const { generation } = log.contents
  await stored.table.flush()
  const base = { position, revision, time }
  const contents = { generation: generation + 1, oldestRevision: revision, logStart, base, sorted: [] }
  await stageSegmentManifest(disk, shardDirectoryOf(path), storeId, contents)
  await commitSegmentManifest(disk, shardDirectoryOf(path))
  return undefined
}
