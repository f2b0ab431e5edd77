/**
 * How much of the time compaction gets, by how much garbage there is. Pure; compactor.ts goes by it. docs/decisions/compaction-pace.md
 *
 * A program's writers are held back as soon as garbage is over its limit. A server's clients all wait with the one that writes, so
 * it has a wider bound, and a burst goes through. On the way there compaction first pauses less, and only then
 * do replies wait for it.
 *
 * What must hold: more garbage never means less compaction.
 */

import type { StoreConfig } from './config.ts'

export interface Pace {
  /** Whether there is more garbage than is left alone. */
  readonly isDue: boolean
  /** While nobody waits for it, compaction leaves others this many times the time that its slices take. */
  readonly timesForOthers: number
  /** Slices that a writer waits for before it is acknowledged, and that a server does. */
  readonly slicesOwed: number
  readonly serverSlicesOwed: number
}

const slicesMax = 32
/** In times the limit: from where on writers owe slices, and where they owe the most. */
const behind = { from: 1.02, to: 1.52 }
/** A server's bound is so many times the limit, and at most two thirds of the way from there to all of the store … */
const boundFactor = 3
/** … or so many times the least at which compaction begins, 2 GiB, where that is more. */
const boundMinFactor = 8
/** In parts of that bound: where the pauses of compaction shrink, and where a server owes slices. */
const hurrying = { from: 0.55, to: 0.7 }
const serverBehind = { from: 0.7, to: 1 }
const timesForOthers = { most: 19, least: 1 }

/** With nothing to do, or nothing that can be done. */
export const atEase: Pace = { isDue: false, timesForOthers: timesForOthers.most, slicesOwed: 0, serverSlicesOwed: 0 }

export function paceOf(
  { garbageBytes, storedBytes }: { readonly garbageBytes: number; readonly storedBytes: number },
  { garbageBytesMin, garbagePercentMax }: Pick<StoreConfig, 'garbageBytesMin' | 'garbagePercentMax'>,
): Pace {
  const limitBytes = Math.max(garbageBytesMin, (storedBytes * garbagePercentMax) / 100)
  const boundPercent = Math.min(garbagePercentMax * boundFactor, 100 - (100 - garbagePercentMax) / boundFactor)
  const ofBound = garbageBytes / Math.max((storedBytes * boundPercent) / 100, garbageBytesMin * boundMinFactor)
  const { most, least } = timesForOthers
  return {
    isDue: garbageBytes > limitBytes,
    timesForOthers: most - (most - least) * partOf(hurrying, ofBound),
    slicesOwed: Math.ceil(slicesMax * partOf(behind, garbageBytes / limitBytes)),
    serverSlicesOwed: Math.ceil(slicesMax * partOf(serverBehind, ofBound)),
  }
}

/** How far a value has come along a stretch, from 0 to 1. */
function partOf({ from, to }: { readonly from: number; readonly to: number }, value: number): number {
  return Math.min(Math.max((value - from) / (to - from), 0), 1)
}
