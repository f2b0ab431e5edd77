/** A shard as commands and routing see it. server/redis-shard.ts builds one for each role and epoch. */

import { slotOf } from '@orbitkv/routing'
import { admits, hasLostRevision, type Shard } from '@orbitkv/shard'
import type { Owner, StoreStats } from '@orbitkv/store'
import type { Databases } from './databases.ts'

export interface LocalShard {
  readonly id: number
  readonly epoch: number
  readonly isLeader: boolean
  /**
   * Whether the replica has since changed its role (leader or follower) or was detached, which makes this object
   * obsolete.
   */
  readonly isStopped: boolean
  readonly owner: Owner
  readonly databases: Databases
  readonly publishedRevision: number
  /**
   * The shard host's view of this shard. Undefined for a server that was started directly on a store (`startRedis`).
   */
  readonly hosted: Shard | undefined
}

/** The shard's rule of admission. A store without a shard host does not know its slots, so they are not checked. */
export function isAdmitted({ hosted, isLeader }: LocalShard, needsLeader: boolean, slots?: readonly number[]): boolean {
  return hosted === undefined ? isLeader : admits(hosted, needsLeader, slots)
}

/** Whether the shard has lost a revision that a session has seen. */
export function hasLostSession({ hosted }: LocalShard, seen: number | undefined): boolean {
  return seen !== undefined && hosted !== undefined && hasLostRevision(hosted, seen)
}

/** Whether a split has moved the key to another shard, and this copy is only waiting to be deleted. A snapshot has it even after that. */
export function isLeftOver({ hosted }: LocalShard, key: Uint8Array, start: number, end: number): boolean {
  const ownership = hosted?.ownership
  if (ownership === undefined) return false
  const slot = slotOf(key, start, end)
  return slot < ownership.first || slot > ownership.last
}

/**
 * Whether the last hash slot that the shard owns is `lastSlot`. If not, either the caller's slot map or the shard has
 * not seen a split yet.
 */
export function endsAt({ hosted }: LocalShard, lastSlot: number): boolean {
  return (hosted?.ownership?.last ?? lastSlot) === lastSlot
}

const summed = [
  'appendedPosition',
  'diskBytes',
  'durablePosition',
  'indexBytes',
  'keysExpired',
  'keysLive',
  'logBytes',
  'publishedPosition',
  'revision',
  'segments',
  'syncs',
] as const

/** The store metrics that INFO shows, over all shards of a worker. */
export interface StoreTotals
  extends Pick<StoreStats, (typeof summed)[number] | 'path' | 'backend' | 'durability' | 'writeFailure'> {
  readonly evictions: number
  readonly revisionMax: number
  /** The bytes that count against `maxmemory`. They are counted only while it is set. */
  readonly cacheBytes: number
  /** The share of its limit that the fullest store cannot evict. */
  readonly cacheHeldRatio: number
  /** Sums a numeric field of the engines' `details`. */
  detail(name: string): number
}

export function totalsOf(stores: readonly StoreStats[]): StoreTotals {
  const sum = (of: (stats: StoreStats) => number): number => stores.reduce((total, stats) => total + of(stats), 0)
  const sums = Object.fromEntries(summed.map((name) => [name, sum((stats) => stats[name])]))
  const { path = '', backend = '', durability = 'always' } = stores[0] ?? {}
  const caches = stores.flatMap(({ cache }) => cache ?? [])
  return {
    ...(sums as Record<(typeof summed)[number], number>),
    path,
    backend,
    durability,
    writeFailure: stores.find(({ writeFailure }) => writeFailure !== '')?.writeFailure ?? '',
    evictions: sum(({ cache }) => cache?.evictions ?? 0),
    cacheBytes: sum(({ cache }) => cache?.bytes ?? 0),
    cacheHeldRatio: Math.max(
      0,
      ...caches.map(({ bytes, evictableBytes, bytesMax }) => (bytes - evictableBytes) / bytesMax),
    ),
    detail: (name) => sum(({ details }) => Number(details[name] ?? 0)),
    revisionMax: Math.max(0, ...stores.map(({ revision }) => revision)),
  }
}
