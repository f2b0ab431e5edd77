/**
 * Tiering of one store: decides what moves and when. ownership.ts decides what is deleted. Design: docs/decisions/tiering.md
 *
 * Invariant: passes run one at a time, so an object is never considered for deletion while it is being written.
 */

import { assert, hasCode, hour, Mutex, messageOf, minute, OrbitError, second } from '@orbitkv/base'
import {
  type ColdPointer,
  type Cutoff,
  type Engine,
  type EngineTiers,
  engineErrors,
  type Fault,
  type Pause,
  type RecordView,
  releaseMarkName,
  type Tiering,
  unlessCorrupt,
} from '@orbitkv/engine'
import { entriesOf } from '@orbitkv/log/layout'
import type { OpenObjectsOptions } from '@orbitkv/objects'
import type { Timer } from '@orbitkv/runtime'
import { keepAliveUntil, UpkeepJob } from '@orbitkv/runtime'
import {
  addSample,
  applyCopyMarks,
  type Catalog,
  type ColdObject,
  cutoffAt,
  isCopied,
  newCatalog,
  objectsOf,
  randomId,
  readCatalog,
  readMark,
  tierFaults,
} from './catalog.ts'
import { ColdCache } from './cold-cache.ts'
import { ColdStorage, objectKey } from './cold-storage.ts'
import type { TieringConfig } from './config.ts'
import { tierErrors } from './errors.ts'
import { ObjectWriter } from './object-writer.ts'
import { Ownership, type Retention, renewMs } from './ownership.ts'
import { hasRestoredObjects, restoredColdPath, uploadRestoredObjects } from './restored.ts'
import { statusOf, type TierStatus } from './status.ts'
import { type ColdKey, type ColdLoss, findColdLosses } from './verify.ts'
import { isBehindWarm, WarmTier, writeWarmCount } from './warm.ts'

/** Passes per age threshold. Data moves late by at most one interval between them. */
const passesPerThreshold = 24
/** The maximum number of attempts to move files to the warm tier while compaction keeps replacing them. */
const warmRoundsMax = 4

type Work = 'move' | 'release' | 'claim' | 'renew' | 'repair'

export type Tier = 'hot' | 'warm' | 'cold'

export interface TieringOptions extends OpenObjectsOptions {
  readonly path: string
  /** Identifies the directory. It changes in a copy, but not on a rename. */
  readonly directoryId: string
  readonly config: TieringConfig
  /** A read-only store fetches cold values but moves nothing. */
  readonly isReadOnly: boolean
  /** Must return false for values that are read by code that cannot wait for a fetch. */
  readonly mayGoCold: (record: RecordView) => boolean
  /** Deletes keys through the store, durably. Needed by `repair`. */
  readonly deleteKeys?: (keys: readonly ColdKey[]) => Promise<void>
}

export interface TierRepair {
  /** The damaged files that were rebuilt. */
  readonly rebuilt: readonly string[]
  readonly losses: readonly ColdLoss[]
}

export interface StoreTiers {
  /** Reports how much data each tier holds. */
  status(): TierStatus
  /** Moves all eligible data to a tier, regardless of age. Without a tier, moves data by the age thresholds. */
  move(to?: Tier): Promise<TierStatus>
  /**
   * Declares that backups made before this time are no longer needed, nor are copies of the store (or its original) that
   * have not run since. Deletes the objects that only they needed.
   */
  release(before: Date): Promise<TierStatus>
  /** Publishes which objects this store needs to the others that share the bucket. Runs automatically soon after opening. */
  claim(): Promise<TierStatus>
  /**
   * Rebuilds corrupt tiering files, and lists the keys whose cold values are lost. `deleteKeys` deletes those keys, except
   * for elements of collections. It fails with `tier.no_trace` if the cold target has nothing of this store, unless
   * `bucketLost` confirms that the bucket is gone.
   */
  repair(options?: { readonly deleteKeys?: boolean; readonly bucketLost?: boolean }): Promise<TierRepair>
  /** For servers: lets later passes delete the objects that only expired backups and removed replicas needed. */
  retain(retention: Retention): void
}

/** Fails with `tier.not_supported`, `objects.bad_target` or a missing package. The object store need not be reachable. */
export async function attachTiering(engine: Engine, options: TieringOptions): Promise<StoreTiers> {
  const { path, disk, config } = options
  if (disk.kind === 'memory' || (engine.tiers === undefined && !options.isReadOnly)) {
    throw tierErrors.not_supported({ path, reason: 'they need the mmap or lsm_tree backend' })
  }
  if (config.warmDirectory !== '' && disk.link === undefined) {
    throw tierErrors.not_supported({ path, reason: 'the warm tier needs symbolic links' })
  }
  const tiering = new StoreTiering(engine, options)
  await tiering.start()
  engine.tiering = tiering
  return tiering
}

class StoreTiering implements Tiering, StoreTiers {
  readonly #engine: Engine
  readonly #options: TieringOptions
  readonly #stopping = new AbortController()
  readonly #storage: ColdStorage
  readonly #cache: ColdCache
  /** Undefined until the first pass, and while the catalog is damaged. */
  #ownership: Ownership | undefined
  #retention: Retention | undefined
  /** The status after the last pass. */
  #status: TierStatus | undefined
  readonly #passes = new Mutex()
  #passCount = 0
  /** The last error of each kind of work, until it next succeeds. */
  readonly #failures = new Map<Work, string>()
  #failureCount = 0
  #passTimer: Timer | undefined
  #claimTimer: Timer | undefined
  #renewal: Promise<void> | undefined
  #isCatchingUp = false

  constructor(engine: Engine, options: TieringOptions) {
    this.#engine = engine
    this.#options = options
    const { disk, path, config, isReadOnly } = options
    const readsRestored = (config.coldTarget === '' || isReadOnly) && hasRestoredObjects(disk, path)
    this.#storage = new ColdStorage(
      readsRestored ? restoredColdPath(path) : config.coldTarget,
      options,
      this.#stopping.signal,
    )
    this.#cache = new ColdCache(this.#storage, options.clock, options.config.coldCacheBytes)
  }

  async start(): Promise<void> {
    const { disk, path, config, isReadOnly } = this.#options
    if (config.coldTarget !== '') await this.#storage.open()
    if (config.coldTarget !== '' && !isReadOnly && hasRestoredObjects(disk, path))
      await uploadRestoredObjects(path, this.#storage, this.#options)
    // Reads need no catalog. Passes and `verify` report its damage.
    this.#ownership = unlessCorrupt(() => this.#load())
    // A failing warm disk must not keep the store closed. The next pass reports it.
    if (this.#ownership !== undefined && !isReadOnly) await this.#usedWarmDirectory(this.#ownership).catch(() => {})
    this.status()
    if (config.enabled && !isReadOnly) this.#schedule(minute)
    if (config.coldTarget !== '' && !isReadOnly) this.#scheduleClaim(second)
  }

  read(pointer: ColdPointer): Uint8Array {
    return this.#cache.read(pointer)
  }

  fetch(pointer: ColdPointer): Promise<Uint8Array> {
    return this.#cache.fetch(pointer)
  }

  async readObject(object: string, signal: AbortSignal): Promise<Uint8Array> {
    return (await this.#storage.open()).get(objectKey(object), { signal })
  }

  stats(): Record<string, string | number> {
    const { warmBytes = 0, coldBytes = 0 } = this.#status ?? {}
    const failures = { tierFailure: [...new Set(this.#failures.values())].join('; '), tierFailures: this.#failureCount }
    return { tierWarmBytes: warmBytes, tierColdBytes: coldBytes, ...failures, ...this.#cache.counters }
  }

  async stop(): Promise<void> {
    this.#passTimer?.cancel()
    this.#claimTimer?.cancel()
    this.#stopping.abort(engineErrors.closed({ path: this.#options.path }))
    await this.#renewal
    await this.#passes.idle()
    await this.#storage.close()
  }

  status(): TierStatus {
    this.#status = statusOf(this.#options.disk, this.#options.path, this.#ownership?.catalog)
    return this.#status
  }

  move(to?: Tier): Promise<TierStatus> {
    const { config } = this.#options
    const pause = this.#newPause('awaited')
    return this.#pass('move', async (ownership) => {
      const everything = { time: Number.POSITIVE_INFINITY, revision: this.#engine.publishedRevision }
      if (to === undefined) return this.#moveByAge(ownership, true, pause)
      if (to === 'warm') return this.#moveToWarm(ownership, everything, pause)
      if (to === 'cold') await this.#offload(ownership, everything, pause)
      else if (to === 'hot') {
        await this.#tiers.recall(this, pause)
        await this.#warm.moveAllBack(pause)
      } else throw tierErrors.bad_tier({ tier: String(to) })
      if (config.coldTarget !== '') await this.#collect(ownership, pause)
    })
  }

  release(before: Date): Promise<TierStatus> {
    return this.#pass('release', async (ownership) => {
      const { catalog } = ownership
      // Copies that are made from now on are not affected.
      const time = Math.min(before.getTime(), this.#options.clock.now() + 1)
      if (time > catalog.releasedBefore) catalog.releasedBefore = time
      await this.#collect(ownership, this.#newPause('awaited'))
    })
  }

  claim(): Promise<TierStatus> {
    return this.#claim(this.#newPause('awaited'))
  }

  retain(retention: Retention): void {
    this.#retention = retention
    if (this.#ownership !== undefined) this.#recordReplica(this.#ownership.catalog)
  }

  async verify(): Promise<{ faults: Fault[]; unchecked: string[] }> {
    const faults = tierFaults(this.#options.disk, this.#options.path)
    try {
      for (const { object, offset, problem, keys } of await this.#findLosses()) {
        const remedy = 'restore the object from a copy, or run `orbit tier repair`'
        faults.push({
          file: objectKey(object),
          offset,
          problem: `${problem} (keys affected: ${keys.length}); ${remedy}`,
        })
      }
      return { faults, unchecked: [] }
    } catch (error) {
      this.#stopping.signal.throwIfAborted()
      if (!(error instanceof OrbitError)) throw error
      return { faults, unchecked: [`cold values: ${error.message}`] }
    }
  }

  async repair({ deleteKeys = false, bucketLost = false } = {}): Promise<TierRepair> {
    const { disk, path, clock } = this.#options
    this.#assertWritable()
    const rebuilt = tierFaults(disk, path).map(({ file }) => file)
    for (const file of rebuilt) disk.remove(file)
    let losses: ColdLoss[] = []
    await this.#pass('repair', async (ownership) => {
      const known = (): Map<string, ColdObject> => new Map(objectsOf(ownership.catalog))
      try {
        if (this.#options.config.coldTarget !== '')
          await ownership.claim(() => this.#tiers.referencedObjects(this.#newPause('awaited')))
      } finally {
        // A lost marker may have protected any object, so protect them all now: the next repair cannot tell.
        if (rebuilt.length > 0) for (const object of known().values()) object.keptAt = clock.now()
        await ownership.save()
      }
      losses = await this.#findLosses()
      if (!deleteKeys || losses.length === 0) return
      if (!bucketLost && (await ownership.isStranger()))
        throw tierErrors.no_trace({ path, where: (await this.#storage.open()).where })
      assert(this.#options.deleteKeys !== undefined, 'a writable store can delete keys')
      await this.#options.deleteKeys(losses.flatMap(({ keys }) => keys))
      for (const [id, object] of known()) if (losses.some((loss) => loss.object === id)) object.isDamaged = true
      await ownership.save()
    })
    return { rebuilt, losses }
  }

  #findLosses(): Promise<ColdLoss[]> {
    return findColdLosses(this.#engine, this.#storage, this.#newPause('awaited'))
  }

  #load(): Ownership | undefined {
    const { disk, path, directoryId } = this.#options
    const catalog = readCatalog(disk, path)
    if (catalog === undefined) return undefined
    const ownership = new Ownership(catalog, this.#storage, this.#options)
    if (isCopied(catalog, directoryId)) ownership.becomeCopy()
    catalog.directoryId = directoryId
    return ownership
  }

  /** The store's directory in the warm tier, with its count raised. A snapshot that is behind gets a new one. */
  async #ownWarmDirectory(ownership: Ownership): Promise<string> {
    const { disk, config } = this.#options
    const { catalog } = ownership
    if (isBehindWarm(disk, `${config.warmDirectory}/${catalog.owner}`, catalog)) ownership.becomeCopy()
    const directory = `${config.warmDirectory}/${catalog.owner}`
    catalog.warmCount = (catalog.warmCount ?? 0) + 1
    await ownership.save()
    await writeWarmCount(disk, directory, catalog.warmCount).catch((error: unknown) => {
      // A sweep is what frees a full disk.
      if (!hasCode(error, 'disk.full')) throw error
    })
    return directory
  }

  /** Like `#ownWarmDirectory`, if the store has files there. */
  async #usedWarmDirectory(ownership: Ownership): Promise<string | undefined> {
    const { disk, config } = this.#options
    const isUsed =
      config.warmDirectory !== '' && entriesOf(disk, `${config.warmDirectory}/${ownership.catalog.owner}`).length > 0
    return isUsed ? this.#ownWarmDirectory(ownership) : undefined
  }

  #recordReplica(catalog: Catalog): void {
    const replica = this.#retention?.replica
    if (replica !== undefined) catalog.replica = { shard: replica.shard, node: replica.node }
  }

  /** Used only by passes, which a read-only store never runs. */
  get #tiers(): EngineTiers {
    assert(this.#engine.tiers !== undefined, 'a writable engine was checked for tiers')
    return this.#engine.tiers
  }

  get #warm(): WarmTier {
    return new WarmTier(this.#options.disk, this.#options.path, this.#tiers)
  }

  #schedule(delayMs: number): void {
    const { clock, config } = this.#options
    this.#passTimer = clock.after(delayMs, () => {
      const thresholdMs = Math.min(config.warmAfterMs, config.coldAfterMs)
      const again = (): void => {
        if (!this.#stopping.signal.aborted) this.#schedule(Math.min(hour, thresholdMs / passesPerThreshold))
      }
      this.#pass('move', (ownership) => this.#moveByAge(ownership, false, this.#newPause('background'))).then(
        again,
        again,
      )
    })
  }

  /** Claims are renewed even if automatic tiering is off, and during a long pass. */
  #scheduleClaim(delayMs: number): void {
    this.#claimTimer = this.#options.clock.after(delayMs, () => {
      const again = (): void => {
        if (!this.#stopping.signal.aborted) this.#scheduleClaim(renewMs)
      }
      this.#renewal = this.#recording('renew', async () => {
        this.#catchUp()
        await this.#ownership?.renew()
      }).then(again, again)
    })
  }

  /** Starts the first scan for pointers, or a release that another process has requested. */
  #catchUp(): void {
    const { disk, path } = this.#options
    if (this.#isCatchingUp) return
    const catalog = this.#ownership?.catalog
    const requested = readMark(disk, path, releaseMarkName) ?? 0
    const isReleaseDue = requested > (catalog?.releasedBefore ?? 0) || this.#failures.has('release')
    if (!isReleaseDue && (catalog?.isScanned === true || this.#engine.publishedRevision === 0)) return
    this.#isCatchingUp = true
    const end = (): void => {
      this.#isCatchingUp = false
    }
    const pass = isReleaseDue ? this.release(new Date(requested)) : this.#claim(this.#newPause('background'))
    pass.then(end, end)
  }

  #claim(pause: Pause): Promise<TierStatus> {
    return this.#pass('claim', (ownership) => ownership.claim(() => this.#tiers.referencedObjects(pause)))
  }

  #pass(work: Work, run: (ownership: Ownership) => Promise<void>): Promise<TierStatus> {
    const { disk, path, clock } = this.#options
    const pass = async (): Promise<TierStatus> => {
      this.#assertWritable()
      this.#ownership ??= this.#load() ?? new Ownership(newCatalog(this.#randomId()), this.#storage, this.#options)
      const { catalog } = this.#ownership
      catalog.directoryId = this.#options.directoryId
      this.#recordReplica(catalog)
      addSample(catalog, { time: clock.now(), revision: this.#engine.publishedRevision })
      applyCopyMarks(disk, path, catalog)
      await this.#ownership.save()
      await run(this.#ownership)
      const warmDirectory = await this.#usedWarmDirectory(this.#ownership)
      if (warmDirectory !== undefined) await this.#warm.sweep(warmDirectory)
      if (catalog.isScanned) this.#failures.delete('claim')
      return this.status()
    }
    const isQueued = this.#passCount++ > 0
    const result = this.#passes.run(() => this.#recording(work, pass).finally(() => this.#passCount--))
    return isQueued ? keepAliveUntil(clock, result) : result
  }

  async #recording<Result>(work: Work, run: () => Promise<Result>): Promise<Result> {
    try {
      const result = await run()
      this.#failures.delete(work)
      return result
    } catch (error) {
      this.#failures.set(work, messageOf(error))
      this.#failureCount++
      throw error
    }
  }

  #assertWritable(): void {
    const { path, isReadOnly } = this.#options
    this.#stopping.signal.throwIfAborted()
    if (isReadOnly) throw engineErrors.read_only({ path, reason: 'it was opened with readOnly' })
  }

  async #moveByAge(ownership: Ownership, isRequested: boolean, pause: Pause): Promise<void> {
    const { clock, config } = this.#options
    const { catalog } = ownership
    const now = clock.now()
    // Finding values to offload reads much of the store, so it runs less often.
    const isColdDue = isRequested || Math.abs(now - catalog.coldPassTime) >= config.coldAfterMs / passesPerThreshold
    try {
      if (config.coldTarget === '' || !isColdDue) return
      await this.#offload(ownership, cutoffAt(catalog, now - config.coldAfterMs), pause)
      await this.#collect(ownership, pause)
      catalog.coldPassTime = now
      await ownership.save()
    } finally {
      // The warm tier does not depend on the object store.
      if (config.warmDirectory !== '')
        await this.#moveToWarm(ownership, cutoffAt(catalog, now - config.warmAfterMs), pause)
    }
  }

  async #moveToWarm(ownership: Ownership, cutoff: Cutoff, pause: Pause): Promise<void> {
    const { disk } = this.#options
    const { warmDirectory } = this.#options.config
    if (warmDirectory === '') {
      throw tierErrors.not_configured({ tier: 'warm', setting: 'warmDirectory (data_tiering.warm_directory)' })
    }
    this.#stopping.signal.throwIfAborted()
    for (let round = 0; round < warmRoundsMax; round++) {
      const files = await this.#tiers.filesUpTo(cutoff, pause)
      if (files.length === 0) return
      const directory = await this.#ownWarmDirectory(ownership)
      for (const { path } of files) await this.#warm.moveOut(path, directory, pause)
      if (files.every(({ path }) => disk.exists(path))) return
    }
  }

  async #offload(ownership: Ownership, cutoff: Cutoff, pause: Pause): Promise<void> {
    const { mayGoCold } = this.#options
    if (cutoff.revision === 0) return
    // Uploads block compaction, so do not start if the object store is down.
    await ownership.checkBucket(() => this.#tiers.referencedObjects(pause))
    const upload = (object: string, body: Uint8Array): Promise<void> => ownership.upload(object, body)
    await this.#tiers.offload(cutoff, new ObjectWriter({ mayGoCold, newId: () => this.#randomId(), upload }), pause)
  }

  #collect(ownership: Ownership, pause: Pause): Promise<void> {
    return ownership.collect(() => this.#tiers.referencedObjects(pause), this.#retention)
  }

  #newPause(kind: 'awaited' | 'background'): Pause {
    const { clock } = this.#options
    const { signal } = this.#stopping
    const upkeep = kind === 'awaited' ? UpkeepJob.urgent(clock) : new UpkeepJob(clock, { signal, atExit: 'finish' })
    return async () => {
      await upkeep.rest()
      signal.throwIfAborted()
    }
  }

  #randomId(): string {
    return randomId(this.#options.randomUint32)
  }
}
