/** Implements `State.replacedKeys` on the version history (versions.ts). A cursor is the number of a version link. */

import { gather, type Keyspace, type State } from '@orbitkv/engine'
import type { VersionIndex } from './version-index.ts'
import { newLink, replacesLiveKey } from './versions.ts'

export type ReplacedKeys = NonNullable<State['replacedKeys']>

const linksPerStep = 2048

export function replacedKeys(
  { parts: { versions }, records }: VersionIndex,
  ...[{ keyspaces, at, until }, cursor]: Parameters<ReplacedKeys>
): ReturnType<ReplacedKeys> {
  const first = Math.max(cursor, versions.firstAfterRevision(at))
  const left = versions.firstAfterRevision(until) - first
  const link = newLink()
  const keys: [Keyspace, Uint8Array][] = []
  const count = Math.min(left, linksPerStep)
  const readOlder = (index: number) => {
    versions.load(first + index, link)
    const isWanted = keyspaces.includes(link.keyspace) && replacesLiveKey(link)
    return isWanted ? records.read(link.olderSegment, link.olderOffset8) : undefined
  }
  if (records.guard !== undefined) gather(count, readOlder)
  for (let index = 0; index < count; index++) {
    const older = readOlder(index)
    if (older !== undefined && older.revision <= at)
      keys.push([link.keyspace, new Uint8Array(older.bytes.subarray(older.keyStart, older.valueStart))])
  }
  return { keys, cursor: count < left ? first + count : undefined }
}
