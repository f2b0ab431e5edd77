/**
 * Runs merges: it reads a value, changes it, and writes the result on the condition that the value is unchanged.
 *
 * The merges that are queued behind one share its read and its request. Each is computed from the value that the one before it
 * writes, and the shard runs it only if that write has succeeded. One that was refused starts again in its own turn.
 */

import { portableClock as clock } from '@orbitkv/runtime/portable'
import { indexErrors, lifetimeOfMerge, merged } from '@orbitkv/store/typed-queries'
import { type AtomicWrite, type Condition, sendAlone, sendShared, sharedWeightOf } from '../atomic-write.ts'
import { bytesFrom, deleteOperation, putOperation, type Replaced, toLatin1 } from '../encoding.ts'
import type { RemoteKeyspace } from '../keyspace.ts'
import type { MergeOptions } from '../keyspace-types.ts'
import { batchWeightMax, queuedMax } from '../limits.ts'
import type { Remote } from '../reader.ts'
import { backoffMs } from '../retry.ts'
import type { CallOptions, WriteOptions } from '../types.ts'
import { findConflict } from './duplicates.ts'
import { withEntries } from './indexed-write.ts'
import { asServerError, indexesOf } from './remote-indexes.ts'
import { asStored } from './stored-records.ts'
import { conflictAfter } from './transaction.ts'

export interface QueuedMerge {
  readonly handle: RemoteKeyspace<unknown, unknown>
  readonly key: unknown
  readonly bytes: Uint8Array
  readonly change: (value: unknown) => unknown
  readonly options: MergeOptions
  /** The merge whose turn follows this one's directly. Its key has the same hash. */
  next?: QueuedMerge
  /** Set if it was sent with an earlier merge. It resolves to undefined after a conflict. */
  sent?: Promise<Merged | undefined>
  /** Its result, if that did not fit into an earlier merge's request. It holds as long as the stored bytes are `from`. */
  unsent?: (Merged & { readonly from: string | null }) | undefined
}

export interface Merged {
  readonly value: unknown
}

interface Step extends Merged {
  readonly write: AtomicWrite
  /** Undefined if the write needs a request of its own. */
  readonly weight: number | undefined
}

/** Runs a merge in its turn, retrying after conflicts until the timeout has passed. */
export async function merge(first: QueuedMerge, options: MergeOptions): Promise<Merged> {
  let done = first.sent && (await first.sent)
  const { raw, declaration } = first.handle
  const read = { timeout: options.timeout, signal: options.signal, consistency: 'strong' } as const
  const deadlineMs = clock.monotonic() + declaration.remote.transport.timeoutOf(options)
  for (let attempts = 1; done === undefined; attempts++) {
    // A merge that is called after the read has started might fail on a value from before its call.
    const queued = queuedWith(first)
    const entry = await raw.getEntry(first.bytes, read)
    const [found, expected] = [entry?.revision ?? 0, options.ifRevision]
    if ((expected ?? found) !== found) throw asServerError(412, indexErrors.conflict({ found, expected }))
    if (declaration.isIndexed) await indexesOf(declaration).prepareWrite(read)
    done = await send(queued, entry ?? null, options)
    if (done !== undefined) break
    if (clock.monotonic() >= deadlineMs) throw conflictAfter(attempts)
    await clock.sleep(backoffMs(attempts))
  }
  return done
}

/** A merge, and those behind it that can share its request. */
function queuedWith(first: QueuedMerge): QueuedMerge[] {
  const { declaration } = first.handle
  const { timeout, ack, signal } = first.options
  const queued = [first]
  if (signal) return queued
  for (let one = first.next; one !== undefined && queued.length < queuedMax; one = one.next) {
    const { options } = one
    const isAlike =
      options.timeout === timeout &&
      options.ack === ack &&
      !options.signal &&
      options.ifRevision === undefined &&
      one.handle.isChecked
    if (!isAlike || one.handle.declaration !== declaration || toLatin1(one.bytes) !== toLatin1(first.bytes)) break
    queued.push(one)
  }
  return queued
}

/** Sends as many of the merges as fit into one request, and returns the result of the first. */
async function send(
  queued: readonly QueuedMerge[],
  stored: Replaced,
  options: MergeOptions,
): Promise<Merged | undefined> {
  const { declaration } = queued[0].handle
  const { remote } = declaration
  const indexes = indexesOf(declaration)
  const { ttl: _ttl, lease: _lease, ifRevision: _ifRevision, ...call } = options
  const steps: Step[] = []
  let failure: { readonly error: unknown } | undefined
  try {
    for (let replaced = stored, weights = 0; steps.length < queued.length && weights <= batchWeightMax; ) {
      const step = stepOf(queued[steps.length], replaced, steps.length === 0 ? 'merge' : 'next merge', call)
      const { value } = step.write.operations[0]
      if (step.weight !== undefined || steps.length === 0) steps.push(step)
      else queued[steps.length].unsent = { value: step.value, from: replaced && toLatin1(replaced.value) }
      // Half of the request stays free for the next step, whose size is known only once its function has run.
      weights += indexes.rebuilds.size > 0 ? Infinity : 2 * (step.weight ?? Infinity)
      replaced = value === undefined ? null : { revision: 1, value: bytesFrom(value) }
    }
  } catch (error) {
    if (steps.length === 0) throw error
    failure = { error }
  }
  const [operation] = steps[0].write.operations
  if (indexes.rebuilds.size > 0) await indexes.awaitRebuilds(operation.indexed, call.signal)
  // The writes are added without a pause, and after the functions have run, since each names only its position.
  const sent = steps.map(async ({ write, weight, value }, at) => {
    const sending = { weight: weight ?? 0, isFirst: at === 0 && steps.length > 1 }
    const { failedCondition, isContested } = await (weight === undefined
      ? sendAlone(remote, write, call)
      : sendShared(remote, write, call, sending)
    ).catch((error) => findConflict(remote, write, call, error))
    // It holds its turn meanwhile, so the later merges of the key pause too.
    if (isContested && at === 0) await giveWay(remote, operation, call)
    return failedCondition < 0 ? { value } : undefined
  })
  // The error counts only if the value that caused it has been written.
  if (failure)
    sent.push(
      sent.at(-1)!.then(
        (done) => done && Promise.reject(failure.error),
        () => undefined,
      ),
    )
  for (const [at, result] of sent.entries()) {
    queued[at].sent = result
    // Its own turn reports a failure.
    result.catch(() => {})
  }
  return await sent[0]
}

function resultOf({ handle, key, change, unsent }: QueuedMerge, replaced: Replaced): unknown {
  if (unsent && unsent.from === (replaced && toLatin1(replaced.value))) return unsent.value
  const read = (): unknown => (replaced ? asStored(handle).decodeValue(key, bytesFrom(replaced.value)) : undefined)
  return merged(change, read, handle.codecs.schema, handle.name, key)
}

function stepOf(queued: QueuedMerge, replaced: Replaced, intent: AtomicWrite['intent'], call: WriteOptions): Step {
  const { handle, key, bytes } = queued
  const { lease, ...lifetime } = lifetimeOfMerge(queued.options)
  const { keyspace, remote } = handle.declaration
  const value = resultOf(queued, replaced)
  const operation =
    value === undefined
      ? deleteOperation(keyspace, bytes)
      : { ...putOperation(keyspace, bytes, handle.encodeValue(key, value), lifetime), lease }
  const conditions = [{ op: 'get', keyspace, key: bytes, ifRevision: replaced?.revision ?? 0 } as const]
  const write = withEntries(remote, { intent, conditions, operations: [operation] }, [replaced])
  return { write, value, weight: sharedWeightOf(remote, write, call) }
}

/** Waits while a transaction tries to win a key that this client has merged. See contests.ts in @orbitkv/kv. */
export async function giveWay(
  remote: Remote,
  { keyspace, key }: Pick<Condition, 'keyspace' | 'key'>,
  { timeout, signal }: CallOptions,
): Promise<void> {
  const write: AtomicWrite = { intent: 'merge', conditions: [{ op: 'get', keyspace, key }], operations: [] }
  // The merge has taken effect, whatever becomes of this request.
  await sendAlone(remote, write, { timeout, signal }).catch(() => {})
}
