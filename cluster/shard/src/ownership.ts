/**
 * The slots that a shard owns, recorded in its own log once it takes part in a split. Spec: docs/formats/splits-v1.md
 *
 * This record, not the slot map, decides what a shard serves, because a node's map may be stale. A shard without the
 * record has never been part of a split.
 */

import {
  type Change,
  copyValue,
  deleteRangeChange,
  engineErrors,
  type Keyspace,
  keyspaceTable,
  putChange,
} from '@orbitkv/engine'
import type { SlotRange } from '@orbitkv/routing'
import type { Owner } from '@orbitkv/store'

export const ownershipKeyspace = keyspaceTable.shard.ownership
const version = 1
const noKey = new Uint8Array(0)

const { kv, actors, orders } = keyspaceTable
const { directory, due, runIndex, ...actorsBySlot } = actors
const { retiredIndex, ...ordersBySlot } = orders

/** The keyspaces that a split divides. They are listed here because a restore completes a split without any service. */
export const slotKeyspacesOf: Readonly<Record<'kv' | 'actors' | 'orders', readonly Keyspace[]>> = {
  kv: [kv.receipts, kv.tokens, kv.users],
  actors: Object.values(actorsBySlot),
  orders: Object.values(ordersBySlot),
}

export interface Ownership extends SlotRange {
  /** No keys of other slots are left. */
  readonly isSwept: boolean
  /** Present while the shard serves nothing, because a split is being decided. */
  readonly freeze?: Freeze | undefined
}

export interface Freeze {
  readonly child: number
  /** The child takes the slots from this one on. */
  readonly first: number
  readonly attempt: number
  /** The position of the batch that holds this record, which is the last batch that parent and child share. */
  readonly position: number
}

export function readOwnership(owner: Owner): Ownership | undefined {
  const record = owner.get(ownershipKeyspace, noKey, 0, 0)
  if (record === undefined) return undefined
  const { version: found, ...ownership } = JSON.parse(Buffer.from(copyValue(record)).toString())
  if (found !== version) throw engineErrors.newer_format({ path: 'the slots of a shard', found, known: version })
  return ownership
}

export function ownershipChange(ownership: Ownership): Change {
  return putChange(ownershipKeyspace, noKey, Buffer.from(JSON.stringify({ version, ...ownership })))
}

/** Deletes what lies outside the range from a keyspace whose keys start with their slot. */
export function foreignSlotDeletes(keyspace: Keyspace, { first, last }: SlotRange): Change[] {
  const prefix = (slot: number): Uint8Array => Uint8Array.of(slot >> 8, slot & 0xff)
  const above = deleteRangeChange(keyspace, prefix(last + 1))
  return first === 0 ? [above] : [deleteRangeChange(keyspace, noKey, prefix(first)), above]
}
