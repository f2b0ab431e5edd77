/**
 * The names that a request locks. Raw keys, each keyspace, the entries of each index and its unique values are separate
 * spaces of names. A space's prefix is a hash, so two spaces may share one; that only makes a request wait needlessly.
 */

import { crc32 } from 'node:zlib'
import { toLatin1 } from '@orbitkv/bytes/portable'
import { partitionBytesOf } from '@orbitkv/codecs'
import type { LockedKeys } from '@orbitkv/shard'
import { hashOfFields } from './indexes/entries.ts'
import { heldValueOf } from './indexes/holders.ts'
import type { Condition, Get, KvRequest, Mutation, NamedKeyspace, Scan } from './messages.ts'
import { commonPrefix } from './ranges.ts'

type Written = Pick<Mutation, 'keyspace' | 'key' | 'indexed'>

/** It sorts after every byte. */
const beyondBytes = '\u0100'

/** Undefined for a snapshot, which takes its whole slot: a client reads any keys of one slot from it without validation. */
export function lockedKeysOfRequest(request: KvRequest): LockedKeys | undefined {
  switch (request.kind) {
    case 'get':
      return lockedKeysOf([], [request])
    case 'scan':
      return lockedKeysOf([], [request.scan])
    case 'scans':
      return lockedKeysOf([], request.scans)
    case 'write':
      return lockedKeysOf(request.mutations, request.conditions)
    case 'writes':
      return lockedKeysOf(
        request.writes.flatMap<Written>((one) => (one.op === 'write' ? one.mutations : one)),
        request.writes.flatMap((one) => (one.op === 'write' ? one.conditions : [])),
      )
    case 'batch':
      return lockedKeysOf(
        request.requests.flatMap((one) => (one.kind === 'write' ? one.mutations : [])),
        request.requests.flatMap<Condition | Get>((one) => (one.kind === 'write' ? one.conditions : one)),
      )
    default:
      return undefined
  }
}

/** A write locks the index entries that its record keeps too, because a look-up returns the record. */
export function lockedKeysOf(mutations: readonly Written[], read: readonly (Condition | Get | Scan)[]): LockedKeys {
  const writes: string[] = []
  const reads: string[] = []
  const ranges: [string, string][] = []
  for (const { keyspace, key, indexed } of mutations) {
    const name = toLatin1(key)
    writes.push(spaceOf(keyspace) + name)
    for (const { name: index, unique, before, after } of indexed?.updates ?? []) {
      for (const indexKey of [...before, ...after].map((bytes) => toLatin1(bytes))) {
        writes.push(`${spaceOf(keyspace, 'entries', index)}${indexKey}\0${name}`)
        if (unique) writes.push(spaceOf(keyspace, 'values', index) + indexKey)
      }
    }
  }
  for (const one of read) {
    if ('key' in one) reads.push(spaceOf(one.keyspace) + toLatin1(one.key))
    else if ('holder' in one && one.holder !== undefined) {
      // No lock keeps the record from expiring, so its value is locked too.
      const value = spaceOf(one.keyspace, 'values', one.index!.name) + toLatin1(heldValueOf(one))
      reads.push(spaceOf(one.keyspace) + toLatin1(one.holder), value)
    } else if ('claimed' in one) {
      const names = one.isOwn === undefined ? reads : writes
      names.push(spaceOf(one.keyspace, 'values', one.index.name) + toLatin1(one.claimed))
      // A write within one partition does not name its values in an index of fields.
      if (one.isOwn && partitionBytesOf(one.claimed) > 0) ranges.push(keysOfPartition(one.keyspace, one.claimed))
    } else {
      // A write does not name its entries in an index of fields, so a read of that index takes all keys that can have one.
      if (one.index !== undefined && hashOfFields.test(one.index.name))
        ranges.push(keysOfPartition(one.keyspace, commonPrefix(one.range)))
      const { gte, lt } = one.range
      const space = one.index === undefined ? spaceOf(one.keyspace) : spaceOf(one.keyspace, 'entries', one.index.name)
      ranges.push([space + toLatin1(gte), space + (lt === undefined ? beyondBytes : toLatin1(lt))])
    }
  }
  return { writes, reads, ranges }
}

/** The keys of the partition with which an index key starts, or all keys if it has none. */
function keysOfPartition(keyspace: NamedKeyspace | undefined, indexKey: Uint8Array): [string, string] {
  const first = spaceOf(keyspace) + toLatin1(indexKey.subarray(0, partitionBytesOf(indexKey)))
  return [first, first + beyondBytes]
}

function spaceOf(
  keyspace: NamedKeyspace | undefined,
  kind: 'keys' | 'entries' | 'values' = 'keys',
  index = '',
): string {
  return keyspace === undefined ? '' : `${beyondBytes}${crc32(`${kind} ${index} ${keyspace.name}`).toString(36)}:`
}
