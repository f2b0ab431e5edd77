/** Sends an increment as an operation that the shard computes, which takes one round trip and never conflicts. */

import { isBuiltIn } from '@orbitkv/store/typed-rules'
import type { PackedOutcome } from '@orbitkv/wire'
import { checkExpiry } from '../encoding.ts'
import { hashOf } from '../key-turns.ts'
import { revisionWeight } from '../limits.ts'
import type { ExpiryOptions } from '../types.ts'
import { giveWay, type Merged, merge, type QueuedMerge } from './merges.ts'

/** `asMerge` is the same increment as a merge. The result is undefined, at once or later, if that must run instead. */
export function increment(asMerge: QueuedMerge, by: unknown): Promise<unknown> | undefined {
  const { handle, bytes } = asMerge
  const { remote, keyspace, isIndexed } = handle.declaration
  const { value: codec, schema } = handle.codecs
  const step = by === undefined ? '' : typeof by === 'bigint' ? `${by}n` : Number.isFinite(by) ? `${by}` : undefined
  const isPlain = isBuiltIn(codec) && schema === undefined && !isIndexed && step !== undefined && step.length < 32
  // Behind a merge, which may be giving way, it would hold up the commit of the transaction.
  const isFree = remote.turns.last.get(hashOf(keyspace, bytes))?.kind !== 'merge'
  const { ttl, ifRevision } = asMerge.options
  const maySend =
    isPlain && ttl !== null && ifRevision === undefined && remote.transport.hasRoom && isFree && handle.isChecked
  return maySend ? send(asMerge, `${codec.name} ${step}`) : undefined
}

async function send(asMerge: QueuedMerge, value: string): Promise<unknown> {
  const { handle, key, bytes, change, options } = asMerge
  const { remote, keyspace } = handle.declaration
  const { transport, batcher, turns } = remote
  const { ttl, lease } = options as ExpiryOptions
  if (ttl !== undefined) checkExpiry({ ttl })
  const operation = { op: 'increment', keyspace, key: bytes, value, ttl, lease } as const
  const sending = { alone: () => merge(asMerge, options), weight: revisionWeight }
  const added = await batcher.run<PackedOutcome | Merged>(operation, options, sending)
  if ('value' in added) return added.value
  const { found, failedCondition, isContested } = added
  // The shard has computed the same from this value, so this throws the reason of a refusal.
  const sum = change(found ? handle.decodeValue(key, found.value) : undefined)
  const hash = isContested ? hashOf(keyspace, bytes) : undefined
  // It gives way in a merge's turn, so that the later increments of the key pause too.
  if (hash !== undefined && turns.last.get(hash)?.kind !== 'merge') {
    const pause = (): Promise<void> => giveWay(remote, operation, options)
    await turns.run('merge', [hash], pause, {}, transport.timeoutOf(options)).catch(() => {})
  }
  if (failedCondition < 0) return sum
  handle.encodeValue(key, sum)
  return undefined
}
