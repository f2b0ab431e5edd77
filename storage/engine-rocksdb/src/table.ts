/** An ordered table on RocksDB, without its write-ahead log. The binding is loaded when the first table is opened. */

import type { RocksDatabase } from '@harperfast/rocksdb-js'
import { GiB, hasCode, MiB, messageOf, unlessCode } from '@orbitkv/base'
import {
  EmptyRanges,
  engineErrors,
  hasRoomFor,
  Loads,
  type OpenTable,
  type Pace,
  type Table,
  type TableBatch,
  type TableCheckpoint,
  type TableContext,
  type TableCursor,
  type TableRange,
  type TableStats,
  type VerifyReport,
} from '@orbitkv/engine'
import { withLongKeys } from '@orbitkv/engine-table'
import { fileBytes, handOver, type NeededFile, ownerToInherit, withFile } from '@orbitkv/runtime'
import { type RocksdbConfig, rocksdbConfig } from './config.ts'
import { copyDatabase } from './copied-checkpoint.ts'
import { type Entries, SkippingCursor } from './cursor.ts'
import {
  assertManifestReadable,
  type Binding,
  hasDatabase,
  iterate,
  type KeyWindow,
  loadRocksdb,
  openDatabase,
  removeDatabase,
  rocksdbError,
  type SharedValue,
  trimmed,
} from './database.ts'
import { Loader } from './loader.ts'
import { openReadOnly, verifyFiles } from './read-only-table.ts'
import { openForSalvage } from './salvage.ts'

const checkpointPrefix = 'checkpoint-'
const stallPollMs = 5
/** RocksDB limits one compaction to 25 files of 64 MiB, and runs several at once. */
const compactionBytesMax = 4 * GiB
const counters = {
  rocksdbCacheHits: 'rocksdb.block.cache.hit',
  rocksdbCacheMisses: 'rocksdb.block.cache.miss',
  rocksdbCompactionWriteBytes: 'rocksdb.compact.write.bytes',
  rocksdbEntriesSkipped: 'rocksdb.number.iter.skip',
  rocksdbStallMicroseconds: 'rocksdb.stall.micros',
} as const

export function rocksdbTable(settings: Partial<RocksdbConfig> = {}): OpenTable {
  const config = rocksdbConfig.parse({ ...settings })
  return async (context) => {
    const binding = await loadRocksdb()
    try {
      if (context.onLoss !== undefined) return withLongKeys(await openForSalvage(binding, context, context.onLoss))
      if (context.readOnly) return withLongKeys(openReadOnly(binding, context))
      await removeLeftovers(binding, context)
      return withLongKeys(new RocksdbTable(binding, context, config))
    } catch (error) {
      if (/previous (close|destroy cleanup) failed/.test(messageOf(error))) {
        const reason =
          'it could not be closed, because its disk was full or its directory was removed; restart the process'
        throw engineErrors.table_failed({ backend: 'rocksdb', path: context.directory, reason }, error)
      }
      throw rocksdbError(context.directory, error)
    }
  }
}

/** Removes what a killed process has left. */
async function removeLeftovers(binding: Binding, context: TableContext): Promise<void> {
  const { disk, directory } = context
  const names = disk.list(directory)
  if (!hasDatabase(context)) {
    for (const name of names)
      if (/^(CURRENT|MANIFEST-\d+|\d+\.log)$/.test(name)) await disk.discard(`${directory}/${name}`)
  }
  assertManifestReadable(context)
  for (const name of names) {
    if (name.startsWith(checkpointPrefix)) await removeDatabase(binding, { disk, directory: `${directory}/${name}` })
  }
}

class RocksdbTable implements Table {
  readonly #binding: Binding
  readonly #context: TableContext
  readonly #config: RocksdbConfig
  readonly #db: RocksDatabase
  readonly #loader: Loader
  readonly #key: KeyWindow = { bytes: new Uint8Array(0), start: 0, end: 0 }
  readonly #emptyRanges = new EmptyRanges()
  #checkpoints = 0
  #entriesSinceFlush = 0
  #hadFiles = false
  #manifest: string | undefined
  #options: string | undefined

  constructor(binding: Binding, context: TableContext, config: RocksdbConfig) {
    this.#binding = binding
    this.#context = context
    this.#config = config
    binding.RocksDatabase.config({ blockCacheSize: config.rocksdbBlockCacheBytes })
    const options = {
      compression: config.rocksdbCompression,
      writeBufferSize: config.rocksdbWriteBufferBytes,
      maxWriteBufferNumber: config.rocksdbWriteBuffersMax,
      // RocksDB otherwise keeps flushed memtables to detect conflicts, which a single writer never has.
      maxWriteBufferSizeToMaintain: 1,
      parallelismThreads: config.rocksdbBackgroundJobs,
      // RocksDB keeps five of its own log files, outside the table's size.
      maxLogFileSize: 1 * MiB,
      enableStats: config.rocksdbStatistics,
      // Only errors. A write logs each new memtable, and would then flush the file LOG on the event loop.
      infoLogLevel: 3,
      noBlockCache: config.rocksdbBlockCacheBytes === 0,
    }
    this.#db = openDatabase(binding, context.directory, options)
    this.#loader = new Loader(context, options, () => this.#diskBytes)
    if (ownerToInherit(`${context.directory}/CURRENT`) !== undefined) process.on('exit', this.#handOverAtExit)
  }

  /** The binding flushes after the last JavaScript has run, which would leave a file of root's. */
  readonly #handOverAtExit = (): void => {
    try {
      this.#db.close()
    } catch {
      // The log has all that was not flushed.
    }
    handOver(this.#context.disk, this.#context.directory)
  }

  get mayMiss(): boolean {
    return this.#loader.gate.isOpen && this.#hasFiles
  }

  get(key: Uint8Array, start: number, end: number): Uint8Array | undefined {
    try {
      if (Loads.mayMiss && this.mayMiss && !this.#isCached(key, start, end))
        this.#loader.requireKey(key.subarray(start, end))
      const value = this.#db.getBinaryFastSync(this.#window(key, start, end)) as SharedValue | undefined
      return value === undefined ? undefined : trimmed(value)
    } catch (error) {
      throw Loads.hasMissed ? error : this.#error(error)
    }
  }

  cursor(range: TableRange): TableCursor {
    const entriesOf = (part: TableRange): Entries => iterate(this.#db, part, (error) => this.#error(error))
    const source = { emptyRanges: this.#emptyRanges, clock: this.#context.clock, iterate: entriesOf }
    const open = (part: TableRange): TableCursor => new SkippingCursor(source, part)
    return Loads.mayMiss && this.mayMiss ? this.#loader.cursor(range, open) : open(range)
  }

  write(batch: TableBatch): void {
    const { bytes, spans, count } = batch
    this.#attempt(() =>
      this.#db.transactionSync(
        (transaction) => {
          for (let i = 0; i < count; i++) {
            const key = this.#window(bytes, spans[3 * i], spans[3 * i + 1])
            const value = batch.value(i)
            if (value === undefined) transaction.removeSync(key)
            else transaction.putSync(key, value)
          }
        },
        { disableSnapshot: true },
      ),
    )
    this.#entriesSinceFlush += count
    this.#emptyRanges.noteWritten(batch)
  }

  ready(): Promise<void> | undefined {
    if (!this.#db.isWriteStalled()) return undefined
    // A stall may outlast a full disk, so the wait is short and the write reports the error.
    return this.#context.clock.sleep(stallPollMs)
  }

  /** After hitting a full disk, RocksDB refuses writes until a whole write buffer is free, so refuse them before that happens. */
  async flush(garbageBytes = 0): Promise<void> {
    // A flush omits a value only if its delete is in the same memtable.
    const isOneMemtable = this.#sum(['num-entries-active-mem-table']) >= this.#entriesSinceFlush
    this.#assertMayFlush(isOneMemtable ? garbageBytes : 0)
    this.#entriesSinceFlush = 0
    await this.#db.flush({ allowWriteStall: true }).catch((error) => Promise.reject(this.#error(error)))
    handOver(this.#context.disk, this.#context.directory)
  }

  async checkpoint(): Promise<TableCheckpoint> {
    const { disk, directory } = this.#context
    const path = `${directory}/${checkpointPrefix}${++this.#checkpoints}`
    this.#assertMayFlush()
    await this.#db
      .createCheckpoint(path)
      .catch((error) =>
        /link file/i.test(messageOf(error)) ? copyDatabase(this.#binding, this.#context, path) : Promise.reject(error),
      )
      .catch((error) => Promise.reject(this.#error(error)))
    const files = disk.list(path).map((name) => {
      const file = `${path}/${name}`
      const bytes = fileBytes(disk, file)
      // RocksDB numbers its files, so after a rollback the same names can have different contents.
      const version = String(disk.modifiedAt?.(file))
      return { name, path: file, bytes, immutable: /\.(sst|blob)$/.test(name), version }
    })
    return {
      files,
      verify: async (_names, pace) => (await verifyFiles(this.#binding, { disk, directory: path }, pace)).faults,
      release: () =>
        removeDatabase(this.#binding, { disk, directory: path }).catch((error) => Promise.reject(this.#error(error))),
    }
  }

  verify(pace: Pace = () => this.#context.clock.turn()): Promise<VerifyReport> {
    return verifyFiles(this.#binding, this.#context, pace)
  }

  /** Without an estimate it assumes no garbage, since a failed attempt would stop writes. */
  async compact(garbageBytes = 0): Promise<boolean> {
    await this.flush()
    if (!hasRoomFor(this.#context, Math.min(this.stats().diskBytes - garbageBytes, compactionBytesMax))) return false
    await this.#db.compact({ bottommost: true }).catch((error) => Promise.reject(this.#error(error)))
    handOver(this.#context.disk, this.#context.directory)
    return true
  }

  neededFiles(): NeededFile[] {
    const { directory } = this.#context
    const listing = this.#db.getDBProperty('rocksdb.sstables') ?? ''
    const names = Array.from(listing.matchAll(/^ (\d+):\d+\[|^blob_file_number: (\d+)/gm), ([, table, blob]) =>
      table === undefined ? `${blob.padStart(6, '0')}.blob` : `${table.padStart(6, '0')}.sst`,
    )
    this.#manifest ??= this.#namedManifest()
    // RocksDB starts a new manifest from time to time, names it in CURRENT, and then removes the old one.
    const isOwn = (): boolean => {
      const named = this.#namedManifest()
      if (named === undefined || !this.#context.disk.exists(`${directory}/${named}`)) return false
      this.#manifest = named
      return true
    }
    const files = names.concat(this.#manifest ?? []).map((name) => ({ path: `${directory}/${name}` }))
    return [...files, { path: `${directory}/CURRENT`, isOwn }, ...this.#optionsFile()]
  }

  /** RocksDB may remove this file, and opens without it, but not with a wrong one. */
  #optionsFile(): NeededFile[] {
    const { disk, directory } = this.#context
    this.#options ??= `${directory}/${disk.list(directory).findLast((name) => /^OPTIONS-\d+$/.test(name))}`
    return [{ path: this.#options, isSmall: true, mayVanish: true }]
  }

  #namedManifest(): string | undefined {
    const { disk, directory } = this.#context
    const text = Buffer.alloc(32)
    unlessCode('disk.not_found', () =>
      withFile(disk, `${directory}/CURRENT`, (file) => file.read(text, 0, text.length, 0)),
    )
    return /^MANIFEST-\d+/.exec(text.toString())?.[0]
  }

  stats(): TableStats {
    const sum = (...names: string[]): number => this.#sum(names)
    const counted = this.#config.rocksdbStatistics ? Object.entries(counters) : []
    const diskBytes = this.#diskBytes
    return {
      diskBytes,
      // A routine compaction may run beside the flush of as many undo entries.
      headroomBytes: sum('cur-size-all-mem-tables') + Math.min(2 * diskBytes, compactionBytesMax),
      memoryBytes: sum('size-all-mem-tables', 'block-cache-usage', 'estimate-table-readers-mem'),
      details: {
        fileIndexBytes: sum('estimate-table-readers-mem'),
        rocksdbBlockCacheBytes: sum('block-cache-capacity'),
        ...Object.fromEntries(counted.map(([name, counter]) => [name, Number(this.#db.getStat(counter))])),
      },
    }
  }

  async close(): Promise<void> {
    process.off('exit', this.#handOverAtExit)
    await this.#loader.close()
    const { disk, directory } = this.#context
    try {
      this.#db.close()
    } catch (error) {
      // After a failed close the binding keeps the files open. If they were removed, nothing is lost by giving them up.
      if (!disk.exists(directory)) return this.#attempt(() => this.#db.destroy())
      // The binding always flushes. What does not fit is replayed from the log.
      const coded = rocksdbError(directory, error)
      if (!hasCode(coded, 'engine.full')) throw coded
    }
  }

  get #diskBytes(): number {
    return this.#sum(['total-sst-files-size', 'total-blob-file-size'])
  }

  /** A table that has only memtables needs no reader thread. */
  get #hasFiles(): boolean {
    this.#hadFiles ||= this.#diskBytes > 0
    return this.#hadFiles
  }

  #sum(properties: readonly string[]): number {
    return properties.reduce((total, name) => total + (this.#db.getDBIntProperty(`rocksdb.${name}`) ?? 0), 0)
  }

  /** Whether the memtables and the block cache can answer a lookup. The binding's own `get` would start a read if not. */
  #isCached(key: Uint8Array, start: number, end: number): boolean {
    const { ONLY_IF_IN_MEMORY_CACHE_FLAG, NOT_IN_MEMORY_CACHE_FLAG } = this.#binding.constants
    const { store } = this.#db
    store.encodeKey(this.#window(key, start, end))
    return (store.db.getSync(end - start, ONLY_IF_IN_MEMORY_CACHE_FLAG) as unknown) !== NOT_IN_MEMORY_CACHE_FLAG
  }

  #assertMayFlush(garbageBytes = 0): void {
    this.#context.disk.assertInPlace?.()
    const outputBytes = this.#sum(['cur-size-all-mem-tables']) - garbageBytes
    if (!hasRoomFor(this.#context, outputBytes)) throw engineErrors.full({ path: this.#context.directory })
  }

  #window(bytes: Uint8Array, start: number, end: number): never {
    const key = this.#key
    key.bytes = bytes
    key.start = start
    key.end = end
    return key as never
  }

  #attempt<Result>(run: () => Result): Result {
    try {
      return run()
    } catch (error) {
      throw this.#error(error)
    }
  }

  #error(error: unknown): Error {
    const coded = rocksdbError(this.#context.directory, error)
    // RocksDB refuses writes after a full disk until it is told to try again.
    if ((coded as { code?: string }).code === 'engine.full') {
      try {
        this.#db.resume()
      } catch {
        // The disk is still full, which the caller's own error reports.
      }
    }
    return coded
  }
}
