/**
 * Salvages a damaged table store into another directory, without modifying the original.
 *
 * The new table gets the newest readable version of each key, and the new log gets the valid part of the old one. Opening
 * the new store then replays that log. If the table lost anything, the replay starts as early as the log allows, which
 * recovers the keys that were written since. History is dropped.
 */

import { assert, MiB } from '@orbitkv/base'
import { compareKeys, decodeText, ownBytes } from '@orbitkv/bytes'
import { faultOf, type Table, TableBatch, type TableContext, type TableLoss } from '@orbitkv/engine'
import {
  commitSegmentManifest,
  dataDirectoryNames,
  findLogBase,
  findSegmentManifest,
  Log,
  type Lost,
  lockSource,
  logDirectoryOf,
  type Manifest,
  type RepairReport,
  rewrittenManifest,
  type SegmentManifest,
  salvageLog,
  shardDirectoryOf,
  stageSegmentManifest,
  tableDirectoryOf,
  writeManifest,
} from '@orbitkv/log'
import { type Clock, makeDurableDirectory, realRandomUint32 } from '@orbitkv/runtime'
import { keyPrefixBytes, section } from './keys.ts'
import { type OpenTableOptions, openTableEngine, tableLogSettings } from './open.ts'
import { copyMeta, type Meta, StoredVersions } from './stored.ts'

export interface SalvageTableOptions extends Pick<OpenTableOptions, 'disk' | 'backend' | 'openTable' | 'config'> {
  readonly clock: Clock
  readonly manifest: Manifest
  /** An empty directory, or undefined for a dry run. */
  readonly target: string | undefined
}

type Salvaged = Omit<RepairReport, 'faults' | 'isWritten'>

/** What could be read of a table. */
interface Copied {
  /** Undefined if it is lost, or was never written. */
  readonly meta: Meta | undefined
  readonly counts: Pick<Meta, 'keyspaces'>
  readonly losses: readonly TableLoss[]
  /** The files that the table does not list. */
  readonly unlisted?: readonly string[] | undefined
}

const batchBytesMax = 1 * MiB

export async function salvageTableStore(path: string, options: SalvageTableOptions): Promise<Salvaged> {
  const { disk, clock, target, openTable, manifest } = options
  const { lock } = await lockSource(disk, path)
  let table: Table | undefined
  let salvaged: Salvaged
  try {
    if (target !== undefined) {
      for (const name of dataDirectoryNames) await makeDurableDirectory(disk, `${target}/${name}`)
      table = await openTable({ directory: tableDirectoryOf(target), disk, clock })
    }
    salvaged = await salvage(path, options, table)
  } finally {
    lock.release()
    await table?.close()
  }
  if (target === undefined) return salvaged
  await writeManifest(disk, target, rewrittenManifest(manifest, realRandomUint32))
  const engine = await openTableEngine(target, { ...options, createIfMissing: false })
  const { faults } = await engine.verify().finally(() => engine.close())
  assert(faults.length === 0, `the repaired store is valid: ${faults[0]?.file} ${faults[0]?.problem}`)
  return salvaged
}

async function salvage(path: string, options: SalvageTableOptions, table: Table | undefined): Promise<Salvaged> {
  const { disk, clock, target } = options
  const { storeId } = options.manifest
  const {
    meta,
    counts,
    losses,
    unlisted = [],
  } = await copyTable(options, { directory: tableDirectoryOf(path), disk, clock }, table)
  const tablePosition = meta?.position ?? 0

  const config = tableLogSettings(options.config)
  const directory = logDirectoryOf(path)
  const log = new Log({ disk, clock, directory, config, storeId, randomUint32: realRandomUint32 })
  log.contents = contentsOf(path, options, tablePosition)
  const { base, generation } = log.contents
  const logLosses: Lost[] = []
  const kept = await salvageLog({ disk, storeId, lost: logLosses, target }, log, config).finally(() => log.close())

  const isComplete = losses.length === 0
  const position = Math.max(
    base.position,
    isComplete ? tablePosition : earliestReplay(tablePosition, kept.position, logLosses),
  )
  // A replay of the whole history does not need the table.
  const lost = position === 0 ? [] : losses.flatMap(lostKeysOf)
  const isMetaIntact = losses.every(({ start }) => start !== undefined && start[0]! > section.meta)
  if (tablePosition < base.position && isMetaIntact) {
    const positions = { first: tablePosition + 1, last: base.position }
    lost.push({ file: tableDirectoryOf(path), offset: 0, bytes: 0, positions })
  }
  lost.push(...logLosses.filter(({ positions }) => positions === undefined || positions.last > tablePosition))
  if (table !== undefined && target !== undefined) {
    const stored = new StoredVersions(table)
    const revision = Math.max(meta?.revision ?? 0, base.revision)
    const time = Math.max(meta?.time ?? 0, base.time)
    stored.write(new TableBatch(), {
      ...copyMeta(stored.meta),
      ...counts,
      position,
      revision,
      time,
      mayHaveCold: undefined,
    })
    await table.flush()
    const contents = { generation: generation + 1, oldestRevision: kept.revision, logStart: 1, base, sorted: [] }
    await stageSegmentManifest(disk, shardDirectoryOf(target), storeId, contents)
    await commitSegmentManifest(disk, shardDirectoryOf(target))
    await disk.syncDirectory(logDirectoryOf(target))
  }
  const keys = Object.values(counts.keyspaces).reduce((sum, { live }) => sum + live, 0)
  const unused = [...unlisted, ...kept.unused]
  return {
    lost,
    batchesKept: kept.batchesKept,
    recordsKept: keys + kept.recordsKept,
    ...(unused.length > 0 && { unused }),
  }
}

/** A replay over newer state must reach that state again: it may not skip a batch that the table has, nor end before it. */
function earliestReplay(tablePosition: number, logEnd: number, logLosses: readonly Lost[]): number {
  let position = logEnd < tablePosition ? tablePosition : 0
  for (const { positions } of logLosses) {
    if (positions === undefined) return tablePosition
    if (positions.first <= tablePosition) position = Math.max(position, positions.last)
  }
  return Math.min(position, tablePosition)
}

/** Copies the live keys. Tombstones, undo entries and summaries are history. */
async function copyTable(
  { openTable }: SalvageTableOptions,
  context: TableContext,
  target: Table | undefined,
): Promise<Copied> {
  const losses: TableLoss[] = []
  const counts: Copied['counts'] = { keyspaces: {} }
  const batch = new TableBatch()
  const writeBatch = async (): Promise<void> => {
    await (target?.ready?.() ?? context.clock.turn())
    target?.write(batch)
    batch.clear()
  }
  let meta: Meta | undefined
  let source: Table | undefined
  let unlisted: string[] | undefined
  try {
    if (!context.disk.exists(context.directory)) return { meta, counts, losses }
    source = await openTable({ ...context, readOnly: true, onLoss: (loss) => losses.push(loss) })
    unlisted = source.unlistedFiles?.()
    const cursor = source.cursor({ start: Uint8Array.of(0), end: Uint8Array.of(section.live + 1), reverse: false })
    let last: Uint8Array = new Uint8Array(0)
    try {
      while (cursor.next()) {
        const { key, value } = cursor
        if (key[0] === section.meta) meta = JSON.parse(decodeText(value)) as Meta
        if (key[0] !== section.live) continue
        // A damaged branch of a B-tree may lead to the same leaf twice.
        const isRepeated = compareKeys(key, last) <= 0
        if (isRepeated) await writeBatch()
        else last = ownBytes(key)
        if (isRepeated && target?.get(key, 0, key.length) !== undefined) continue
        const keyspace = new DataView(key.buffer, key.byteOffset).getUint32(1)
        counts.keyspaces[keyspace] ??= { live: 0, deleted: 0 }
        counts.keyspaces[keyspace].live++
        batch.put(key, value)
        if (batch.usedBytes >= batchBytesMax) await writeBatch()
      }
    } finally {
      cursor.close()
    }
  } catch (error) {
    const fault = faultOf(error)
    if (fault === undefined) throw error
    losses.push({ ...fault, bytes: 0 })
  } finally {
    await source?.close()
  }
  await writeBatch()
  return { meta, counts, losses, unlisted }
}

/** A log that starts later than the manifest says has lost nothing, if the table holds the earlier batches. */
function contentsOf(path: string, { disk, manifest }: SalvageTableOptions, tablePosition: number): SegmentManifest {
  const logDirectory = logDirectoryOf(path)
  const { contents } = findSegmentManifest({
    disk,
    directory: shardDirectoryOf(path),
    logDirectory,
    storeId: manifest.storeId,
  })
  const base = findLogBase(disk, logDirectory, contents)
  return base.position > contents.base.position && base.position <= tablePosition ? { ...contents, base } : contents
}

/** Returns nothing for a loss that ends before the live keys. */
function lostKeysOf({ file, offset, bytes, start, end }: TableLoss): Lost[] {
  if (end !== undefined && end[0]! < section.live) return []
  const userKey = (key: Uint8Array | undefined): Uint8Array | undefined =>
    key?.[0] === section.live ? key.slice(keyPrefixBytes) : undefined
  return [{ file, offset, bytes, keys: { after: userKey(start), before: userKey(end) } }]
}
