/** The messages that make a snapshot of all shards. Spec: docs/formats/transactions-v1.md */

import type { Router, SlotAssignment, SlotMap } from '@orbitkv/routing'
import { serviceName } from '../protocol.ts'

export type SnapshotMessage =
  /** To the shard that owns slot 0, which returns `SlotRevisions`, or undefined if its attempt has failed. */
  | { readonly kind: 'snapshot' }
  | { readonly kind: 'look' }
  | { readonly kind: 'pause'; readonly id: string; readonly limitMs: number }
  | { readonly kind: 'close' | 'open'; readonly id: string }
  | TraceRequest

export type SlotRevisions = readonly (SlotAssignment & { readonly revision: number })[]

/** Asks what transactions did on a shard from the time `since` (Unix ms) up to `revision`. */
export interface TraceRequest {
  readonly kind: 'trace'
  readonly since: number
  readonly revision: number
}

/** The records of transactions that a shard had at the revision `from`, and those that it wrote in the traced span. */
export interface Trace {
  readonly from: number
  /** From `revision` on, the shard's state needs `shard` to have reached `needed`. */
  readonly dependencies: [revision: number, shard: number, needed: number][]
  readonly decisions: [revision: number, id: string, participants: readonly number[]][]
  /** Each part with the revision that ended it. For a part that is still prepared, that is the one after the span. */
  readonly parts: [id: string, endedAt: number][]
}

/** One round: sends a message to each of `map.shards` at once. A shard that has been split since `map` refuses it. */
export function askAll<Value>(
  router: Router,
  map: SlotMap,
  timeoutMs: number,
  messageTo: (shard: number) => SnapshotMessage,
): Promise<Value[]> {
  const ask = async (shard: number): Promise<Value> => {
    const message = messageTo(shard)
    const idempotent = message.kind !== 'pause'
    const options = { idempotent, slots: [map.lastSlotOf(shard)], timeoutMs }
    return (await router.call<Value>(shard, serviceName, message, options)).value
  }
  return Promise.all(map.shards.map(ask))
}
