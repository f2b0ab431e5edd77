/**
 * How retired instruments are found once they have left memory. retirement.ts writes these keys. Spec:
 * docs/formats/orders-v4.md
 *
 * An instrument's record is found by its name. The other keys belong to the whole shard, so that one range has all the
 * instruments of a user. They start with their kind and end with the instrument's number.
 */

import { copyKey } from '@orbitkv/engine'
import type { ShardOwner } from '@orbitkv/store'
import { jsonOf, type Key, keyOf, keyspaces, slotOfInstrument, u48Max, viewOfBytes } from '../format/schema.ts'
import { hashText } from '../index/keys.ts'

export const retiredKinds = { sequenceFloor: 0, queue: 1, finished: 2, trades: 3, settle: 4 } as const

/** The times between which a user has finished orders, or trades, in a retired instrument. */
export interface UserSpan {
  readonly instrument: string
  oldest: number
  newest: number
}

export const spansPerRead = 64

/** The key of a retired instrument's record: its slot, and its name in pieces of six bytes. */
export function retiredKey(name: string): Key {
  const pieces = name.match(/.{1,6}/g)!.map((piece) => Buffer.from(piece.padEnd(6, '\0')).readUIntBE(0, 6))
  return [slotOfInstrument(name) * 0x1_0000 + 0xffff, ...pieces]
}

/** The key that keeps the rule `*` from reopening a purged instrument. No name has a piece of zeros. */
export const purgedKey = (name: string): Key => [...retiredKey(name), 0]

/** Two users with the same hash only make each other's lists search more instruments. */
export const hashOfUser = (view: DataView, start: number, bytes: number): number => hashText(0, view, start, bytes)

export const spanKey = (kind: number, userHash: number, newest: number, instrument: number): Key => [
  kind,
  userHash,
  u48Max - newest,
  instrument,
]

/** Reads some of a user's spans, the one that ends last first. `next` is the `after` of the next read, if any. */
export function readSpans(
  owner: ShardOwner,
  kind: number,
  userHash: number,
  after: Uint8Array = keyOf(kind, userHash),
): { spans: UserSpan[]; next: Uint8Array | undefined } {
  const spans: UserSpan[] = []
  const range = { gt: after, lt: keyOf(kind, userHash + 1), limit: spansPerRead }
  for (const record of owner.range(keyspaces.retiredIndex, range))
    if (spans.push(jsonOf(record)) === spansPerRead) return { spans, next: copyKey(record) }
  return { spans, next: undefined }
}

/** The slot of a key in `retiredIndex`. The sequence floor has none, and stays in both shards after a split. */
export function slotOfRetiredKey(key: Uint8Array): number | undefined {
  const view = viewOfBytes(key)
  return view.getUint32(0) === retiredKinds.sequenceFloor ? undefined : view.getUint16(key.length - 4)
}
