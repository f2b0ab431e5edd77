/**
 * Sends conditional writes of several keys: the commits of batches, transactions and merges. A write shares a request with
 * others that need the same shards, and is safe to repeat through its lane. A large one, or one with a range, goes alone to
 * `/v1/txn`, and gets a receipt.
 */

import { hasCode, type OrbitError } from '@orbitkv/base'
import { ByteWriter, type PackedOperation, type PackedOutcome, type PackedWrite, writeOperation } from '@orbitkv/wire'
import type { Sending } from './batcher.ts'
import type { Delivery } from './delivery.ts'
import { type Operation, toBytes, toLatin1 } from './encoding.ts'
import { hashOf } from './key-turns.ts'
import { batchWeightMax, partWeight, revisionWeight } from './limits.ts'
import { slotOfKey } from './nodes.ts'
import type { Remote } from './reader.ts'
import type { Bytes, WriteOptions } from './types.ts'

export type Condition = PackedOperation<Bytes>

export interface AtomicWrite extends PackedWrite<Bytes> {
  readonly operations: readonly Operation[]
  /** Whether it adds a key to a unique index, which every shard must check. */
  readonly hasClaims?: boolean
  /** What the index keys of its operations weigh. */
  readonly indexWeight?: number
}

interface Names {
  /** The name by which a later write can follow this one. */
  readonly name?: string | undefined
  readonly delivery?: Delivery
}

/** Commits a batch or transaction, after this client's earlier writes of its keys. */
export function writeAtomically(
  remote: Remote,
  write: AtomicWrite,
  options: WriteOptions = {},
): Promise<PackedOutcome> {
  const { transport, turns } = remote
  const { operations } = write
  const hashes = operations.map(({ keyspace, key }) => hashOf(keyspace, key))
  const isIndexed = operations.some(({ keyspace }) => keyspace && remote.declarations.get(keyspace.name)?.isIndexed)
  const kind = write.intent === 'transaction' ? 'commit' : isIndexed ? 'indexed' : 'batch'
  const timeoutMs = transport.timeoutOf(options)
  if (isIndexed) {
    const send = async (given: WriteOptions): Promise<PackedOutcome> =>
      (await transport.loadQueries()).writeIndexed(remote, write, given)
    return turns.run(kind, hashes, send, options, timeoutMs)
  }
  const [last, other] = turns.before(kind, hashes)
  const weight = sharedWeightOf(remote, write, options)
  // Without a lane, a shared request has no name, so the next batch could not start early.
  if (weight !== undefined && other === undefined && transport.retriesWrites)
    return sendShared(remote, write, options, { weight, last, hashes: kind === 'batch' ? hashes : [] })
  const isAcross = !isOnOneShard(remote, write)
  // Batches across shards wait for each other's locks anyway.
  const name = kind === 'batch' && !isAcross ? transport.uniqueName() : undefined
  // A batch that is sent again in its turn is still the same write.
  const delivery = transport.deliveryOf(options)
  const send = (given: WriteOptions, after?: string[]): Promise<PackedOutcome> => {
    const alone = (): Promise<PackedOutcome> => sendAlone(remote, { ...write, after }, given, { name, delivery })
    return isAcross
      ? transport.loadQueries().then(({ sendAcross }) => sendAcross(remote, write, given, alone))
      : alone()
  }
  return turns.run(kind, hashes, send, options, timeoutMs, { name })
}

/** The weight of a write that can share a request, or undefined for any other. */
export function sharedWeightOf(remote: Remote, write: AtomicWrite, options: WriteOptions): number | undefined {
  return isOnOneShard(remote, write) ? weightOf(write, options) : undefined
}

export function weightOf(write: AtomicWrite, options: WriteOptions): number | undefined {
  if (options.idempotencyKey !== undefined) return undefined
  let weight = write.indexWeight ?? 0
  for (const { key, scan } of write.conditions) weight += scan ? Infinity : partWeight + key.length
  for (const { key, value } of write.operations) weight += partWeight + key.length + (value?.length ?? 0)
  return weight <= batchWeightMax ? Math.max(weight, revisionWeight) : undefined
}

function isOnOneShard({ transport: { nodes } }: Remote, { conditions, operations, hasClaims }: AtomicWrite): boolean {
  if (operations.length === 0 || !nodes.hasShards) return operations.length > 0
  const [first, ...ranges] = [...operations, ...conditions].map(({ key }) => nodes.rangeOf(slotOfKey(key)))
  return !hasClaims && ranges.every((range) => range === first)
}

export function sendShared(
  remote: Remote,
  write: AtomicWrite,
  options: WriteOptions,
  sending: Sending<PackedOutcome>,
): Promise<PackedOutcome> {
  // A merge that depends on the write before it is computed again.
  const alone = async (): Promise<PackedOutcome> =>
    write.intent === 'next merge' ? { revision: 0, deleted: 0, failedCondition: 0 } : sendAlone(remote, write, options)
  return remote.batcher.run({ op: 'write', key: '', write }, options, { alone, ...sending })
}

/** Sends a write to the leader of its first key. */
export async function sendAlone(
  remote: Remote,
  write: AtomicWrite,
  options: WriteOptions,
  { name, delivery }: Names = {},
): Promise<PackedOutcome> {
  const body = new ByteWriter()
  writeOperation(body, 0, { op: 'write', key: '', write })
  const headers = name === undefined ? {} : { 'orbit-write': name }
  const call = { method: 'POST', path: '/v1/txn', key: write.operations[0]?.key, body, headers } as const
  try {
    return { ...(await remote.transport.write<PackedOutcome>(call, options, delivery)), failedCondition: -1 }
  } catch (error) {
    const { index, found } = (error as OrbitError)?.details ?? {}
    if (!hasCode(error, 'kv.condition_failed') || write.conditions[Number(index)] === undefined) throw error
    return { revision: Number(found), deleted: 0, failedCondition: Number(index) }
  }
}

/** The retry queue for conflicts on a key. The ranges of a keyspace share one. */
export function queueOf({ keyspace, key, scan }: Condition): string {
  return JSON.stringify([keyspace?.name, scan ? null : toLatin1(toBytes(key, 'key'))])
}
