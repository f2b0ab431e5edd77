/**
 * Writes to keyspaces that have indexes. The client reads the records that a write replaces, and sends their index keys
 * and the new ones with the write. If a record has changed in between, the server refuses, and the client starts again.
 *
 * Invariant: all attempts share one idempotency key, so the write takes effect at most once.
 */

import { hasCode, type OrbitError } from '@orbitkv/base'
import { portableClock as clock } from '@orbitkv/runtime/portable'
import { indexErrors } from '@orbitkv/store/typed-queries'
import { type AtomicWrite, sendWrite, type Written } from '../atomic-write.ts'
import { decodeBytes, encodeBytes, type JsonBytes, type Operation, toBase64 } from '../encoding.ts'
import { asServerError } from '../errors.ts'
import type { Remote } from '../reader.ts'
import { backoffMs } from '../retry.ts'
import { conflictAfter } from '../transaction.ts'
import type { WriteOptions } from '../types.ts'
import { awaitRebuilds } from './index-state.ts'
import { indexesOf } from './remote-indexes.ts'

export async function writeOne(
  remote: Remote,
  operation: Operation,
  revision: number | undefined,
  options: WriteOptions,
): Promise<Written> {
  const { keyspace, key } = operation
  const conditions = revision === undefined ? [] : [{ keyspace, key, revision }]
  const written = await writeIndexed(remote, { conditions, operations: [operation] }, options)
  if (written.failed === undefined) return written
  throw asServerError(412, indexErrors.conflict({ found: written.revision, expected: revision }))
}

export async function writeIndexed(remote: Remote, write: AtomicWrite, options: WriteOptions = {}): Promise<Written> {
  const { transport, retries } = remote
  const idempotencyKey = transport.idempotencyKey(options)
  const headers = idempotencyKey === undefined ? {} : { 'idempotency-key': idempotencyKey }
  let deadlineMs: number | undefined
  try {
    for (let attempt = 1; ; attempt++) {
      const operations = await Promise.all(write.operations.map((one) => withEntries(remote, one, options)))
      try {
        return await sendWrite(remote, { ...write, operations }, options, headers)
      } catch (error) {
        if (!hasCode(error, 'kv.stale_entries')) return await findConflict(remote, write, options, error)
        if (clock.monotonic() >= (deadlineMs ?? Infinity)) throw conflictAfter(attempt)
        await retries.enter(write, JSON.stringify((error as OrbitError).details))
        deadlineMs ??= clock.monotonic() + transport.timeoutOf(options)
        if (attempt > 1) await clock.sleep(backoffMs(attempt))
      }
    }
  } finally {
    retries.leave(write)
  }
}

/** A duplicate may be due to an outdated read, which a later shard would have reported. That conflict takes precedence. */
async function findConflict(
  remote: Remote,
  write: AtomicWrite,
  options: WriteOptions,
  error: unknown,
): Promise<Written> {
  if (!hasCode(error, 'store.not_unique')) throw error
  const checked = write.conditions?.length ? await sendWrite(remote, { ...write, operations: [] }, options) : undefined
  if (checked?.failed !== undefined) return checked
  throw await withKeys(remote, write, error as OrbitError).catch(() => error)
}

/** Names the records of a duplicate as the embedded store does. The server cannot, because it has no key codec. */
async function withKeys(remote: Remote, { operations }: AtomicWrite, error: OrbitError): Promise<Error> {
  const { keyspace, index: name, claimed, claimant, other } = error.details as Record<string, string>
  if (claimed === undefined) return error
  const indexes = indexesOf(remote.declarations.get(keyspace)!)
  const index = indexes.named(name)
  const key = index.formatKey(decodeBytes({ base64: claimant }))
  const written = operations
    .filter((one) => one.op === 'put' && one.keyspace?.name === keyspace)
    .filter((one) => index.keysOf(decodeBytes(one.key), decodeBytes(one.value)).map(toBase64).includes(claimed))
    .map((one) => index.formatKey(decodeBytes(one.key)))
  const holders = [...written, ...(await indexes.holdersOf(index, decodeBytes({ base64: claimed }))), other]
  const details = { keyspace, index: name, key, other: holders.find((one) => one !== key) }
  const named = asServerError(409, indexErrors.not_unique(details))
  // Programs compare `details.key` with their key, so it keeps the server's form, which has no quotes.
  Object.assign(named.details, { key: error.details.key })
  return named
}

async function withEntries(
  remote: Remote,
  operation: Operation,
  { timeout, signal }: WriteOptions,
): Promise<Operation & { indexed?: object }> {
  const declaration = operation.keyspace && remote.declarations.get(operation.keyspace.name)
  if (!declaration?.indexes.size) return operation
  const indexes = indexesOf(declaration)
  const key = decodeBytes(operation.key)
  const value = operation.op === 'put' ? decodeBytes(operation.value) : undefined
  const read = { timeout, signal, consistency: 'strong' } as const
  const [replaced] = await Promise.all([indexes.records.getEntry(key, read), indexes.prepare(indexes.all, read)])
  const updates = indexes.all.map((index) => ({
    ...index.identity,
    before: toJson(replaced && index.storedKeysOf(key, replaced.value)),
    after: toJson(value && index.keysOf(key, value)),
  }))
  await awaitRebuilds(declaration, updates, signal)
  return { ...operation, indexed: { replaces: replaced?.revision ?? 0, updates } }
}

function toJson(indexKeys: readonly Uint8Array[] = []): JsonBytes[] {
  return indexKeys.map((indexKey) => encodeBytes(indexKey, 'an index key'))
}
