/**
 * The registry of a store's named keyspaces. The write path passes each batch to `complete`, which adds the updates of
 * secondary indexes and, on a keyspace's first write, its record in the keyspace directory (directory.ts).
 *
 * Invariants: a keyspace's id is written to the directory no later than in the batch of its first record, and no batch
 * changes an indexed keyspace without updating its indexes. An id assigned in memory becomes permanent only with a
 * write.
 */

import { OrbitError } from '@orbitkv/base'
import { type Change, deleteRangeChange, type Keyspace, Loads, latest, published } from '@orbitkv/engine'
import { storeErrors } from '../errors.ts'
import type { WritePath } from '../write-path.ts'
import type { ReadyOptions } from './database-types.ts'
import { type DeclaredIndex, type IndexIdentity, isSameIndex, labelOf } from './declared-index.ts'
import {
  directoryVersion,
  type IndexRecord,
  indexChange,
  type KeyspaceRecord,
  keyspaceChange,
  readDirectory,
} from './directory.ts'
import { IndexBuilder, type Rebuild } from './index-builder.ts'
import { IndexWriter } from './index-writer.ts'
import { StaleEntries } from './stale-entries.ts'
import { StoreIndex } from './store-index.ts'
import { checkValueCodec } from './typed-rules.ts'

const noBytes = new Uint8Array(0)
/** A follower's id for a keyspace or index that its writer has not created. */
export const noKeyspace: Keyspace = 2 ** 32 - 1
const followPollMs = 25
/** A follower stops waiting for an index once the writer's build has made no progress for this long. */
const buildIdleMsMax = 30_000

/** The part of the write path that keyspaces use. */
export type KeyspaceHost = Pick<
  WritePath,
  | 'engine'
  | 'meter'
  | 'clock'
  | 'gate'
  | 'history'
  | 'now'
  | 'expiry'
  | 'assertOpen'
  | 'durabilityOf'
  | 'queue'
  | 'inTurn'
  | 'transactions'
  | 'commit'
  | 'remove'
  | 'append'
  | 'appendHousekeeping'
  | 'settle'
>

export interface NamedKeyspace {
  record: KeyspaceRecord
  readonly indexes: StoreIndex[]
  /** The index that was last dropped under each name. */
  readonly dropped: Map<string, IndexIdentity>
  /** Dropped indexes that this program still declares. A writer's `ready` or new declaration brings one back. */
  readonly dormant: Map<string, StoreIndex>
  /** True until the keyspace's directory record has been written. Until then, the keyspace holds no data. */
  isNew: boolean
  /** Pending directory changes, which are prepended to the next write. */
  unwritten: readonly Change[]
}

export interface KeyspaceInfo extends KeyspaceRecord {
  /** The names of its indexes. */
  readonly indexes: readonly string[]
}

/** Named keyspaces as seen by a server, which has neither their codecs nor their index functions. */
export interface KeyspaceDirectory {
  find(name: string): KeyspaceInfo | undefined
  all(): KeyspaceInfo[]
  /**
   * Returns the id of a keyspace, and assigns one if the name is new. The keyspace's first write makes a new id
   * permanent.
   */
  create(name: string, keyCodec: string): Keyspace
}

export class Keyspaces implements KeyspaceDirectory {
  readonly host: KeyspaceHost
  readonly staleEntries: StaleEntries
  readonly #byName = new Map<string, NamedKeyspace>()
  /** Keyspaces whose writes need extra changes: those with indexes or pending directory records. */
  readonly #needsCompletion = new Map<Keyspace, NamedKeyspace>()
  readonly #builder: IndexBuilder
  #nextId: Keyspace = 0
  /**
   * What a follower saw when it last checked the directory: the count of role changes, the log position and the
   * directory version.
   */
  readonly #followed = { tenure: -1, position: 0, version: 0 }
  /** Keyspaces whose directory records are in the batch being appended. */
  #beingWritten: NamedKeyspace[] = []
  #isMerging = false
  #isStopped = false
  #damage: unknown

  constructor(host: KeyspaceHost) {
    this.host = host
    this.#builder = new IndexBuilder(host, (keyspace) => this.writePending(keyspace))
    this.staleEntries = new StaleEntries(host, () =>
      this.#isStopped || this.#follows ? [] : [...this.#needsCompletion.values()].flatMap(({ indexes }) => indexes),
    )
  }

  /**
   * Reloads the directory from the engine, then reapplies the keyspaces and indexes that this program has declared.
   * Open handles stay valid. Ids that never reached the log, or were truncated from it, are reassigned.
   */
  reload(): void {
    const { keyspaces, indexes, dropped, nextId, damage } = readDirectory(
      this.host.engine,
      this.#follows ? published : latest,
    )
    this.#damage = damage
    this.#nextId = nextId
    this.#needsCompletion.clear()
    const stored = new Map(keyspaces.map((record) => [record.name, record]))
    for (const [name, record] of stored) {
      if (!this.#byName.has(name)) this.#byName.set(name, newKeyspace(record))
    }
    for (const [name, keyspace] of this.#byName) {
      keyspace.isNew = !stored.has(name)
      keyspace.record = stored.get(name) ?? { ...keyspace.record, id: this.#allocateId() }
      keyspace.unwritten = keyspace.isNew ? [keyspaceChange(keyspace.record)] : []
      keyspace.dropped.clear()
      for (const record of dropped) if (record.of === keyspace.record.id) keyspace.dropped.set(record.name, record)
      this.#reloadIndexes(
        keyspace,
        indexes.filter(({ of }) => of === keyspace.record.id),
      )
      if (keyspace.isNew || keyspace.indexes.length > 0) this.#needsCompletion.set(keyspace.record.id, keyspace)
      this.resumeBuilds(keyspace)
    }
    this.staleEntries.reset()
  }

  /** Starts or resumes the builds of a keyspace's indexes of fields, which need no program to declare them. */
  resumeBuilds(keyspace: NamedKeyspace): void {
    if (this.#follows) return
    for (const index of keyspace.indexes)
      if (index.record.fields !== undefined && index.record.builtAt === undefined) this.#builder.start(keyspace, index)
  }

  #reloadIndexes(keyspace: NamedKeyspace, records: readonly IndexRecord[]): void {
    const known = [...keyspace.indexes.splice(0), ...keyspace.dormant.values()]
    // The log may have lost the deletion of an index.
    for (const index of keyspace.dormant.values()) index.failure = undefined
    keyspace.dormant.clear()
    for (const record of records) {
      const index = known.find((one) => one.record.name === record.name) ?? this.#newIndex(keyspace, record)
      if (index.record.id !== record.id) index.mismatchedSource = undefined
      index.record = record
      index.replaced = keyspace.dropped.get(record.name)
      keyspace.indexes.push(index)
    }
    for (const index of known) if (index.declared !== undefined) this.#declare(keyspace, index.declared, index)
  }

  /**
   * Throws if the store is closed. Called before each read, so it also picks up directory changes if another process or
   * replica is the writer.
   */
  assertReadable(): void {
    this.host.assertOpen()
    if (!this.#follows) return
    const { engine, gate } = this.host
    const followed = this.#followed
    const position = engine.publishedPosition
    if (gate.tenure === followed.tenure && position === followed.position) return
    const version = directoryVersion(engine, published)
    if (gate.tenure !== followed.tenure || version !== followed.version) this.#reloadBlocking()
    Object.assign(followed, { tenure: gate.tenure, position, version })
  }

  /** The directory is small, and a miss must not count as damage to it. */
  #reloadBlocking(): void {
    Loads.outside(() => this.reload())
  }

  /** An id for a new keyspace or index. A follower cannot assign ids, and gets a placeholder that holds no data. */
  #allocateId(): Keyspace {
    return this.#follows ? noKeyspace : this.#nextId++
  }

  get #follows(): boolean {
    return this.host.engine.capabilities.follows === true || this.host.gate.role === 'follower'
  }

  find(name: string): KeyspaceInfo | undefined {
    this.assertReadable()
    const keyspace = this.#byName.get(name)
    if (keyspace === undefined && this.#damage !== undefined) {
      throw storeErrors.directory_damaged({ keyspace: name }, this.#damage)
    }
    return keyspace && infoOf(keyspace)
  }

  named(name: string): NamedKeyspace | undefined {
    this.assertReadable()
    return this.#byName.get(name)
  }

  all(): KeyspaceInfo[] {
    this.assertReadable()
    return Array.from(this.#byName.values(), infoOf)
  }

  create(name: string, keyCodec: string): Keyspace {
    return this.open(name, keyCodec, []).record.id
  }

  /** Finds or creates a keyspace, and declares its indexes. */
  open(name: string, keyCodec: string, indexes: readonly DeclaredIndex[]): NamedKeyspace {
    // A waiting write is not subject to an index that is declared after it.
    if (indexes.length > 0) this.host.queue.drain()
    let keyspace = this.#byName.get(name)
    if (keyspace === undefined) {
      if (this.#damage !== undefined) throw storeErrors.directory_damaged({ keyspace: name }, this.#damage)
      const record = { id: this.#allocateId(), name, keyCodec }
      keyspace = newKeyspace(record)
      this.#byName.set(name, keyspace)
      this.#needsCompletion.set(record.id, keyspace)
    }
    const { keyCodec: found } = keyspace.record
    if (found !== keyCodec) throw storeErrors.keyspace_codec({ keyspace: name, found, asked: keyCodec })
    for (const settings of indexes) {
      if (this.#follows) this.#declare(keyspace, settings)
      else this.#activate(keyspace, settings)
    }
    return keyspace
  }

  /** Records the value codec of the first writer, or of one that moves on from `json`, with the keyspace's next write. */
  noteValueCodec(keyspace: NamedKeyspace, valueCodec: string): void {
    const stored = keyspace.record.valueCodec
    if (stored === valueCodec || (stored !== undefined && (stored !== 'json' || valueCodec !== 'structured'))) return
    keyspace.record = { ...keyspace.record, valueCodec }
    // The first pending change of a new keyspace is its record.
    keyspace.unwritten = keyspace.isNew
      ? keyspace.unwritten.with(0, keyspaceChange(keyspace.record))
      : [...keyspace.unwritten, keyspaceChange(keyspace.record)]
    this.#needsCompletion.set(keyspace.record.id, keyspace)
  }

  #newIndex(keyspace: NamedKeyspace, record: IndexRecord): StoreIndex {
    return new StoreIndex(keyspace.record, record, this.staleEntries.schedule)
  }

  #declare(keyspace: NamedKeyspace, declared: DeclaredIndex, reused?: StoreIndex): void {
    const { identity } = declared
    const { name } = identity
    const dropped = keyspace.indexes.some(({ record }) => record.name === name) ? undefined : keyspace.dropped.get(name)
    if (dropped === undefined || !isSameIndex(dropped, identity)) {
      this.#activate(keyspace, declared, reused)
      return
    }
    const record = { id: noKeyspace, of: keyspace.record.id, ...identity }
    const index = reused ?? keyspace.dormant.get(name) ?? this.#newIndex(keyspace, record)
    keyspace.dormant.set(name, Object.assign(index, { record, declared }))
  }

  #activate(keyspace: NamedKeyspace, declared: DeclaredIndex, reused?: StoreIndex): void {
    const { identity, source } = declared
    const stored = keyspace.indexes.find(({ record }) => record.name === identity.name)
    const index = this.define(keyspace, identity.fields ? identity : { ...identity, source }, reused)
    const mustCheck = index === stored && identity.fields === undefined && index.declared?.source !== source
    index.declared = declared
    if (index.record.builtAt === undefined && !this.#follows) this.#builder.start(keyspace, index)
    if (mustCheck) index.checking = this.#builder.check(keyspace, index, !this.#follows, () => this.assertReadable())
  }

  /** Finds or adds an index, and replaces a different one of the same name. The keyspace's next write records that. */
  define(
    keyspace: NamedKeyspace,
    wanted: IndexIdentity & { readonly source?: number },
    reused?: StoreIndex,
  ): StoreIndex {
    const { id: of, name, valueCodec } = keyspace.record
    // Such an index could not read any record, and so would refuse every write.
    if (wanted.fields !== undefined && valueCodec !== undefined) checkValueCodec(name, valueCodec, 'structured')
    let index = keyspace.indexes.find(({ record }) => record.name === wanted.name)
    const replaced = index?.record ?? keyspace.dropped.get(wanted.name)
    if (index !== undefined && !isSameIndex(index.record, wanted)) {
      keyspace.unwritten = [...keyspace.unwritten, ...dropChanges(index.record)]
      keyspace.indexes.splice(keyspace.indexes.indexOf(index), 1)
      index = undefined
    }
    if (index === undefined) {
      // A new keyspace is empty, so its index needs no build.
      const built = keyspace.isNew ? { builtAt: 0 } : {}
      const record = { id: this.#allocateId(), of, ...wanted, ...built }
      const dormant = keyspace.dormant.get(wanted.name)
      keyspace.dormant.delete(wanted.name)
      index = reused ?? (dormant && isSameIndex(dormant.record, wanted) ? dormant : this.#newIndex(keyspace, record))
      index.record = record
      index.mismatchedSource = undefined
      index.replaced = replaced
      keyspace.indexes.push(index)
      keyspace.unwritten = [...keyspace.unwritten, indexChange(index.record)]
      this.#needsCompletion.set(of, keyspace)
    }
    return index
  }

  /** Resolves once an index is built. The writer resumes a failed build, and a follower waits for the writer's. */
  async build(keyspace: NamedKeyspace, index: StoreIndex, options: ReadyOptions = {}): Promise<void> {
    this.assertReadable()
    if (!this.#follows && keyspace.dormant.get(index.record.name) === index) this.#activate(keyspace, index.declared!)
    for (let idleMs = 0; this.#follows && index.record.builtAt === undefined; idleMs += followPollMs) {
      if (idleMs >= buildIdleMsMax)
        throw storeErrors.index_not_built({ keyspace: index.keyspace, index: labelOf(index.record) })
      const { version } = this.#followed
      await this.host.clock.sleep(followPollMs)
      this.assertReadable()
      if (version === this.#followed.version) continue
      idleMs = 0
      if (index.record.scanned !== undefined) options.onProgress?.({ records: index.record.scanned })
    }
    await this.#builder.ready(keyspace, index, options)
  }

  /** Drops every index that programs know by `label`, except the one whose stored name is `kept`. */
  async drop(keyspace: NamedKeyspace, label: string, kept?: string): Promise<void> {
    this.assertReadable()
    const isDropped = ({ record }: StoreIndex): boolean => labelOf(record) === label && record.name !== kept
    const stored = keyspace.indexes.filter(isDropped)
    for (const index of stored) this.remove(keyspace, index)
    const dormant = [...keyspace.dormant.values()].filter(isDropped)
    for (const { record } of dormant) keyspace.dormant.delete(record.name)
    if (stored.length > 0) await this.host.settle({})
    else if (dormant.length === 0 && kept === undefined)
      throw storeErrors.no_such_index({ keyspace: keyspace.record.name, index: label })
  }

  /** Appends the deletion of an index. If this program declares it, it becomes dormant. */
  remove(keyspace: NamedKeyspace, index: StoreIndex): void {
    this.host.queue.drain()
    this.writePending(keyspace)
    this.host.append(dropChanges(index.record))
    keyspace.dropped.set(index.record.name, index.record)
    keyspace.indexes.splice(keyspace.indexes.indexOf(index), 1)
    if (index.declared !== undefined) this.#declare(keyspace, index.declared, index)
    index.failure = storeErrors.no_such_index({ keyspace: index.keyspace, index: labelOf(index.record) })
    this.#forget(keyspace)
  }

  /** Appends a keyspace's pending directory changes. */
  writePending(keyspace: NamedKeyspace): void {
    if (keyspace.unwritten.length === 0) return
    this.host.append(keyspace.unwritten)
    this.#written(keyspace)
  }

  #written(keyspace: NamedKeyspace): void {
    keyspace.unwritten = []
    keyspace.isNew = false
    this.#forget(keyspace)
  }

  #forget({ record, indexes, unwritten }: NamedKeyspace): void {
    if (indexes.length === 0 && unwritten.length === 0) this.#needsCompletion.delete(record.id)
  }

  /** Runs a merge function, and refuses writes while it runs. */
  merging<Result>(run: () => Result): Result {
    const wasMerging = this.#isMerging
    this.#isMerging = true
    try {
      return run()
    } finally {
      this.#isMerging = wasMerging
    }
  }

  get hasRebuilds(): boolean {
    return this.#builder.rebuilds.size > 0
  }

  /** Resolves once `complete` can check a batch without finishing a rebuild. Returns undefined if it can now. */
  awaitRebuilds(changes: readonly Change[]): Promise<void> | undefined {
    const needed = this.hasRebuilds && !this.#isMerging ? this.#rebuildsFor(changes) : []
    return needed.length === 0 ? undefined : Promise.all(needed.map(([, { promise }]) => promise)).then(() => {})
  }

  /** The rebuilds of the unique indexes to which a batch adds a value. */
  #rebuildsFor(changes: readonly Change[]): [StoreIndex, Rebuild][] {
    return [...this.#builder.rebuilds].filter(([index, { keyspace }]) => {
      if (!index.isRebuilding || !keyspace.indexes.includes(index)) return false
      const writer = new IndexWriter(this.host.engine, this.host.now())
      try {
        for (const change of changes) if (change.keyspace === index.record.of) writer.add(change, [index])
      } catch (error) {
        Loads.throwIfMissed()
        // The write meets the same error, and reports it.
        if (!(error instanceof OrbitError)) throw error
        return false
      }
      return writer.addsTo(index)
    })
  }

  /** Adds directory records and index updates to a batch. If it throws, no user data has changed. */
  complete(changes: readonly Change[], now: number): readonly Change[] {
    if (this.#isMerging) throw storeErrors.inside_merge()
    if (this.hasRebuilds)
      for (const [index, { keyspace }] of this.#rebuildsFor(changes)) this.#builder.finishNow(keyspace, index)
    // If the previous batch was refused, its directory records were never written. Forget that they were in progress.
    if (this.#beingWritten.length > 0) this.#beingWritten = []
    if (this.#needsCompletion.size === 0 || !changes.some(({ keyspace }) => this.#needsCompletion.has(keyspace)))
      return changes
    const writer = new IndexWriter(this.host.engine, now)
    for (const change of changes) {
      const keyspace = this.#needsCompletion.get(change.keyspace)
      if (keyspace === undefined) {
        writer.changes.push(change)
        continue
      }
      if (keyspace.unwritten.length > 0 && !this.#beingWritten.includes(keyspace)) {
        this.#beingWritten.push(keyspace)
        writer.changes.push(...keyspace.unwritten)
      }
      if (keyspace.indexes.length > 0) writer.add(change, keyspace.indexes)
      else writer.changes.push(change)
    }
    writer.assertUnique((id) => this.#needsCompletion.get(id)!.indexes)
    return writer.changes
  }

  /** Confirms that the batch from the last `complete` was appended. */
  appended(): void {
    if (this.#beingWritten.length === 0) return
    for (const keyspace of this.#beingWritten) {
      this.#written(keyspace)
    }
    this.#beingWritten = []
  }

  stop(): void {
    this.#isStopped = true
    this.#builder.stop()
    this.staleEntries.reset()
  }
}

/** The registry behind a store's `owner`, for the service through which clients maintain indexes. */
export function keyspacesOf({ keyspaces }: { readonly keyspaces: KeyspaceDirectory }): Keyspaces {
  return keyspaces as Keyspaces
}

function newKeyspace(record: KeyspaceRecord): NamedKeyspace {
  const unwritten = [keyspaceChange(record)]
  return { record, indexes: [], dropped: new Map(), dormant: new Map(), isNew: true, unwritten }
}

function infoOf({ record, indexes }: NamedKeyspace): KeyspaceInfo {
  return { ...record, indexes: [...new Set(indexes.map(({ record }) => labelOf(record)))] }
}

/** The changes that mark an index as dropped and delete its entries. */
function dropChanges(record: IndexRecord): Change[] {
  return [indexChange({ ...record, isDropped: true }), deleteRangeChange(record.id, noBytes)]
}
