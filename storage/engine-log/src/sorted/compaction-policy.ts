/**
 * Chooses the inputs of the next compaction.
 *
 * Segments with the largest fraction of dead bytes go first (garbage-order.ts). Log segments can be compacted only
 * oldest first, and only once they hold nothing newer than the oldest retained revision.
 *
 * Rewriting a sorted segment does not always remove its deletes: they are kept while another segment may hold the
 * records that they delete (compaction.ts). Once deletes accumulate, all such segments are rewritten in turn, after
 * which the deletes can be dropped.
 *
 * A pass over mostly dead segments writes a tiny one, which may never get garbage of its own. So passes also merge small
 * segments, and the number of files follows the data.
 */

import { MiB } from '@orbitkv/base'
import { engineErrors } from '@orbitkv/engine'
import type { Log, Segment } from '@orbitkv/log'
import { deadShareOf, rankByGarbage } from './garbage-order.ts'
import type { Relocation } from './relocation.ts'

/**
 * A compaction reads at most this fraction of the store, within the bounds below. Its live data is on disk twice until
 * the inputs are removed, and sorting its keys takes memory.
 */
const inputShareMax = 1 / 32
const inputBytesMin = 64 * MiB
/** With small segments, the size of this many segments replaces `inputBytesMin` as the lower bound. */
const inputSegmentsMin = 8
const inputBytesCap = 256 * MiB
/**
 * A compaction may read this many times its usual limit if its inputs are at least this many times larger than their
 * live data. Larger runs pay off then, because every compaction costs several syncs and a new file.
 */
const sparseFactor = 3
/**
 * A sorted segment with a smaller dead fraction is skipped. This must be below the store's compaction trigger, or
 * compaction would never end.
 */
const deadShareMin = 0.15
/** A compaction that frees less than this fraction of its inputs is not worthwhile. */
const gainShareMin = 0.1
/** Once garbage reaches this fraction of the store, a compaction runs even if it frees less than `gainShareMin`. */
const coldShareMin = 0.2
/** Replaces `coldShareMin` while disk space is short. */
const coldShareMinWhenShort = 0.04
/** Sorted segments are rewritten to drop their delete records once those make up this fraction of their bytes. */
const deletesShareMin = 0.2
/** A sorted segment is small below this fraction of a full one. */
const smallShareMax = 1 / 4
/** Small segments are merged once there are this many. One pass takes at most `mergedMax`. */
const smallCountMin = 8
const mergedMax = 4096

/**
 * Limits what compaction may rewrite: nothing newer than the oldest retained revision, and nothing after the last
 * position visible to readers.
 */
export interface Horizon {
  readonly revision: number
  readonly position: number
}

/** The segments eligible for compaction, with log segments oldest first. */
export function candidates(log: Log, horizon: Horizon): Segment[] {
  const found: Segment[] = []
  const newest = log.newestLog
  let isLogEligible = true
  for (const segment of log.inOrder()) {
    if (segment.kind === 'sorted') found.push(segment)
    else if (
      isLogEligible &&
      segment !== newest &&
      segment.writtenEnd >= segment.end &&
      isBeforeHorizon(segment, horizon)
    )
      found.push(segment)
    else isLogEligible = false
  }
  return found
}

/** Whether all records of a log segment are visible to readers and no newer than the oldest retained revision. */
export function isBeforeHorizon({ lastBatch }: Segment, { revision, position }: Horizon): boolean {
  return lastBatch.revision <= revision && lastBatch.position <= position
}

/** Bytes taken by a segment's superseded records. Compressed blocks are assumed to be dead in the same proportion. */
function deadBytes(relocation: Relocation, { number, end, blockBytes }: Segment): number {
  return Math.round((relocation.deadBytes(number) * end) / (end - blockBytes))
}

/** Estimates the bytes that compacting a segment will write. `packs` says whether the output will be compressed. */
function neededBytes(relocation: Relocation, segment: Segment, packs: boolean): number {
  const { kind, end, savedBytes, deletesBytes } = segment
  // The delete records in a log segment count as garbage, but compaction may still have to copy them.
  const keptBytes = kind === 'log' ? deletesBytes : 0
  return (end - deadBytes(relocation, segment) + keptBytes) * (packs ? 1 : (end + savedBytes) / end)
}

/**
 * The sorted segments that must all be rewritten before their tombstones can be dropped, and the fraction of them that
 * is garbage.
 */
interface PurgeRound {
  readonly segments: ReadonlySet<Segment>
  readonly deletesBytes: number
  readonly deadShare: number
}

/**
 * Selects the sorted segments to rewrite so that their deletes can be dropped: those with deletes or dead records.
 * Segments written since the oldest retained revision last advanced are excluded, since a rewrite gains nothing. The
 * result is empty unless deletes make up `deletesShareMin` of the selected segments.
 */
function purgeRoundOf(log: Log, relocation: Relocation, { revision }: Horizon): PurgeRound {
  const segments = new Set<Segment>()
  let bytes = 0
  let deletesBytes = 0
  let allDeadBytes = 0
  for (const segment of log.inOrder()) {
    if (segment.kind !== 'sorted' || segment.madeRevision >= revision) continue
    const dead = deadBytes(relocation, segment)
    if (segment.deletesBytes === 0 && dead === 0) continue
    segments.add(segment)
    bytes += segment.end
    deletesBytes += segment.deletesBytes
    allDeadBytes += dead
  }
  if (deletesBytes === 0 || deletesBytes < bytes * deletesShareMin) return noPurgeRound
  return { segments, deletesBytes, deadShare: (deletesBytes + allDeadBytes) / bytes }
}

const noPurgeRound: PurgeRound = { segments: new Set(), deletesBytes: 0, deadShare: 0 }

/** Returns the bytes of garbage in the segments that are eligible for compaction. */
export function reclaimableBytes(log: Log, relocation: Relocation, horizon: Horizon): number {
  let bytes = purgeRoundOf(log, relocation, horizon).deletesBytes
  for (const segment of candidates(log, horizon)) bytes += deadBytes(relocation, segment)
  return bytes
}

/**
 * Divides all eligible segments into passes of bounded size. Sorted segments go first, so that the deletes in the log
 * need not be kept for them.
 */
export function inPasses(segments: readonly Segment[], passBytesMax: number): Segment[][] {
  const passes: Segment[][] = []
  let bytes = Number.POSITIVE_INFINITY
  for (const segment of segments.toSorted((a, b) => Number(a.kind === 'log') - Number(b.kind === 'log'))) {
    bytes += segment.end
    if (bytes > Math.min(passBytesMax, inputBytesCap)) {
      passes.push([])
      bytes = segment.end
    }
    passes.at(-1)?.push(segment)
  }
  return passes
}

export interface SpaceLimits {
  readonly freeBytes: number
  readonly isShort: boolean
  readonly packs: boolean
  readonly segmentBytes: number
  /** The most that a pass with several inputs may read. */
  readonly passBytesMax: number
}

/**
 * Picks the inputs of a compaction. Their live data is on disk twice until they are removed, so scope 'garbage' takes
 * only as many as `freeBytes` allows, and throws `engine.full` if none fits.
 */
export function pickInputs(
  log: Log,
  relocation: Relocation,
  horizon: Horizon,
  scope: 'garbage' | 'all',
  { freeBytes, packs, segmentBytes, isShort, passBytesMax }: SpaceLimits,
): Segment[] {
  const found = candidates(log, horizon)
  if (scope === 'all') return found
  const storeBytes = Array.from(log.inOrder(), ({ end }) => end).reduce((sum, end) => sum + end, 0)
  const bytesMin = Math.min(inputBytesMin, inputSegmentsMin * segmentBytes)
  const inputBytesMax = Math.min(inputBytesCap, Math.max(bytesMin, storeBytes * inputShareMax))
  const round = purgeRoundOf(log, relocation, horizon)
  // Sort oldest first, so that the oldest segment wins a tie in the ranking below. The segments that are rewritten to
  // drop tombstones all get the same rank, unless one has more garbage of its own.
  found.sort((a, b) => a.madeRevision - b.madeRevision)
  const measured = found.map((segment) => {
    const { end } = segment
    const roundBytes = round.segments.has(segment) ? round.deadShare * end : 0
    const dead = Math.max(deadBytes(relocation, segment), roundBytes)
    return { segment, isLog: segment.kind === 'log', bytes: end, deadBytes: dead }
  })
  const inputs: Segment[] = []
  let bytes = 0
  let garbageBytes = 0
  let writtenBytes = 0
  let lacksSpace = false
  let isLogEligible = true
  const groups = rankByGarbage(measured.filter((garbage) => garbage.isLog || deadShareOf(garbage) >= deadShareMin))
  for (const group of groups) {
    if (inputs.length > 0 && deadShareOf(group) < deadShareMin) break
    for (const { segment, isLog, ...garbage } of group.items) {
      const needed = neededBytes(relocation, segment, packs)
      const isSparse = writtenBytes + needed <= (bytes + garbage.bytes) / sparseFactor
      const bytesMax = isSparse ? Math.min(inputBytesCap, sparseFactor * inputBytesMax) : inputBytesMax
      const isWithin = inputs.length === 0 || bytes + garbage.bytes <= Math.min(bytesMax, passBytesMax)
      // Writes continue meanwhile, so additional inputs must leave them half of the free space.
      const fits = writtenBytes + needed <= (isShort && inputs.length > 0 ? freeBytes / 2 : freeBytes)
      lacksSpace ||= !fits
      // A log segment cannot be compacted before its predecessors.
      if (isLog) isLogEligible &&= isWithin && fits
      if (!isWithin || !fits || (isLog && !isLogEligible)) continue
      inputs.push(segment)
      bytes += garbage.bytes
      garbageBytes += garbage.deadBytes
      writtenBytes += needed
    }
  }
  if (inputs.length === 0 && lacksSpace) throw engineErrors.full({ path: log.directory })
  // Log segments must be compacted oldest first, so mostly live ones can block the garbage in newer ones. Inputs that
  // would free little are therefore compacted if the store as a whole has enough garbage.
  const isWorthwhile =
    garbageBytes >= bytes * gainShareMin ||
    reclaimableBytes(log, relocation, horizon) >= storeBytes * (isShort ? coldShareMinWhenShort : coldShareMin)
  if (!isWorthwhile) return []
  if (inputs.length === 0 || isShort) return inputs
  const others = found.filter((segment) => segment.kind === 'sorted' && !inputs.includes(segment))
  const mergedBytesMax = Math.min(inputBytesMax, passBytesMax - bytes, freeBytes / 2 - writtenBytes)
  return [...inputs, ...smallSegments(others, segmentBytes * smallShareMax, mergedBytesMax)]
}

/**
 * The small segments to merge, smallest first. One joins only if it is at most twice as large as those before it, so a
 * record is rewritten only a logarithmic number of times. The two smallest always join.
 */
function smallSegments(segments: readonly Segment[], smallBytesMax: number, bytesMax: number): Segment[] {
  const sizeOf = ({ end, savedBytes }: Segment): number => end + savedBytes
  const small = segments.filter((segment) => sizeOf(segment) < smallBytesMax).sort((a, b) => sizeOf(a) - sizeOf(b))
  if (small.length < smallCountMin) return []
  const merged: Segment[] = []
  let bytes = 0
  for (const segment of small.slice(0, mergedMax)) {
    if (bytes + sizeOf(segment) > bytesMax || (merged.length > 1 && sizeOf(segment) > 2 * bytes)) break
    merged.push(segment)
    bytes += sizeOf(segment)
  }
  return merged
}
