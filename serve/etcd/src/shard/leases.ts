/**
 * Leases. Their ids, TTLs and keys are stored; deadlines live in the leader's memory. As in etcd, a restart or a new
 * leader gives every lease its full TTL again, so a lease may end late but never early.
 */

import { MiB, SplitMap } from '@orbitkv/base'
import { type Change, deleteChange } from '@orbitkv/engine'
import type { Clock, RandomUint32 } from '@orbitkv/runtime'
import { runInBackground, type Shard } from '@orbitkv/shard'
import { failures } from '../wire/failures.ts'
import type { BodyOf, RequestOf } from '../wire/methods.ts'
import { detachChange, grantChange, kvKeyspace, readAttachedKeys, readLeases, revokeChange } from './records.ts'
import { randomId, type State } from './state.ts'

const ttlSecondsMin = 2
const ttlSecondsMax = 9e9
const expiriesPerTickMax = 1000
/** With a million leases, one may therefore end two seconds late. */
const checksPerTickMax = 50_000
/**
 * Size limit for one batch of a revoke, which keeps it within the engine's limits. A lease with more keys than fit is
 * revoked over several revisions.
 */
const revokeBytesMax = 48 * MiB
const recordOverheadBytes = 64

interface Lease {
  readonly id: bigint
  readonly ttlSeconds: number
  readonly deadlineMs: number
}

export class Leases {
  readonly #shard: Shard
  readonly #state: State
  readonly #clock: Clock
  readonly #random: RandomUint32
  readonly #byId = new SplitMap<bigint, Lease>()
  /** No lease expires before this, apart from those in `#unchecked`. */
  #earliestMs = Number.POSITIVE_INFINITY
  /** The rest of a search for expired leases. */
  #unchecked: Iterator<Lease> | undefined

  constructor(shard: Shard, state: State, random: RandomUint32) {
    this.#shard = shard
    this.#state = state
    this.#clock = shard.clock
    this.#random = random
    for (const { id, ttlSeconds } of readLeases(state.owner)) this.#renew(id, ttlSeconds)
  }

  assertAttachable(id: bigint): void {
    if (id !== 0n && !this.#byId.has(id)) throw failures.leaseNotFound()
  }

  grant({ ID, TTL }: RequestOf<'leaseGrant'>): BodyOf<'leaseGrant'> {
    if (TTL > ttlSecondsMax) throw failures.leaseTtlTooLarge()
    const id = ID === 0n ? randomId(this.#random) : ID
    if (this.#byId.has(id)) throw failures.leaseExists()
    const ttlSeconds = Math.max(TTL, ttlSecondsMin)
    this.#state.owner.writeHousekeeping([grantChange(id, ttlSeconds)])
    this.#renew(id, ttlSeconds)
    return { ID: id, TTL: ttlSeconds }
  }

  revoke(id: bigint): void {
    if (!this.#byId.has(id)) throw failures.leaseNotFound()
    let changes: Change[] = []
    let bytes = 0
    for (const key of this.keys(id)) {
      if (bytes > revokeBytesMax) {
        this.#state.write(changes)
        changes = []
        bytes = 0
      }
      changes.push(deleteChange(kvKeyspace, key), detachChange(id, key))
      bytes += 2 * (key.length + recordOverheadBytes)
    }
    if (changes.length === 0) this.#state.owner.writeHousekeeping([revokeChange(id)])
    else this.#state.write([...changes, revokeChange(id)])
    this.#byId.delete(id)
  }

  /** Renews a lease. A TTL of 0 in the response tells the client that the lease no longer exists. */
  keepAlive(ID: bigint): BodyOf<'leaseKeepAlive'> {
    const lease = this.#byId.get(ID)
    if (lease === undefined) return { ID, TTL: 0 }
    if (lease.deadlineMs <= this.#clock.monotonic()) {
      this.revoke(ID)
      return { ID, TTL: 0 }
    }
    this.#renew(ID, lease.ttlSeconds)
    return { ID, TTL: lease.ttlSeconds }
  }

  timeToLive({ ID, keys }: RequestOf<'leaseTimeToLive'>): BodyOf<'leaseTimeToLive'> {
    const lease = this.#byId.get(ID)
    if (lease === undefined) return { ID, TTL: -1, grantedTTL: 0, keys: [] }
    const TTL = Math.max(0, Math.floor((lease.deadlineMs - this.#clock.monotonic()) / 1000))
    return { ID, TTL, grantedTTL: lease.ttlSeconds, keys: keys ? this.keys(ID) : [] }
  }

  keys(id: bigint): Uint8Array[] {
    return readAttachedKeys(this.#state.owner, id)
  }

  /** All leases, with the TTLs that they were granted. */
  all(): { id: bigint; ttlSeconds: number }[] {
    return Array.from(this.#byId.values(), ({ id, ttlSeconds }) => ({ id, ttlSeconds }))
  }

  /** Lists the lease ids in order of expiry. */
  list(): BodyOf<'leaseLeases'> {
    return {
      leases: [...this.#byId.values()].sort((a, b) => a.deadlineMs - b.deadlineMs).map(({ id }) => ({ ID: id })),
    }
  }

  expire(): void {
    const nowMs = this.#clock.monotonic()
    if (this.#unchecked === undefined) {
      if (nowMs < this.#earliestMs) return
      this.#earliestMs = Number.POSITIVE_INFINITY
      this.#unchecked = this.#byId.values()
    }
    for (let checked = 0, expired = 0; checked < checksPerTickMax && expired < expiriesPerTickMax; checked++) {
      const { done, value: lease } = this.#unchecked.next()
      if (done) {
        this.#unchecked = undefined
        return
      }
      // A lease whose keys are still loading stays due.
      this.#earliestMs = Math.min(this.#earliestMs, lease.deadlineMs)
      if (lease.deadlineMs > nowMs) continue
      expired++
      runInBackground(this.#shard, lease, () => {
        if (this.#byId.get(lease.id) === lease) this.revoke(lease.id)
      })
    }
  }

  #renew(id: bigint, ttlSeconds: number): void {
    const deadlineMs = this.#clock.monotonic() + 1000 * ttlSeconds
    this.#byId.set(id, { id, ttlSeconds, deadlineMs })
    this.#earliestMs = Math.min(this.#earliestMs, deadlineMs)
  }
}
