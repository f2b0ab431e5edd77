/**
 * What this process takes of memory, as INFO, MEMORY and the metrics tell it.
 *
 * Pages of the store's files are left out: the system takes them back as soon as anything else needs memory, and keeps them until
 * then, so that a store of any size comes to fill the machine. Whoever is warned of that is warned for nothing.
 */

import { ownMemoryBytes } from '@orbitkv/runtime'

export interface ProcessMemory {
  /** Asked for: the heap of the runtime, and buffers. */
  readonly usedBytes: number
  /** The most of them that anybody was told of. */
  readonly peakBytes: number
  readonly heapTotalBytes: number
  /** In memory now. */
  readonly residentBytes: number
}

let peakBytes = 0

export function processMemory(): ProcessMemory {
  // `external` would count mapped files, too.
  const { heapUsed, heapTotal, arrayBuffers, rss } = process.memoryUsage()
  const usedBytes = heapUsed + arrayBuffers
  peakBytes = Math.max(peakBytes, usedBytes)
  return { usedBytes, peakBytes, heapTotalBytes: heapTotal + arrayBuffers, residentBytes: ownMemoryBytes() ?? rss }
}
