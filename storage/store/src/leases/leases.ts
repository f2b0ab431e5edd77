/**
 * Grants, renews and ends leases. Ending a lease deletes its keys.
 *
 * While the store is open, deadlines use the monotonic clock, so wall clock jumps do not affect them. A renewal usually
 * only moves the deadline in memory. The log holds an upper bound on the remaining time. After a grant, that is the
 * full time to live. A checkpoint lowers it, and is written when a lease goes unrenewed for a while and when the store
 * closes. After a restart, the countdown resumes from the logged time.
 *
 * Invariants:
 * 1. The logged remaining time is at least what any acknowledged renewal promised, so a lease never ends early. It ends
 *    late by at most the checkpoint interval plus the time that the store was closed.
 * 2. A lease that has started to end cannot be renewed, and finishes ending after a restart.
 */

import { hasCode, MinHeap, OrbitError, SplitMap } from '@orbitkv/base'
import {
  type Change,
  deleteChange,
  gather,
  type Keyspace,
  Loads,
  latest,
  putChange,
  type RecordView,
  retryCold,
} from '@orbitkv/engine'
import { noteProgress, type Timer } from '@orbitkv/runtime'
import { storeErrors } from '../errors.ts'
import { defaultKeyspace, leasedKeyspace, leaseKeyspace } from '../keyspaces.ts'
import { checkKnownOptions } from '../options.ts'
import type { WriteOptions } from '../types.ts'
import type { WritePath } from '../write-path.ts'
import { leasedKey, leaseKey, leaseValue, parseLease, parseLeased } from './lease-records.ts'
import type { GrantOptions, Leases } from './types.ts'

/** Keys deleted per batch, which takes about ten milliseconds. A lease with more keys needs several batches. */
const keysPerBatch = 4096
/** The checkpoint interval for the remaining time of a lease that is not being renewed. */
const checkpointIntervalMs = 5 * 60_000
/** The maximum number of leases processed in one turn. */
const leasesPerTurn = 1000
/** The retry delay after a transient failure, such as a full disk. */
const retryMs = 1000
const sleepMsMax = 3_600_000
const idTriesMax = 100

const empty = new Uint8Array(0)

interface Lease {
  readonly id: number
  readonly ttlMs: number
  /** The deadline, on the monotonic clock. */
  endsAtMs: number
  /** The remaining time recorded in the log, or 0 for the full time to live. */
  loggedMs: number
  isEnding: boolean
  /** A pending write of the lease record, which must commit before a renewal is acknowledged. */
  writing: Promise<void> | undefined
  /** Set once the lease starts to end. Resolves when its keys are deleted. */
  ended: Promise<void> | undefined
}

/** The part of the write path that leases use. */
export type LeasesOptions = Pick<
  WritePath,
  | 'engine'
  | 'clock'
  | 'gate'
  | 'queue'
  | 'randomUint32'
  | 'expiry'
  | 'durabilityOf'
  | 'assertWritable'
  | 'append'
  | 'appendHousekeeping'
  | 'settle'
>

export class StoreLeases implements Leases {
  readonly #options: LeasesOptions
  #leases = new SplitMap<number, Lease>()
  /** When to check the leases. Each has one entry, which may be earlier than necessary. */
  #timers = new MinHeap(isEarlier)
  #timer: Timer | undefined
  #timerAtMs = Number.POSITIVE_INFINITY
  #stopped = false
  /** The error that prevented loading the leases, if any. */
  #damage: unknown

  constructor(options: LeasesOptions) {
    this.#options = options
  }

  /** Loads the leases from the log. Each expires after its logged remaining time, counted from now. */
  start(): void {
    this.#stopped = false
    const { clock } = this.#options
    this.#leases = new SplitMap()
    this.#timers = new MinHeap(isEarlier)
    this.#timerAtMs = Number.POSITIVE_INFINITY
    const nowMs = clock.monotonic()
    for (const record of this.#storedLeases()) {
      noteProgress()
      const { id, ttlMs, leftMs, isEnding } = parseLease(record)
      const endsAtMs = isEnding ? nowMs : nowMs + (leftMs === 0 ? ttlMs : leftMs)
      this.#add({ id, ttlMs, endsAtMs, loggedMs: leftMs, isEnding, writing: undefined, ended: undefined })
    }
  }

  /**
   * Reads the stored lease records. If the log is corrupt, it returns none and saves the error: the store then opens
   * read-only, and queries about leases fail.
   */
  #storedLeases(): Iterable<RecordView> {
    try {
      return this.#options.engine.range(leaseKeyspace, { at: latest })
    } catch (error) {
      if (!hasCode(error, 'engine.corrupt')) throw error
      this.#damage = error
      return []
    }
  }

  #assertKnown(): void {
    this.#options.gate.assertLeader()
    if (this.#damage !== undefined) throw this.#damage
  }

  get size(): number {
    const { engine, gate } = this.#options
    return gate.role === 'leader' ? this.#leases.size : engine.count(leaseKeyspace, {})
  }

  async grant(ttl: number, options: GrantOptions = {}): Promise<number> {
    const { clock } = this.#options
    this.#options.assertWritable()
    this.#options.queue.drain()
    Loads.forbidRestart()
    checkKnownOptions(options, ['durability', 'id'], 'grant')
    const { id = this.#unusedId() } = options
    // Validate the ttl. It is optional for a put, but required here.
    this.#options.expiry(ttl ?? Number.NaN)
    this.#options.durabilityOf(options)
    if (!Number.isSafeInteger(id) || id < 1) {
      throw storeErrors.bad_argument({ name: 'id', expected: 'a whole number from 1 to 2^53 - 1', found: String(id) })
    }
    if (this.#leases.has(id)) throw storeErrors.lease_exists({ id })
    const endsAtMs = clock.monotonic() + ttl
    const lease: Lease = {
      id,
      ttlMs: ttl,
      endsAtMs,
      loggedMs: 0,
      isEnding: false,
      writing: undefined,
      ended: undefined,
    }
    const written = this.#writeFullTtl(lease, options)
    this.#add(lease)
    await written
    return id
  }

  keepAlive(id: number): Promise<number> {
    try {
      this.#options.assertWritable()
      const lease = this.assertHeld(id)
      const { ttlMs } = lease
      Loads.forbidRestart()
      if (lease.loggedMs !== 0) void this.#writeFullTtl(lease)
      lease.endsAtMs = this.#options.clock.monotonic() + ttlMs
      // In a cluster, confirm leadership first. A deposed leader must not renew a lease that its successor is already
      // counting down.
      if (!this.#options.gate.isLocal) return this.#options.settle().then(() => ttlMs)
      return lease.writing === undefined ? Promise.resolve(ttlMs) : lease.writing.then(() => ttlMs)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  async revoke(id: number): Promise<void> {
    this.#options.assertWritable()
    this.#options.queue.drain()
    const lease = this.#leases.get(id)
    if (lease === undefined) throw storeErrors.no_such_lease({ id })
    Loads.forbidRestart()
    await this.#end(lease, false)
  }

  timeLeft(id: number): number | undefined {
    const lease = this.#liveLease(id)
    return lease === undefined ? undefined : Math.ceil(lease.endsAtMs - this.#options.clock.monotonic())
  }

  ttl(id: number): number | undefined {
    return this.#liveLease(id)?.ttlMs
  }

  keys(id: number, keyspace: Keyspace = defaultKeyspace): Uint8Array[] {
    this.#options.gate.assertLeader()
    this.#options.queue.drain()
    const { engine } = this.#options
    const bounds = { gte: leasedKey(id, keyspace, empty), lt: leasedKey(id, keyspace + 1, empty), at: latest }
    const keys = Array.from(engine.range(leasedKeyspace, bounds), (record) => parseLeased(record).key)
    if (Loads.mayMiss) gather(keys.length, (index) => this.#isAttached(id, keyspace, keys[index]))
    return keys.filter((key) => this.#isAttached(id, keyspace, key))
  }

  ids(): number[] {
    this.#assertKnown()
    const nowMs = this.#options.clock.monotonic()
    const ids: number[] = []
    for (const lease of this.#leases.values()) if (isLive(lease, nowMs)) ids.push(lease.id)
    return Array.from(new Float64Array(ids).sort())
  }

  /** Returns a live lease, or throws `store.no_such_lease`. */
  assertHeld(id: number): Lease {
    const lease = this.#liveLease(id)
    if (lease === undefined) throw storeErrors.no_such_lease({ id })
    return lease
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
  }

  /** Logs each lease's remaining time, so that the countdown resumes from there after a restart. */
  saveTimeLeft(): void {
    const changes: Change[] = []
    for (const lease of this.#leases.values()) {
      const change = this.#checkpointChange(lease)
      if (change !== undefined) changes.push(change)
    }
    for (let i = 0; i < changes.length; i += leasesPerTurn) {
      if (!this.#tryAppend(changes.slice(i, i + leasesPerTurn))) return
    }
  }

  /** Logs that a lease has its full time to live. Resolves once that is committed. */
  #writeFullTtl(lease: Lease, options?: WriteOptions): Promise<void> {
    const { id, ttlMs } = lease
    this.#options.appendHousekeeping([leasePut(id, { ttlMs, leftMs: 0, isEnding: false })])
    lease.loggedMs = 0
    const written = this.#options.settle(options)
    lease.writing = written
    const isWritten = (): void => {
      if (lease.writing === written) lease.writing = undefined
    }
    written.then(isWritten, isWritten)
    return written
  }

  #liveLease(id: number): Lease | undefined {
    this.#assertKnown()
    const lease = this.#leases.get(id)
    return lease !== undefined && isLive(lease, this.#options.clock.monotonic()) ? lease : undefined
  }

  /**
   * Picks an unused lease id. Ids are random, so that a client holding the id of an ended lease does not reach a new
   * one.
   */
  #unusedId(): number {
    const { randomUint32 } = this.#options
    for (let tries = 0; tries < idTriesMax; tries++) {
      const id = (randomUint32() >>> 11) * 2 ** 32 + randomUint32()
      if (id > 0 && !this.#leases.has(id)) return id
    }
    throw storeErrors.lease_exists({ id: 0 })
  }

  #isAttached(id: number, keyspace: Keyspace, key: Uint8Array): boolean {
    return this.#options.engine.get(keyspace, key, 0, key.length, latest)?.lease === id
  }

  // ---- timers

  #add(lease: Lease): void {
    this.#leases.set(lease.id, lease)
    this.#scheduleCheck(lease, lease.endsAtMs)
  }

  /** Schedules a check of a lease at `atMs`, or earlier if a checkpoint is due first. */
  #scheduleCheck({ id, ttlMs }: Lease, atMs: number): void {
    const { clock } = this.#options
    const nowMs = clock.monotonic()
    const checkMs = ttlMs > checkpointIntervalMs ? Math.min(atMs, nowMs + checkpointIntervalMs) : atMs
    this.#timers.push({ id, atMs: checkMs })
    if (checkMs < this.#timerAtMs) this.#setTimer()
  }

  #setTimer(): void {
    const first = this.#timers.first
    this.#timer?.cancel()
    this.#timerAtMs = first?.atMs ?? Number.POSITIVE_INFINITY
    if (first === undefined || this.#stopped) return
    const { clock } = this.#options
    const waitMs = Math.min(Math.max(first.atMs - clock.monotonic(), 0), sleepMsMax)
    this.#timer = clock.after(waitMs, () => this.#checkDue())
  }

  /** Ends expired leases, and checkpoints those that have not been renewed for a while. */
  #checkDue(): void {
    const nowMs = this.#options.clock.monotonic()
    const changes: Change[] = []
    for (let checked = 0; checked < leasesPerTurn; checked++) {
      const first = this.#timers.first
      if (first === undefined || first.atMs > nowMs) break
      this.#timers.shift()
      const lease = this.#leases.get(first.id)
      if (lease === undefined || lease.ended !== undefined) continue
      if (lease.endsAtMs <= nowMs) {
        this.#end(lease, true).catch((error: unknown) => this.#retry(lease, error))
        continue
      }
      if (lease.ttlMs - (lease.endsAtMs - nowMs) >= checkpointIntervalMs) {
        const change = this.#checkpointChange(lease)
        if (change !== undefined) changes.push(change)
      }
      this.#scheduleCheck(lease, lease.endsAtMs)
    }
    if (changes.length > 0) this.#tryAppend(changes)
    this.#timerAtMs = Number.POSITIVE_INFINITY
    this.#setTimer()
  }

  /** The change that checkpoints a lease's remaining time, or undefined if the log is up to date. */
  #checkpointChange(lease: Lease): Change | undefined {
    const { id, ttlMs, isEnding } = lease
    const leftMs = Math.max(1, Math.ceil(lease.endsAtMs - this.#options.clock.monotonic()))
    if (isEnding || leftMs === (lease.loggedMs === 0 ? ttlMs : lease.loggedMs)) return undefined
    lease.loggedMs = leftMs
    return leasePut(id, { ttlMs, leftMs, isEnding })
  }

  /**
   * Appends checkpoints of the leases' remaining time. Returns false if the write is refused, which is safe because the
   * log then only overstates that time.
   */
  #tryAppend(changes: readonly Change[]): boolean {
    try {
      this.#options.appendHousekeeping(changes)
    } catch (error) {
      if (error instanceof OrbitError) return false
      throw error
    }
    this.#options.settle().catch((error: unknown) => {
      // A failed store already reports the error to its writers. A lost checkpoint needs no report of its own.
      if (!(error instanceof OrbitError)) throw error
    })
    return true
  }

  // ---- ending

  /** Retries ending a lease after a transient error, such as a full disk. Permanent failures are reported to writers. */
  #retry(lease: Lease, error: unknown): void {
    if (!(error instanceof OrbitError)) throw error
    if (error.retry === 'no' || this.#stopped) return
    this.#scheduleCheck(lease, this.#options.clock.monotonic() + retryMs)
  }

  /** Ends a lease. Concurrent callers share one promise, which resolves once the deletes of its keys have committed. */
  #end(lease: Lease, isExpiry: boolean): Promise<void> {
    lease.isEnding = true
    lease.ended ??= this.#removeAll(lease, isExpiry).catch((error: unknown) => {
      lease.ended = undefined
      throw error
    })
    return lease.ended
  }

  async #removeAll(lease: Lease, isExpiry: boolean): Promise<void> {
    const { clock, gate } = this.#options
    const { tenure } = gate
    for (;;) {
      const step = retryCold(
        () => this.#removeSome(lease, isExpiry),
        () => gate.assertLeader(tenure),
      )
      if (typeof step === 'boolean' ? step : await step) break
      await this.#options.settle()
      await clock.turn()
      gate.assertLeader(tenure)
    }
    this.#leases.delete(lease.id)
    await this.#options.settle()
  }

  /** Deletes one batch of a lease's keys, and the lease itself with the last batch. Returns true when all are deleted. */
  #removeSome({ id, ttlMs }: Lease, isExpiry: boolean): boolean {
    const { engine } = this.#options
    const bounds = { gte: leaseKey(id), lt: leaseKey(id + 1), limit: keysPerBatch, at: latest }
    const entries = Array.from(engine.range(leasedKeyspace, bounds), parseLeased)
    if (engine.mayMiss)
      gather(entries.length, (index) => this.#isAttached(id, entries[index].keyspace, entries[index].key))
    const changes: Change[] = []
    for (const { keyspace, key } of entries) {
      if (this.#isAttached(id, keyspace, key)) {
        const change = deleteChange(keyspace, key, { expired: isExpiry })
        change.lease = id
        changes.push(change)
      } else changes.push(deleteChange(leasedKeyspace, leasedKey(id, keyspace, key)))
    }
    const isHousekeeping = changes.every(({ keyspace }) => keyspace === leasedKeyspace)
    const isLast = entries.length < keysPerBatch
    if (isLast) changes.push(deleteChange(leaseKeyspace, leaseKey(id)))
    else changes.push(leasePut(id, { ttlMs, leftMs: 0, isEnding: true }))
    if (isHousekeeping) this.#options.appendHousekeeping(changes)
    else this.#options.append(changes)
    return isLast
  }
}

function isLive({ isEnding, endsAtMs }: Lease, nowMs: number): boolean {
  return !isEnding && endsAtMs > nowMs
}

function leasePut(id: number, record: Parameters<typeof leaseValue>[0]): Change {
  return putChange(leaseKeyspace, leaseKey(id), leaseValue(record))
}

interface LeaseTimer {
  readonly id: number
  readonly atMs: number
}

function isEarlier(a: LeaseTimer, b: LeaseTimer): boolean {
  return a.atMs < b.atMs
}
