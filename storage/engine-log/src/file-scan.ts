/**
 * Implements `Engine.scanFiles`: walks the segments from start to end, and visits each key at its newest record.
 *
 * Compaction may move a record from the unread part of a segment to a new one. So if a segment is replaced before the scan
 * has finished it, the scan goes on to the sorted segments that it has not seen.
 */

import { KiB } from '@orbitkv/base'
import { type Keyspace, Loads, latest, type RecordView, type ScanStep, type State } from '@orbitkv/engine'
import {
  batchHeaderBytes,
  type Log,
  LogRecord,
  loadKnownHead,
  newBatchHead,
  requireBytes,
  type Segment,
  segmentHeaderBytes,
} from '@orbitkv/log'
import type { VersionIndex } from './versions/version-index.ts'

const stepLimits = { records: 1024, bytes: 512 * KiB }

/** The rest of a scan. A step changes nothing but returns a new place, so it can be repeated after a miss. */
interface Place {
  readonly segments: readonly Segment[]
  readonly index: number
  readonly offset: number
  /** In a log segment, where the next batch starts. */
  readonly batchEnd: number
  /** Whether records may have moved to a segment that `segments` lacks. */
  readonly hasMoved: boolean
}

const segmentStart = { offset: segmentHeaderBytes, batchEnd: segmentHeaderBytes }

/** The newest batch must be closed to further changes. Later batches are not scanned. */
export function scanFiles(state: State, log: Log, index: VersionIndex, keyspace: Keyspace): ScanStep {
  const [record, head] = [new LogRecord(), newBatchHead()]
  const last = { segment: log.active, end: log.active.end }

  /** Returns undefined at the end of the segment. */
  function read(segment: Segment, place: Place, visit: (record: RecordView) => void): Place | undefined {
    let { offset, batchEnd } = place
    const end = Math.min(segment.end, segment === last.segment ? last.end : segment.end)
    const stepEnd = Math.min(offset + stepLimits.bytes, end)
    if (Loads.mayMiss) requireBytes(segment, offset, stepEnd + KiB)
    for (let left = stepLimits.records; offset < stepEnd && left > 0; left--) {
      if (segment.kind === 'log' && offset === batchEnd) {
        loadKnownHead(segment, offset, head)
        batchEnd += head.batchBytes
        offset += batchHeaderBytes
        continue
      }
      const offset8 = offset >>> 3
      offset += record.moveTo(segment.bytes, segment.words, offset).recordBytes
      if (Loads.mayMiss) requireBytes(segment, record.start, offset)
      index.records.verify(segment.number, offset8)
      if (record.isBlock || !record.isPut || record.keyspace !== keyspace) continue
      if (!index.relocation.isNewest(record, segment.number, offset8)) continue
      const newest = state.get(keyspace, record.bytes, record.keyStart, record.valueStart, latest)
      if (newest !== undefined) visit(newest)
    }
    return offset < end ? { ...place, offset, batchEnd } : undefined
  }

  function advance(place: Place, visit: (record: RecordView) => void): Place {
    const segment = place.segments[place.index]
    const here = { ...place, hasMoved: place.hasMoved || index.relocation.replaced.has(segment) }
    const next = log.segments[segment.number] === segment ? read(segment, here, visit) : undefined
    if (next !== undefined) return next
    const following = { ...here, ...segmentStart, index: here.index + 1 }
    if (following.index < here.segments.length || !here.hasMoved) return following
    const sorted = [...log.inOrder()].filter(({ kind }) => kind === 'sorted')
    return { ...following, segments: [...new Set([...here.segments, ...sorted])], hasMoved: false }
  }

  function stepFrom(place: Place): ScanStep {
    return (visit) => {
      const next = advance(place, visit)
      return next.index < next.segments.length ? stepFrom(next) : undefined
    }
  }
  return stepFrom({ segments: [...log.inOrder()], index: 0, ...segmentStart, hasMoved: false })
}
