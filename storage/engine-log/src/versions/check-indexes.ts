/** Checks the invariants between a store's indexes (version-index.ts), entry by entry. For tests. */

import { assert } from '@orbitkv/base'
import type { Log } from '@orbitkv/log'
import type { IndexParts } from './index-parts.ts'
import type { KeyspaceIndex } from './version-index.ts'
import { deadBit, segmentMask } from './versions.ts'

/** Checks that the ordered indexes and the point index agree, and throws an AssertionError if they do not. */
export function checkIndexes(log: Log, parts: IndexParts): void {
  const { index, point } = parts
  let entries = 0
  for (const space of index.spaces()) {
    const ordered = space.index
    ordered.validate()
    entries += ordered.size + space.tombstones
    for (let isEntry = ordered.toEntry(ordered.firstLeaf(), 0); isEntry; isEntry = ordered.toNext()) {
      checkEntry(log, parts, space)
    }
  }
  point.validate()
  assert(entries === point.size, 'the point index has the live keys and the tombstones')
}

/** Checks the entry at the current position of a keyspace's ordered index. */
function checkEntry(log: Log, { records, point, superseded, references }: IndexParts, space: KeyspaceIndex): void {
  const { segment, offset8 } = space.index
  const inSegment = segment & segmentMask
  assert(inSegment !== 0, 'the ordered index has no aliases')
  assert(references.mayContain(inSegment, offset8), 'every ordered entry is marked as a reference')
  const record = records.keyAt(segment, offset8)
  assert(record.start < log.segment(inSegment).end, 'an entry points into the log')
  assert(record.isPut && segment < deadBit, 'an entry points to a put')
  const found = point.find(space.id, record.bytes, record.keyStart, record.keyStart + record.keyBytes)
  assert(found, 'a key of the ordered index is in the point index')
  const isNewest = point.segment === segment && point.offset8 === offset8
  assert(isNewest || superseded.has(inSegment, offset8), 'an older record is marked superseded')
  assert(point.segment < deadBit, 'the ordered index has only live keys')
}
