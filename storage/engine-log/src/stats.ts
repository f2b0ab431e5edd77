/** Size statistics for a log engine's indexes and files. */

import type { EngineStats } from '@orbitkv/engine'
import type { BatchDirectory, Log } from '@orbitkv/log'
import type { VersionIndex } from './versions/version-index.ts'

type LogStats = Pick<EngineStats, 'keysIndexed' | 'keysLive' | 'indexBytes' | 'logBytes' | 'diskBytes' | 'segments'>

export function logStats(log: Log, index: VersionIndex, directory: BatchDirectory): LogStats {
  let keysIndexed = 0
  let keysLive = 0
  for (const space of index.spaces()) {
    keysIndexed += space.index.size + space.tombstones
    keysLive += space.index.size
  }
  let logBytes = 0
  let diskBytes = 0
  let segments = 0
  for (const segment of log.inOrder()) {
    logBytes += segment.end
    diskBytes += Math.max(segment.end, segment.zeroedEnd)
    segments++
  }
  return {
    keysIndexed,
    keysLive,
    indexBytes: index.bytes + index.deletedKeys.bytes + directory.bytes,
    logBytes,
    diskBytes,
    segments,
  }
}

/** Maximum index nodes that `orderedStats` samples. Sampling this many takes tens of microseconds. */
const nodesSampled = 2048

/**
 * Shape statistics of the ordered indexes, for `details`:
 * - `orderedDepth`: nodes from the root to a leaf, in the deepest keyspace
 * - `orderedNodes`: nodes of all keyspaces, and `orderedPlainNodes`, those of them that are searched without a model
 * - `orderedGaps`: empty slots kept for inserts
 * - `orderedErrorBits`: the mean of log2(1 + distance) between a key's predicted and actual slot
 *
 * Exact in small stores; in larger ones, estimated from a sample of nodes.
 */
export function orderedStats(index: VersionIndex): Readonly<Record<string, number>> {
  const spaces = [...index.spaces()]
  const nodesMax = Math.max(16, Math.floor(nodesSampled / Math.max(1, spaces.length)))
  let orderedDepth = 0
  let orderedNodes = 0
  let orderedPlainNodes = 0
  let orderedGaps = 0
  let errorBits = 0
  let entries = 0
  for (const space of spaces) {
    const shape = space.index.shape(nodesMax)
    orderedDepth = Math.max(orderedDepth, shape.depth)
    orderedNodes += shape.leaves + shape.branches
    orderedPlainNodes += shape.plainNodes
    orderedGaps += shape.gaps
    errorBits += shape.errorBitsMean * space.index.size
    entries += space.index.size
  }
  const orderedErrorBits = entries === 0 ? 0 : Math.round((errorBits / entries) * 1000) / 1000
  return { orderedDepth, orderedNodes, orderedPlainNodes, orderedGaps, orderedErrorBits }
}
