/**
 * Computes the compaction rate from the amount of garbage. A pure function, used by compactor.ts. See
 * docs/decisions/compaction.md.
 *
 * Embedded writers are throttled as soon as garbage exceeds its limit. Throttling a server delays all of its clients, so a
 * server has a higher bound, which absorbs bursts. As garbage nears that bound, compaction first shortens its pauses, and
 * only then delays replies.
 *
 * Invariant: more garbage never results in less compaction.
 */

import type { StoreConfig } from './config.ts'

export interface Pace {
  /** Whether garbage exceeds the limit at which compaction starts. */
  readonly isDue: boolean
  /** While no writer is waiting, compaction pauses after each slice for this multiple of the slice's duration. */
  readonly pauseFactor: number
  /**
   * How many slices (short steps) of compaction a throttled embedded writer must wait for before it is acknowledged.
   * `serverSlicesOwed` is the same for servers.
   */
  readonly slicesOwed: number
  readonly serverSlicesOwed: number
}

const slicesMax = 32
/**
 * Throttling of embedded writers starts when garbage reaches `from` times its limit, and is at its maximum at `to`
 * times.
 */
const embeddedThrottling = { from: 1.02, to: 1.52 }
/**
 * A server's garbage bound, in percent, is `min(p * boundFactor, 100 - (100 - p) / boundFactor)`, where `p` is
 * `garbagePercentMax`. The second term keeps the bound below 100%.
 */
const boundFactor = 3
/** A server's garbage bound is at least this multiple of `garbageBytesMin`, which makes 2 GiB by default. */
const boundMinFactor = 8
/**
 * Ranges of garbage, as fractions of the server's bound. Over the first, compaction shortens its pauses. Over the
 * second, throttling of servers rises to its maximum.
 */
const speedingUp = { from: 0.55, to: 0.7 }
const serverThrottling = { from: 0.7, to: 1 }
const pauseFactor = { max: 19, min: 1 }

/** The pace when compaction is not needed or cannot make progress. */
export const idlePace: Pace = { isDue: false, pauseFactor: pauseFactor.max, slicesOwed: 0, serverSlicesOwed: 0 }

export function paceOf(
  { garbageBytes, storedBytes }: { readonly garbageBytes: number; readonly storedBytes: number },
  { garbageBytesMin, garbagePercentMax }: Pick<StoreConfig, 'garbageBytesMin' | 'garbagePercentMax'>,
): Pace {
  const limitBytes = Math.max(garbageBytesMin, (storedBytes * garbagePercentMax) / 100)
  const boundPercent = Math.min(garbagePercentMax * boundFactor, 100 - (100 - garbagePercentMax) / boundFactor)
  const boundFraction = garbageBytes / Math.max((storedBytes * boundPercent) / 100, garbageBytesMin * boundMinFactor)
  const { max, min } = pauseFactor
  return {
    isDue: garbageBytes > limitBytes,
    pauseFactor: max - (max - min) * fractionOf(speedingUp, boundFraction),
    slicesOwed: Math.ceil(slicesMax * fractionOf(embeddedThrottling, garbageBytes / limitBytes)),
    serverSlicesOwed: Math.ceil(slicesMax * fractionOf(serverThrottling, boundFraction)),
  }
}

/** The position of a value within an interval, clamped to [0, 1]. */
function fractionOf({ from, to }: { readonly from: number; readonly to: number }, value: number): number {
  return Math.min(Math.max((value - from) / (to - from), 0), 1)
}
