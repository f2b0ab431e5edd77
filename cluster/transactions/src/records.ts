/** The stored records of two-phase commit. Spec: docs/formats/transactions-v1.md */

import {
  type At,
  type Change,
  copyKey,
  copyValue,
  deleteChange,
  engineErrors,
  keyspaceTable,
  putChange,
  type RecordView,
} from '@orbitkv/engine'
import type { ShardOwner, Store } from '@orbitkv/store'
import { decode, encode } from '@orbitkv/transport'
import type { Prepare } from './protocol.ts'

export const preparedKeyspace = keyspaceTable.transactions.prepared
export const decisionKeyspace = keyspaceTable.transactions.decisions
export const dependencyKeyspace = keyspaceTable.transactions.dependencies
const version = 1
const chunkIndexBytes = 4

export type Prepared = Omit<Prepare, 'kind'> & { readonly chunks: number }

export interface Decided {
  readonly id: string
  readonly participants: readonly number[]
  readonly revision: number
}

/** A part may be larger than one value, so it is stored in chunks. */
export function preparedChanges(part: Prepare, chunkBytes: number): Change[] {
  const { id, coordinator, service, slots, work, round = 0 } = part
  const bytes = encodeValue({ coordinator, service, slots, work, ...(round > 0 && { round }) })
  return Array.from({ length: Math.ceil(bytes.length / chunkBytes) }, (_, i) =>
    putChange(preparedKeyspace, chunkKey(id, i), bytes.subarray(i * chunkBytes, (i + 1) * chunkBytes)),
  )
}

export function preparedDeletes({ id, chunks }: Prepared): Change[] {
  return Array.from({ length: chunks }, (_, i) => deleteChange(preparedKeyspace, chunkKey(id, i)))
}

export function isPrepared(owner: ShardOwner, id: string): boolean {
  return has(owner, preparedKeyspace, chunkKey(id, 0))
}

export function readPrepared(owner: ShardOwner): Prepared[] {
  const chunksById = new Map<string, Uint8Array[]>()
  for (const record of owner.range(preparedKeyspace, {})) {
    const id = idOfChunk(record)
    const chunks = chunksById.get(id) ?? []
    chunks.push(copyValue(record))
    chunksById.set(id, chunks)
  }
  return Array.from(chunksById, ([id, chunks]) => ({
    ...decodeValue<Prepared>(Buffer.concat(chunks)),
    id,
    chunks: chunks.length,
  }))
}

export function idOfChunk(record: RecordView): string {
  return Buffer.from(copyKey(record).subarray(0, -chunkIndexBytes)).toString()
}

export function decisionChange(id: string, participants: readonly number[]): Change {
  return putChange(decisionKeyspace, Buffer.from(id), encodeValue(participants))
}

export function decisionDelete(id: string): Change {
  return deleteChange(decisionKeyspace, Buffer.from(id))
}

export function isDecided(owner: ShardOwner, id: string): boolean {
  return has(owner, decisionKeyspace, Buffer.from(id))
}

export function readDecisions(owner: ShardOwner): Decided[] {
  return Array.from(owner.range(decisionKeyspace, {}), decisionOf)
}

export function decisionOf(record: RecordView): Decided {
  return {
    id: Buffer.from(copyKey(record)).toString(),
    participants: decodeValue<number[]>(Buffer.from(copyValue(record))),
    revision: record.revision,
  }
}

/** Returns the changes that record a dependency on these revisions of other shards, unless one is already recorded. */
export function dependencyChanges(owner: ShardOwner, revisionByShard: Iterable<readonly [number, number]>): Change[] {
  const changes: Change[] = []
  for (const [shard, revision] of revisionByShard) {
    const key = Uint8Array.of(shard >> 8, shard & 0xff)
    const record = owner.get(dependencyKeyspace, key, 0, key.length)
    if (record !== undefined && revisionIn(copyValue(record)) >= revision) continue
    const value = Buffer.alloc(8)
    value.writeBigUInt64BE(BigInt(revision))
    changes.push(putChange(dependencyKeyspace, key, value))
  }
  return changes
}

/** The revision that a state of this store needs each other shard to have reached. */
export function dependenciesOf(store: Store, at?: At): Map<number, number> {
  const dependencies = new Map<number, number>()
  for (const record of store.owner.range(dependencyKeyspace, at === undefined ? {} : { at })) {
    const { shard, revision } = dependencyOf(dependencyKeyspace, copyKey(record), copyValue(record))!
    dependencies.set(shard, revision)
  }
  return dependencies
}

/** What a put in a log batch depends on, if it is a dependency record. */
export function dependencyOf(
  keyspace: number,
  key: Uint8Array,
  value: Uint8Array,
): { readonly shard: number; readonly revision: number } | undefined {
  return keyspace === dependencyKeyspace ? { shard: (key[0] << 8) | key[1], revision: revisionIn(value) } : undefined
}

/** Writes one batch with a revision of its own, and returns that revision. */
export function append(owner: ShardOwner, changes: readonly Change[]): number {
  owner.endBatch()
  owner.write(changes)
  owner.endBatch()
  return owner.revision
}

function has(owner: ShardOwner, keyspace: number, key: Uint8Array): boolean {
  return owner.get(keyspace, key, 0, key.length) !== undefined
}

function revisionIn(value: Uint8Array): number {
  return Number(Buffer.from(value).readBigUInt64BE())
}

function chunkKey(id: string, index: number): Buffer {
  const key = Buffer.alloc(id.length + chunkIndexBytes)
  key.writeUInt32BE(index, key.write(id))
  return key
}

function encodeValue(value: unknown): Buffer {
  const bytes = encode(value, 1)
  bytes[0] = version
  return bytes
}

function decodeValue<Value>(bytes: Buffer): Value {
  if (bytes[0] !== version) throw engineErrors.newer_format({ path: 'a transaction', found: bytes[0], known: version })
  return decode(bytes.subarray(1)) as Value
}
