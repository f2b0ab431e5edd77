/** Decides from measurements whether and where a shard splits. Pure functions. */

import type { SlotRange } from '@orbitkv/routing'
import { type LoadReport, loadWindowMs, type Shard } from '@orbitkv/shard'
import { estimateBytes } from './size.ts'

export interface ShardLoad extends LoadReport {
  readonly shard: number
  readonly slots: SlotRange
  /** An estimate of its live data. */
  readonly bytes: number
  /** Whether the keys that an earlier split moved away have been deleted, and so are not counted in `bytes`. */
  readonly isSwept: boolean
}

/** A shard splits automatically when it exceeds either threshold. A threshold of 0 is disabled. */
export interface SplitThresholds {
  readonly operationsPerSecond: number
  readonly bytes: number
}

/** With more than this share of the load in one slot, no split can halve it. */
const hotShare = 0.5
/** Below this rate, a shard's load is too small to act on or to report. */
const operationsPerSecondMin = 100

export function measure(shard: Shard, bytes: number = estimateBytes(shard.store)): ShardLoad {
  const { id, load, ownership, router } = shard
  const { first, last } = ownership ?? router.slots.rangesOf(id)[0]
  return { ...load.report(), shard: id, slots: { first, last }, bytes, isSwept: ownership?.isSwept ?? true }
}

/** Whether one key, or one hash tag, has most of the shard's load. */
export function isHot({ operationsPerSecond, hotSlot }: ShardLoad): boolean {
  return operationsPerSecond >= operationsPerSecondMin && (hotSlot?.share ?? 0) > hotShare
}

/** Whether a split can divide the shard's load. */
export function isBusy(load: ShardLoad): boolean {
  return load.operationsPerSecond >= operationsPerSecondMin && !isHot(load)
}

/**
 * Returns the new shard's first slot, or undefined if the shard has only one slot. Data is assumed to be spread evenly
 * over slots, but load is not.
 */
export function splitPoint({ slots: { first, last }, medianSlot }: ShardLoad, by: 'load' | 'size'): number | undefined {
  if (first === last) return undefined
  const middle = Math.ceil((first + last) / 2)
  return Math.min(last, Math.max(first + 1, by === 'load' ? (medianSlot ?? middle) : middle))
}

export function automaticSplitPoint(
  load: ShardLoad,
  { operationsPerSecond, bytes }: SplitThresholds,
): number | undefined {
  if (!load.isSwept || load.measuredMs < loadWindowMs) return undefined
  if (operationsPerSecond > 0 && load.operationsPerSecond > operationsPerSecond && isBusy(load))
    return splitPoint(load, 'load')
  return bytes > 0 && load.bytes > bytes ? splitPoint(load, 'size') : undefined
}
