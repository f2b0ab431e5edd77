/**
 * Removes expired backups, a whole chain at a time. The newest complete full backup that is older than the retention period is kept,
 * along with everything after it. The chains before it stay while a restore would reach less far without them.
 *
 * Invariants: a chain's manifests are deleted before its pieces, newest first, so a crash leaves only complete backups.
 * Nothing expires unless a later full backup has been read back (evidence.ts). While a manifest remains, because it is unreadable or the bucket retains it, so does every piece that it may need.
 */

import { hasCode, OrbitError } from '@orbitkv/base'
import { tryDelete } from '@orbitkv/objects/write-once'
import type { Clock } from '@orbitkv/runtime'
import { isListedWhole } from './chain.ts'
import { pruneColdCopies } from './cold.ts'
import { hasSoundFull } from './evidence.ts'
import { StoreListing } from './listing.ts'
import {
  damageMarkOf,
  dataPrefix,
  isComplete,
  type Manifest,
  manifestKey,
  manifestPrefix,
  type StoreBackups,
  sequenceOf,
} from './manifest.ts'
import { retryMisses } from './miss.ts'
import { endOf, planRestore } from './plan.ts'
import type { BackupRepository } from './repository.ts'

/** A server prunes after each full backup, so it searches every chain for unused pieces once that chain has ended. */
const chainsSearched = 2

export interface PruneOptions {
  readonly vault: BackupRepository
  readonly clock: Clock
  readonly storeId: string
  /** The retention period. Every point in it that could be restored before still can be afterwards. */
  readonly keepMs: number
  /** The start of that period in Unix milliseconds, if other shards need an earlier one than `keepMs` gives. */
  readonly keepFrom?: number | undefined
  /** How many of the newest chains stay, whatever their times. It counts only those that record their number. */
  readonly chainsMin?: number
  readonly signal?: AbortSignal
}

export interface PruneReport {
  readonly backupsRemoved: number
  readonly piecesRemoved: number
  readonly backupsKept: number
  /** Expired backups that the bucket does not allow to be deleted yet. They count as kept. Absent if there are none. */
  readonly backupsRetained?: number
  /** The same for pieces that no backup needs. */
  readonly piecesRetained?: number
}

/** Deletes expired backups and unused pieces. If it has met an unreadable manifest that remains, throws its read error. */
export async function pruneBackups(options: PruneOptions): Promise<PruneReport> {
  const { vault, clock, storeId, keepMs, keepFrom = clock.now() - keepMs, signal } = options
  const { manifests, unreadable, parts = [], unread } = await readEnds(vault, storeId, keepFrom, chainsSearched)
  const newer = unreadable.find(({ error }) => hasCode(error, 'backup.newer_format'))
  if (newer !== undefined) throw newer.error
  const candidates = inOrderExpired(manifests, keepFrom, clock.now(), options.chainsMin)
  const anchor = firstKept(manifests, await anchorsOf(vault, candidates, keepFrom))
  const all = [...manifests.map(({ sequence }) => sequence), ...unreadable.map(({ key }) => sequenceOf(key)), ...unread]
  all.sort((a, b) => a - b)
  const oldestWanted = all[0] < anchor && !(await hasSoundFull(vault, manifests, anchor, signal)) ? 0 : anchor
  const isStopped = (): boolean => signal?.aborted === true
  const removed = new Set<number>()
  let oldestKept = 0
  // The oldest chain goes first, because its retention ends first.
  chains: for (const { kind, sequence: nextChain } of manifests) {
    if (kind !== 'full' || nextChain > oldestWanted) continue
    for (const sequence of all.filter((one) => oldestKept <= one && one < nextChain).reverse()) {
      if (isStopped() || !(await tryDelete(vault.objects, manifestKey(storeId, sequence)))) break chains
      removed.add(sequence)
    }
    oldestKept = nextChain
  }
  const backupsRetained = isStopped() ? 0 : all.filter((one) => one < oldestWanted).length - removed.size
  const keptUnreadable = unreadable.filter(({ key }) => !removed.has(sequenceOf(key)))
  const kept = manifests.filter(({ sequence }) => !removed.has(sequence))
  const keptKeys = kept.flatMap(({ pieces }) => pieces.map((piece) => vault.pieceKey(storeId, piece)))
  const needed = new Set([...keptKeys, ...keptKeys.map(damageMarkOf)])
  // Pieces with a higher sequence number may belong to a backup in progress.
  const newest = kept.at(-1)?.sequence ?? 0
  const unreadFrom = kept.findLast(({ sequence }) => sequence < unread[0])?.chain ?? 0
  const mayBeNeeded = (sequence: number): boolean => {
    if (unreadFrom <= sequence && sequence <= (unread.at(-1) ?? -1)) return true
    const chainEnd =
      kept.find((one) => one.kind === 'full' && one.sequence > sequence)?.sequence ?? Number.POSITIVE_INFINITY
    return (
      sequence >= oldestKept &&
      keptUnreadable.some(({ key }) => sequence <= sequenceOf(key) && sequenceOf(key) < chainEnd)
    )
  }
  let piecesRemoved = 0
  let piecesRetained = 0
  for (const folder of [manifestPrefix(storeId), dataPrefix(storeId)]) await vault.objects.sweep(folder)
  if (!isStopped()) {
    const revisionKept = kept.find(({ sequence }) => sequence === oldestKept)?.end.revision ?? 0
    const unneeded = parts
      .filter(({ end, isFork }) => end.revision < revisionKept + Number(isFork))
      .sort((a, b) => a.after - b.after)
      .map(({ key }) => key)
    for await (const key of vault.objects.list(dataPrefix(storeId))) {
      if (sequenceOf(key) <= newest && !needed.has(key) && !mayBeNeeded(sequenceOf(key))) unneeded.push(key)
    }
    for (const key of unneeded) {
      if (isStopped()) break
      if (await tryDelete(vault.objects, key)) piecesRemoved++
      else piecesRetained++
    }
    piecesRemoved += await pruneColdCopies(
      vault,
      storeId,
      manifests.filter(({ sequence }) => removed.has(sequence)),
    )
  }
  const damaged = keptUnreadable.find(({ key }) => sequenceOf(key) >= oldestWanted)
  if (damaged !== undefined) throw damaged.error
  const retained = backupsRetained + piecesRetained > 0 ? { backupsRetained, piecesRetained } : {}
  return { backupsRemoved: removed.size, piecesRemoved, backupsKept: all.length - removed.size, ...retained }
}

/** Expired backups that pruning has to keep. */
export interface Overdue {
  readonly backupCount: number
  /** The full backup that they belong to. */
  readonly first: Manifest
  /** The state of the next full backup: there is none, it is too young to replace them, or it is old enough but cannot. */
  readonly successor: 'none' | 'young' | 'unfit'
}

/** Call it after pruning. One expired backup is always kept, since the retention period starts from it. */
export async function findOverdue(
  vault: BackupRepository,
  storeId: string,
  keepFrom: number,
): Promise<Overdue | undefined> {
  const { manifests } = await readEnds(vault, storeId, keepFrom, 1)
  const expired = manifests.filter((one) => isComplete(one) && one.finishedAt <= keepFrom)
  if (expired.length < 2) return undefined
  const next = manifests.find(({ kind, sequence }) => kind === 'full' && sequence > expired[0].sequence)
  const successor = next === undefined ? 'none' : next.finishedAt > keepFrom ? 'young' : 'unfit'
  return { backupCount: expired.length, first: expired[0], successor }
}

/**
 * Reads a store's manifests up to the first that has not expired, its newest manifests, and its last `chainCount` chains.
 * `unread` has the sequence numbers of the manifests in between.
 */
export async function readEnds(
  repository: BackupRepository,
  storeId: string,
  keepFrom: number,
  chainCount: number,
): Promise<StoreBackups & { readonly unread: readonly number[] }> {
  const listing = await StoreListing.read(repository, storeId)
  let expiredCount = 0
  return retryMisses(() => {
    const { keys } = listing
    const newestAt = listing.newest().manifests.at(-1)?.finishedAt ?? 0
    for (; expiredCount < keys.length; expiredCount++) {
      // A time after that of the newest manifest comes from a wrong clock, and expired backups may follow it.
      const finishedAt = listing.at(expiredCount)?.finishedAt ?? keepFrom
      if (keepFrom < finishedAt && finishedAt <= newestAt) break
    }
    let recent = keys.length
    for (let count = 0; count < chainCount; count++) recent = listing.chainStart(recent - 1)
    recent = Math.max(0, Math.min(recent, keys.length - 2))
    const ends = listing.select([...keys.slice(0, expiredCount + 1), ...keys.slice(recent)])
    return { ...ends, unread: keys.slice(expiredCount + 1, recent).map(sequenceOf) }
  })
}

/** The full backups of one store that can replace older ones: they had ended by `keepFrom`, and none of their objects is lost. */
export async function anchorsOf(
  vault: BackupRepository,
  manifests: readonly Manifest[],
  keepFrom: number,
): Promise<Manifest[]> {
  const expired = manifests.filter(({ kind, finishedAt }) => kind === 'full' && finishedAt <= keepFrom)
  const anchors: Manifest[] = []
  for (const full of expired) if (await isListedWhole(vault, full)) anchors.push(full)
  return anchors
}

/**
 * The manifests that the order of the backups allows to have expired. One that follows a backup within the retention period took
 * its time from a clock that was behind. A time in the future came from one that was ahead, and holds nothing back.
 */
function inOrderExpired(manifests: readonly Manifest[], keepFrom: number, now: number, chainsMin = 0): Manifest[] {
  const young = manifests.find(({ finishedAt }) => keepFrom < finishedAt && finishedAt <= now)?.sequence ?? Infinity
  const newest = manifests.at(-1)?.chainNumber ?? 0
  // The count starts again after a chain that could not be read.
  const isCounted = ({ chainNumber = 0 }: Manifest): boolean =>
    chainNumber > 0 && chainNumber <= newest && newest - chainNumber + 1 < chainsMin
  return manifests.filter((one) => one.sequence < young && !isCounted(one))
}

/** The sequence number of the oldest full backup to keep, or 0 to keep everything. */
function firstKept(manifests: readonly Manifest[], anchors: readonly Manifest[]): number {
  const reach = reachOf(manifests)
  const anchor = anchors.findLast((one) => reachOf(manifests.slice(manifests.indexOf(one))) >= reach)
  return anchor?.sequence ?? 0
}

/** The last position of the plan for the newest state, or -1 if these manifests allow no plan. */
function reachOf(manifests: readonly Manifest[]): number {
  try {
    return endOf(planRestore({ manifests, unreadable: [] }, undefined, '')).position
  } catch (error) {
    if (!(error instanceof OrbitError)) throw error
    return -1
  }
}
