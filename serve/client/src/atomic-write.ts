/** Sends conditional writes of several keys: the commits of batches, transactions and merges. */

import { hasCode, type OrbitError } from '@orbitkv/base'
import { type JsonBytes, keyOf, type NamedKeyspace, type Operation } from './encoding.ts'
import { slotOfKey } from './nodes.ts'
import type { Remote } from './reader.ts'
import type { WriteOptions } from './types.ts'

export interface Condition {
  readonly keyspace: NamedKeyspace | undefined
  /** Absent for a range. */
  readonly key?: JsonBytes
}

export interface AtomicWrite {
  readonly conditions?: readonly Condition[]
  readonly operations: readonly Operation[]
  readonly after?: readonly string[] | undefined
}

export interface Written {
  /** After a failed condition, the revision of the key that it tested. */
  readonly revision: number
  readonly deleted?: number
  readonly failed?: Condition
}

/** Commits a transaction, after this client's earlier writes of its keys. One that has read nothing is a batch. */
export function writeAtomically(remote: Remote, write: AtomicWrite, options: WriteOptions = {}): Promise<Written> {
  const { transport, turns } = remote
  const { conditions, operations } = write
  const kind = conditions?.length ? 'commit' : hasIndexes(remote, operations) ? 'indexed' : 'batch'
  const name = kind === 'batch' && isOnOneShard(remote, operations) ? transport.uniqueName() : undefined
  // A batch that is sent again in its turn must keep its idempotency key.
  const key = name && transport.idempotencyKey(options)
  const send = (given: WriteOptions, after?: string[]): Promise<Written> =>
    name === undefined
      ? writeNow(remote, write, given)
      : sendWrite(remote, { ...write, after }, given, { 'orbit-write': name, ...(key && { 'idempotency-key': key }) })
  return turns.run(kind, operations, send, options, transport.timeoutOf(options), name)
}

/** Whether one shard can check the order of these writes. Batches across shards wait for each other's locks anyway. */
function isOnOneShard({ transport: { nodes } }: Remote, operations: readonly Operation[]): boolean {
  const rangeOf = (operation: Operation) => nodes.hasShards && nodes.rangeOf(slotOfKey(keyOf(operation)))
  return (
    nodes.checksOrder &&
    operations.length > 0 &&
    operations.every((operation) => rangeOf(operation) === rangeOf(operations[0]!))
  )
}

/** Adds the entries of any declared indexes, and sends the write. */
export function writeNow(remote: Remote, write: AtomicWrite, options: WriteOptions | undefined): Promise<Written> {
  if (!hasIndexes(remote, write.operations)) return sendWrite(remote, write, options)
  return remote.loadQueries().then(({ writeIndexed }) => writeIndexed(remote, write, options))
}

function hasIndexes({ declarations }: Remote, operations: readonly Operation[]): boolean {
  return operations.some(({ keyspace }) => keyspace && declarations.get(keyspace.name)?.indexes.size)
}

/** Sends a write to the leader of its first key. */
export async function sendWrite(
  { transport }: Remote,
  body: AtomicWrite,
  options: WriteOptions | undefined,
  headers: Readonly<Record<string, string>> = {},
): Promise<Written> {
  const { operations } = body
  if (operations.some(({ keyspace }) => keyspace !== undefined)) transport.requireUpgraded('a typed keyspace')
  const key = operations[0] && keyOf(operations[0])
  try {
    return await transport.write<Written>({ method: 'POST', path: '/v1/txn', key, body, headers }, options)
  } catch (error) {
    if (!hasCode(error, 'kv.condition_failed')) throw error
    const { index, found } = (error as OrbitError).details
    const failed = body.conditions?.[Number(index)]
    if (failed === undefined) throw error
    return { revision: Number(found), failed }
  }
}

/** The retry queue for conflicts on a key. The ranges of a keyspace share one. */
export function queueOf({ keyspace, key }: Condition): string {
  return JSON.stringify([keyspace?.name, key])
}
