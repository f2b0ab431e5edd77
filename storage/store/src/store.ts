/**
 * Implements `Store` on top of an engine. It wires the components together and handles role changes; writes go through
 * write-path.ts.
 *
 * Invariants: no write is acknowledged before its durability level is met, nothing is visible before it commits (except
 * through `owner`), and an expired key is never returned.
 */

import { isDate } from '@orbitkv/base'
import {
  defaultLimits,
  deleteChange,
  type Engine,
  engineErrors,
  type FilesHold,
  type Health,
  type Keyspace,
  published,
  putChange,
  readAllHistories,
} from '@orbitkv/engine'
import { type Clock, type MemoryShare, type RandomUint32, realRandomUint32 } from '@orbitkv/runtime'
import { StoreBatch } from './batch.ts'
import { newCache } from './cache/cache.ts'
import type { CacheSettings } from './cache/types.ts'
import { CommitGate } from './commit-gate.ts'
import { Committer } from './committer.ts'
import { Compactor } from './compactor.ts'
import { type StoreConfig, storeConfig } from './config.ts'
import { storeErrors } from './errors.ts'
import { History } from './history.ts'
import type { KeyspaceDefinition } from './keyspaces/database-types.ts'
import { StoreKeyspace } from './keyspaces/keyspace.ts'
import type { State } from './keyspaces/reading.ts'
import { withCodecs } from './keyspaces/typed-rules.ts'
import type { TypedKeyspace } from './keyspaces/types.ts'
import { defaultKeyspace } from './keyspaces.ts'
import type { Leases } from './leases/types.ts'
import { checkKnownOptions, checkOptionNames, checkOptions, optionNames } from './options.ts'
import { StoreOwner } from './owner.ts'
import { ReadMeter } from './read-meter.ts'
import { StoreReader, toBytes } from './reader.ts'
import { contentHash } from './replication/content-hash.ts'
import { StoreReplicaLog } from './replication/replica-log.ts'
import type { CommitPolicy, ForcedRecovery, Role } from './replication/types.ts'
import { StoreSnapshot } from './snapshot.ts'
import { SpaceGuard } from './space-guard.ts'
import { SteadyClock } from './steady-clock.ts'
import { expectedRevision } from './transactions/condition.ts'
import type { Transaction, TransactOptions } from './transactions/types.ts'
import type {
  BatchBuilder,
  Bytes,
  CompactOptions,
  DeleteOptions,
  Durability,
  PutOptions,
  ReadOptions,
  Snapshot,
  SnapshotOptions,
  Store,
  StoreStats,
} from './types.ts'
import { WatchHub } from './watch/hub.ts'
import type { Watch, WatchChange, Watcher, WatchOptions } from './watch/types.ts'
import { StoreWatch } from './watch/watch.ts'
import { leaseOf, writeOptionNames } from './write-options.ts'
import { WritePath } from './write-path.ts'

const snapshotOptions = ['at', 'revision', 'name']
const cacheOptions = ['bytesMax', 'policy', 'keys', 'keyspaces', 'composites']
const watchOptions = ['key', 'prefix', 'range', 'from', 'previous', 'progress', 'bufferBytes', 'signal']

export interface EngineStoreOptions {
  readonly path: string
  readonly clock: Clock
  readonly config: StoreConfig
  /** The value size limit that the engine was opened with, if it is not the default. */
  readonly valueBytesMax?: number
  /** Whether syncs may run on the event loop while the disk is fast. Default: true. */
  readonly syncOnLoop?: boolean
  /** Whether writes that need no sync may wait in the write queue too. Default: false. */
  readonly deferUnsyncedWrites?: boolean
  /** This store's share of the process's memory budget. It is released when the store closes. */
  readonly memory?: MemoryShare | undefined
  /** The source of random numbers. Default: an unpredictable one. */
  readonly randomUint32?: RandomUint32
  /** Disables part of conflict detection, so that tests can prove that they detect the resulting anomalies. */
  readonly unsoundTransactions?: 'keys' | 'ranges'
}

export class EngineStore extends StoreReader implements Store {
  readonly path: string
  readonly valueBytesMax: number
  readonly owner: StoreOwner
  readonly #config: StoreConfig
  readonly #committer: Committer
  readonly #gate: CommitGate
  readonly #history: History
  readonly #compactor: Compactor
  readonly #space: SpaceGuard
  readonly #watches: WatchHub
  readonly #writes: WritePath
  readonly #log: StoreReplicaLog | undefined
  readonly #memory: MemoryShare | undefined
  #cacheSettings: CacheSettings
  #closing: Promise<void> | undefined

  constructor(engine: Engine, options: EngineStoreOptions) {
    super(engine, defaultKeyspace, published, new ReadMeter(options.clock))
    const { path, config, randomUint32 = realRandomUint32, syncOnLoop = true } = options
    const clock = new SteadyClock(options.clock)
    const committer = new Committer(engine, clock, config, syncOnLoop)
    const gate = new CommitGate(engine, committer, path)
    const history = new History(engine, clock, config)
    const compactor = new Compactor({ engine, clock, config, history })
    const space = new SpaceGuard({ engine, clock, config, history, compactor })
    const watches = new WatchHub({ engine, clock, bufferBytes: config.watchBufferBytes, history, committer })
    const assertOpen = (): void => this.assertReadable()
    const parts = { engine, clock, config, committer, gate, history, compactor, space, watches, assertOpen }
    this.path = path
    this.valueBytesMax = options.valueBytesMax ?? defaultLimits.valueBytesMax
    this.#config = config
    this.#memory = options.memory
    this.#committer = committer
    this.#gate = gate
    this.#history = history
    this.#compactor = compactor
    this.#space = space
    this.#watches = watches
    this.#log = engine.replication && new StoreReplicaLog(engine.replication, { ...parts, syncOnLoop })
    this.#cacheSettings = { bytesMax: config.cacheBytesMax, policy: config.cachePolicy, keys: config.cacheKeys }
    try {
      this.#writes = new WritePath({ ...options, ...parts, meter: this.meter, randomUint32 })
      if (gate.role === 'leader') this.#writes.start()
    } catch (error) {
      history.stop()
      compactor.stop()
      space.stop()
      throw error
    }
    this.owner = new StoreOwner(this.#writes)
    this.#rebuildCache()
  }

  // ---- replication

  get role(): Role {
    return this.#gate.role
  }

  get log(): StoreReplicaLog {
    return this.#requireLog()
  }

  lead(epoch: number, policy?: CommitPolicy, forced?: ForcedRecovery): number {
    this.assertReadable()
    this.#writes.queue.drain()
    const log = this.#requireLog()
    const first = forced && this.#history.startAfter(forced, log.epochs().at(-1)?.epoch ?? 0, this.#writes.now())
    const position = log.startEpoch(epoch, first)
    this.follow()
    this.#gate.lead(policy)
    this.#writes.start()
    this.#rebuildCache()
    this.#writes.settleInBackground(first && (() => this.#history.reload()))
    return position
  }

  follow(): void {
    this.#requireLog()
    this.#writes.queue.drain()
    if (this.role === 'follower') return
    this.#writes.stop()
    this.#watches.forgetUnpublished()
    this.#gate.follow()
    this.#rebuildCache()
  }

  async contentHash(revision: number): Promise<string> {
    const snapshot = this.snapshot({ revision, name: 'contentHash' })
    try {
      return await contentHash(this.engine, snapshot.revision)
    } finally {
      snapshot.close()
    }
  }

  #requireLog(): StoreReplicaLog {
    if (this.#log !== undefined) return this.#log
    throw engineErrors.not_supported({ engine: this.engine.name, what: 'replicate unless opened with replica: true' })
  }

  // ---- eviction and expiry

  changeCache(settings: CacheSettings): void {
    this.assertReadable()
    checkOptionNames(settings, cacheOptions, 'changeCache')
    cacheConfig(settings)
    this.#writes.queue.drain()
    this.#cacheSettings = settings
    if (this.cache?.resize(settings)) {
      this.#writes.evictor?.resized()
      return
    }
    this.#rebuildCache()
    // The previous evictor's last deletes may still need to be committed.
    this.#writes.settleInBackground()
  }

  /**
   * Replaces the cache with a new one for the current settings and role. A follower gets none, because only a leader
   * evicts.
   */
  #rebuildCache(): void {
    const { clock, randomUint32 } = this.#writes
    const settings = this.#cacheSettings
    const options = { clock, randomUint32, config: cacheConfig(settings) }
    this.cache =
      this.role === 'leader'
        ? newCache(options, this.cache?.totals, settings.keyspaces, settings.composites)
        : undefined
    this.#writes.useCache(this.cache)
  }

  get isCacheFull(): boolean {
    return this.cache?.isFull === true
  }

  get removesExpired(): boolean {
    return this.#writes.expirer.isOn
  }

  set removesExpired(removesExpired: boolean) {
    this.#writes.expirer.isOn = removesExpired
  }

  // ---- writing

  /** Not declared `async`, to avoid the cost of extra promises. See `WritePath.commit`. */
  put(key: Bytes, value: Bytes, options: PutOptions = {}): Promise<number> {
    try {
      checkKnownOptions(options, writeOptionNames.put, 'put')
      const expiresAt = this.#writes.expiry(options.ttl)
      const lease = leaseOf(options)
      const change = putChange(defaultKeyspace, toBytes(key, 'a key'), toBytes(value, 'a value'), { expiresAt, lease })
      return this.#writes.commit([change], options, expectedRevision(options))
    } catch (error) {
      return Promise.reject(error)
    }
  }

  async delete(key: Bytes, options: DeleteOptions = {}): Promise<boolean> {
    this.assertReadable()
    checkKnownOptions(options, writeOptionNames.delete, 'delete')
    return this.#writes.remove(deleteChange(defaultKeyspace, toBytes(key, 'a key')), options)
  }

  batch(): BatchBuilder {
    this.assertReadable()
    return new StoreBatch(this.#writes)
  }

  keyspace<Key, Value, IndexName extends string = never>(
    name: string,
    options?: Partial<KeyspaceDefinition<Key, Value, IndexName>>,
  ): TypedKeyspace<Key, Value, IndexName> {
    return new StoreKeyspace(this.#writes.keyspaces, this, name, withCodecs(options))
  }

  get mayHoldCollections(): boolean {
    return this.#writes.mayHoldCollections
  }

  get leases(): Leases {
    // Only the writing process knows how much time a lease has left.
    if (this.engine.capabilities.follows === true) {
      throw engineErrors.read_only({ path: this.path, reason: 'only the writer can use leases' })
    }
    return this.#writes.leases
  }

  transact<Result>(run: (tx: Transaction) => Result | PromiseLike<Result>, options?: TransactOptions): Promise<Result> {
    return this.#writes.transactions.transact(run, options)
  }

  // ---- snapshots and history

  get publishedRevision(): number {
    return this.engine.publishedRevision
  }

  snapshot(options: SnapshotOptions = {}): Snapshot {
    this.assertReadable()
    checkKnownOptions(options, snapshotOptions, 'snapshot')
    const pin = this.#history.pin(this.#revisionOf(options), 'snapshot', options.name)
    const nowMs = options.at === undefined && options.revision === undefined ? this.now() : undefined
    try {
      return new StoreSnapshot(this.engine, pin, this.meter, () => this.assertReadable(), nowMs)
    } catch (error) {
      pin.release()
      throw error
    }
  }

  /** Resolves the `revision` and `at` options to a revision. */
  #revisionOf({ revision, at = revision }: SnapshotOptions): number {
    if (at === undefined) return this.engine.publishedRevision
    if (revision !== undefined && at !== revision) {
      throw storeErrors.bad_argument({
        name: 'the snapshot',
        expected: 'selected by either revision or at',
        found: 'both',
      })
    }
    if (isDate(at) && !Number.isNaN(at.getTime())) return this.#history.revisionAt(at.getTime())
    if (typeof at === 'number' && Number.isInteger(at) && at >= 0) return at
    const name = revision === undefined ? 'at' : 'revision'
    throw storeErrors.bad_argument({ name, expected: 'a non-negative integer or a Date', found: String(at) })
  }

  override get(key: Bytes, options?: ReadOptions): Uint8Array | undefined {
    if (options !== undefined) checkOptionNames(options, ['at'], 'get')
    if (options?.at === undefined) return super.get(key)
    const snapshot = this.snapshot({ at: options.at, name: 'get' })
    try {
      return snapshot.get(key)
    } finally {
      snapshot.close()
    }
  }

  watch(options: WatchOptions & { readonly progress: number }): Watch
  watch(options?: Omit<WatchOptions, 'progress'>): Watch<WatchChange>
  watch(options: WatchOptions = {}): Watch {
    checkOptionNames(options, watchOptions, 'watch')
    checkOptionNames(options?.range, optionNames.bounds, 'the range of a watch')
    return new StoreWatch((ready) => this.watcher(defaultKeyspace, options, ready))
  }

  watcher(keyspace: Keyspace, options: WatchOptions, ready: () => void): Watcher {
    this.assertReadable()
    checkOptions(options)
    return this.#watches.watch(keyspace, options, ready)
  }

  async flush(): Promise<void> {
    this.assertReadable()
    this.#writes.queue.drain()
    await (this.role === 'follower' ? this.engine.sync() : this.#writes.settle({ durability: 'always' }))
  }

  async compactTo(revision: number): Promise<void> {
    this.assertReadable()
    if (!Number.isInteger(revision) || revision < 0) {
      const expected = 'a non-negative integer'
      throw storeErrors.bad_argument({ name: 'revision', expected, found: String(revision) })
    }
    const newest = this.engine.publishedRevision
    if (revision > newest) throw engineErrors.not_yet({ asked: revision, newest })
    if (revision <= this.#history.oldestRevision) return
    this.#writes.queue.drain()
    this.#writes.appendHousekeeping([this.#history.compactChange(revision)])
    await this.#writes.settle()
    await this.#history.compactTo(revision)
  }

  async compact(options?: CompactOptions): Promise<number> {
    this.assertReadable()
    this.#writes.queue.drain()
    checkOptionNames(options, ['keepHistory'], 'compact')
    if (options?.keepHistory !== true) await this.#history.dropUnpinned()
    // The store may have been closed meanwhile.
    this.assertReadable()
    return this.#compactor.compactAll()
  }

  get health(): Health {
    const { failure } = this.#committer
    if (failure !== undefined) return { status: 'failed', reason: failure.message }
    return this.engine.health ?? { status: 'ok', reason: '' }
  }

  stats(): StoreStats {
    this.assertReadable()
    const stats = this.engine.stats()
    return {
      ...stats,
      // A restored store has as many keys as its original.
      keysLive: stats.keysLive - this.#history.startCount,
      path: this.path,
      backend: this.engine.name,
      durability: this.#config.durability as Durability,
      snapshotsOpen: this.#history.snapshotsOpen,
      longestReadMs: this.meter.longestMs,
      longestSyncMs: this.#committer.longestInlineMs,
      watchesOpen: this.#watches.watchersOpen,
      leasesHeld: this.#writes.leases.size,
      oldestRevision: this.#history.oldestRevision,
      historyRevisionsYielded: this.#space.revisionsYielded,
      clockSkewMs: this.#writes.clock.skewMs,
      pins: this.#history.pins(),
      transactionsOpen: this.#writes.transactions.open,
      transactionConflicts: this.#writes.transactions.conflicts,
      writesWaiting: this.#gate.waiting,
      keysExpired: this.#writes.keysExpired,
      syncs: Number(stats.details.syncs ?? 0),
      compactionFailure: (this.#compactor.failure ?? this.#space.failure)?.message ?? '',
      writeFailure: this.health.status === 'failed' ? this.health.reason : '',
      ...(this.#writes.evictor === undefined ? {} : { cache: this.#writes.evictor.stats() }),
    }
  }

  async verify(progress?: (bytesDone: number, bytesTotal: number) => void): ReturnType<Store['verify']> {
    this.assertReadable()
    try {
      const { unchecked = [], ...files } = await this.#compactor.hurry(() => this.engine.verify(progress))
      const tiers = (await this.engine.tiering?.verify?.()) ?? { faults: [], unchecked: [] }
      return { ...files, faults: [...files.faults, ...tiers.faults], unchecked: [...unchecked, ...tiers.unchecked] }
    } catch (error) {
      // Closing the store aborts verification with an engine error. Report `store.closed` instead.
      this.assertReadable()
      throw error
    }
  }

  observeSyncs(observe: (ms: number) => void): void {
    this.engine.observeSyncs?.(observe)
  }

  /** See `Engine.warmUp`. A server calls it before it takes requests. */
  warmUp(): void {
    this.engine.warmUp?.()
  }

  async holdFiles(): Promise<FilesHold> {
    this.assertReadable()
    this.#writes.queue.drain()
    const { engine } = this
    if (engine.holdFiles === undefined) {
      const what = engine.capabilities.follows ? 'be backed up with readOnly; use its writer' : 'be copied by files'
      throw engineErrors.not_supported({ engine: engine.name, what })
    }
    const histories = readAllHistories(engine, published)
    const { appendedPosition } = engine
    const wallTime = this.#writes.now() - this.#writes.clock.skewMs
    const hold = await engine.holdFiles()
    const isSoleWriter = engine.replication === undefined && !engine.capabilities.follows
    const isCurrent = isSoleWriter && hold.position >= appendedPosition
    const readCold = engine.tiering?.readObject?.bind(engine.tiering)
    const isIdle = (): boolean => isCurrent && engine.appendedRevision === hold.revision
    return Object.assign(hold, { histories, readCold, isIdle, currentAt: isCurrent ? wallTime : undefined })
  }

  close(): Promise<void> {
    this.#closing ??= this.#close()
    return this.#closing
  }

  async #close(): Promise<void> {
    this.#writes.queue.drain()
    if (this.#gate.isLocal) this.#writes.saveTimes()
    else this.follow()
    this.#writes.stop()
    this.#history.stop()
    this.#writes.keyspaces.stop()
    this.#compactor.stop()
    this.#space.stop()
    try {
      if (this.#committer.waiting > 0) await this.#committer.flush()
    } finally {
      this.#watches.end(undefined)
      this.#committer.stop()
      this.#memory?.release()
      await this.engine.close()
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }

  protected now(): number {
    return this.#writes.now()
  }

  protected holdForRange(live: State): State {
    return this.#history.ranges.hold(live)
  }

  protected assertReadable(): void {
    if (this.#closing !== undefined) throw storeErrors.closed({ path: this.path })
  }
}

/** Validates cache settings and converts them to a store configuration. Throws `config.invalid`. */
function cacheConfig({ bytesMax, policy, keys }: CacheSettings): StoreConfig {
  return storeConfig.parse({ cacheBytesMax: bytesMax, cachePolicy: policy, cacheKeys: keys })
}
