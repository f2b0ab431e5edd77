/**
 * Plans a restore: selects the backup for a point in time, and the files that it needs.
 *
 * A full or incremental backup holds every state from its `oldest` to its end. The logs of later manifests extend that range
 * for as long as they have no gap. The planner picks the newest backup that reaches the requested point, because it needs
 * the least log. If that backup has lost an object, an older one with a longer log may still give the same state. Where the
 * manifests end, the log parts of later leaders go on.
 */

import type { LogBase } from '@orbitkv/log'
import { coldObjectsOf } from './cold.ts'
import { divergenceOf } from './divergence.ts'
import { backupErrors } from './errors.ts'
import { historyOf, type LogPart, type PlannedPart, partsAfter } from './log-parts.ts'
import {
  type BackedUpColdObject,
  type BackedUpFile,
  type CompleteManifest,
  fileId,
  fileName,
  isComplete,
  type Manifest,
  type Piece,
  type StoreBackups,
  sealedLengths,
  sequenceOf,
} from './manifest.ts'
import { PieceIndex } from './pieces.ts'
import { ReadResults } from './read-results.ts'

/**
 * A restore point: a revision, a time in Unix milliseconds, or undefined for the newest state. `sequenceMax` is the last
 * manifest of the history whose revision is meant, and `putBackAt` is when another shard was live as an old copy.
 * `isListed` says whether a backup of the first shard finished at that time, and `sequencesMax` names that backup of each
 * store if a clock was wrong (history-choice.ts).
 */
export type Moment =
  | { readonly revision: number; readonly sequenceMax?: number }
  | {
      readonly time: number
      readonly putBackAt?: number
      readonly isListed?: boolean
      readonly sequencesMax?: Readonly<Record<string, number>>
    }
  | undefined

export interface PlannedFile {
  readonly file: BackedUpFile
  /** In order; two may overlap. */
  readonly pieces: readonly Piece[]
}

export interface RestorePlan {
  readonly storeId: string
  readonly base: CompleteManifest
  /** The manifest that reaches furthest among those that the plan uses. */
  readonly last: Manifest
  readonly files: readonly PlannedFile[]
  /** The log that follows the files. It replaces whatever they hold from its first position on. */
  readonly parts?: readonly PlannedPart[]
  readonly bytes: number
  /** The objects of the cold tier that the files may point to. */
  readonly coldObjects: readonly BackedUpColdObject[]
  /** The highest revision that any backup of the store has seen. */
  readonly revisionSeen: number
  /** When that revision was written. */
  readonly timeSeen?: number
  /** Plans the same restore again, given the results of reading its pieces. Throws like `planRestore`. */
  revise(results: ReadResults): RestorePlan
}

/**
 * Plans a restore to `moment`. Throws `backup.none`, `backup.not_covered`, `backup.missing`, or the read error of a
 * lost object that the restore needs. It asks for the store's other manifests only if the newest base fails.
 */
export function planRestore(
  store: StoreBackups,
  moment: Moment,
  where: string,
  results = new ReadResults(),
): RestorePlan {
  const backups = store.around?.(moment) ?? store
  const { manifests, unreadable } = backups
  const bases = manifests.filter(isComplete).toReversed()
  let failure: Error | undefined
  let sequenceMin = 0
  const usable = bases.filter(({ oldest }) => holds(oldest, moment))
  for (const base of backups.all ? usable.slice(0, 1) : usable) {
    const log = base.sequence < sequenceMin ? undefined : logFor(backups, base, moment)
    if (log === undefined) continue
    const { taken, parts, gap } = log
    const last = furthest(taken)
    assertNoneNewer(backups, last, moment, where)
    const files = gap ? backupErrors.log_gap({ ...gap, where }) : filesOf(backups, base, taken, results, where)
    if (files instanceof Error) {
      failure ??= files
      // In an earlier history, the same revision is another state.
      if (moment !== undefined && 'revision' in moment) sequenceMin = startOfHistory(manifests, base)
      continue
    }
    return {
      storeId: base.storeId,
      base,
      last,
      files,
      parts,
      bytes: files.reduce((sum, { file }) => sum + file.bytes, bytesOf(parts)),
      coldObjects: coldObjectsOf(
        manifests.filter(({ chain, sequence }) => chain === base.chain && sequence <= base.sequence),
      ),
      ...seenIn([backups]),
      revise: (known) => planRestore(backups, moment, where, known),
    }
  }
  if (backups.all && usable.length > 0) return planRestore(backups.all(), moment, where, results)
  if (failure === undefined && unreadable.length === 0 && bases.length === 0) throw backupErrors.none({ where })
  throw (
    failure ??
    unreadable.at(-1)?.error ??
    backupErrors.not_covered({ asked: describeMoment(moment), where, ranges: ranges(manifests) })
  )
}

/** The number of the full backup with which the history of `base` leaves an earlier one, or 0. */
function startOfHistory(manifests: readonly Manifest[], base: Manifest): number {
  const first = manifests.findLast(({ divergence, sequence }) => divergence !== undefined && sequence <= base.sequence)
  return first !== undefined && divergenceOf(first, manifests.slice(0, manifests.indexOf(first))) ? first.sequence : 0
}

/**
 * Plans the restore of a shard that was split off or recovered, from the plan for the revision at which its log forks and
 * its own log parts. Throws `backup.not_covered` or `backup.log_gap`.
 */
export function planFork(parent: RestorePlan, fork: LogPart, own: readonly LogPart[], moment: Moment): RestorePlan {
  const { where } = fork.vault
  const last = fork.end.position
  const after = Math.max(fork.after, parent.base.contents.base.position)
  const { parts: later, gap, isCovered } = partsFor(own, fork.history, fork.end, moment)
  if (gap !== undefined) throw backupErrors.log_gap({ ...gap, where })
  if (after > last || (!isCovered && moment !== undefined && 'revision' in moment))
    throw backupErrors.not_covered({ asked: describeMoment(moment), where, ranges: 'no backup of its own' })
  const shared = (parent.parts ?? []).filter((one) => one.after < after)
  const parts = [
    ...shared.map((one) => ({ ...one, last: Math.min(one.last, after) })),
    { part: fork, after, last },
    ...later,
  ]
  const revise = (results: ReadResults): RestorePlan => planFork(parent.revise(results), fork, own, moment)
  return { ...parent, parts, bytes: parent.bytes + bytesOf(later), revise }
}

/** The last batch that a plan reads. */
export function endOf({ last, parts }: RestorePlan): LogBase {
  return parts?.at(-1)?.part.end ?? last.end
}

/** Where each manifest and log part of a store ends. */
export function endsOf({ manifests, parts = [] }: StoreBackups): LogBase[] {
  return [...manifests, ...parts].map(({ end }) => end)
}

export function seenIn(stores: readonly StoreBackups[]): { revisionSeen: number; timeSeen: number } {
  const none = { position: 0, revision: 0, time: 0 }
  const newest = stores.flatMap(endsOf).reduce((best, end) => (end.revision > best.revision ? end : best), none)
  return { revisionSeen: newest.revision, timeSeen: newest.time }
}

/** Whether a log that ends here includes the restore point. Several batches may share a time, so it must be later. */
export function reaches(end: Manifest['oldest'], moment: Moment): boolean {
  if (moment === undefined) return false
  return 'revision' in moment ? end.revision >= moment.revision : end.time > moment.time
}

/** Throws if an unreadable newer manifest may hold writes that belong to the restore point. */
export function assertNoneNewer(backups: StoreBackups, last: Manifest, moment: Moment, where: string): void {
  const newer = backups.unreadable.find(({ key }) => sequenceOf(key) > (backups.manifests.at(-1)?.sequence ?? 0))
  if (newer === undefined) return
  const knownUntil = Math.max(last.end.time, last.startedAt)
  if (moment !== undefined && ('revision' in moment || moment.time <= knownUntil)) return
  const remedy = `restore an earlier state with --at, up to ${new Date(knownUntil).toISOString()}`
  const problem = `it cannot be read and may hold ${describeMoment(moment)}; ${remedy}`
  throw backupErrors.damaged({ object: newer.key, where, problem }, newer.error)
}

/** Whether the restore point is not older than this state. */
export function holds({ revision, time }: Manifest['oldest'], moment: Moment): boolean {
  if (moment === undefined) return true
  return 'revision' in moment ? revision <= moment.revision : time <= moment.time
}

interface PlannedLog {
  readonly parts: PlannedPart[]
  /** The positions that are missing before further parts. */
  readonly gap?: { readonly first: number; readonly last: number } | undefined
}

/** The manifests and log parts that lead from `base` to the restore point, or undefined if they do not reach it. */
function logFor(
  backups: StoreBackups,
  base: Manifest,
  moment: Moment,
): (PlannedLog & { taken: Manifest[] }) | undefined {
  const { manifests } = backups
  const { taken, outcome } = manifestsFor(manifests, base, moment)
  if (outcome === 'covered' && taken.length === 1) return { taken, parts: [] }
  // The archives that were made while the base was being copied have lower numbers, but reach further. A new chain
  // copies their log again, and relies on them only until then.
  const before = base.follows ? manifests.slice(0, manifests.indexOf(base)) : []
  const beside = before.slice(
    before.findLastIndex((one) => isComplete(one) || one.end.position <= base.end.position) + 1,
  )
  const { position } = furthest(taken).end
  const isNeeded = base.kind !== 'full' || (outcome !== 'covered' && beside.some(({ end }) => end.position > position))
  if (isNeeded) taken.splice(1, 0, ...beside)
  if (outcome === 'covered') return { taken, parts: [] }
  const { histories, end } = furthest(taken)
  const rest = partsFor(backups.parts ?? [], histories && historyOf(histories), end, moment)
  // If nothing extends past the restore point, the whole log gives the newest state, which also serves for a time after
  // the last known write. A later revision cannot be restored.
  const isNewest = outcome === 'ended' && (moment === undefined || 'time' in moment)
  return rest.isCovered || isNewest || isOwnTime(furthest(taken), moment) ? { taken, ...rest } : undefined
}

/** A backup holds the state from its last write until it started. A list names it by the time at which it finished. */
function isOwnTime({ end, startedAt, finishedAt }: Manifest, moment: Moment): boolean {
  if (moment === undefined || !('time' in moment)) return false
  return moment.time <= Math.max(end.time, startedAt) || moment.time === finishedAt
}

function partsFor(
  all: readonly LogPart[],
  history: number | undefined,
  from: LogBase,
  moment: Moment,
): PlannedLog & { isCovered: boolean } {
  const parts = reaches(from, moment) ? [] : partsAfter(all, history, from.position, (end) => reaches(end, moment))
  const end = parts.at(-1)?.part.end ?? from
  if (reaches(end, moment)) return { parts, isCovered: true }
  const [next] = all
    .filter((one) => one.history === history && one.after > end.position)
    .sort((a, b) => a.after - b.after)
  return { parts, isCovered: false, gap: next && { first: end.position + 1, last: next.after } }
}

function furthest(manifests: readonly Manifest[]): Manifest {
  return manifests.reduce((best, one) => (one.end.position >= best.end.position ? one : best))
}

function bytesOf(parts: readonly PlannedPart[]): number {
  return parts.reduce((sum, { part }) => sum + part.bytes, 0)
}

/** The manifests from `base` to the first that contains the restore point, or to where their log breaks or ends. */
function manifestsFor(
  manifests: readonly Manifest[],
  base: Manifest,
  moment: Moment,
): { taken: Manifest[]; outcome: 'covered' | 'broken' | 'ended' } {
  // Detects a backup made while the shard's clock ran ahead: a later backup ends at an earlier time, because an
  // operator has since reset the shard's time.
  const wasAhead = ({ sequence, end }: Manifest): boolean =>
    manifests.some(
      (later) => later.sequence > sequence && later.end.position > end.position && later.end.time < end.time,
    )
  const taken: Manifest[] = []
  for (const manifest of manifests.slice(manifests.indexOf(base))) {
    // If a chain's full backup is lost, its other manifests may belong to a diverged log, so they are not used.
    const isLinked = manifest.kind === 'full' || manifest.chain === taken.at(-1)?.chain
    if (manifest !== base && !(manifest.follows && isLinked)) return { taken, outcome: 'broken' }
    taken.push(manifest)
    if (!reaches(manifest.end, moment) || ('time' in moment! && wasAhead(manifest))) continue
    // An incremental backup that was being copied meanwhile has inherited the pieces of the archives before this one.
    const heir = manifests.find((one) => isComplete(one) && one.sequence >= manifest.sequence)
    // An archive also outlives those before it if its upload seemed to fail, so that the heir did not know of it.
    const sinceBackup = taken.slice(taken.findLastIndex(isComplete))
    const hasLostSome = manifest.sequence - sinceBackup[0].sequence >= sinceBackup.length
    if (heir?.kind === 'incremental' && heir.follows && (hasLostSome || heir.end.position < manifest.end.position))
      taken.push(heir)
    return { taken, outcome: 'covered' }
  }
  return { taken, outcome: 'ended' }
}

/**
 * Lists the files and pieces needed to restore `base` and the manifests in `taken`. Returns an error instead if a file
 * or part of the log is missing.
 */
function filesOf(
  { manifests, unreadable }: StoreBackups,
  base: CompleteManifest,
  taken: readonly Manifest[],
  results: ReadResults,
  where: string,
): PlannedFile[] | Error {
  const last = furthest(taken)
  const from = taken.reduce((least, { sequence }) => Math.min(least, sequence), base.chain)
  const to = taken.reduce((most, { sequence }) => Math.max(most, sequence), 0)
  const isUsed = (sequence: number): boolean => sequence >= from && sequence <= to
  const pieces = manifests.filter(({ sequence }) => isUsed(sequence)).flatMap(({ pieces }) => pieces)
  const index = new PieceIndex(pieces.filter((piece) => results.lossOf(piece) === undefined))
  const lostManifest = unreadable.find(({ key }) => isUsed(sequenceOf(key)))
  const files: PlannedFile[] = []
  const earlier = manifests.filter(
    (one) => isComplete(one) && one.chain === base.chain && one.sequence <= base.sequence,
  )
  const logs = asFirstCopied(logFiles(taken, base.contents.logStart), earlier, index)
  for (const file of [...base.files.filter(({ kind }) => kind !== 'log'), ...logs]) {
    const cover = index.cover(file)
    if (cover.end < file.bytes) {
      const [loss] = pieces.flatMap((piece) => (fileId(piece) === fileId(file) && results.lossOf(piece)) || [])
      return (
        loss ??
        lostManifest?.error ??
        backupErrors.missing({ file: fileName(file), from: cover.end, to: file.bytes, where })
      )
    }
    files.push({ file, pieces: cover.pieces })
  }
  const gap = findGap(files, base.contents.base.position, last.end.position, results)
  return gap === undefined ? files : (lostManifest?.error ?? backupErrors.log_gap({ ...gap, where }))
}

/**
 * After a repair, release 0.8.0 and earlier listed a rewritten log segment with its new length, but did not copy it again.
 * The pieces hold the segment as it was before the damage, which has the same positions.
 */
function asFirstCopied(logs: readonly BackedUpFile[], chain: readonly Manifest[], index: PieceIndex): BackedUpFile[] {
  const lengths = new Map(chain.toReversed().flatMap((manifest) => [...sealedLengths(manifest)]))
  return logs.map((file) => {
    const bytes = lengths.get(fileId(file))
    return bytes === undefined ? file : { ...file, bytes: Math.max(bytes, index.cover({ ...file, bytes }).end) }
  })
}

/** The first range of positions in `(start, end]` that the log lacks. Undefined until all its pieces have been read. */
function findGap(
  files: readonly PlannedFile[],
  start: number,
  end: number,
  results: ReadResults,
): { first: number; last: number } | undefined {
  let position = start
  for (const piece of files.flatMap(({ file, pieces }) => (file.kind === 'log' ? pieces : []))) {
    const span = results.spanOf(piece)
    if (span === undefined) return undefined
    const { first = position, last = position } = span
    if (first > position + 1) return { first: position + 1, last: first - 1 }
    position = Math.max(position, last)
  }
  return position < end ? { first: position + 1, last: end } : undefined
}

/**
 * Lists the log segments from `logStart` on, each at its greatest backed-up length. Segments are found through a
 * manifest's `pieces` as well as its `files`: an incremental backup inherits the pieces of the archives that it
 * replaces, but its `files` omit segments that compaction has removed since.
 */
function logFiles(manifests: readonly Manifest[], logStart: number): BackedUpFile[] {
  const logs = new Map<number, BackedUpFile>()
  for (const { files, pieces } of manifests) {
    const copied = pieces.map(({ kind, number, seed, to }) => ({ kind, number, seed, bytes: to }))
    for (const file of [...copied, ...files]) {
      const isLonger = file.bytes >= (logs.get(file.number)?.bytes ?? 0)
      if (file.kind === 'log' && file.number >= logStart && isLonger) logs.set(file.number, file)
    }
  }
  return [...logs.values()].sort((a, b) => a.number - b.number)
}

export function describeMoment(moment: Moment): string {
  if (moment === undefined) return 'the newest state'
  return 'revision' in moment ? `revision ${moment.revision}` : `the state of ${new Date(moment.time).toISOString()}`
}

/** Describes the restorable ranges for an error message. */
function ranges(manifests: readonly Manifest[]): string {
  const found: { from: Manifest['oldest']; to: Manifest['end'] }[] = []
  for (const manifest of manifests) {
    const last = found.at(-1)
    const continues = last !== undefined && (manifest.follows || manifest.oldest.revision <= last.to.revision)
    if (continues) last.to = manifest.end.revision > last.to.revision ? manifest.end : last.to
    else if (isComplete(manifest)) found.push({ from: manifest.oldest, to: manifest.end })
  }
  return found
    .map(({ from, to }) => `revisions ${from.revision} to ${to.revision} (until ${new Date(to.time).toISOString()})`)
    .join(' and ')
}
