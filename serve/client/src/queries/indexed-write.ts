/**
 * Writes to keyspaces that have indexes with functions. The client sends the index keys of the records that a write replaces, and the new
 * ones, with the write. If a record is not as the client has assumed, the server refuses, and the client starts again.
 *
 * A put whose schema has dropped fields depends on the replaced record in the same way.
 *
 * A put assumes that its key is new, which saves a read. A wrong guess costs a sync, so the puts of a keyspace read first for
 * as long as they find records.
 *
 * Invariant: the write takes effect at most once. A lane records each refusal, and the attempts that go alone share a receipt.
 */

import { hasCode } from '@orbitkv/base'
import { portableClock as clock } from '@orbitkv/runtime/portable'
import { indexErrors } from '@orbitkv/store/typed-queries'
import type { PackedOutcome } from '@orbitkv/wire'
import { type AtomicWrite, queueOf, sendAlone, sendShared, sharedWeightOf } from '../atomic-write.ts'
import { bytesFrom, type Operation, type Replaced } from '../encoding.ts'
import { partWeight } from '../limits.ts'
import type { Remote } from '../reader.ts'
import { backoffMs, wasNotRun } from '../retry.ts'
import type { WriteOptions } from '../types.ts'
import { findConflict } from './duplicates.ts'
import { asServerError, indexesOf, mayAddKeys, type RemoteIndexes } from './remote-indexes.ts'
import { sendAcross } from './spanning-writes.ts'
import { conflictAfter, retriesOf } from './transaction.ts'

export async function writeOne(
  remote: Remote,
  operation: Operation,
  ifRevision: number | undefined,
  options: WriteOptions,
): Promise<PackedOutcome> {
  const { keyspace, key } = operation
  const conditions = ifRevision === undefined ? [] : [{ op: 'get', keyspace, key, ifRevision } as const]
  const operations = [ifRevision === 0 ? { ...operation, replaced: null } : operation]
  const written = await writeIndexed(remote, { intent: 'batch', conditions, operations }, options)
  if (written.failedCondition < 0) return written
  throw asServerError(412, indexErrors.conflict({ found: written.revision, expected: ifRevision }))
}

export async function writeIndexed(remote: Remote, given: AtomicWrite, options: WriteOptions): Promise<PackedOutcome> {
  const { transport } = remote
  const retries = retriesOf(remote)
  const { operations } = given
  const read = { timeout: options.timeout, signal: options.signal, consistency: 'strong' } as const
  for (const { keyspace } of operations) {
    const declaration = keyspace && remote.declarations.get(keyspace.name)
    if (declaration?.isIndexed && indexesOf(declaration).computed.length === 0)
      await indexesOf(declaration).prepareWrite(read)
  }
  const indexes = operations.map((operation) => indexesFor(remote, operation))
  // Only the shard of the first key can refuse a wrong guess before it needs the others.
  const mayGuess =
    options.idempotencyKey === undefined &&
    (given.intent === 'transaction' || given.conditions.length === 0) &&
    (operations.length === 1 || !transport.nodes.hasShards)
  // The puts for which no condition says whether their keys are new.
  const open = [...operations.keys()].filter(
    (at) => indexes[at] && operations[at].op === 'put' && operations[at].replaced === undefined,
  )
  let replaced = operations.map((operation) => operation.replaced)
  // During a rebuild, only the record shows whether a put must wait.
  let isGuess =
    mayGuess && open.length > 0 && open.every((at) => !indexes[at]!.hasFoundRecord && indexes[at]!.rebuilds.size === 0)
  if (isGuess) for (const at of open) replaced[at] = null
  let delivery = transport.deliveryOf(options)
  let isAlone = false
  let deadlineMs: number | undefined
  try {
    for (let conflicts = 0; ; isGuess = false) {
      const waits: unknown[] = []
      for (const [at, one] of indexes.entries()) {
        const isUnknown = replaced[at] === undefined
        const reading = isUnknown ? one?.records.getEntry(operations[at].key, read) : undefined
        waits.push(
          one?.prepareWrite(read),
          reading?.then((found) => (replaced[at] = found ?? null)),
        )
      }
      if (waits.some(Boolean)) await Promise.all(waits)
      const hasFoundRecord = open.some((at) => replaced[at])
      for (const at of open) indexes[at]!.hasFoundRecord = hasFoundRecord
      const write = withEntries(remote, given, replaced)
      for (const [at, one] of indexes.entries())
        if (one?.rebuilds.size) await one.awaitRebuilds(write.operations[at].indexed, read.signal)
      const alone = (): Promise<PackedOutcome> => {
        isAlone = true
        return sendAlone(remote, write, options, { delivery })
      }
      const weight = sharedWeightOf(remote, write, options)
      let found: Replaced | undefined
      try {
        const written = await (isAlone
          ? alone()
          : weight === undefined
            ? sendAcross(remote, write, options, alone)
            : sendShared(remote, write, options, { weight, alone }))
        if (!written.isStale) return written
        found = written.found
      } catch (error) {
        // A record that exists need not claim the values that it keeps. The receipt has recorded this refusal.
        if (isGuess && hasCode(error, 'store.not_unique')) delivery = transport.deliveryOf({})
        else if (!hasCode(error, 'kv.stale_entries')) return await findConflict(remote, given, options, error)
      }
      replaced = isGuess && found !== undefined ? [found] : []
      if (isGuess) continue
      if (clock.monotonic() >= (deadlineMs ?? Infinity)) throw conflictAfter(conflicts + 1)
      await retries.enter(given, `entries ${queueOf(operations[0])}`)
      deadlineMs ??= clock.monotonic() + transport.timeoutOf(options)
      if (++conflicts > 1) await clock.sleep(backoffMs(conflicts))
    }
  } catch (error) {
    // A later attempt can also fail before it is sent, as in its read.
    throw (wasNotRun(error) && delivery.doubt) || delivery.reported(error)
  } finally {
    retries.leave(given)
  }
}

/** Adds the entries of any declared indexes to a write, given the record that each of its operations replaces. */
export function withEntries(
  remote: Remote,
  write: AtomicWrite,
  replaced: readonly (Replaced | undefined)[],
): AtomicWrite {
  let hasClaims = false
  let indexWeight = 0
  const operations = write.operations.map((operation, at): Operation => {
    const indexes = indexesFor(remote, operation)
    if (indexes === undefined) return operation
    const old = replaced[at]
    // A program's codec may return a view, which its index function may change.
    const key = bytesFrom(operation.key)
    const written = (old && operation.passing?.()?.(old.value)) ?? operation.value
    const value = written === undefined ? undefined : bytesFrom(written)
    const updates = indexes.computed.map((index) => {
      const before = old ? index.storedKeysOf(key, old.value) : []
      const after = value ? index.keysOf(key, value) : []
      hasClaims ||= index.identity.unique && !index.isLocal && mayAddKeys(before, after)
      for (const indexKey of [...before, ...after]) indexWeight += partWeight + indexKey.length
      return { ...index.identity, before, after }
    })
    const indexed = { replaces: old?.revision ?? 0, updates }
    indexes.assertUnchanged(indexed)
    return { ...operation, value: written, indexed }
  })
  return { ...write, operations, hasClaims, indexWeight }
}

function indexesFor({ declarations }: Remote, { keyspace, passing }: Operation): RemoteIndexes | undefined {
  const declaration = keyspace && declarations.get(keyspace.name)
  return declaration && (passing?.() || (declaration.isIndexed && indexesOf(declaration).computed.length > 0))
    ? indexesOf(declaration)
    : undefined
}
