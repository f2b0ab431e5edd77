/** Describes the keyspaces of the Redis databases to `orbit disk`. A collection's elements count under its key. */

import { type Keyspace, keyspaceTable } from '@orbitkv/engine'
import type { KeyspaceDescription, Owner } from '@orbitkv/store'
import { sortedSetTag } from '../collections/collection.ts'
import { elementHeadBytes } from '../collections/element-keys.ts'
import { type Header, readHeader, unknownSize } from '../collections/header.ts'
import { storageIndexOfKeys, stringTag } from '../collections/keyspaces.ts'
import { elementSize } from '../collections/sizes.ts'
import { readSwapMap } from './databases.ts'

export function describeKeyspace(keyspace: Keyspace, owner: Owner): KeyspaceDescription | undefined {
  const { elements, otherElements } = keyspaceTable.redis
  if (keyspace === elements || (keyspace >= otherElements.first && keyspace <= otherElements.last)) {
    return { kind: 'elements' }
  }
  const storageIndex = storageIndexOfKeys(keyspace)
  if (storageIndex === undefined) return undefined
  const database = readSwapMap(owner).indexOf(storageIndex)
  return { kind: database === 0 ? 'keys' : `db${database}`, root: '', elementsOf }
}

const elementsOf: NonNullable<KeyspaceDescription['elementsOf']> = (record) => {
  if (record.tag === stringTag) return undefined
  const header = {} as Header
  readHeader(record, header)
  if (header.sizeBytes === unknownSize) return undefined
  const bytes = Math.max(0, header.sizeBytes + header.length * (elementHeadBytes - elementSize(0, 0)))
  // A sorted set stores each member twice.
  const copies = record.tag === sortedSetTag ? 2 : 1
  return { count: copies * header.length, bytes: copies * bytes }
}
