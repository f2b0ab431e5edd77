/**
 * The last steps of loading a checkpoint. They read keys from the log, so they run after the segments have been opened.
 * Spec: docs/formats/checkpoint-v2.md
 */

import type { IndexParts } from '../versions/index-parts.ts'
import { deadBit, newLink, type VersionLink, type Versions } from '../versions/versions.ts'

/**
 * Restores the keys that existed at the checkpoint's position but were deleted while it was being written, and so may
 * be missing from the saved ordered index. `entries` holds (keyspace, segment, offset8) triples.
 */
export function insertLateEntries({ index, records }: IndexParts, entries: readonly number[]): void {
  for (let at = 0; at < entries.length; at += 3) {
    const [keyspace, segment, offset8] = entries.slice(at, at + 3) as [number, number, number]
    const ordered = index.space(keyspace).index
    const { bytes, keyStart, valueStart } = records.keyAt(segment, offset8)
    if (!ordered.find(bytes, keyStart, valueStart)) ordered.insert(bytes, keyStart, valueStart, segment, offset8)
  }
}

/**
 * Rebuilds the tombstones when `pointIndex` is off, since the checkpoint then has no point index entries. Each key that
 * is not live gets an entry for its last delete.
 */
export function restoreTombstones({ point, records, versions }: IndexParts): void {
  for (const link of deletes(versions)) {
    const segment = link.alias === 0 ? link.segment | deadBit : deadBit
    const offset8 = link.alias === 0 ? link.offset8 : link.alias
    const { bytes, keyStart, valueStart } = records.keyAt(segment, offset8)
    if (!point.find(link.keyspace, bytes, keyStart, valueStart)) point.insert(segment, offset8)
    else if (point.segment >= deadBit) point.replace(segment, offset8)
  }
}

/**
 * Converts indexes loaded from a version 1 checkpoint. That format kept deleted keys in the ordered indexes, and a
 * recreated key's entry could still point to its delete.
 */
export function upgradeVersion1({ index, point, records, versions }: IndexParts): void {
  for (const link of deletes(versions)) {
    const ordered = index.space(link.keyspace).index
    const record = index.history.findTombstone(link)
    if (record !== undefined && ordered.find(record.bytes, record.keyStart, record.valueStart)) ordered.remove()
  }
  for (const { id, index: ordered } of index.spaces()) {
    for (let isEntry = ordered.select(0); isEntry; isEntry = ordered.toNext()) {
      if (ordered.segment < deadBit) continue
      const { bytes, keyStart, valueStart } = records.keyAt(ordered.segment, ordered.offset8)
      const isLive = point.find(id, bytes, keyStart, valueStart) && point.segment < deadBit
      // If the key is not live, its record must be damaged. Keep the entry, so that reading it reports the damage.
      if (isLive) ordered.replace(point.segment, point.offset8)
      else ordered.replace(ordered.segment - deadBit, ordered.offset8)
    }
  }
}

function* deletes(versions: Versions): Iterable<VersionLink> {
  const link = newLink()
  for (let number = versions.firstNumber; number < versions.nextNumber; number++) {
    versions.load(number, link)
    if (link.isDelete) yield link
  }
}
