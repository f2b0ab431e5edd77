/** What the routes with packed bodies share: the decoding, the admission of each operation, and the reply. */

import { hasCode, OrbitError } from '@orbitkv/base'
import type { Mutation, Outcome } from '@orbitkv/kv'
import { fromPlainError, type Router } from '@orbitkv/routing'
import {
  ByteWriter,
  type IndexedOperation,
  type OperationsHead,
  type PackedOperation,
  type PackedResult,
  readOperations,
  writeResult,
} from '@orbitkv/wire'
import type { Caller } from '../access.ts'
import { type ErrorBody, errorBody, httpErrors } from '../errors.ts'
import { idempotencyTtlMsMax, integer, timeoutMsMax, ttlMsMax, writeQuery } from '../fields.ts'
import { validate } from '../input.ts'
import { isTuple } from './indexes.ts'

const ttlSchema = integer(1, ttlMsMax)
/** The space reserved for a result or an entry of a page, apart from its key and value. */
const resultBytes = 32

export function unpack(router: Router, body: Uint8Array): IndexedOperation[] {
  // A message to another thread copies the whole buffer under each view, which for a small body is Node's pool.
  const needsCopy = router.slots.shards.length > 1 && body.buffer.byteLength > 2 * body.length
  return readOperations(needsCopy ? new Uint8Array(body) : body)
}

/** The options of a frame that reads. */
export function readQueryOf(head: OperationsHead): { readonly timeout: number; readonly ifCached: true | undefined } {
  checkDurations(head)
  return { timeout: head.timeout, ifCached: head.kind === 'cached-read' || head.kind === 'cached-scan' || undefined }
}

/** Refuses what the schema of a query refuses, and with its words. */
export function checkDurations({ kind, timeout, idempotencyTtl }: OperationsHead): void {
  if (timeout < 1 || timeout > timeoutMsMax) validate(writeQuery.timeout, `${timeout}`, 'query.timeout')
  if (kind === 'write' && (idempotencyTtl < 1 || idempotencyTtl > idempotencyTtlMsMax))
    validate(writeQuery.idempotencyTtl, `${idempotencyTtl}`, 'query.idempotencyTtl')
}

export function checkTtl({ ttl }: PackedOperation): void {
  if (ttl !== undefined) validate(ttlSchema, ttl, 'ttl')
}

/** Checks a put or delete as the schema of the JSON routes does. It sets only the fields in use, since they may travel to another node. */
export function toMutation(operation: PackedOperation): Mutation {
  const { key, keyspace, value, ttl, lease, keepExpiry, indexed } = operation
  checkTtl(operation)
  if (indexed?.updates.some(({ before, after }) => !before.every(isTuple) || !after.every(isTuple)))
    throw httpErrors.bad_request({ problem: 'an index key is not an encoded tuple' })
  if (value === undefined)
    return (keyspace ?? indexed) ? { op: 'delete', key, keyspace, indexed } : { op: 'delete', key }
  if ((ttl ?? lease ?? keepExpiry ?? indexed) !== undefined)
    return { op: 'put', key, value, keyspace, ttl, lease, keepExpiry, indexed }
  return keyspace === undefined ? { op: 'put', key, value } : { op: 'put', key, value, keyspace }
}

/** The operations of one body. Each is admitted or refused by itself, and counts against the rate limits. */
export class PackedBatch<Admitted> {
  readonly admitted: Admitted[] = []
  /** The results of refused operations, by their position in the request. */
  #refusals: Map<number, PackedResult> | undefined
  readonly #onError: ReturnType<Caller['noteBatch']>

  constructor(
    caller: Caller,
    operations: readonly IndexedOperation[],
    admit: (operation: IndexedOperation) => Admitted,
  ) {
    let limited: PackedResult
    for (let position = 0; position < operations.length; position++) {
      try {
        // The client sends a refused write again, so no later one may be admitted before it.
        if (limited !== undefined) {
          this.#refusals!.set(position, limited)
          continue
        }
        // The request itself counted as one operation.
        if (position > 0) caller.admit()
        this.admitted.push(admit(operations[position]))
      } catch (refusal) {
        this.#refusals ??= new Map()
        this.#refusals.set(position, refusalOf(refusal))
        if (hasCode(refusal, 'http.rate_limited')) limited = this.#refusals.get(position)
      }
    }
    this.#onError = caller.noteBatch(operations.length)
  }

  get isWhole(): boolean {
    return this.#refusals === undefined
  }

  /** Encodes the reply, from the results of the admitted operations. */
  reply(results: PackedResult[]): { bytes: Uint8Array } {
    if (this.#refusals !== undefined)
      for (const [position, refusal] of this.#refusals) results.splice(position, 0, refusal)
    let bytes = results.length * resultBytes
    for (const result of results) {
      if (typeof result !== 'object') continue
      if ('value' in result) bytes += result.value.length
      else if ('error' in result) this.#onError(result.error as ErrorBody)
      else if ('entries' in result)
        for (const { key, value } of result.entries) bytes += resultBytes + key.length + value.length
    }
    const writer = new ByteWriter(bytes)
    for (const result of results) writeResult(writer, result)
    return { bytes: writer.written() }
  }
}

/** An error without a code is a bug, and fails the whole request. */
export function refusalOf(error: unknown): PackedResult {
  if (!(error instanceof OrbitError)) throw error
  return { error: errorBody(error) }
}

/** The operations of a failed call share its error, and converting it for each would cost more than running them. */
const failures = new WeakMap<object, PackedResult>()

export function failureOf({ error }: Extract<Outcome, { error: unknown }>): PackedResult {
  if (!failures.has(error)) failures.set(error, refusalOf(fromPlainError(error)))
  return failures.get(error)!
}
