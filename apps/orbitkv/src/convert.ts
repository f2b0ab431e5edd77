/**
 * Changes the backend of a closed store, in place. Spec: docs/formats/table-v1.md
 *
 * The new store is built in `DIR/convert/` and read back, to compare the checksums of its records with those
 * of the old one. The old store is untouched until one rename commits the conversion. If the process crashes after that, the next `open` completes it.
 */

import { rm } from 'node:fs/promises'
import { defineErrors } from '@orbitkv/base'
import { crc32c } from '@orbitkv/bytes'
import {
  type Engine,
  engineErrors,
  type RecordView,
  readSettingsRecord,
  retainsHistory,
  stepsAsync,
} from '@orbitkv/engine'
import { importLogStore, readCommitMark, readManifest } from '@orbitkv/log'
import { dataDirectoryNames, hasStore, lockPath, logDirectoryOf, manifestName, manifestPath } from '@orbitkv/log/layout'
import {
  type Disk,
  diskErrors,
  memoryLeftBytes,
  realClock,
  realDisk,
  realRandomUint32,
  resolvePath,
  shareOfBudget,
} from '@orbitkv/runtime'
import { storeErrors } from '@orbitkv/store'
import { type Backend, type OpenValues, openConfig } from './config.ts'
import { backendIn, checkBackend, openEngine, tableOf } from './engines.ts'
import { fitDefaults, fitToShare } from './memory-budget.ts'
import { removeWarmFiles, resolveTiers, type TierOptions, withTiering } from './tiering.ts'

export const convertErrors = defineErrors('convert', {
  not_durable: { retry: 'no', text: 'cannot convert {path} to the backend memory, which keeps nothing on disk' },
  drops_history: {
    retry: 'no',
    text: '{path} has recorded how much history to keep, and a conversion would drop all of it; to accept that, add --drop-history or the option dropHistory',
  },
  indivisible: {
    retry: 'no',
    text: 'cannot divide {path} among shards, because it has {what}; serve it with one worker, or start a cluster from it and split its shard',
  },
  mismatch: { retry: 'no', text: 'the converted copy of {path} differs ({problem}); the store is unchanged' },
})

export interface ConvertOptions extends Partial<OpenValues> {
  /** The backend to convert to. The other settings are those of `open`. */
  readonly backend: Backend
  /**
   * Required if the store has values in the cold tier. They are fetched, so that the new store holds all of its data
   * locally.
   */
  readonly tiering?: TierOptions | undefined
  /** A conversion always keeps the store's id, and with it the store's backup target. */
  readonly keepId?: true | undefined
  /** A conversion drops the history, so a store that has recorded a retention needs this. Default: false. */
  readonly dropHistory?: boolean | undefined
  readonly progress?: (step: 'copy' | 'verify', recordsDone: number, recordsTotal: number) => void
  /** Cancels the conversion, which leaves the store unchanged. */
  readonly signal?: AbortSignal
}

export interface ConvertReport {
  readonly from: Backend
  readonly to: Backend
  /** Records copied, including internal ones; 0 if the store already had this backend. */
  readonly records: number
  readonly revision: number
}

const recordsPerReport = 4096
const shippedBytesMax = 1024 * 1024

/**
 * Converts a closed store to another backend, in place. Keys keep their values, revisions, versions, expiries and leases.
 * History before the newest revision is dropped.
 */
export async function convert(path: string, options: ConvertOptions): Promise<ConvertReport> {
  const disk = realDisk()
  return convertAt(disk, resolvePath(disk, path), { ...options, tiering: resolveTiers(disk, options.tiering) })
}

async function convertAt(disk: Disk, path: string, options: ConvertOptions): Promise<ConvertReport> {
  const { progress, signal, tiering, keepId = true, dropHistory, ...settings } = options
  if (keepId !== true) throw storeErrors.bad_argument({ name: 'keepId', expected: 'true', found: String(keepId) })
  const to = checkBackend(String(settings.backend))
  if (to === 'memory') throw convertErrors.not_durable({ path })
  const { compression } = readSettingsRecord(disk, path)?.options ?? {}
  const values = fitDefaults(
    openConfig.parse({ ...(compression === 'zstd' && { compression }), ...settings }),
    settings,
    1,
  )
  await finishConversion(disk, path, tiering?.warmDirectory)
  const from = backendIn(disk, path)
  const replica = from !== undefined && readCommitMark(disk, logDirectoryOf(path)) !== undefined
  const source = await openEngine(
    path,
    { ...values, backend: from ?? 'mmap' },
    { disk, replica, createIfMissing: false },
  )
  const staging = `${path}/convert`
  const revision = source.publishedRevision
  let records = 0
  try {
    await rm(staging, { recursive: true, force: true })
    if (from === to) return { from, to, records, revision }
    if (dropHistory !== true && retainsHistory(readSettingsRecord(disk, path)))
      throw convertErrors.drops_history({ path })
    if (source.health !== undefined && source.health.status !== 'ok') {
      throw engineErrors.read_only({ path, reason: source.health.reason })
    }
    const environment = { path, disk, clock: realClock, randomUint32: realRandomUint32, isReadOnly: true }
    await withTiering(source, tiering, environment, () => source)
    const total = source.keyspaces().reduce((sum, keyspace) => sum + source.count(keyspace, {}), 0)
    const digests = { copy: new Digest(), verify: new Digest() }
    async function* counted(step: 'copy' | 'verify', all: AsyncIterable<RecordView>): AsyncGenerator<RecordView> {
      const digest = digests[step]
      const report = (): void => {
        signal?.throwIfAborted()
        progress?.(step, digest.records, total)
      }
      for await (const record of all) {
        if (digest.records % recordsPerReport === 0) report()
        digest.add(record)
        yield record
      }
      report()
    }
    // An LSM tree sorts what it is given. A scan of the files would include a replica's uncommitted writes.
    const inAnyOrder = (to === 'lsm_tree' || to === 'rocksdb') && source.appendedPosition === source.publishedPosition
    // The source's index may have filled the memory, which is a common reason to convert.
    const fitted = fitToShare(values, shareOfBudget(memoryLeftBytes(), 1), 1)
    try {
      await build(staging, fitted, {
        disk,
        source,
        replica,
        storeId: readManifest(disk, manifestPath(path), from).storeId,
        records: counted('copy', recordsOf(source, inAnyOrder)),
      })
      const copy = await openEngine(staging, fitted, { disk, replica, createIfMissing: false })
      try {
        for await (const _ of counted('verify', recordsOf(copy, false)));
        const problem = compare(digests.copy, digests.verify, total) ?? shipTail(source, copy)
        if (problem !== undefined) throw convertErrors.mismatch({ path, problem })
      } finally {
        await copy.close()
      }
    } catch (error) {
      await rm(staging, { recursive: true, force: true })
      throw error
    }
    records = total
    // The commit point. The source is still locked, so no write can have happened since the copy.
    disk.rename(manifestPath(path), `${staging}/replaced.json`)
    for (const directory of [staging, path]) await disk.syncDirectory(directory)
  } finally {
    await source.close()
  }
  await finishConversion(disk, path, tiering?.warmDirectory)
  return { from: from as Backend, to, records, revision }
}

/** Completes a conversion that was committed. Every step can be repeated after a crash. */
export async function finishConversion(disk: Disk, path: string, warmDirectory?: string): Promise<void> {
  const staging = `${path}/convert`
  const isCommitted = (): boolean => !hasStore(disk, path) && hasStore(disk, staging)
  if (!isCommitted()) return
  const lock = disk.lock(lockPath(path))
  try {
    if (!isCommitted()) return
    const syncBoth = (): Promise<unknown> => Promise.all([disk.syncDirectory(path), disk.syncDirectory(staging)])
    // The run that made the last rename may have failed to sync it.
    await syncBoth()
    if (disk.exists(`${staging}/replaced.json`)) {
      await removeWarmFiles(disk, path, warmDirectory)
      for (const part of dataDirectoryNames) await rm(`${path}/${part}`, { recursive: true, force: true })
      await syncBoth()
      disk.rename(`${staging}/replaced.json`, `${staging}/moving`)
      await syncBoth()
    }
    // Without either marker file, the manifest was lost for some other reason.
    if (!disk.exists(`${staging}/moving`)) throw diskErrors.not_found({ path: manifestPath(path) })
    for (const part of [...dataDirectoryNames, manifestName]) {
      if (disk.exists(`${staging}/${part}`)) disk.rename(`${staging}/${part}`, `${path}/${part}`)
      await syncBoth()
    }
    await rm(staging, { recursive: true, force: true })
  } finally {
    lock.release()
  }
}

export async function build(
  path: string,
  values: OpenValues,
  {
    source,
    ...rest
  }: { disk: Disk; source: Engine; replica: boolean; storeId?: string; records: AsyncIterable<RecordView> },
): Promise<void> {
  const base = { position: source.publishedPosition, revision: source.publishedRevision, time: source.publishedTime }
  const options = { ...rest, base, clock: realClock, randomUint32: realRandomUint32 }
  const openTable = await tableOf(values)
  if (openTable === undefined) {
    await importLogStore(path, { ...options, segmentBytes: values.segmentBytes })
    if (values.compression !== 'zstd') return
    // Only a compaction writes compressed blocks.
    const engine = await openEngine(path, values, { disk: rest.disk, replica: rest.replica, createIfMissing: false })
    return void (await engine.compact('all').finally(() => engine.close()))
  }
  const { importTableStore } = await import('@orbitkv/engine-table')
  return importTableStore(path, { ...options, backend: values.backend, openTable })
}

/** Yields all records, by keyspace. With `inAnyOrder`, a keyspace is read in the order of the files if that is faster. */
export async function* recordsOf(engine: Engine, inAnyOrder: boolean): AsyncGenerator<RecordView> {
  for (const keyspace of engine.keyspaces()) {
    const firstStep = inAnyOrder ? engine.scanFiles?.(keyspace) : undefined
    yield* firstStep === undefined ? engine.rangeAsync(keyspace, {}) : stepsAsync(firstStep, realClock)
  }
}

const comparedFields = [
  'keyspace',
  'revision',
  'createRevision',
  'version',
  'expiresAt',
  'lease',
  'tag',
  'keyBytes',
] as const

/** The number of records and the sum of their checksums, which do not depend on their order. */
export class Digest {
  records = 0
  sum = 0
  readonly #fields = new Float64Array(comparedFields.length)
  readonly #fieldBytes = new Uint8Array(this.#fields.buffer)

  add(record: RecordView): void {
    const { valueStart, valueBytes, bytes, keyStart, keyBytes } = record
    for (const [i, field] of comparedFields.entries()) this.#fields[i] = record[field]
    const ofKey = crc32c(crc32c(0, this.#fieldBytes, 0, this.#fieldBytes.length), bytes, keyStart, keyStart + keyBytes)
    this.sum = (this.sum + crc32c(ofKey, bytes, valueStart, valueStart + valueBytes)) % 2 ** 52
    this.records++
  }
}

/** Describes how a copy of `total` records differs from what was read, or returns undefined if it does not. */
export function compare(read: Digest, copied: Digest, total: number): string | undefined {
  if (copied.records !== total) return `it has ${copied.records} records, not ${total}`
  return read.records === total && read.sum === copied.sum ? undefined : 'the checksums of the records do not match'
}

/**
 * Copies the tail of a replica's log beyond its known commit position, because the cluster may have committed those
 * batches. Returns a description of the problem if the two logs then end at different positions.
 */
function shipTail(source: Engine, copy: Engine): string | undefined {
  for (;;) {
    const part = source.replication?.read(copy.appendedPosition, shippedBytesMax)
    if (part === undefined) break
    copy.replication?.append(part.bytes)
  }
  return copy.appendedPosition === source.appendedPosition ? undefined : 'its log ends at another position'
}
