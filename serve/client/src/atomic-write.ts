/** Sends conditional writes of several keys: the commits of batches, transactions and merges. */

import { hasCode, type OrbitError } from '@orbitkv/base'
import { decodeBytes, type JsonBytes, type NamedKeyspace, type Operation } from './encoding.ts'
import type { ReceiptName } from './key-turns.ts'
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
  readonly after?: readonly ReceiptName[] | undefined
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
  const receipt = kind === 'batch' ? receiptFor(remote, operations, options) : undefined
  const send = (after?: readonly ReceiptName[], timeout = options.timeout): Promise<Written> =>
    receipt === undefined
      ? writeNow(remote, write, kind === 'indexed' ? options : { ...options, timeout })
      : sendWrite(remote, { ...write, after }, { ...options, timeout }, { 'idempotency-key': receipt.idempotencyKey })
  return turns.run(kind, operations, send, options.signal, transport.timeoutOf(options), receipt)
}

/** Batches across shards wait for each other's locks anyway, and a caller's own key may name the receipt of an older call. */
function receiptFor(
  { transport }: Remote,
  operations: readonly Operation[],
  options: WriteOptions,
): ReceiptName | undefined {
  const { nodes } = transport
  const ranges = new Set(operations.map(({ key }) => nodes.hasShards && nodes.rangeOf(slotOfKey(decodeBytes(key)))))
  const idempotencyKey = ranges.size === 1 && options.idempotencyKey === undefined && transport.idempotencyKey(options)
  return idempotencyKey ? { key: operations[0].key, idempotencyKey } : undefined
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
  const key = operations[0] && decodeBytes(operations[0].key)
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
