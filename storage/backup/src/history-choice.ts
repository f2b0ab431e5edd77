/**
 * Chooses among the histories in one store's backups, which use the same revisions for different writes. A restore from an
 * earlier history sees none of the later manifests, so no later event changes its result. Each synchronous function may throw
 * a `Miss`.
 */

import { OrbitError } from '@orbitkv/base'
import { divergenceOf, lastSeenLive } from './divergence.ts'
import { backupErrors } from './errors.ts'
import type { StoreListing } from './listing.ts'
import { type Divergence, isComplete, type Lag, type Manifest, sequenceOf } from './manifest.ts'
import { retryMisses } from './miss.ts'
import { describeMoment, holds, type Moment, planRestore } from './plan.ts'

/** The last manifest of one history, and the full backup that starts the next. */
export interface HistoryChange extends Divergence {
  readonly last: Manifest
  readonly next: Manifest
  /** The last time at which the earlier history is known to have been live. */
  readonly liveUntil: number
}

/** The first and last index of a chain in its listing, and its full backup. */
interface ListedChain {
  readonly start: number
  readonly end: number
  readonly full: Manifest
}

/** A restore of the newest state looks for abandoned writes before this many chains. Those with a `firstChain` do not count. */
const warnedChainsMax = 7

/** Newest first, from the manifest at `from`. It reads both ends of each chain. */
function* chainsOf(listing: StoreListing, from = listing.keys.length - 1): Generator<ListedChain> {
  for (let end = from; end >= 0; end--) {
    const start = listing.chainStart(end)
    const full = start <= end ? listing.at(start) : undefined
    if (full === undefined) continue
    yield { start, end, full }
    end = start
  }
}

function changeBefore(listing: StoreListing, { start, full: next }: ListedChain): HistoryChange | undefined {
  if (next.follows) return undefined
  const earlier = listing.select(listing.keys.slice(Math.max(0, start - 2), start)).manifests
  const divergence = divergenceOf(next, earlier)
  return divergence && { ...divergence, last: earlier.at(-1)!, next, liveUntil: lastSeenLive(earlier) }
}

/** Newest first, back to the first chain that was complete at `since`. */
function* historyChanges(listing: StoreListing, since = 0): Generator<HistoryChange> {
  for (const chain of chainsOf(listing)) {
    if (chain.full.finishedAt < since) return
    const change = changeBefore(listing, chain)
    if (change !== undefined) yield change
  }
}

/** The newest chain among the manifests up to this number. */
function chainUpTo(listing: StoreListing, sequence: number): ListedChain | undefined {
  const end = listing.keys.findLastIndex((key) => sequenceOf(key) <= sequence)
  const [chain] = chainsOf(listing, end)
  return chain
}

/**
 * The changes after the manifest with the number `after`, newest first. It skips the chains that a `firstChain` spans, and
 * repeats only one step after a miss.
 */
async function changesAfter(
  listing: StoreListing,
  after: number,
  chainsMax = Number.POSITIVE_INFINITY,
): Promise<HistoryChange[]> {
  const changes: HistoryChange[] = []
  let count = 0
  const step = (from: number): number => {
    const chain = chainUpTo(listing, from)
    if (chain === undefined || chain.full.sequence <= after) return after
    const { sequence, firstChain = sequence } = chain.full
    if (firstChain < sequence) return firstChain
    const change = changeBefore(listing, chain)
    if (change !== undefined) changes.push(change)
    count++
    return sequence - 1
  }
  for (let from = Number.POSITIVE_INFINITY; from > after && count < chainsMax; )
    from = await retryMisses(() => step(from))
  return changes
}

/** The number of the last manifest that a restore to this point may use. */
export function lastSequenceFor(listing: StoreListing, moment: Moment): number {
  let sequenceMax = Number.POSITIVE_INFINITY
  if (moment === undefined) return sequenceMax
  if ('revision' in moment) return moment.sequenceMax ?? sequenceMax
  if (moment.sequencesMax?.[listing.storeId] !== undefined) return moment.sequencesMax[listing.storeId]
  let parent = Number.POSITIVE_INFINITY
  for (const { time, sharedUntil, last, next, liveUntil } of historyChanges(listing, moment.time)) {
    if (next.sequence > Math.min(sequenceMax, parent)) continue
    // The store was live throughout, so no time means the backups of the copy that came between.
    if (next.parent !== undefined) {
      parent = next.parent
      if (!holds(next.oldest, moment)) sequenceMax = parent
      continue
    }
    // A list names a backup by the time at which it finished.
    if (moment.time === next.finishedAt || (moment.time >= time && moment.time !== last.finishedAt)) break
    if ((moment.putBackAt ?? 0) > liveUntil && canPlan(listing, sequenceMax, moment)) break
    // The later history may have a shared state that the earlier backups lack.
    const isShared = moment.time <= sharedUntil || last.end.time <= sharedUntil
    if (!isShared || canPlan(listing, next.sequence - 1, moment)) sequenceMax = next.sequence - 1
  }
  const lagging = laggingBackup(listing, moment.time, moment.isListed)
  return lagging !== undefined && lagging < sequenceMax && canPlan(listing, lagging, moment) ? lagging : sequenceMax
}

/**
 * The number of the backup that a listed time names, if it lacks older writes of a newer copy. Any other time gets those
 * writes, because the newer copy may have been live then, as it is when its snapshots are backed up.
 */
function laggingBackup(listing: StoreListing, time: number, isListed?: boolean): number | undefined {
  const lags = lagsAround(listing, time)
  if (lags.length === 0 || isListed === false) return undefined
  const backups = finishedFrom(listing, time)
  const { finishedAt, currentAt = 0 } = backups[0] ?? {}
  const isLagging = lags.some(({ from, until }) => from < currentAt && currentAt <= until)
  if (!isLagging || !(isListed || finishedAt === time)) return undefined
  // A full backup starts with an archive of the same state, which would need the earlier chain.
  return backups.findLast((one) => one.currentAt === currentAt)?.sequence
}

/** The lags that had begun at a time, in the chains that went on after it. */
function lagsAround(listing: StoreListing, time: number): Lag[] {
  return chainsSince(listing, time).flatMap(({ end }) => {
    const { lag, finishedAt = 0 } = listing.at(end) ?? {}
    return lag !== undefined && lag.from <= time && time < finishedAt ? lag : []
  })
}

/** The backups that finished at or after a time, up to the next full one. */
function finishedFrom(listing: StoreListing, time: number): Manifest[] {
  const { start = 0, end = 0 } = chainsSince(listing, time).at(-1) ?? {}
  return listing.select(listing.keys.slice(start, end + 2)).manifests.filter(({ finishedAt }) => finishedAt >= time)
}

/** Newest first, back to the first chain whose full backup finished before `time`. */
function chainsSince(listing: StoreListing, time: number): ListedChain[] {
  const chains: ListedChain[] = []
  for (const chain of chainsOf(listing)) {
    chains.push(chain)
    if (chain.full.finishedAt < time) break
  }
  return chains
}

/**
 * The restore point of a time for the shards of one directory. They are put back together, so once one of them has taken a write
 * as an old copy, the others are old copies too, even before their own first writes.
 */
export function momentOfTime(listings: readonly StoreListing[], time: number): Moment {
  const changesSince = (since: number): HistoryChange[] => listings.flatMap((one) => [...historyChanges(one, since)])
  const pending = changesSince(time).filter((change) => change.time > time && change.liveUntil < time)
  const hasLag = listings.some((one) => lagsAround(one, time).length > 0)
  // The shards are backed up in order, so the time of the first one names the backup of all.
  const moment = hasLag ? { time, isListed: finishedFrom(listings[0], time)[0]?.finishedAt === time } : { time }
  const ahead = momentOfListedSet(listings, time)
  if (ahead !== undefined || pending.length === 0) return ahead ?? moment
  const earlier = changesSince(Math.min(...pending.map(({ liveUntil }) => liveUntil)))
  const times = earlier.filter((change) => isAbandoning(change) && change.time <= time).map((change) => change.time)
  return times.length === 0 ? moment : { ...moment, putBackAt: Math.max(...times) }
}

/** The newest backup that a list shows with this time. It searches each run of backups whose times are in order. */
function listedAt(listing: StoreListing, time: number): Manifest | undefined {
  const { keys } = listing
  for (let end = keys.length - 1; end >= 0; ) {
    const from = listing.at(end)?.orderedFrom ?? 0
    const start = keys.findIndex((key) => sequenceOf(key) >= from)
    for (const chain of chainsOf(listing, end)) {
      const first = Math.max(start, chain.start)
      if (first > start && (listing.at(first)?.finishedAt ?? 0) > time) continue
      const isWithin = (listing.at(first)?.finishedAt ?? 0) <= time && time <= (listing.at(chain.end)?.finishedAt ?? 0)
      const within = isWithin ? listing.select(keys.slice(first, chain.end + 1)).manifests : []
      const found = within.findLast(({ finishedAt }) => finishedAt === time)
      if (found !== undefined) return found
      break
    }
    end = Math.min(start, end) - 1
  }
  return undefined
}

/** Whether the time of a backup cannot be compared with those of the store's writes, because a clock was wrong. */
function isMistimed(listing: StoreListing, { sequence, oldest, end, finishedAt }: Manifest): boolean {
  const isAhead = Math.max(oldest.time, end.time) > finishedAt
  return isAhead || (listing.at(listing.keys.length - 1)?.orderedFrom ?? 0) > sequence
}

/**
 * The restore point of the backup that a list shows with this time, whatever the clocks were. Undefined if there is none. If the
 * next backup shows that the time is right, it adds the writes that were made while this one ran.
 */
export function momentOfListed(listing: StoreListing, time: number, where: string): Moment {
  const listed = listedAt(listing, time)
  if (listed === undefined) return undefined
  const index = listing.keys.findIndex((key) => sequenceOf(key) === listed.sequence) + 1
  const next = listing.at(index)
  const isLagging = next?.lag?.until === (listed.currentAt ?? -1) || laggingBackup(listing, time) !== undefined
  const isContinued = next?.follows && !isLagging && !isMistimed(listing, listed)
  if (!isContinued) return momentOfBackup(listing, listed.sequence, where)
  // A later history may have been live at this time too.
  return { time, sequencesMax: { [listing.storeId]: lastSequenceNeededBy(listing, index) } }
}

/** The same for the shards of a directory, whose first names the backup of all. Undefined unless a clock was wrong. */
function momentOfListedSet(listings: readonly StoreListing[], time: number): Moment {
  const first = listedAt(listings[0], time)
  if (first === undefined) return undefined
  const backups = listings.map((one, index) => (index === 0 ? first : nearestBackup(one, first)))
  if (!backups.some((one, index) => one !== undefined && isMistimed(listings[index], one))) return undefined
  const named = backups.filter((one) => one !== undefined)
  const sequencesMax = Object.fromEntries(named.map(({ storeId, sequence }) => [storeId, sequence]))
  return { time: Math.max(time, ...named.map(({ end }) => end.time)), sequencesMax }
}

/** Another shard's backup of the same round, which began at about the same time by the same clock. */
function nearestBackup(listing: StoreListing, first: Manifest): Manifest | undefined {
  const distance = ({ startedAt }: Manifest): number =>
    Math.min(Math.abs(startedAt - first.startedAt), Math.abs(startedAt - first.finishedAt))
  const isInOrder = listing.at(listing.keys.length - 1)?.orderedFrom === undefined
  const candidates = isInOrder ? finishedFrom(listing, first.startedAt) : listing.all().manifests
  return candidates.filter((one) => isComplete(one) === isComplete(first)).sort((a, b) => distance(a) - distance(b))[0]
}

/** Throws `backup.time_ahead` if a restore to this time would leave out writes of a backup that had finished by then. */
export function assertNotAhead(listing: StoreListing, time: number, where: string): void {
  // A full backup that finished at this very time counts as finished.
  const { start = 0, end = -1 } = chainsSince(listing, time + 1).at(-1) ?? {}
  const finished = listing
    .select(listing.keys.slice(start, end + 1))
    .manifests.findLast((one) => one.finishedAt <= time)
  if (finished === undefined || finished.end.time <= time) return
  const { sequence, finishedAt } = finished
  const seconds = Math.ceil((finished.end.time - finishedAt) / 1000)
  const asked = describeMoment({ time })
  throw backupErrors.time_ahead({ seconds, asked, sequence, where, time: new Date(finishedAt).toISOString() })
}

/**
 * Throws `backup.not_reached` for a time after all backups of these stores. An idle shard archives nothing, so the newest of them
 * stands for the whole set.
 */
export function assertReached(listings: readonly StoreListing[], time: number, where: string): void {
  const newest = listings.map((listing) => listing.newest())
  const times = newest.flatMap(({ manifests, parts = [] }) => [
    ...manifests.flatMap(({ finishedAt, end }) => [finishedAt, end.time]),
    ...parts.map(({ end }) => end.time),
  ])
  const end = times.reduce((most, one) => Math.max(most, one), 0)
  // The plan reports a manifest that cannot be read, or that there is none.
  if (time <= end || end === 0 || newest.some(({ unreadable }) => unreadable.length > 0)) return
  throw backupErrors.not_reached({ where, end: new Date(end).toISOString(), asked: new Date(time).toISOString() })
}

/** The restore point of the backup with this number. Throws `backup.no_such_backup`, or the read error of its manifest. */
export function momentOfBackup(listing: StoreListing, sequence: number, where: string): Moment {
  const index = listing.keys.findIndex((key) => sequenceOf(key) === sequence)
  if (index < 0) throw backupErrors.no_such_backup({ sequence, where })
  const manifest = listing.at(index)
  if (manifest === undefined) throw listing.select([listing.keys[index]]).unreadable[0].error
  return { revision: manifest.end.revision, sequenceMax: lastSequenceNeededBy(listing, index) }
}

/** An archive may need the pieces that the next incremental backup has inherited. */
function lastSequenceNeededBy(listing: StoreListing, index: number): number {
  while (listing.at(index)?.kind === 'archive' && listing.at(index + 1)?.follows) index++
  return sequenceOf(listing.keys[index])
}

/** A user's revision means the newest backup that ends with it, if there is one, and otherwise the newest history with it. */
export async function momentOfRevision(listing: StoreListing, revision: number): Promise<Moment> {
  const isNamed = (one: Manifest): boolean => isComplete(one) && one.end.revision === revision
  const recent = (await chainAround(listing, revision)).findLast(isNamed)
  const changes = await changesAfter(listing, recent?.sequence ?? 0)
  if (changes.every(({ last }) => last.end.revision < revision)) return { revision }
  const named = recent ?? (await retryMisses(() => listing.all())).manifests.findLast(isNamed)
  const change = named && changes.findLast(({ next }) => next.sequence > named.sequence)
  if (change === undefined) return { revision }
  const sequenceMax = change.next.sequence - 1
  return (await retryMisses(() => canPlan(listing, sequenceMax, { revision })))
    ? { revision, sequenceMax }
    : { revision }
}

/** The manifests of the newest chain whose full backup ends by a revision. No backup of a later chain ends with it. */
async function chainAround(listing: StoreListing, revision: number): Promise<readonly Manifest[]> {
  for (let from = Number.POSITIVE_INFINITY; ; ) {
    const chain = await retryMisses(() => chainUpTo(listing, from))
    if (chain === undefined) return []
    const keys = listing.keys.slice(chain.start, chain.end + 1)
    if (chain.full.end.revision <= revision) return (await retryMisses(() => listing.select(keys))).manifests
    from = chain.full.sequence - 1
  }
}

/** Says of each abandoned history that it has writes which the next one lacks. */
export async function describeAbandoned(listing: StoreListing): Promise<string[]> {
  // If the copy was compacted after its first write, `sharedUntil` is too late to show the loss.
  const lacksWrites = (change: HistoryChange): boolean =>
    isAbandoning(change) || change.next.end.revision < change.last.end.revision
  const changes = await changesAfter(listing, 0, warnedChainsMax)
  const isUndone = ({ next: { sequence } }: HistoryChange): boolean =>
    changes.some(({ next }) => (next.parent ?? Infinity) < sequence && sequence < next.sequence)
  return changes.flatMap((change) => {
    const { last, next } = change
    const remedy = `to get those, restore the state at ${new Date(last.finishedAt).toISOString()}`
    if (isUndone(change) || (next.parent === undefined && !lacksWrites(change))) return []
    return next.parent === undefined
      ? `backup ${next.sequence} was made of an older copy of the store, and lacks writes that backup ${last.sequence} has; ${remedy}`
      : `backup ${last.sequence} was made of a copy that ran beside the store, whose writes are left out; to get those, restore that backup`
  })
}

function isAbandoning({ last, sharedUntil }: HistoryChange): boolean {
  return last.end.time > sharedUntil
}

function canPlan(listing: StoreListing, sequenceMax: number, moment: Moment): boolean {
  try {
    planRestore(listing.select(listing.keys.filter((key) => sequenceOf(key) <= sequenceMax)), moment, '')
    return true
  } catch (error) {
    if (!(error instanceof OrbitError)) throw error
    return false
  }
}
