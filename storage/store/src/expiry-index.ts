/**
 * The expiry index. It is stored as ordered keys in an internal keyspace, so expiry survives restarts and needs no scan.
 *
 * An entry's key is the expiry time, the keyspace and the user's key; its value is empty. It is written in the batch that
 * sets the expiry and deleted in the batch that changes it. Lease entries (leases/lease-records.ts) are maintained the same
 * way.
 *
 * Invariant: every live record with an expiry has an entry. The converse need not hold: an entry whose record now has a
 * different expiry is dropped when it comes due.
 *
 *   0 u64 expiry time, Unix ms | 8 u32 keyspace | 12.. key      (big-endian, so that keys sort by time)
 */

import { copyBytes, keyAfter } from '@orbitkv/bytes'
import {
  type Change,
  copyKey,
  deleteChange,
  type Engine,
  gather,
  type Keyspace,
  latest,
  putChange,
  type RecordView,
  unlessCorrupt,
} from '@orbitkv/engine'
import { expiryKeyspace, leasedKeyspace } from './keyspaces.ts'
import { leasedKey } from './leases/lease-records.ts'

const headBytes = 12
const damagedPollMs = 1000
/** At most this many entries are found that follow a damaged one within its millisecond. */
const neighboursMax = 10_000
const empty = new Uint8Array(0)
/** Heads are read and written here, because V8 gives a small array a buffer of its own before it makes a view of it. */
const head = new Uint8Array(headBytes)
const headView = new DataView(head.buffer)

/** A key's expiry time and lease. Each is 0 if absent. */
interface Lifetime {
  readonly expiresAt: number
  readonly lease: number
}

const unlimited: Lifetime = { expiresAt: 0, lease: 0 }

interface ExpiryEntry {
  readonly at: number
  readonly keyspace: Keyspace
  readonly key: Uint8Array
  readonly entryKey: Uint8Array
}

export class ExpiryIndex {
  readonly #engine: Engine

  /** False only if no key has an expiry or a lease, in which case writes skip the lookup. */
  #hasEntries = true
  /**
   * No key expires before this time. Scans start here to skip deleted entries, which stay at the front of the index for as
   * long as history retains them.
   */
  #earliestExpiry = 0
  /**
   * Where scans start once they have met a damaged entry. From then on entries are passed instead of deleted: deleting its
   * neighbours would make an engine's index rely on the damaged key, which stops all writes.
   */
  #resumeKey: Uint8Array | undefined
  /** The time of the last scan that found nothing due. */
  #idleAt = 0

  constructor(engine: Engine) {
    this.#engine = engine
  }

  /** Discards the cached state of the index, which another leader may have changed. */
  reload(): void {
    this.#hasEntries = true
    this.#resumeKey = undefined
    this.#earliestExpiry = 0
    this.next()
  }

  /**
   * Returns a batch with the changes that expiry requires added: puts and deletes of index entries, and a delete marked
   * as expired before any put that overwrites an expired key. Most batches involve no expiry and are returned
   * unchanged.
   */
  complete(changes: readonly Change[], now: number): readonly Change[] {
    const anyEntries = this.#hasEntries
    if (!anyEntries && !hasExpiryOrLease(changes)) return changes
    this.#hasEntries = true
    const completed: Change[] = []
    // The lifetimes that earlier changes of this batch have changed, which the engine does not have yet.
    let within: Map<string, Lifetime> | undefined
    for (const change of changes) {
      let written = change
      if (change.kind !== 'delete-range') {
        const before = within?.get(nameOf(change)) ?? (anyEntries ? this.#lifetimeOf(change) : unlimited)
        const after = change.kind === 'put' ? { expiresAt: change.expiresAt, lease: change.lease } : unlimited
        if (after.expiresAt > 0) this.#startBy(after.expiresAt)
        written = addEntries(completed, change, before, after, now)
        const isKept = before.expiresAt === after.expiresAt && before.lease === after.lease
        if (!isKept && change !== changes.at(-1)) within = (within ?? new Map()).set(nameOf(change), after)
      }
      completed.push(written)
    }
    return completed
  }

  /** The current expiry and lease of the key that a change writes. */
  #lifetimeOf({ keyspace, key, keyStart, keyEnd }: Change): Lifetime {
    return this.#engine.get(keyspace, key, keyStart, keyEnd, latest) ?? unlimited
  }

  /** The next expiry time, or undefined if there is none. If the next entry is damaged, the time to look again. */
  next(): number | undefined {
    const found = unlessCorrupt(() => ({ at: this.#next() }))
    return found === undefined ? this.#idleAt + damagedPollMs : found.at
  }

  #next(): number | undefined {
    const gte = this.#startKey
    for (const record of this.#engine.range(expiryKeyspace, { gte, limit: 1, at: latest })) {
      this.#earliestExpiry = parseExpiryEntry(record).at
      return this.#earliestExpiry
    }
    this.#earliestExpiry = Number.MAX_SAFE_INTEGER
    let hasLeased = false
    for (const _ of this.#engine.range(leasedKeyspace, { limit: 1, at: latest })) hasLeased = true
    this.#hasEntries = hasLeased
    return undefined
  }

  /** Returns the changes that process up to `limit` due entries, and the number of user keys that they expire. */
  expire(now: number, limit: number): { changes: Change[]; expired: number } {
    const { due, resumeKey } = this.#due(now, limit)
    // Inside an attempt, this loads all the records together.
    if (this.#engine.mayMiss) gather(due.length, (i) => this.#readUnlessCorrupt(due[i].keyspace, due[i].key))
    const changes: Change[] = []
    let expired = 0
    for (const { at, keyspace, key, entryKey } of due) {
      if (this.#resumeKey === undefined) changes.push(deleteChange(expiryKeyspace, entryKey))
      const record = this.#readUnlessCorrupt(keyspace, key)
      if (record?.expiresAt !== at) continue
      const { lease } = record
      changes.push(deleteChange(keyspace, key, { expired: true }))
      if (lease > 0) changes.push(deleteChange(leasedKeyspace, leasedKey(lease, keyspace, key)))
      expired++
    }
    // The caller may fail to write the changes, so entries are passed only once their keys are gone.
    if (resumeKey !== undefined && expired === 0) this.#resumeKey = resumeKey
    if (due.length === 0) this.#idleAt = now
    return { changes, expired }
  }

  /** The entries that follow an entry's key, or the first ones. */
  entriesAfter(cursor: Uint8Array | undefined, limit: number): ExpiryEntry[] {
    return this.#scan(cursor === undefined ? timeKey(0) : keyAfter(cursor), Number.MAX_SAFE_INTEGER, limit).entries
  }

  /** Call it if damage keeps the first due key from being deleted. The key stays invisible. */
  skipFirst(now: number): void {
    const isFirstDamage = this.#resumeKey === undefined
    this.#resumeKey = this.#startKey
    // The damage may have kept only the key's entry from being deleted.
    if (!isFirstDamage) this.#resumeKey = this.#due(now, 1).resumeKey ?? this.#resumeKey
  }

  get #startKey(): Uint8Array {
    return this.#resumeKey ?? timeKey(this.#earliestExpiry)
  }

  #startBy(time: number): void {
    if (time < this.#earliestExpiry) this.#earliestExpiry = time
    if (this.#resumeKey !== undefined && time <= timeOf(this.#resumeKey)) this.#resumeKey = timeKey(time)
  }

  /** The next due entries and, after damage, where the scan that follows them starts. */
  #due(now: number, limit: number): { due: ExpiryEntry[]; resumeKey?: Uint8Array } {
    const { entries: due, isDamaged } = this.#scan(this.#startKey, now, limit)
    if (isDamaged) this.#resumeKey = this.#startKey
    if (this.#resumeKey === undefined) return { due }
    const last = due.at(-1)
    if (last !== undefined) return { due, resumeKey: keyAfter(last.entryKey) }
    if (!isDamaged) return { due }
    // Search for the first time from which a scan works again, and go back from there to the damage.
    let [damaged, sound] = [timeOf(this.#resumeKey), now + 1]
    for (let stepMs = 1; sound - damaged > 1; stepMs *= 2) {
      const time = damaged + Math.min(stepMs, Math.floor((sound - damaged) / 2))
      if (this.#scan(timeKey(time), now, 1).isDamaged) damaged = time
      else sound = time
    }
    return { due: this.#scan(undefined, damaged, neighboursMax).entries, resumeKey: timeKey(sound) }
  }

  /** The entries up to the time `last`, as far as a damaged one. Without `gte`, it scans backwards. */
  #scan(gte: Uint8Array | undefined, last: number, limit: number): { entries: ExpiryEntry[]; isDamaged: boolean } {
    const entries: ExpiryEntry[] = []
    const range = { ...(gte ? { gte } : { reverse: true }), lt: timeKey(last + 1), limit, at: latest }
    const isWhole = unlessCorrupt(() => {
      for (const record of this.#engine.range(expiryKeyspace, range)) entries.push(parseExpiryEntry(record))
      return true
    })
    return { entries, isDamaged: !isWhole }
  }

  /**
   * Reads a key's record. A corrupt record is treated as missing, so that other keys still expire; `verify` reports it.
   */
  #readUnlessCorrupt(keyspace: Keyspace, key: Uint8Array): RecordView | undefined {
    return unlessCorrupt(() => this.#engine.get(keyspace, key, 0, key.length, latest))
  }
}

/** Appends the index updates for a change to `completed`, and returns the change to write after them. */
function addEntries(completed: Change[], change: Change, before: Lifetime, after: Lifetime, now: number): Change {
  const { expiresAt: expiryBefore, lease: leaseBefore } = before
  const { expiresAt: expiryAfter, lease: leaseAfter } = after
  if (expiryBefore === expiryAfter && leaseBefore === leaseAfter) return change
  const { keyspace } = change
  const key = change.key.slice(change.keyStart, change.keyEnd)
  // An already expired key is deleted as expired first, so that the write creates a new key.
  const isDue = expiryBefore > 0 && expiryBefore <= now
  if (isDue && change.kind === 'put') completed.push(deleteChange(keyspace, key, { expired: true }))
  if (expiryBefore !== expiryAfter) {
    if (expiryBefore > 0) completed.push(deleteChange(expiryKeyspace, expiryKey(expiryBefore, keyspace, key)))
    if (expiryAfter > 0) completed.push(putChange(expiryKeyspace, expiryKey(expiryAfter, keyspace, key), empty))
  }
  if (leaseBefore !== leaseAfter) {
    if (leaseBefore > 0) completed.push(deleteChange(leasedKeyspace, leasedKey(leaseBefore, keyspace, key)))
    if (leaseAfter > 0) completed.push(putChange(leasedKeyspace, leasedKey(leaseAfter, keyspace, key), empty))
  }
  return isDue && change.kind === 'delete' ? deleteChange(keyspace, key, { expired: true }) : change
}

function nameOf({ keyspace, key, keyStart, keyEnd }: Change): string {
  return `${keyspace}:${Buffer.from(key.buffer, key.byteOffset + keyStart, keyEnd - keyStart).toString('latin1')}`
}

function hasExpiryOrLease(changes: readonly Change[]): boolean {
  for (let i = 0; i < changes.length; i++) {
    const { expiresAt, lease, kind } = changes[i]
    if (expiresAt > 0 || (lease > 0 && kind === 'put')) return true
  }
  return false
}

export function expiryKey(at: number, keyspace: Keyspace, key: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(headBytes + key.length)
  headView.setUint32(0, Math.floor(at / 2 ** 32))
  headView.setUint32(4, at >>> 0)
  headView.setUint32(8, keyspace)
  copyBytes(bytes, 0, head, 0, headBytes)
  bytes.set(key, headBytes)
  return bytes
}

/** The key before all entries of this time. */
function timeKey(at: number): Uint8Array {
  return expiryKey(at, 0, empty)
}

function timeOf(key: Uint8Array): number {
  return parseHead(key).at
}

function parseHead(key: Uint8Array): Pick<ExpiryEntry, 'at' | 'keyspace'> {
  copyBytes(head, 0, key, 0, headBytes)
  return { at: headView.getUint32(0) * 2 ** 32 + headView.getUint32(4), keyspace: headView.getUint32(8) }
}

function parseExpiryEntry(record: RecordView): ExpiryEntry {
  const entryKey = copyKey(record)
  const { at, keyspace } = parseHead(entryKey)
  return { at, keyspace, key: entryKey.slice(headBytes), entryKey }
}
