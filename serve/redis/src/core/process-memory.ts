/**
 * Process memory usage, as reported by INFO, MEMORY and the metrics.
 *
 * Mapped pages of the store's files are excluded. The kernel keeps them until something else needs the memory, so a large
 * store eventually fills all of RAM, and counting them would cause false alerts.
 */

import { formatBytes } from '@orbitkv/base'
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

let limitedPeakBytes = 0

/**
 * INFO's `used_memory` and its peak. They are never less than the data that counts against `maxmemory`, because monitoring tools
 * divide by that limit, and would call a full server half empty.
 */
export function usedMemoryFields(usedBytes: number, peakBytes: number, limitedBytes: number): Record<string, string> {
  limitedPeakBytes = Math.max(limitedPeakBytes, limitedBytes)
  const [used, peak] = [Math.max(usedBytes, limitedBytes), Math.max(peakBytes, limitedPeakBytes)]
  return {
    used_memory: String(used),
    used_memory_human: formatBytes(used),
    used_memory_peak: String(peak),
    used_memory_peak_human: formatBytes(peak),
    used_memory_peak_perc: `${((used / peak) * 100).toFixed(2)}%`,
  }
}
