/**
 * Builds indexes over existing data in the background, one slice of keys at a time. keyspaces.ts starts it.
 *
 * Each slice scans the next keys in order, and appends their missing entries and the new cursor as one batch, so after
 * a crash the build resumes from the last complete slice. Concurrent writes maintain their own entries on both sides of
 * the cursor. A slice changes no user data and creates no revision.
 *
 * A write that adds a value to a unique index during its rebuild needs the entries of all records. It waits for the rebuild,
 * or calls `finishNow` if it cannot wait.
 *
 * Invariant: an index is readable from the revision of its last slice, and only once that slice has committed.
 */

import { hasCode, isError, OrbitError, warnOnce } from '@orbitkv/base'
import { equalBytes } from '@orbitkv/bytes'
import {
  type At,
  attempts,
  copyKey,
  gather,
  Loads,
  latest,
  published,
  type Range,
  type RecordView,
  retryCold,
} from '@orbitkv/engine'
import { pause } from '@orbitkv/runtime'
import { storeErrors } from '../errors.ts'
import type { ReadyOptions } from './database-types.ts'
import { type DeclaredIndex, indexEntry, labelOf } from './declared-index.ts'
import { type IndexRecord, indexChange } from './directory.ts'
import { IndexWriter } from './index-writer.ts'
import type { KeyspaceHost, NamedKeyspace } from './keyspaces.ts'
import { sampledRecords } from './limits.ts'
import { type StoreIndex, storedEntryOf } from './store-index.ts'

/** Keys per slice, which takes about a millisecond. */
const keysPerSlice = 256
/** A slice also ends once it has this many entries, so that those of a multi-entry index fit in a batch. */
const entriesPerSlice = 1024
/** The retry interval after a transient failure, such as a full disk. */
const retryMs = 1000
const progressMs = 100

/** Compares one range of records or of entries, and returns its last key. */
type Slice = (range: Range) => { last: Uint8Array | undefined; agrees: boolean }

export interface Rebuild extends PromiseWithResolvers<void> {
  readonly keyspace: NamedKeyspace
}

export class IndexBuilder {
  /** The rebuilds of unique indexes that are making progress. Each promise resolves when that is no longer so. */
  readonly rebuilds: Map<StoreIndex, Rebuild> = new Map()
  /** For a directory record, that of the next slice, if that slice has been appended. */
  readonly #appended = new WeakMap<IndexRecord, IndexRecord>()
  readonly #host: KeyspaceHost
  readonly #writePending: (keyspace: NamedKeyspace) => void
  readonly #stopping = new AbortController()

  constructor(host: KeyspaceHost, writePending: (keyspace: NamedKeyspace) => void) {
    this.#host = host
    this.#writePending = writePending
  }

  stop(): void {
    this.#stopping.abort()
  }

  start(keyspace: NamedKeyspace, index: StoreIndex): void {
    index.failure = undefined
    this.#noteRebuild(keyspace, index)
    index.building ??= this.#build(keyspace, index)
      .catch((error: unknown) => {
        index.failure = isError(error) ? error : new Error(String(error))
      })
      .finally(() => {
        index.building = undefined
        this.#endRebuild(index)
      })
  }

  /** Appends the remaining slices of a rebuild without yielding. The background build commits them, or reports the failure. */
  finishNow(keyspace: NamedKeyspace, index: StoreIndex): void {
    this.#endRebuild(index)
    try {
      Loads.outside(() => {
        this.#writePending(keyspace)
        for (let next = this.#next(index); next.builtAt === undefined; next = this.#next(index)) index.record = next
      })
    } catch (error) {
      if (!(error instanceof OrbitError)) throw error
    }
  }

  #noteRebuild(keyspace: NamedKeyspace, index: StoreIndex): void {
    if (index.isRebuilding && !this.rebuilds.has(index))
      this.rebuilds.set(index, { keyspace, ...Promise.withResolvers<void>() })
  }

  #endRebuild(index: StoreIndex): void {
    this.rebuilds.get(index)?.resolve()
    this.rebuilds.delete(index)
  }

  /** Resolves once the index is built. Resumes a failed build. */
  async ready(keyspace: NamedKeyspace, index: StoreIndex, { onProgress }: ReadyOptions = {}): Promise<void> {
    if (index.record.builtAt === undefined) this.start(keyspace, index)
    while (index.building !== undefined && index.record.fields !== undefined && onProgress !== undefined) {
      await Promise.race([index.building, this.#host.clock.sleep(progressMs)])
      onProgress({ records: index.record.scanned ?? 0 })
    }
    while (index.building !== undefined) await index.building
    if (index.failure !== undefined) throw index.failure
    await index.checking
    this.#host.assertOpen()
    index.assertUnchanged()
    if (index.record.builtAt === undefined) {
      throw storeErrors.no_such_index({ keyspace: keyspace.record.name, index: labelOf(index.record) })
    }
  }

  /**
   * Notes if the index has other entries than its declared function produces. The writer compares all of them if the
   * function's source has changed. Otherwise a sample is compared, because a function that it calls may have changed.
   */
  async check(keyspace: NamedKeyspace, index: StoreIndex, isWriter: boolean, refresh?: () => void): Promise<void> {
    const declared = index.functions
    const { source } = declared
    const isFull = isWriter && (index.record.source ?? source) !== source
    const { id } = index.record
    const isWanted = (): boolean =>
      !this.#stopping.signal.aborted &&
      keyspace.indexes.includes(index) &&
      index.record.id === id &&
      index.declared?.source === source
    await index.building
    if (index.record.builtAt === undefined) return
    try {
      const steps = this.#compare(index, declared, isWriter ? latest : published, isFull)
      for (await this.#host.clock.turn(); isWanted(); ) {
        const step = steps.next()
        if (!step.done) await step.value
        else if (step.value) break
        else {
          // A reader may not have noticed yet that the writer has dropped the index.
          refresh?.()
          if (isWanted()) index.mismatchedSource = source
          return
        }
      }
      if (!isWanted() || !isWriter || index.record.source === source || keyspace.isNew) return
      this.#host.appendHousekeeping([indexChange({ ...index.record, source })])
      index.record = { ...index.record, source }
      await this.#host.settle({ durability: 'interval' })
    } catch (error) {
      // The function that built the index accepted every record.
      if (hasCode(error, 'store.index_failed')) index.mismatchedSource = source
      // The program's own calls report a damaged or full store, and the next open checks again.
      if (!(error instanceof OrbitError)) throw error
    }
  }

  /** Yields what to wait for between slices, and returns whether the compared records and entries agree. */
  *#compare(index: StoreIndex, declared: DeclaredIndex, at: At, isFull: boolean): Generator<Promise<void>, boolean> {
    const { engine, clock } = this.#host
    const { record } = index
    const limit = isFull ? keysPerSlice : sampledRecords
    // A client's build leaves out the records that have expired.
    const isLive = ({ expiresAt }: RecordView): boolean => expiresAt === 0 || expiresAt > this.#host.now()
    const entriesOf = (key: Uint8Array, { bytes, valueStart, valueBytes }: RecordView): Uint8Array[] =>
      declared.keysOf(key, bytes, valueStart, valueBytes).map((indexKey) => indexEntry(indexKey, key))
    const all = <Item>(items: readonly Item[], holds: (item: Item) => boolean): boolean => {
      if (engine.mayMiss) gather(items.length, (i) => holds(items[i]))
      return items.every(holds)
    }
    const ofRecords: Slice = (range) => {
      const entries: Uint8Array[] = []
      let last: Uint8Array | undefined
      for (const found of engine.range(record.of, range)) {
        last = copyKey(found)
        if (isLive(found)) entries.push(...entriesOf(last, found))
      }
      return { last, agrees: all(entries, (entry) => engine.get(record.id, entry, 0, entry.length, at) !== undefined) }
    }
    const ofEntries: Slice = (range) => {
      const entries = Array.from(engine.range(record.id, range), storedEntryOf)
      const agrees = all(entries, ({ entry, key, revision }) => {
        const found = engine.get(record.of, key, 0, key.length, at)
        // The entries of deleted and expired records stay until they are swept.
        if (found === undefined || !isLive(found) || found.createRevision > revision) return true
        return entriesOf(key, found).some((produced) => equalBytes(produced, entry))
      })
      return { last: entries.at(-1)?.entry, agrees }
    }
    for (const slice of [ofRecords, ofEntries]) {
      for (let after: Uint8Array | undefined; ; yield clock.turn()) {
        const { last, agrees } = yield* attempts(() => slice({ ...(after && { gt: after }), limit, at }))
        if (!agrees) return false
        if (!isFull || last === undefined) break
        after = last
      }
    }
    return true
  }

  async #build(keyspace: NamedKeyspace, index: StoreIndex): Promise<void> {
    const { clock } = this.#host
    const isWanted = (): boolean => !this.#stopping.signal.aborted && keyspace.indexes.includes(index)
    await clock.turn()
    while (isWanted() && index.record.builtAt === undefined) {
      try {
        this.#writePending(keyspace)
        const record = await retryCold(() => (isWanted() ? this.#next(index) : undefined))
        if (record === undefined) return
        // A slice lost in a power cut is redone, so only the last one needs to wait for a sync.
        await this.#host.settle(record.builtAt === undefined ? { durability: 'interval' } : {})
        // Meanwhile the index may have been dropped or reloaded, or `finishNow` may have advanced it.
        if (this.#appended.get(index.record) === record) index.record = record
        this.#noteRebuild(keyspace, index)
      } catch (error) {
        this.#appended.delete(index.record)
        // The writes that free space or correct a record must not wait for this build.
        this.#endRebuild(index)
        if (!(error instanceof OrbitError) || error.retry !== 'later') throw error
        if (error.code.endsWith('full')) {
          const problem = `the build of the index ${labelOf(index.record)} of ${index.keyspace} waits for space (${error.code})`
          warnOnce('ORBIT_INDEX_STALLED', `${problem}; delete keys, or give the store more`)
        }
        await pause(clock, retryMs, this.#stopping.signal)
      }
      await clock.turn()
    }
  }

  #next(index: StoreIndex): IndexRecord {
    const record = this.#appended.get(index.record) ?? this.#slice(index)
    this.#appended.set(index.record, record)
    return record
  }

  /** Appends the next slice, and returns the index's updated directory record. */
  #slice(index: StoreIndex): IndexRecord {
    const { engine } = this.#host
    const { cursor, ...rest } = index.record
    const writer = new IndexWriter(engine, this.#host.now())
    const after = cursor === undefined ? {} : { gt: Uint8Array.from(Buffer.from(cursor, 'hex')) }
    let scanned = 0
    let isLast = true
    let last: Uint8Array | undefined
    for (const found of engine.range(rest.of, { ...after, limit: keysPerSlice, at: latest })) {
      last = copyKey(found)
      writer.addMissing(index, last, found)
      isLast = ++scanned < keysPerSlice && writer.changes.length < entriesPerSlice
      if (!isLast) break
    }
    writer.assertUnique()
    const counted = rest.fields === undefined ? rest : { ...rest, scanned: (rest.scanned ?? 0) + scanned }
    const record = isLast
      ? { ...counted, builtAt: engine.appendedRevision }
      : { ...counted, cursor: Buffer.from(last as Uint8Array).toString('hex') }
    this.#host.appendHousekeeping([...writer.changes, indexChange(record)])
    return record
  }
}
