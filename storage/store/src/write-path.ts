/**
 * The write path. It validates a write, adds the changes that expiry, leases and indexes require, and appends the batch
 * to the log. It then acknowledges the write, with a delay if background work has fallen behind.
 *
 * Writes of users, servers and the store's own timers all end in `#appendBatch`. A refused write changes nothing. The
 * in-memory state that is derived from the log lives here too, and is rebuilt when the store becomes leader.
 */

import { hasCode, OrbitError } from '@orbitkv/base'
import {
  type Change,
  type Engine,
  engineErrors,
  gather,
  Loads,
  latest,
  load,
  type RecordView,
  userKeyBytesMax,
} from '@orbitkv/engine'
import type { RandomUint32, Timer } from '@orbitkv/runtime'
import type { Cache } from './cache/cache.ts'
import { Evictor } from './cache/evictor.ts'
import { ClockSkew } from './clock-skew.ts'
import type { CommitGate } from './commit-gate.ts'
import type { Committer, Done } from './committer.ts'
import type { Compactor } from './compactor.ts'
import type { StoreConfig } from './config.ts'
import { DeadlineShift } from './deadline-shift.ts'
import { storeErrors } from './errors.ts'
import { type Expired, Expirer } from './expirer.ts'
import { ExpiryIndex } from './expiry-index.ts'
import type { History } from './history.ts'
import { keepsLifetime, withKeptLifetimes } from './kept-expiry.ts'
import { Keyspaces } from './keyspaces/keyspaces.ts'
import { shown } from './keyspaces/schema.ts'
import { defaultKeyspace, isCollectionKeyspace, leasedKeyspace } from './keyspaces.ts'
import { StoreLeases } from './leases/leases.ts'
import type { ReadMeter } from './read-meter.ts'
import type { AckLevel } from './replication/types.ts'
import type { SpaceGuard } from './space-guard.ts'
import type { SteadyClock } from './steady-clock.ts'
import { conflictAt, expectedRevision } from './transactions/condition.ts'
import { Transactions } from './transactions/transactions.ts'
import type { DeleteOptions, Durability, WriteOptions } from './types.ts'
import { Uncommitted } from './uncommitted.ts'
import type { WatchHub } from './watch/hub.ts'
import { type Write, WriteQueue } from './write-queue.ts'

const durabilities: readonly Durability[] = ['always', 'interval', 'none']
/** The longest time to live. Anything above a hundred years is assumed to be a mistake. */
const ttlMsMax = 100 * 365 * 86_400_000
/** The approximate log overhead of one record. */
const recordOverheadBytes = 64
const expiriesPerResetStep = 500
const settleDelayMs = 20

/** Whether changes may be merged into the previous batch: never (`alone`), or as `Log.extend` or `Log.join` allows. */
export type Joining = 'alone' | 'extend' | 'join'

export interface WritePathOptions {
  readonly engine: Engine
  readonly clock: SteadyClock
  readonly config: StoreConfig
  readonly meter: ReadMeter
  readonly randomUint32: RandomUint32
  readonly gate: CommitGate
  readonly committer: Committer
  readonly compactor: Compactor
  readonly history: History
  readonly space: SpaceGuard
  readonly watches: WatchHub
  readonly assertOpen: () => void
  readonly deferUnsyncedWrites?: boolean
  readonly unsoundTransactions?: 'keys' | 'ranges' | undefined
}

export class WritePath {
  readonly engine: Engine
  readonly clock: SteadyClock
  readonly meter: ReadMeter
  readonly randomUint32: RandomUint32
  readonly gate: CommitGate
  readonly history: History
  readonly assertOpen: () => void
  readonly leases: StoreLeases
  readonly keyspaces: Keyspaces
  readonly transactions: Transactions
  readonly expirer: Expirer
  readonly uncommitted: Uncommitted
  readonly queue: WriteQueue
  /** `cache` and `evictor` are set only in cache mode, and only on a leader. */
  cache: Cache | undefined
  evictor: Evictor | undefined
  keysExpired = 0
  lastRefusal: OrbitError | undefined
  readonly #options: WritePathOptions
  readonly #expiries: ExpiryIndex
  readonly #skew: ClockSkew
  readonly #shift: DeadlineShift
  #hasCollections: boolean
  #settleTimer: Timer | undefined
  /** Set when the current batch is closed, so that the next write takes a new revision. */
  #isBatchOver = false

  constructor(options: WritePathOptions) {
    this.#options = options
    this.engine = options.engine
    this.clock = options.clock
    this.meter = options.meter
    this.randomUint32 = options.randomUint32
    this.gate = options.gate
    this.history = options.history
    this.assertOpen = options.assertOpen
    this.queue = new WriteQueue(this.engine, (changes) => this.load(changes))
    this.uncommitted = new Uncommitted(this.engine)
    this.#hasCollections = this.#findCollections()
    this.#skew = new ClockSkew(this.engine, this.clock)
    this.#expiries = new ExpiryIndex(this.engine)
    this.#shift = new DeadlineShift(this, this.#expiries, (changes, isLast) => this.#appendShifted(changes, isLast))
    this.keyspaces = new Keyspaces(this)
    this.leases = new StoreLeases(this)
    this.transactions = new Transactions(this, options.unsoundTransactions)
    this.expirer = new Expirer(this.#expiries, this.clock, (limit) => this.#expire(limit))
  }

  /** Loads the state that a leader keeps in memory, and starts the timers for key expiry and leases. */
  start(): void {
    if (this.engine.replication !== undefined) this.clock.reset()
    // A new leader does not know which keys its uncommitted batches changed, so all reads must wait for those to
    // commit.
    this.uncommitted.holdReads()
    this.#hasCollections ||= this.#findCollections()
    this.#expiries.reload()
    this.keyspaces.reload()
    this.leases.start()
    this.expirer.start()
    this.#shift.resume()
  }

  /** Stops the background writers: lease timers, expiry and eviction. */
  stop(): void {
    this.leases.stop()
    this.expirer.stop()
    this.#settleTimer?.cancel()
    this.#settleTimer = undefined
    this.evictor?.stop()
  }

  /** Before closing, records the lease times and clock skew that the next open needs. */
  saveTimes(): void {
    this.leases.saveTimeLeft()
    this.#saveSkew()
  }

  #saveSkew(): void {
    try {
      this.#skew.save((change) => this.appendHousekeeping([change]), this.history)
    } catch (error) {
      // A full or read-only store cannot record the skew. Keys may then expire late, but never early.
      if (!(error instanceof OrbitError)) throw error
    }
  }

  get mayHoldCollections(): boolean {
    return this.#hasCollections || (this.gate.role === 'follower' && this.#findCollections())
  }

  useCache(cache: Cache | undefined): void {
    this.evictor?.stop()
    this.cache = cache
    this.evictor = cache && this.#newEvictor(cache)
  }

  // ---- arguments

  /** The store's time. It is never before the newest batch, which another node's clock may have timestamped. */
  now(): number {
    // Only a leader sets the time. A follower must not keep a wrong reading after its clock is corrected.
    if (this.gate.role === 'follower') this.clock.reset()
    return this.clock.notBefore(this.engine.appendedTime)
  }

  /** Converts a time to live into an expiry time, or 0 for none. */
  expiry(ttl: number | undefined): number {
    if (ttl === undefined) return 0
    if (!Number.isInteger(ttl) || ttl < 1 || ttl > ttlMsMax) throw storeErrors.bad_ttl({ value: ttl, max: ttlMsMax })
    return this.now() + ttl
  }

  durabilityOf({ durability }: WriteOptions): Durability {
    if (durability === undefined) return this.#options.config.durability
    if (durabilities.includes(durability)) return durability
    const expected = durabilities.join(' or ')
    throw storeErrors.bad_argument({ name: 'durability', expected, found: String(durability) })
  }

  assertWritable(): void {
    this.assertOpen()
    this.transactions.assertOutside()
    this.gate.assertLeader()
  }

  // ---- appending

  /**
   * Writes a batch, and resolves to its revision once it has committed. The caller may reuse its buffers once
   * this returns. If `expected` is given, the first change's key must be at that revision. Not
   * declared `async`, because the extra promises would be a significant part of a put's cost.
   */
  commit(changes: readonly Change[], options: WriteOptions, expected?: number): Promise<number> {
    this.assertOpen()
    const durability = this.durabilityOf(options)
    if (this.queue.isNeeded || this.keyspaces.hasRebuilds) return this.#commitInTurn(changes, durability, expected)
    return this.#commit(changes, durability, expected)
  }

  #commit(changes: readonly Change[], durability: Durability, expected: number | undefined): Promise<number> {
    if (expected !== undefined) {
      const conflict = conflictAt(this.engine, changes[0], expected, this.now())
      // The write that caused the conflict may still be rolled back, so report the conflict only after it commits.
      if (conflict !== undefined) return this.settle({ durability }).then(() => Promise.reject(conflict))
    }
    if (changes.length === 0) return Promise.resolve(this.engine.publishedRevision)
    const revision = this.append(this.#resolved(changes))
    return new Promise((resolve, reject) => {
      this.settleWrite(durability, (error) => (error === undefined ? resolve(revision) : reject(error)))
    })
  }

  /** Gives each put with `keepExpiry` the expiry and lease of the record that it replaces now. */
  #resolved(changes: readonly Change[]): readonly Change[] {
    return changes.some(keepsLifetime) ? withKeptLifetimes(changes, this.#liveRecordOf) : changes
  }

  readonly #liveRecordOf = ({ keyspace, key, keyStart, keyEnd }: Change): RecordView | undefined => {
    const record = this.engine.get(keyspace, key, keyStart, keyEnd, latest)
    return record !== undefined && (record.expiresAt === 0 || record.expiresAt > this.now()) ? record : undefined
  }

  #commitInTurn(changes: readonly Change[], durability: Durability, expected: number | undefined): Promise<number> {
    return this.inTurn(changes, durability, (own) => this.#commit(own, durability, expected))
  }

  /** Runs a user's write after those called before it, once the records that it reads are in memory. */
  inTurn<Result>(changes: readonly Change[], durability: Durability, write: Write<Result>): Promise<Result> {
    // A write from inside a synchronous transaction must fail, not wait.
    if (this.transactions.runsAlone) return write(changes)
    if (durability === 'always' || this.#options.deferUnsyncedWrites)
      return this.queue.run(changes, write, this.keyspaces.awaitRebuilds(changes))
    // A write that needs no sync is visible after one microtask, and a program that does not await it relies on that.
    this.queue.drain()
    return write(changes)
  }

  /** Loads or builds what appending the changes would read. Returns undefined if that is in memory. Never rejects. */
  load(changes: readonly Change[]): Promise<void> | undefined {
    const rebuilt = this.keyspaces.awaitRebuilds(changes)
    if (rebuilt !== undefined) return rebuilt
    return this.engine.mayMiss
      ? load(1, () => this.#readForWrite(this.#complete(this.#resolved(changes), this.now())))
      : undefined
  }

  /** Deletes a key, and resolves to whether it was live. */
  remove(deletion: Change, options: DeleteOptions): Promise<boolean> {
    const durability = this.durabilityOf(options)
    const expected = expectedRevision(options)
    return this.inTurn([deletion], durability, async ([change]) => {
      const record = this.engine.get(change.keyspace, change.key, change.keyStart, change.keyEnd, latest)
      const isLive = record !== undefined && (record.expiresAt === 0 || record.expiresAt > this.now())
      if (record === undefined && (expected ?? 0) === 0) {
        // The key may be missing because of an uncommitted delete, which could still be rolled back, so wait for the
        // commit.
        if (!this.gate.settled || durability === 'always') await this.settle({ durability })
        return false
      }
      change.expired = !isLive
      await this.#commit([change], durability, expected)
      return isLive
    })
  }

  /**
   * Appends user data and returns its revision. Passing `joining` identifies the caller as a server, and only a server
   * may overwrite the key of a Redis collection.
   */
  append(changes: readonly Change[], now: number = this.now(), joining?: Joining): number {
    this.assertWritable()
    const firstExpiry = this.#validate(changes, now, joining !== undefined)
    try {
      this.evictor?.assertCapacityFor(changes)
    } catch (error) {
      throw this.#noteRefusal(error)
    }
    const completed = this.#complete(changes, now)
    const cacheChanges = this.evictor?.expandRangeDeletes(completed)
    this.#appendBatch(completed, now, this.#isBatchOver ? 'alone' : (joining ?? 'alone'), cacheChanges)
    if (joining !== undefined) this.#isBatchOver = false
    this.keyspaces.appended()
    const revision = this.engine.appendedRevision
    this.expirer.noteWrite(now)
    if (firstExpiry !== Number.POSITIVE_INFINITY) this.expirer.scheduleBy(firstExpiry, changes.length)
    this.evictor?.run()
    if (this.#skew.hasChanged) this.#saveSkew()
    return revision
  }

  /** Closes the current batch, so that later writes get a new revision. */
  endBatch(): void {
    this.#isBatchOver = true
  }

  /**
   * Appends a batch that changes no user data. It creates no revision, so it reuses the timestamp of the previous
   * batch.
   */
  appendHousekeeping(changes: readonly Change[]): void {
    this.assertOpen()
    this.#appendBatch(changes, this.engine.appendedTime, 'housekeeping')
  }

  /** Resets the store's time to the wall clock. See `ShardOwner.resetTime`. */
  resetTime(): boolean {
    const { engine, committer, history } = this.#options
    this.assertWritable()
    if (committer.failure !== undefined) throw committer.failure
    if (this.#shift.isUnderWay) return this.#shift.step()
    Loads.forbidRestart()
    // Delete expired keys first. Otherwise they would reappear when the time goes back.
    const now = this.now()
    if (this.#expire(expiriesPerResetStep) === 'done' && (this.#expiries.next() ?? Infinity) <= now) return false
    const revision = engine.appendedRevision + 1
    const shift = this.#shift.begin(
      this.#skew.revisionBefore ?? history.revisionByClock(this.clock.base.now()),
      revision,
    )
    const changes = [history.compactChange(revision), ...shift]
    this.clock.reset()
    engine.append({ changes, revision, time: this.clock.now(), resetsTime: true })
    this.#appended(changes, true)
    this.uncommitted.holdReads()
    this.#saveSkew()
    this.settleInBackground(() => history.reload())
    return shift.length === 0
  }

  /** Appends a step of `DeadlineShift`. A key keeps its value, so no index changes. */
  #appendShifted(changes: readonly Change[], isLast: boolean): void {
    const now = this.now()
    if (isLast) this.appendHousekeeping(changes)
    else this.#appendBatch(this.#expiries.complete(changes, now), now, 'alone')
    this.expirer.scheduleBy(now, 0)
    this.settleInBackground()
  }

  /** See `ShardOwner.startHistory`. */
  startHistory(revision: number): void {
    const { engine, committer, history } = this.#options
    this.assertWritable()
    if (committer.failure !== undefined) throw committer.failure
    const batch = history.startAfterCopy(revision, this.now())
    engine.append(batch)
    this.#appended(batch.changes, true)
    this.uncommitted.holdReads()
    this.settleInBackground(() => history.reload())
  }

  /** See `ShardOwner.catchUpWithExpiry`. One deletion suffices, because its batch has the present time. */
  catchUpWithExpiry(): void {
    if (this.expirer.isDue(this.now())) Loads.outside(() => this.#expire(1, true))
  }

  #appendBatch(changes: readonly Change[], time: number, how: Joining | 'housekeeping', cacheChanges = changes): void {
    const { engine, committer, compactor } = this.#options
    this.gate.assertLeader()
    if (committer.failure !== undefined) throw committer.failure
    if (Loads.mayMiss && engine.mayMiss) this.#readForWrite(changes)
    Loads.forbidRestart()
    let hasJoined: boolean
    try {
      hasJoined =
        how === 'join'
          ? engine.join(changes, time)
          : how === 'extend' && changes.length === 1 && engine.extend(changes[0], time)
      if (!hasJoined)
        engine.append({ changes, revision: engine.appendedRevision + (how === 'housekeeping' ? 0 : 1), time })
    } catch (error) {
      if (hasCode(error, 'engine.full') || hasCode(error, 'engine.store_full')) compactor.markFull()
      throw this.#noteRefusal(error)
    }
    this.#appended(changes, !hasJoined, cacheChanges, how === 'housekeeping')
  }

  #noteRefusal(error: unknown): unknown {
    if (error instanceof OrbitError && error.retry === 'later') this.lastRefusal = error
    return error
  }

  #appended(changes: readonly Change[], isWholeBatch: boolean, cacheChanges = changes, isHousekeeping = false): void {
    this.uncommitted.onAppended(changes, isHousekeeping)
    this.#options.watches.onAppended(changes, isWholeBatch)
    this.cache?.recordWrite(cacheChanges)
    let bytes = 0
    for (let i = 0; i < changes.length; i++) {
      const { keyStart, keyEnd, valueStart, valueEnd } = changes[i]
      bytes += recordOverheadBytes + keyEnd - keyStart + valueEnd - valueStart
    }
    this.#options.compactor.countWrites(changes.length, bytes)
    this.#options.committer.countBytes(bytes)
    this.#options.space.recordWrite(bytes)
  }

  /**
   * Checks key sizes and leases, and that only servers overwrite Redis collections. Returns the earliest expiry time
   * among the changes, or infinity if there is none.
   */
  #validate(changes: readonly Change[], now: number, isServer: boolean): number {
    let firstExpiry = Number.POSITIVE_INFINITY
    for (let i = 0; i < changes.length; i++) {
      const change = changes[i]
      const { keyStart, keyEnd, expiresAt, lease, kind, keyspace, tag } = change
      if (keyEnd - keyStart > userKeyBytesMax && keyspace !== leasedKeyspace) {
        throw engineErrors.key_too_large({ bytes: keyEnd - keyStart, max: userKeyBytesMax })
      }
      if (lease !== 0 && kind === 'put') this.leases.assertHeld(lease)
      if (tag !== 0) this.#hasCollections ||= keyspace === defaultKeyspace || isCollectionKeyspace(keyspace)
      else if (this.#hasCollections && !isServer && keyspace === defaultKeyspace) this.#assertNoCollection(change, now)
      if (expiresAt > 0 && expiresAt < firstExpiry) firstExpiry = expiresAt
    }
    return firstExpiry
  }

  /**
   * Throws if the change's key holds a live Redis collection. Overwriting or deleting that key would orphan the
   * elements.
   */
  #assertNoCollection({ keyspace, key, keyStart, keyEnd }: Change, now: number): void {
    const record = this.engine.get(keyspace, key, keyStart, keyEnd, latest)
    if (record === undefined || record.tag === 0 || (record.expiresAt !== 0 && record.expiresAt <= now)) return
    throw storeErrors.key_of_server({ key: shown(key.slice(keyStart, keyEnd)), tag: record.tag })
  }

  #findCollections(): boolean {
    return this.engine.keyspaces().some(isCollectionKeyspace)
  }

  #complete(changes: readonly Change[], now: number): readonly Change[] {
    try {
      return this.keyspaces.complete(this.#expiries.complete(changes, now), now)
    } catch (error) {
      if (Loads.hasMissed) this.#loadReplaced(changes)
      throw error
    }
  }

  /** Starts loading all records that the changes replace, which expiry and indexes read one at a time. */
  #loadReplaced(changes: readonly Change[]): void {
    gather(changes.length, (index) => {
      const { keyspace, key, keyStart, keyEnd } = changes[index]
      this.engine.get(keyspace, key, keyStart, keyEnd, latest)
    })
  }

  /** Apart from `#appendBatch`, because a closure would make every write allocate. */
  #readForWrite(changes: readonly Change[]): void {
    gather(changes.length, (index) => this.engine.readForWrite(changes[index]))
  }

  /**
   * Deletes up to `limit` expired keys. A timer calls this, so a refused write is reported in the result instead of
   * thrown. With `needsRevision`, the batch gets a revision even if a range deletion has already removed those keys.
   */
  #expire(limit: number, needsRevision = false): Expired {
    const now = this.now()
    try {
      const { changes, expired } = this.#expiries.expire(now, limit)
      if (changes.length === 0) return 'done'
      if (expired === 0 && !needsRevision) this.appendHousekeeping(changes)
      else {
        this.#appendBatch(this.keyspaces.complete(changes, now), now, 'alone')
        this.keyspaces.appended()
      }
      this.keysExpired += expired
    } catch (error) {
      if (!(error instanceof OrbitError)) throw error
      if (limit > 1 && hasCode(error, 'engine.batch_too_large')) return this.#expire(limit >> 1)
      if (!hasCode(error, 'engine.corrupt')) return error.retry === 'no' ? 'never' : 'later'
      if (limit > 1) return this.#expire(limit >> 1)
      this.#expiries.skipFirst(now)
      return 'later'
    }
    if (this.expirer.isBusy) this.#settleWithNextWrite()
    else this.settleInBackground()
    return 'done'
  }

  /** Lets a user's commit take the newest batch along. That commit would otherwise wait behind a sync for the batch alone. */
  #settleWithNextWrite(): void {
    this.endBatch()
    this.#settleTimer ??= this.clock.after(settleDelayMs, () => {
      this.#settleTimer = undefined
      this.settleInBackground()
    })
  }

  #newEvictor(cache: Cache): Evictor {
    return new Evictor({
      cache,
      engine: this.engine,
      clock: this.clock,
      now: () => this.now(),
      expire: (now, limit) => {
        if (!this.expirer.isDue(now) || this.#expire(limit) !== 'done') return false
        return (this.#expiries.next() ?? Number.POSITIVE_INFINITY) <= now
      },
      complete: (changes, now) => this.#complete(changes, now),
      appended: (changes) => {
        this.keyspaces.appended()
        this.#appended(changes, false)
      },
      settle: (done) => this.settleInBackground(done),
    })
  }

  // ---- acknowledging

  /** Resolves once everything appended so far has committed. */
  settle(options: WriteOptions = {}): Promise<void> {
    const durability = this.durabilityOf(options)
    return new Promise((resolve, reject) => {
      this.#settle(durability, (error) => (error === undefined ? resolve() : reject(error)), false)
    })
  }

  /** Commits writes that no caller awaits. A failure is reported by the next write. */
  settleInBackground(done: () => void = () => {}): void {
    this.#settle(this.#options.config.durability, done, false)
  }

  /** Like `settle`, but with a callback, which is delayed while background work is behind. */
  settleWrite(durability: Durability, done: Done): void {
    this.#settle(durability, this.#delayed(done, false), false)
  }

  /** Like `settleWrite`, for a server's replies. */
  settleReplies(done: Done, durability: Durability | undefined, level: AckLevel | undefined): void {
    this.#settle(durability ?? this.#options.config.durability, this.#delayed(done, true), true, level)
  }

  /**
   * Closes the current batch, then waits for it to commit. The waiter may rely on the newest revision, so later writes
   * must not be merged into that revision during the sync.
   */
  #settle(durability: Durability, done: Done, now: boolean, level?: AckLevel): void {
    this.endBatch()
    // A commit runs the callbacks of other requests and of watches, which are no part of the caller's attempt.
    if (Loads.mayMiss) Loads.outside(() => this.gate.settle(durability, done, now, level))
    else this.gate.settle(durability, done, now, level)
  }

  #delayed(done: Done, isServer: boolean): Done {
    return (error) => {
      const delays = error === undefined ? this.#backPressure(isServer) : []
      if (delays.length === 0) done(error)
      else void Promise.all(delays).then(() => done())
    }
  }

  /**
   * Everything that a writer must await before it is acknowledged. A server's delay holds up all of its clients, so it has
   * higher thresholds, and none of the waits that only give the event loop a turn.
   */
  #backPressure(isServer: boolean): Promise<void>[] {
    const { committer, compactor, space, watches } = this.#options
    const delays: Promise<void>[] = []
    addDelay(delays, space.stall(isServer))
    addDelay(delays, this.engine.backlog)
    addDelay(delays, this.expirer.backlog)
    if (isServer ? compactor.mustServerWait : compactor.mustWait) delays.push(compactor.wait(isServer))
    if (this.evictor && (isServer ? this.evictor.mustServerWait : this.evictor.mustWait))
      delays.push(this.evictor.wait())
    if (isServer) return delays
    if (committer.mustWait) delays.push(committer.wait())
    if (watches.mustWait) delays.push(watches.wait())
    return delays
  }
}

function addDelay(delays: Promise<void>[], delay: Promise<void> | undefined): void {
  if (delay !== undefined) delays.push(delay)
}
