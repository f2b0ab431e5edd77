/**
 * Process memory usage, as reported by INFO, MEMORY and the metrics.
 *
 * Mapped pages of the store's files are excluded. The kernel keeps them until something else needs the memory, so a large
 * store eventually fills all of RAM, and counting them would cause false alerts.
 */

import { ownMemoryBytes } from '@orbitkv/runtime'

export interface ProcessMemory {
  /** Allocated memory: the JavaScript heap plus buffers. */
  readonly usedBytes: number
  /** The highest `usedBytes` reported so far. */
  readonly peakBytes: number
  readonly heapTotalBytes: number
  /** The resident set size. */
  readonly residentBytes: number
}

let peakBytes = 0

export function processMemory(): ProcessMemory {
  // Use `arrayBuffers` rather than `external`, which would also count mapped files.
  const { heapUsed, heapTotal, arrayBuffers, rss } = process.memoryUsage()
  const usedBytes = heapUsed + arrayBuffers
  peakBytes = Math.max(peakBytes, usedBytes)
  return { usedBytes, peakBytes, heapTotalBytes: heapTotal + arrayBuffers, residentBytes: ownMemoryBytes() ?? rss }
}
