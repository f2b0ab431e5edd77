/**
 * An ordered table on LMDB, a copy-on-write B+tree. The binding is loaded when the first table is opened.
 *
 * Commits are not synced; root-file.ts says how a flush makes one durable. LMDB has no checksums, so every value ends
 * with a CRC-32C of its key and itself, and LMDB only writes: reads go through tree-reader.ts.
 */

import { constants } from 'node:os'
import { MiB } from '@orbitkv/base'
import { crc32c } from '@orbitkv/bytes'
import {
  engineErrors,
  MissGate,
  type OpenTable,
  type Pace,
  readEach,
  retryCold,
  type TableBatch,
  type TableCheckpoint,
  type TableContext,
  type TableCursor,
  type TableRange,
  type TableStats,
  type VerifyReport,
} from '@orbitkv/engine'
import { loadLibrary, tableError, withLongKeys } from '@orbitkv/engine-table'
import type { NeededFile } from '@orbitkv/runtime'
import { assertPeerVersion, type DiskFile, mappingsSeeWrites } from '@orbitkv/runtime'
import type { RootDatabase, Transaction } from 'lmdb'
import { defaultLayout, type Layout, legacyLayout, pageBytes } from './pages.ts'
import { flushedMeta, openReadOnly, requireLayout } from './read-only-table.ts'
import {
  assertHolds,
  captureRoot,
  dataName,
  isCreated,
  type Meta,
  openExisting,
  readMeta,
  readRoot,
  restoreRoot,
  rootBytes,
  rootName,
  stagedRootName,
} from './root-file.ts'
import { checksumBytes } from './tree-cursor.ts'
import { TreeReader, verifyTree } from './tree-reader.ts'
import { type OffLoopTable, writingBehind } from './write-behind.ts'

type Binding = typeof import('lmdb')

/** Each unflushed operation can keep a page from being reused, so flushes bound the growth of the file. */
const unflushedOperations = { flush: 2048, wait: 8192, max: 32_768 }
const checkpointPrefix = 'checkpoint-'
/** With less free space, commits run on the event loop, where a full disk refuses a batch before it is accepted. */
const ampleFreeBytes = unflushedOperations.max * pageBytes
const emptyTree = { root: 0, depth: 0, pages: 0 }
const emptyMeta = { transaction: 0, lastPage: 1, tree: emptyTree, freeTree: emptyTree }

export function lmdbTable(): OpenTable {
  return async (context) => {
    const binding = await loadLmdb()
    try {
      if (context.readOnly) return withLongKeys(await openReadOnly(context))
      const table = await LmdbTable.open(binding, context)
      return withLongKeys(table.isBehindQueue ? writingBehind(table) : table)
    } catch (error) {
      throw tableError('btree', context.directory, error)
    }
  }
}

export async function loadLmdb(): Promise<Binding> {
  assertPeerVersion('lmdb', import.meta.url)
  return loadLibrary('btree', 'lmdb', () => import('lmdb'))
}

/** The package reports LMDB 0.9.90 by default, and an earlier version if it was built with LMDB_DATA_V1. */
function layoutOf(binding: Binding): Layout {
  const { major, minor, patch } = Reflect.get(binding, 'version')
  return major === 0 && minor === 9 && patch < 90 ? legacyLayout : defaultLayout
}

interface Files {
  readonly data: DiskFile
  readonly dataForBlockingSyncs: DiskFile
  readonly root: DiskFile
  readonly reader: TreeReader
}

class LmdbTable implements OffLoopTable {
  readonly #context: TableContext
  readonly #db: RootDatabase<Uint8Array, Uint8Array>
  readonly #data: DiskFile
  /**
   * Linux reports a failed write once to each open file. If `#saveRootNow` shared `#data` with a running `#saveRoot`, that
   * sync could take the error, and the blocking one would report success.
   */
  readonly #dataForBlockingSyncs: DiskFile
  readonly #root: DiskFile
  readonly #reader: TreeReader
  /** A read transaction that keeps the pages of the last flushed tree from being reused. */
  #flushed: Transaction
  /** The reader of each checkpoint, and the bytes that were reusable at its start. */
  readonly #held = new Map<Transaction, number>()
  #flushing: Promise<void> | undefined
  /** The last commit that has ended. */
  #meta: Meta
  /** A commit on LMDB's thread, during which the file's meta pages may change. Never rejects. */
  #committing: Promise<boolean> | undefined
  /** Set by a failed sync, after which the contents of the disk are unknown. */
  #failure: Error | undefined
  #operations = 0
  #flushedOperations = 0
  #checkpoints = 0
  #scratch = Buffer.alloc(pageBytes)

  static async open(binding: Binding, context: TableContext): Promise<LmdbTable> {
    const { disk, directory } = context
    const [rootPath, stagedPath, dataPath] = [rootName, stagedRootName, dataName].map((name) => `${directory}/${name}`)
    const isNew = !isCreated(disk, directory)
    for (const name of disk.list(directory)) {
      if (isNew ? name !== stagedRootName : name.startsWith(checkpointPrefix))
        await disk.discard(`${directory}/${name}`)
    }
    const root = isNew
      ? disk.open(stagedPath, disk.exists(stagedPath) ? 'write' : 'create')
      : openExisting(disk, rootPath, 'write')
    let data: DiskFile | undefined
    let dataForBlockingSyncs: DiskFile | undefined
    let table: LmdbTable | undefined
    try {
      if (isNew) await disk.syncDirectory(directory)
      data = isNew ? disk.open(dataPath, 'create') : openExisting(disk, dataPath, 'write')
      await data.written?.()
      const layout = layoutOf(binding)
      const meta = isNew ? { ...emptyMeta, layout } : flushedMeta(context, data)
      if (meta.layout !== layout) {
        const build =
          meta.layout === legacyLayout ? 'lmdb built from source with LMDB_DATA_V1=true' : 'the default build of lmdb'
        const reason = `its file has LMDB's data version ${meta.layout.version}; install ${build}`
        throw engineErrors.table_failed({ backend: 'btree', path: directory, reason })
      }
      // Only where reads use a mapping can the kernel tell which pages are in memory.
      const isMapped = mappingsSeeWrites(disk)
      const isLarge = (cacheBytes: number): boolean => reader.fileBytes > cacheBytes
      const gate = isMapped ? new MissGate(disk, isLarge) : undefined
      const reader: TreeReader = new TreeReader(data, meta, { isMapped, gate })
      if (!isNew) restoreRoot(readRoot(disk, directory), data)
      // LMDB reads the file by itself, and would miss a queued rollback.
      await data.sync()
      dataForBlockingSyncs = disk.open(dataPath, 'write')
      table = new LmdbTable(binding, context, { data, dataForBlockingSyncs, root, reader })
      reader.moveTo(table.#meta)
      // This also updates a second copy of the root that a crash left stale.
      await table.#saveRoot()
      if (isNew) {
        await disk.replace(stagedPath, rootPath)
        await disk.syncDirectory(directory)
      }
      return table
    } catch (error) {
      if (table !== undefined) await table.close()
      else for (const file of [root, data, dataForBlockingSyncs]) file?.close()
      throw error
    }
  }

  private constructor(binding: Binding, context: TableContext, { data, dataForBlockingSyncs, root, reader }: Files) {
    this.#context = context
    this.#data = data
    this.#dataForBlockingSyncs = dataForBlockingSyncs
    this.#root = root
    this.#reader = reader
    this.#db = binding.open({
      path: context.directory,
      noSubdir: false,
      noSync: true,
      overlappingSync: false,
      eventTurnBatching: false,
      // LMDB reads only single pages, for its writes. A commit starts once its batch is complete. The package's types
      // omit these options.
      ...{ noReadAhead: true, batchStartThreshold: Number.POSITIVE_INFINITY },
      pageSize: pageBytes,
      encoding: 'binary',
      keyEncoding: 'binary',
    })
    this.#flushed = this.#db.useReadTransaction()
    this.#meta = this.#readMeta()
  }

  get mayMiss(): boolean {
    return this.#reader.mayMiss
  }

  get(key: Uint8Array, start: number, end: number): Uint8Array | undefined {
    return this.#reader.get(key, start, end)
  }

  cursor(range: TableRange): TableCursor {
    return this.#reader.cursor(range)
  }

  write(batch: TableBatch): void {
    if (this.#failure !== undefined) throw this.#failure
    if (this.#unflushed >= unflushedOperations.max) this.#saveRootNow()
    this.#checkPaths(batch)
    try {
      this.#db.transactionSync(() => {
        for (let i = 0; i < batch.count; i++) {
          const value = batch.value(i)
          if (value === undefined) this.#db.removeSync(batch.key(i))
          else this.#db.putSync(batch.key(i), this.#withChecksum(batch.key(i), value))
        }
      })
    } catch (error) {
      throw this.#error(error)
    }
    this.#onCommitted(batch)
  }

  /** LMDB bypasses the disk. Where that keeps its writes off the event loop, LMDB must do so too. */
  get isBehindQueue(): boolean {
    return this.#data.written !== undefined
  }

  get mayWriteOffLoop(): boolean {
    return this.#failure === undefined && this.#context.disk.freeBytes(this.#context.directory) >= ampleFreeBytes
  }

  async writeOffLoop(batch: TableBatch): Promise<boolean> {
    try {
      await this.ready()
      await retryCold(() => this.#checkPaths(batch))
    } catch {
      return false
    }
    this.#committing = this.#commitOffLoop(batch).finally(() => {
      this.#committing = undefined
    })
    return this.#committing
  }

  async #commitOffLoop(batch: TableBatch): Promise<boolean> {
    const { transaction } = this.#meta
    try {
      await this.#db.batch(() => {
        for (let i = 0; i < batch.count; i++) {
          const value = batch.value(i)
          if (value === undefined) void this.#db.remove(batch.key(i))
          else void this.#db.put(batch.key(i), Buffer.from(this.#withChecksum(batch.key(i), value)))
        }
      })
      this.#onCommitted(batch)
    } catch (error) {
      // The binding rejects a second promise with the cause.
      void (error as { commitError?: Promise<never> }).commitError?.catch(() => {})
    }
    return this.#meta.transaction > transaction
  }

  /** LMDB would follow a damaged page and copy it, and would wait for one that is on the disk. */
  #checkPaths({ bytes, spans, count }: TableBatch): void {
    readEach(count, (i) => this.#reader.checkPath(bytes, spans[3 * i]!, spans[3 * i + 1]!))
  }

  #onCommitted(batch: TableBatch): void {
    this.#meta = this.#readMeta()
    this.#reader.moveTo(this.#meta)
    this.#operations += batch.count + Math.floor(batch.usedBytes / pageBytes)
    // A failure is recorded, and the next write reports it.
    if (this.#unflushed >= unflushedOperations.flush && this.#flushing === undefined)
      this.flush().catch(() => undefined)
  }

  ready(): Promise<void> | undefined {
    return this.#unflushed < unflushedOperations.wait ? undefined : this.flush().catch(() => undefined)
  }

  async flush(): Promise<void> {
    const wanted = this.#operations
    while (this.#flushedOperations < wanted) {
      this.#flushing ??= this.#saveRoot().finally(() => {
        this.#flushing = undefined
      })
      await this.#flushing
    }
  }

  /** A checkpoint is the live data file plus its own root. That tree's pages are not reused until it is released. */
  async checkpoint(): Promise<TableCheckpoint> {
    const { disk, directory } = this.#context
    const path = `${directory}/${checkpointPrefix}${++this.#checkpoints}`
    const file = disk.open(path, 'create')
    try {
      await file.written?.()
      while (this.#committing !== undefined) await this.#committing
      file.write(captureRoot(this.#data), 0, rootBytes, 0)
    } finally {
      file.close()
    }
    const reader = this.#db.useReadTransaction()
    this.#held.set(reader, this.stats().reusableBytes ?? 0)
    const meta = this.#meta
    // After a rollback, the same transaction number can have different contents.
    const identity = { immutable: true, version: `${meta.transaction}/${disk.modifiedAt?.(this.#data.path)}` }
    const files = [
      { name: rootName, path, bytes: rootBytes, ...identity },
      { name: dataName, path: this.#data.path, bytes: this.#data.size(), ...identity },
    ]
    const release = async (): Promise<void> => {
      if (!this.#held.delete(reader)) return
      reader.done()
      await disk.discard(path)
    }
    // The file's reader may not know of a queued write.
    await file.closed
    return { files, release, verify: async (_names, pace) => (await this.#verifyTree(() => meta, pace)).faults }
  }

  async verify(pace: Pace = () => this.#context.clock.turn()): Promise<VerifyReport> {
    const { disk, directory } = this.#context
    // Check the files that the next open needs. Open descriptors would not reveal that they are gone.
    openExisting(disk, this.#data.path, 'read').close()
    assertHolds(this.#data, readRoot(disk, directory))
    return this.#verifyTree(() => (this.#committing === undefined ? this.#readMeta() : this.#meta), pace)
  }

  #verifyTree(meta: () => Meta, pace: Pace): Promise<VerifyReport> {
    return verifyTree(this.#data, meta, pace, mappingsSeeWrites(this.#context.disk))
  }

  /** LMDB reuses freed pages and never shrinks its file. A flush frees them. */
  async compact(): Promise<boolean> {
    await this.flush()
    return true
  }

  neededFiles(): NeededFile[] {
    return [dataName, rootName].map((name) => ({ path: `${this.#context.directory}/${name}` }))
  }

  stats(): TableStats {
    const { depth, pages } = this.#meta.tree
    const diskBytes = this.#data.size()
    const treeBytes = pages * pageBytes
    // Changed pages are copied, first into the free pages of the file.
    const copiedBytes = Math.min(treeBytes, unflushedOperations.max * pageBytes)
    return {
      diskBytes,
      // A checkpoint keeps the pages that are freed after it from being reused.
      reusableBytes: Math.min(diskBytes - treeBytes, ...this.#held.values()),
      headroomBytes: Math.max(0, treeBytes + copiedBytes - diskBytes),
      memoryBytes: this.#scratch.length,
      details: { btreeDepth: depth },
    }
  }

  async close(): Promise<void> {
    await Promise.allSettled([this.flush()])
    for (const reader of [this.#flushed, ...this.#held.keys()]) reader.done()
    this.#held.clear()
    this.#reader.close()
    await this.#db.close()
    for (const file of [this.#data, this.#dataForBlockingSyncs, this.#root]) file.close()
  }

  #readMeta(): Meta {
    return requireLayout(readMeta(this.#data), this.#context.directory)
  }

  get #unflushed(): number {
    return this.#operations - this.#flushedOperations
  }

  /** Makes the current tree the one that recovery returns to. */
  async #saveRoot(): Promise<void> {
    while (this.#committing !== undefined) await this.#committing
    if (this.#failure !== undefined) throw this.#failure
    const root = captureRoot(this.#data)
    const operations = this.#operations
    let reader = this.#db.useReadTransaction()
    try {
      await this.#data.sync()
      for (const offset of [0, rootBytes]) {
        // `#saveRootNow` has saved a later tree meanwhile.
        if (this.#flushedOperations > operations) return
        this.#root.write(root, 0, rootBytes, offset)
        await this.#root.sync()
      }
      if (this.#flushedOperations > operations) return
      ;[this.#flushed, reader] = [reader, this.#flushed]
      this.#flushedOperations = operations
    } catch (error) {
      throw this.#fail(error)
    } finally {
      reader.done()
    }
  }

  /** Like `#saveRoot`, but synchronous, for a writer that never yields to the event loop. */
  #saveRootNow(): void {
    try {
      // The second sync completes a copy that `#saveRoot` may have begun.
      if (!this.#dataForBlockingSyncs.trySync() || !this.#root.trySync()) return
      const root = captureRoot(this.#data)
      for (const offset of [0, rootBytes]) {
        this.#root.write(root, 0, rootBytes, offset)
        this.#root.trySync()
      }
    } catch (error) {
      throw this.#fail(error)
    }
    const reader = this.#db.useReadTransaction()
    this.#flushed.done()
    this.#flushed = reader
    this.#flushedOperations = this.#operations
  }

  /** The result is valid until the next call. */
  #withChecksum(key: Uint8Array, value: Uint8Array): Buffer {
    const storedBytes = value.length + checksumBytes
    if (this.#scratch.length < storedBytes) this.#scratch = Buffer.alloc(storedBytes)
    this.#scratch.set(value)
    this.#scratch.writeUInt32LE(crc32c(crc32c(0, key, 0, key.length), value, 0, value.length), value.length)
    return this.#scratch.subarray(0, storedBytes)
  }

  #fail(error: unknown): Error {
    this.#failure ??= engineErrors.poisoned({ path: this.#data.path, reason: this.#error(error).message }, error)
    return this.#failure
  }

  #error(error: unknown): Error {
    const { disk, directory } = this.#context
    // LMDB reports a partial write as EIO.
    const isShortWrite = (error as { code?: unknown }).code === constants.errno.EIO && disk.freeBytes(directory) < MiB
    return isShortWrite ? engineErrors.full({ path: directory }, error) : tableError('btree', directory, error)
  }
}
