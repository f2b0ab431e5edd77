/**
 * Encodes and decodes the records of the etcd shard. No other file knows their layout. Spec: docs/formats/etcd-v2.md
 */

import { copyBytes } from '@orbitkv/bytes'
import {
  type At,
  type Change,
  deleteChange,
  keyspaceTable,
  putChange,
  type Range,
  type RecordView,
  userKeyBytesMax,
} from '@orbitkv/engine'
import type { KeyspaceDescription, Owner, ShardOwner } from '@orbitkv/store'
import { isUnbounded, type KeyRange, noBytes, prefixRange } from '../key-range.ts'
import type { KeyValue } from '../wire/kv.ts'

export const formatVersion = 1
export const kvKeyspace = keyspaceTable.etcd.keys
const leaseKeyspace = keyspaceTable.etcd.leases
const leaseIndexKeyspace = keyspaceTable.etcd.leased
const documentKeyspace = keyspaceTable.etcd.documents
const tokenKeyspace = keyspaceTable.etcd.tokens

/** Layout of a stored value: 0 f64 create revision | 8 f64 mod revision | 16 f64 version | 24 i64 lease | 32.. value */
const headerBytes = 32

export function keyValueChange(kv: KeyValue): Change {
  const stored = Buffer.allocUnsafe(headerBytes + kv.value.length)
  stored.writeDoubleBE(kv.create_revision, 0)
  stored.writeDoubleBE(kv.mod_revision, 8)
  stored.writeDoubleBE(kv.version, 16)
  stored.writeBigInt64BE(kv.lease, 24)
  stored.set(kv.value, headerBytes)
  return putChange(kvKeyspace, kv.key, stored)
}

export function readKeyValue(record: RecordView, withValue: boolean): KeyValue {
  const stored = copy(record, record.valueStart, withValue ? record.valueBytes : headerBytes)
  return {
    key: readKey(record),
    create_revision: stored.readDoubleBE(0),
    mod_revision: stored.readDoubleBE(8),
    version: stored.readDoubleBE(16),
    value: withValue ? stored.subarray(headerBytes) : noBytes,
    lease: stored.readBigInt64BE(24),
  }
}

/** The KeyValue that etcd returns for a key that does not exist, or was deleted at a revision. */
export function absentKeyValue(key: Uint8Array, revision = 0): KeyValue {
  return { key, create_revision: 0, mod_revision: revision, version: 0, value: noBytes, lease: 0n }
}

export function readKey(record: RecordView): Buffer {
  return copy(record, record.keyStart, record.keyBytes)
}

const keyScratch = Buffer.alloc(userKeyBytesMax)

/** Equivalent to `keyText(readKey(record))`, without allocating a buffer. */
export function readKeyText({ bytes, keyStart, keyBytes }: RecordView): string {
  copyBytes(keyScratch, 0, bytes, keyStart, keyStart + keyBytes)
  return keyScratch.toString('latin1', 0, keyBytes)
}

export function boundsOf(range: KeyRange): Range {
  return isUnbounded(range) ? { gte: range.key } : { gte: range.key, lt: range.range_end }
}

export function grantChange(id: bigint, ttlSeconds: number): Change {
  return putChange(leaseKeyspace, int64Bytes(id), int64Bytes(BigInt(ttlSeconds)))
}

export function revokeChange(id: bigint): Change {
  return deleteChange(leaseKeyspace, int64Bytes(id))
}

export function* readLeases(owner: Owner): Generator<{ id: bigint; ttlSeconds: number }> {
  for (const record of owner.range(leaseKeyspace, {})) {
    yield { id: readKey(record).readBigInt64BE(), ttlSeconds: readNumber(record) }
  }
}

export function attachChange(lease: bigint, key: Uint8Array): Change {
  return putChange(leaseIndexKeyspace, Buffer.concat([int64Bytes(lease), key]), noBytes)
}

export function detachChange(lease: bigint, key: Uint8Array): Change {
  return deleteChange(leaseIndexKeyspace, Buffer.concat([int64Bytes(lease), key]))
}

/** The keys attached to a lease, in key order. */
export function readAttachedKeys(owner: Owner, lease: bigint): Uint8Array[] {
  const records = owner.range(leaseIndexKeyspace, boundsOf(prefixRange(int64Bytes(lease))))
  return Array.from(records, (record) => readKey(record).subarray(8))
}

export type DocumentName = 'meta' | 'auth'

export function documentChange(name: DocumentName, document: unknown): Change {
  return putChange(documentKeyspace, Buffer.from(name), Buffer.from(JSON.stringify(document)))
}

export function readDocument<Document>(owner: ShardOwner, name: DocumentName, at: At): Document | undefined {
  const record = owner.get(documentKeyspace, Buffer.from(name), 0, name.length, at)
  return record && JSON.parse(copy(record, record.valueStart, record.valueBytes).toString())
}

/** Builds the change that stores a token's extended expiry. Without `expiresAt`, the change deletes that record. */
export function tokenChange(digest: Uint8Array, expiresAt?: number): Change {
  if (expiresAt === undefined) return deleteChange(tokenKeyspace, digest)
  return putChange(tokenKeyspace, digest, int64Bytes(BigInt(expiresAt)))
}

/** Returns a token's extended expiry, or 0 if the token has not been extended. */
export function readTokenExpiry(owner: ShardOwner, digest: Uint8Array, at: At): number {
  const record = owner.get(tokenKeyspace, digest, 0, digest.length, at)
  return record === undefined ? 0 : readNumber(record)
}

export function* readTokens(owner: Owner): Generator<{ digest: Uint8Array; expiresAt: number }> {
  for (const record of owner.range(tokenKeyspace, {})) yield { digest: readKey(record), expiresAt: readNumber(record) }
}

function readNumber(record: RecordView): number {
  return Number(copy(record, record.valueStart, 8).readBigInt64BE())
}

function int64Bytes(value: bigint): Buffer {
  const bytes = Buffer.allocUnsafe(8)
  bytes.writeBigInt64BE(value)
  return bytes
}

function copy({ bytes }: RecordView, start: number, length: number): Buffer {
  const copied = Buffer.allocUnsafe(length)
  copied.set(bytes.subarray(start, start + length))
  return copied
}

export function describeKeyspace(keyspace: number): KeyspaceDescription | undefined {
  return keyspace === kvKeyspace ? { kind: 'etcd', root: '' } : undefined
}
