/**
 * Runs merges: it reads a value, changes it, and writes the result on the condition that the value is unchanged.
 *
 * The merges that are queued behind one share its read and its request. Each is computed from the value that the one before it
 * writes, and the shard runs it only if that write has succeeded. One that was refused starts again in its own turn.
 */

import { portableClock as clock } from '@orbitkv/runtime/portable'
import { merged } from '@orbitkv/store/typed-codec'
import { type AtomicWrite, sendAlone, sendShared, sharedWeightOf } from '../atomic-write.ts'
import { batchWeightMax } from '../batcher.ts'
import { bytesFrom, deleteOperation, putOperation, type Replaced, toLatin1 } from '../encoding.ts'
import type { RemoteKeyspace } from '../keyspace.ts'
import type { MergeOptions } from '../keyspace-types.ts'
import { backoffMs } from '../retry.ts'
import { conflictAfter } from '../transaction.ts'
import { awaitRebuilds } from './index-state.ts'
import { findConflict, withEntries } from './indexed-write.ts'
import { indexesOf } from './remote-indexes.ts'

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
}

export interface Merged {
  readonly value: unknown
  /** Whether its caller must give way. It does so after its turn, or the transaction's commit would wait too. */
  readonly isContested: boolean | undefined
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
    if (declaration.indexes.size > 0) await indexesOf(declaration).prepareWrite(read)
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
  for (let one = first.next; one !== undefined && queued.length < 64; one = one.next) {
    const { options } = one
    const isAlike = options.timeout === timeout && options.ack === ack && !options.signal
    if (!isAlike || one.handle.declaration !== declaration || toLatin1(one.bytes) !== toLatin1(first.bytes)) break
    queued.push(one)
  }
  return queued
}

/** Sends as many of the merges as fit into one request, and returns the result of the first. */
function send(queued: readonly QueuedMerge[], stored: Replaced, options: MergeOptions): Promise<Merged | undefined> {
  const [first] = queued
  const { declaration } = first.handle
  const { remote } = declaration
  const call = { timeout: options.timeout, signal: options.signal, ack: options.ack }
  let replaced = stored
  let weights = 0
  let before: Promise<Merged | undefined> | undefined
  let result!: Promise<Merged | undefined>
  for (const one of queued) {
    let weight: number | undefined
    try {
      const { write, value } = writeOf(one, replaced, before === undefined ? 'merge' : 'next merge')
      const [operation] = write.operations
      weight = sharedWeightOf(remote, write, call)
      if (weight === undefined && before !== undefined) break
      const sending = weight === undefined ? undefined : { weight, isFirst: one === first && queued.length > 1 }
      const sendNow = () =>
        sending === undefined ? sendAlone(remote, write, call) : sendShared(remote, write, call, sending)
      const mayWait = declaration.rebuilds.size > 0
      // The writes of a request must be added without a pause, since each names only its position.
      before = (mayWait ? awaitRebuilds(declaration, operation.indexed, call.signal).then(sendNow) : sendNow())
        .catch((error) => findConflict(remote, write, call, error))
        .then(({ failedCondition, isContested }) => (failedCondition < 0 ? { value, isContested } : undefined))
      if (mayWait) weight = undefined
      replaced = operation.value === undefined ? null : { revision: 1, value: bytesFrom(operation.value) }
    } catch (error) {
      if (before === undefined) throw error
      // The error counts only if the value that caused it has been written.
      before = before.then(
        (done) => done && Promise.reject(error),
        () => undefined,
      )
      weight = undefined
    }
    if (one === first) result = before
    else one.sent = before
    // Its own turn reports a failure.
    if (one !== first) before.catch(() => {})
    weights += weight ?? Infinity
    if (weights + 2 * (weight ?? 0) > batchWeightMax) break
  }
  return result
}

function writeOf(
  { handle, key, bytes, change, options: { ttl, lease } }: QueuedMerge,
  replaced: Replaced,
  intent: AtomicWrite['intent'],
): { write: AtomicWrite; value: unknown } {
  const { keyspace, remote } = handle.declaration
  const decodeAgain = replaced ? (): unknown => handle.decodeValue(key, bytesFrom(replaced.value)) : undefined
  const made = merged(change, decodeAgain?.(), { keyspace: handle.name, key, isStrict: handle.isStrict, decodeAgain })
  const value = made === undefined ? undefined : handle.validated(key, made)
  const operation =
    value === undefined
      ? deleteOperation(keyspace, bytes)
      : {
          ...putOperation(keyspace, bytes, handle.encodeValue(key, value), ttl === undefined ? {} : { ttl }),
          lease,
          keepExpiry: true,
        }
  const conditions = [{ op: 'get', keyspace, key: bytes, ifRevision: replaced?.revision ?? 0 } as const]
  return { write: withEntries(remote, { intent, conditions, operations: [operation] }, [replaced]), value }
}
