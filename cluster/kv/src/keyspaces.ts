/** Typed keyspaces on a shard. They are the embedded store's keyspaces, and each shard assigns its own numbers. */

import { copyBytes } from '@orbitkv/bytes'
import type { Keyspace } from '@orbitkv/engine'
import { directoryEntries, type KeyspaceDescription, keyspacesOf, type ShardOwner, storeErrors } from '@orbitkv/store'
import { kvErrors } from './errors.ts'
import { dataKeyspace, type NamedKeyspace } from './messages.ts'

const keyspacesMax = 1024
/** A keyspace that never holds a record. A name resolves to it until the first write under that name. */
export const emptyKeyspace: Keyspace = 2 ** 32 - 1

/** `find` lists the indexes too, and throws if a damaged directory may hide the keyspace. */
function recordOf(owner: ShardOwner, { name }: NamedKeyspace): { id: Keyspace; keyCodec: string } | undefined {
  return keyspacesOf(owner).named(name)?.record ?? owner.keyspaces.find(name)
}

/** Returns the keyspace's number without checking its key codec. */
export function keyspaceNumber(owner: ShardOwner, named: NamedKeyspace | undefined): Keyspace {
  return named === undefined ? dataKeyspace : (recordOf(owner, named)?.id ?? emptyKeyspace)
}

export function keyspaceToRead(owner: ShardOwner, named: NamedKeyspace | undefined): Keyspace {
  if (named === undefined) return dataKeyspace
  const found = recordOf(owner, named)
  if (found === undefined || found.keyCodec === named.keyCodec) return found?.id ?? emptyKeyspace
  throw storeErrors.keyspace_codec({ keyspace: named.name, found: found.keyCodec, asked: named.keyCodec })
}

/** Throws unless the keyspace exists with this key codec, or can be created. */
export function checkCreatable(owner: ShardOwner, named: NamedKeyspace): void {
  const isNew = keyspaceToRead(owner, named) === emptyKeyspace
  if (isNew && owner.keyspaces.all().length >= keyspacesMax) throw kvErrors.too_many_keyspaces({ max: keyspacesMax })
}

/** Creates the keyspace if it is new. It makes no checks, because a decided transaction must not fail. */
export function keyspaceToWrite(owner: ShardOwner, named: NamedKeyspace | undefined): Keyspace {
  const keyspace = keyspaceNumber(owner, named)
  return named !== undefined && keyspace === emptyKeyspace
    ? owner.keyspaces.create(named.name, named.keyCodec)
    : keyspace
}

/** Most keys of a request are in the same keyspace. */
let lastPrefix: { readonly name?: string; readonly bytes: Uint8Array } = { bytes: new Uint8Array(0) }

/** The name under which access rules see a key or prefix: `keyspace:NAME:KEY`, with `:` and `%` in the name escaped. */
export function accessKeyOf(named: NamedKeyspace | undefined, key: Uint8Array): Uint8Array {
  if (named === undefined) return key
  if (named.name !== lastPrefix.name) {
    const bytes = Buffer.from(`keyspace:${named.name.replace(/[%:]/g, encodeURIComponent)}:`)
    lastPrefix = { name: named.name, bytes }
  }
  const { bytes } = lastPrefix
  const name = Buffer.allocUnsafe(bytes.length + key.length)
  copyBytes(name, 0, bytes, 0, bytes.length)
  copyBytes(name, bytes.length, key, 0, key.length)
  return name
}

/** Describes the typed keyspaces and their indexes, by number. */
export function describeNamedKeyspaces(owner: ShardOwner): Map<Keyspace, KeyspaceDescription> {
  const entries = directoryEntries(owner)
  const described = new Map<Keyspace, KeyspaceDescription>()
  for (const keyspace of entries.filter((entry) => 'keyCodec' in entry)) {
    const root = Buffer.from(accessKeyOf(keyspace, new Uint8Array(0))).toString('latin1')
    described.set(keyspace.id, { kind: 'keyspace', root })
  }
  for (const index of entries.filter((entry) => 'of' in entry)) {
    const root = described.get(index.of)?.root ?? 'keyspace:'
    described.set(index.id, { kind: 'index', nameOf: () => [root, ''] })
  }
  return described
}
