/** The JSON forms of operations, for a server or cluster that does not take them packed. */

import { ByteReader, type PackedResult } from '@orbitkv/wire'
import type { AtomicWrite, Condition } from '../atomic-write.ts'
import type { BatchOptions, Caller } from '../batch.ts'
import { jsonOf, type Request, type Response } from '../channel.ts'
import { decodeBytes, type JsonBytes, type JsonEntry, type Operation, toBase64, toBytes } from '../encoding.ts'
import type { ErrorBody } from '../errors.ts'
import { plainCharsMax, repeatedConditionsMax } from '../limits.ts'
import type { Transport } from '../transport.ts'
import type { Bytes, Page, ReadBytes, ReadOptions } from '../types.ts'
import { readJsonPage } from './history.ts'

interface JsonResult {
  readonly entry?: JsonEntry | null
  readonly revision?: number
  readonly deleted?: boolean
  readonly error?: ErrorBody
}

export function encodeBytes(bytes: Bytes): JsonBytes {
  if (typeof bytes === 'string' && bytes.length <= plainCharsMax && !/\p{Surrogate}/u.test(bytes)) return bytes
  return { base64: toBase64(toBytes(bytes, 'key')) }
}

/** The request to `/v1/batch` for gets, puts or deletes, each with its packed form. It gives each write a lasting idempotency key. */
export function jsonBatchOf(
  transport: Transport,
  { kind, query, traceparent }: BatchOptions,
  callers: readonly Caller[],
  packed: readonly Uint8Array[],
): Request {
  const operations = callers.map((caller, at) => {
    if (kind === 'write') caller.idempotencyKey ??= transport.idempotencyKey({})
    // The key and the value follow three bytes.
    const reader = new ByteReader(packed[at].subarray(3))
    const { operation, idempotencyKey } = caller
    const key = reader.blob()
    return {
      ...jsonOperationOf({ ...operation, key, value: operation.op === 'put' ? reader.blob() : undefined }),
      idempotencyKey,
    }
  })
  return transport.toRequest({ method: 'POST', path: '/v1/batch', query, body: { operations } }, traceparent)
}

export function jsonResultsIn(response: Response): PackedResult[] {
  return jsonOf<{ results: JsonResult[] }>(response).results.map(({ entry, revision, deleted, error }) => {
    if (error !== undefined) return { error }
    if (!entry) return revision ?? deleted
    return { value: decodeBytes(entry.value), revision: entry.revision, expiresAt: entry.expiresAt ?? 0 }
  })
}

/** The body of `/v1/txn`. */
export function jsonWriteOf({ intent, conditions, operations, after }: AtomicWrite): object {
  // Without an intent, a shard takes a lone condition with such a put for a merge, and would not make merges give way to it.
  const looksLikeMerge =
    intent === 'transaction' && conditions.length <= repeatedConditionsMax && operations.some((one) => one.keepExpiry)
  return {
    conditions: [...conditions, ...(looksLikeMerge ? conditions.filter(({ scan }) => !scan) : [])].map(jsonConditionOf),
    operations: operations.map(jsonOperationOf),
    after,
  }
}

function jsonOperationOf({
  key,
  value,
  indexed,
  replaced: _replaced,
  ...fields
}: Condition & Pick<Operation, 'replaced'>): object {
  const updates = indexed?.updates.map((one) => ({
    ...one,
    before: one.before.map(encodeBytes),
    after: one.after.map(encodeBytes),
  }))
  return {
    ...fields,
    key: encodeBytes(key),
    value: value && encodeBytes(value),
    indexed: indexed && { ...indexed, updates },
  }
}

function jsonConditionOf({ keyspace, key, ifRevision: revision, scan }: Condition): object {
  if (scan === undefined)
    return { keyspace, key: encodeBytes(key), revision, exists: revision === undefined || undefined }
  const { gte = '', lt, limit: count, cursor: snapshot, index } = scan
  return { keyspace, index, range: { gte: encodeBytes(gte), lt: lt && encodeBytes(lt) }, count, snapshot }
}

export function jsonPage(
  transport: Transport,
  { keyspace, keysOnly, scan }: Condition,
  snapshot: string | undefined,
  options: ReadOptions,
): Promise<Page<ReadBytes>> {
  const { name: index, version: indexVersion, isPartial: partial } = scan?.index ?? {}
  const names = { keyspace: keyspace?.name, keyCodec: keyspace?.keyCodec, index, indexVersion, partial }
  return readJsonPage(transport, { path: '/v1/kv', query: { ...scan, ...names, keysOnly, snapshot } }, options)
}
