/**
 * Tells a running server from a copy of its directory, which has the same ids and may have the same writes. Each server or
 * cluster node renews a sign in its target. Spec: docs/formats/backup-owner-v1.md
 *
 * Invariants:
 * 1. A directory writes to the target only if the sign is its own, was ended by a clean stop, or has gone unrenewed for its lifetime.
 * 2. A directory that has seen the sign of another change is a copy, and stays refused until an operator removes that sign.
 */

import { OrbitError, second } from '@orbitkv/base'
import { readCheckedJson, writeCheckedJson } from '@orbitkv/engine'
import { isArchived } from '@orbitkv/objects'
import { tryDelete } from '@orbitkv/objects/write-once'
import { type Clock, commitFile, type Disk, stagedPathOf } from '@orbitkv/runtime'
import { backupErrors } from './errors.ts'
import { formatVersion } from './manifest.ts'
import { isLoss } from './read-results.ts'
import type { BackupRepository } from './repository.ts'

interface Sign {
  readonly format: number
  readonly owner: string
  readonly place: string
  readonly time: number
  /** 0 after a clean stop. */
  readonly lifetimeMs: number
}

/** The sign of another directory that this one has met, and when it did so by its own clock. */
interface Rival extends Pick<Sign, 'place' | 'time'> {
  readonly seenAt: number
}

/** A directory that backs up. Its user holds its lock, so an earlier process in the same place has ended. */
export interface Writer {
  readonly disk: Disk
  readonly directory: string
  /** As `placeOf` gives it. */
  readonly place: string
  /** The id of a cluster node's directory, which its copies share. */
  readonly node?: string | undefined
  /** How often a server renews its sign. A command has none. */
  readonly intervalMs?: number
}

const signPrefix = 'owner/alive'
/** Added to a sign's lifetime, for slow requests. */
const slackMs = 5 * second

export class SignOfLife {
  readonly #top: BackupRepository
  readonly #clock: Clock
  readonly #writer: Writer
  readonly #key: string
  readonly #rivalPath: string
  /** It is also in the directory, unless that cannot be written. */
  #rival: Rival | undefined

  constructor(top: BackupRepository, clock: Clock, writer: Writer) {
    this.#top = top
    this.#clock = clock
    this.#writer = writer
    this.#key = writer.node === undefined ? signPrefix : `${signPrefix}-${writer.node}`
    this.#rivalPath = `${writer.directory}/rival`
  }

  /** Throws `backup.copy` or `backup.in_use`. Resolves to when this directory last renewed the sign, or 0. */
  async check(owner: string): Promise<number> {
    const { disk, place, intervalMs } = this.#writer
    const { where } = this.#top
    const sign = await readSign(this.#top, this.#key)
    if (sign?.owner !== owner) return 0
    if (sign.place === place) return sign.lifetimeMs > 0 ? sign.time : 0
    if (disk.exists(this.#rivalPath)) this.#rival ??= readCheckedJson(disk, this.#rivalPath) as Rival | undefined
    if (this.#rival === undefined && sign.lifetimeMs === 0) return 0
    const rival = this.#rival ?? (await this.#recordRival(sign, this.#clock.now()))
    if (rival.place !== sign.place || rival.time !== sign.time) throw backupErrors.copy({ where })
    // A server can watch the sign, so it need not trust the other's clock, or that the target has been reachable.
    const leftMs = sign.lifetimeMs - Math.abs(this.#clock.now() - (intervalMs === undefined ? sign.time : rival.seenAt))
    if (leftMs > 0) throw backupErrors.in_use({ where, seconds: Math.ceil(leftMs / second) })
    return 0
  }

  /** Call it after `check`, once the target is known to take this directory's backups. */
  async renew(owner: string): Promise<void> {
    const { disk, intervalMs = 0 } = this.#writer
    const rival = this.#rival
    this.#rival = undefined
    if (disk.exists(this.#rivalPath)) await disk.discard(this.#rivalPath).catch(unlessBug)
    const isWritten = await this.#write(owner, 2 * intervalMs + slackMs)
    // A write-once bucket keeps the sign that has been waited out, which must not count as new.
    if (!isWritten && rival !== undefined) await this.#recordRival(rival, rival.seenAt)
  }

  /** Says that the server has stopped, unless the sign is another's. */
  async end(): Promise<void> {
    const sign = await readSign(this.#top, this.#key)
    if (sign?.place === this.#writer.place) await this.#write(sign.owner, 0)
  }

  async #write(owner: string, lifetimeMs: number): Promise<boolean> {
    const sign: Sign = { format: formatVersion, owner, place: this.#writer.place, time: this.#clock.now(), lifetimeMs }
    return this.#top.replaceClear(this.#key, sign)
  }

  async #recordRival({ place, time }: Sign | Rival, seenAt: number): Promise<Rival> {
    const { disk } = this.#writer
    const rival = { place, time, seenAt }
    this.#rival = rival
    await writeCheckedJson(disk, stagedPathOf(this.#rivalPath), rival)
      .then(() => commitFile(disk, this.#rivalPath))
      .catch(unlessBug)
    return rival
  }
}

/** Throws `backup.owner_alive` if a sign is within its lifetime. One from `place` is that of a process which has ended. */
export async function assertOwnerStopped(top: BackupRepository, clock: Clock, place?: string): Promise<void> {
  for (const key of await signKeys(top)) {
    const sign = await readSign(top, key)
    if (sign === undefined || sign.lifetimeMs === 0 || sign.place === place) continue
    const leftMs = sign.time + sign.lifetimeMs - clock.now()
    const time = new Date(sign.time).toISOString()
    if (leftMs > 0) throw backupErrors.owner_alive({ where: top.where, time, seconds: Math.ceil(leftMs / second) })
  }
}

export async function removeSigns(top: BackupRepository): Promise<void> {
  for (const key of await signKeys(top)) await tryDelete(top.objects, key, { heedsLock: false })
}

async function signKeys(top: BackupRepository): Promise<string[]> {
  return (await top.keys('owner/')).filter((key) => key.startsWith(signPrefix))
}

/** Undefined if it is missing, damaged or archived. */
async function readSign(top: BackupRepository, key: string): Promise<Sign | undefined> {
  try {
    const sign = (await top.readClear(key)) as Sign
    return Number.isFinite(sign.time + sign.lifetimeMs) ? sign : undefined
  } catch (error) {
    if (isLoss(error) || isArchived(error)) return undefined
    throw error
  }
}

/** A full disk must not stop a backup. */
function unlessBug(error: unknown): void {
  if (!(error instanceof OrbitError)) throw error
}
