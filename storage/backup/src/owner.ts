/**
 * The owner of a backup target. Spec: docs/formats/backup-owner-v1.md
 *
 * Invariants:
 * 1. The record with the highest number names the only store, sharded directory or cluster that may write, and its key.
 * 2. A record is written by a conditional create, and never changes. Of two that claim a target together, one is refused.
 * 3. Only `transfer` changes the owner, and nothing changes the key.
 * 4. No default replaces a retention period that was lost with its record.
 */

import { day, hasCode } from '@orbitkv/base'
import { isArchived } from '@orbitkv/objects'
import type { Clock } from '@orbitkv/runtime'
import { backupErrors } from './errors.ts'
import { formatVersion, sequenceOf } from './manifest.ts'
import { isLoss } from './read-results.ts'
import type { BackupRepository } from './repository.ts'
import { removeSigns } from './signs-of-life.ts'
import { type FoundSet, findSets, type RepositoryAt } from './survey.ts'

/** What a server's settings say about old backups, in milliseconds. */
export interface RetentionPolicy {
  readonly keep?: number | undefined
  readonly fullEvery?: number | undefined
  /** Set if a damaged record may have had a `keep`, until an operator names one again. */
  readonly isKeepLost?: true | undefined
}

export interface OwnerRecord extends RetentionPolicy {
  readonly format: number
  readonly number: number
  readonly owner: string
  /** The id of the encryption key, or `none`. */
  readonly key: string
  /** The former owners, the latest first. The owner deletes their backups as they expire. */
  readonly predecessors: readonly string[]
  readonly time: number
  /** Set if the record only repeats the one before, whose `time` it keeps. */
  readonly renewedAt?: number
}

/** What a record hands on to the next. */
type Contents = Omit<OwnerRecord, 'format' | 'number' | 'key' | 'time' | 'renewedAt'> &
  Partial<Pick<OwnerRecord, 'time' | 'renewedAt'>>

const ownerPrefix = 'owner/'
const noKey = 'none'
/** The shards of a worker, and the steps of one backup, share a successful claim for this long. */
const claimMsMax = 2000
/** An older record is written again, before a lifecycle rule archives or deletes it. */
const recordMsMax = 7 * day

export class Ownership {
  readonly #top: BackupRepository
  readonly #at: RepositoryAt | undefined
  readonly #clock: Clock
  #claim: { readonly owner: string; readonly atMs: number; readonly record: Promise<OwnerRecord> } | undefined
  /** Nodes whose settings differ would otherwise add a record with each backup. */
  #hasRecordedPolicy = false
  /** The record that the last claim or transfer ended with. */
  #last: OwnerRecord | undefined

  /** Without `at`, the backups of shards are known only by their names. */
  constructor(top: BackupRepository, clock: Clock, at?: RepositoryAt) {
    this.#top = top
    this.#clock = clock
    this.#at = at
  }

  /** The current record. Undefined if the target has none, or has lost it. */
  async read(): Promise<OwnerRecord | undefined> {
    return (await this.#newest(0)).record
  }

  /** Writes nothing. Throws `backup.not_owner` or `backup.other_key`, as `claim` would. */
  async check(owner: string): Promise<void> {
    await this.#admit(owner, await this.read())
  }

  /** Call it before a write to the target. It records the first owner, and a changed policy. `keepDefault` applies if neither has one. */
  claim(owner: string, policy: RetentionPolicy = {}, keepDefault?: number): Promise<OwnerRecord> {
    const atMs = this.#clock.monotonic()
    if (this.#claim?.owner === owner && atMs - this.#claim.atMs < claimMsMax) return this.#claim.record
    const record = this.#update(owner, async (current, former) => {
      await this.#admit(owner, current)
      const isKeepLost = policy.keep === undefined ? former?.isKeepLost : undefined
      const { keep = isKeepLost ? undefined : (former?.keep ?? keepDefault), fullEvery = former?.fullEvery } = policy
      const isSame = this.#hasRecordedPolicy || (keep === current?.keep && fullEvery === current?.fullEvery)
      if (current === undefined || !isSame || isKeepLost !== current.isKeepLost)
        return { owner, predecessors: former?.predecessors ?? [], keep, fullEvery, isKeepLost }
      const renewedAt = this.#clock.now()
      return renewedAt - (current.renewedAt ?? current.time) < recordMsMax ? undefined : { ...current, renewedAt }
    })
    const claim = { owner, atMs, record }
    this.#claim = claim
    record.then(
      () => {
        this.#hasRecordedPolicy = true
      },
      () => {
        if (this.#claim === claim) this.#claim = undefined
      },
    )
    return record
  }

  /**
   * Makes `owner` the owner. `source` is the set from which it was restored. Without that, every other set in the target
   * becomes its predecessor.
   */
  async transfer(owner: string, source?: string): Promise<OwnerRecord> {
    this.#claim = undefined
    const record = await this.#update(owner, async (current, former) => {
      if (current !== undefined) this.#assertKey(current)
      const sets = source === undefined ? await findSets(this.#top, this.#at) : []
      // The backups of the owner, or else of some set, must open with the key.
      const deciding = sets.some(({ id }) => id === owner) ? sets.filter(({ id }) => id === owner) : sets
      if (current === undefined && deciding.length > 0 && deciding.every(({ keyError }) => keyError))
        throw deciding[0].keyError
      const readable = sets.filter(({ keyError }) => !keyError).map(({ id }) => id)
      const others = [source ?? [], former?.owner ?? [], former?.predecessors ?? [], readable].flat()
      const predecessors = [...new Set(others)].filter((id) => id !== owner)
      if (current?.owner === owner && predecessors.length === current.predecessors.length) return undefined
      return { owner, predecessors, keep: former?.keep, fullEvery: former?.fullEvery, isKeepLost: former?.isKeepLost }
    })
    await removeSigns(this.#top)
    return record
  }

  /**
   * Which of the sets `ids` a restore means: the owner, now or at `time`. An owner that has no backup yet stands for its
   * predecessor. Undefined if the target does not say.
   */
  async choose(ids: readonly string[], time = Number.POSITIVE_INFINITY): Promise<string | undefined> {
    if (ids.length < 2) return undefined
    let record: OwnerRecord | undefined
    for (const number of await this.#numbers()) {
      record = await this.#readRecord(number)
      if (record === undefined || record.time <= time) break
    }
    if (record === undefined) return undefined
    const { owner, predecessors } = record
    return (record.time <= time ? [owner, ...predecessors] : [...predecessors, owner]).find((id) => ids.includes(id))
  }

  async #admit(owner: string, record: OwnerRecord | undefined): Promise<void> {
    const found = record?.owner ?? ownerOfUnrecorded(await findSets(this.#top, this.#at, owner), owner)
    if (found !== owner) throw backupErrors.not_owner({ where: this.#top.where, owner: found, store: owner })
    if (record !== undefined) this.#assertKey(record)
  }

  #assertKey({ key }: OwnerRecord): void {
    const { keyId = noKey, where } = this.#top
    const describe = (id: string): string => (id === noKey ? 'no key' : `the key ${id}`)
    if (key !== keyId) throw backupErrors.other_key({ where, recorded: describe(key), given: describe(keyId) })
  }

  /**
   * `next` returns the contents of the next record, or undefined to keep the current one. `former` is the current record, or what
   * is known of it if it is lost or damaged.
   */
  async #update(
    owner: string,
    next: (current: OwnerRecord | undefined, former: Contents | undefined) => Promise<Contents | undefined>,
  ): Promise<OwnerRecord> {
    for (let numberMin = 0; ; ) {
      const { number, record: current } = await this.#newest(numberMin)
      const contents = await next(current, current ?? (await this.#salvage(number, owner)))
      if (contents === undefined) {
        this.#last = current
        return current!
      }
      const { keyId: key = noKey } = this.#top
      const record = { format: formatVersion, number: 0, key, time: this.#clock.now(), ...contents }
      record.number = number + 1
      try {
        await this.#top.createClear(recordKey(record.number), record)
        this.#last = record
        return record
      } catch (error) {
        if (!hasCode(error, 'objects.exists')) throw error
        // Some services list a new object only after a while.
        numberMin = record.number
      }
    }
  }

  /** An earlier record still names predecessors. Its `keep` says nothing, since the damaged one may have raised it. */
  async #salvage(damaged: number, owner: string): Promise<Contents | undefined> {
    if (this.#last?.owner === owner && this.#last.number >= damaged) return this.#last
    if (damaged === 0) return undefined
    let earlier: OwnerRecord | undefined
    for (const number of await this.#numbers()) if (number < damaged) earlier ??= await this.#readRecord(number)
    const predecessors = [earlier?.owner ?? [], earlier?.predecessors ?? []].flat().filter((id) => id !== owner)
    return { owner, predecessors, fullEvery: earlier?.fullEvery, isKeepLost: true }
  }

  async #newest(numberMin: number): Promise<{ number: number; record: OwnerRecord | undefined }> {
    const number = Math.max(numberMin, (await this.#numbers())[0] ?? 0)
    return { number, record: number === 0 ? undefined : await this.#readRecord(number) }
  }

  /** The highest first. */
  async #numbers(): Promise<number[]> {
    const keys = (await this.#top.keys(ownerPrefix)).filter((key) => /^owner\/\d{12}$/.test(key))
    return keys.map(sequenceOf).sort((a, b) => b - a)
  }

  /** Undefined if it is lost, damaged or archived. */
  async #readRecord(number: number): Promise<OwnerRecord | undefined> {
    try {
      const record = (await this.#top.readClear(recordKey(number))) as OwnerRecord
      return isRecord(record) && record.number === number ? record : undefined
    } catch (error) {
      if (isLoss(error) || isArchived(error)) return undefined
      throw error
    }
  }
}

/** The period by which a server prunes. Throws `backup.keep_lost`. */
export function keepOf(recorded: RetentionPolicy | undefined, configured: number, where: string): number {
  if (recorded?.isKeepLost === true) throw backupErrors.keep_lost({ where })
  return recorded?.keep ?? configured
}

/** A target without a record belongs to the set that made its newest backup. `sets` has that one first. */
function ownerOfUnrecorded(sets: readonly FoundSet[], claimant: string): string {
  const keyError = sets.find(({ id }) => id === claimant)?.keyError
  if (keyError !== undefined) throw keyError
  return sets[0]?.id ?? claimant
}

function recordKey(number: number): string {
  return ownerPrefix + String(number).padStart(12, '0')
}

function isRecord({ owner, key, predecessors, time, keep = 1, fullEvery = 1 }: OwnerRecord): boolean {
  const hasNames = Array.isArray(predecessors) && [owner, key, ...predecessors].every((one) => typeof one === 'string')
  return hasNames && Number.isFinite(time) && [keep, fullEvery].every((ms) => Number.isFinite(ms) && ms > 0)
}
