/** Whether a replica's store serves requests, and in which role. */

import type { Store } from '@orbitkv/store'
import type { Fence } from './core/epochs.ts'
import { type ReplicaId, votersOf } from './core/quorum.ts'
import type { Leader } from './leader.ts'
import type { ReplicaContext } from './protocol.ts'

interface Hosted {
  readonly id: ReplicaId
  readonly currentFence: Fence
  readonly isHealthy: boolean
  readonly leader: Leader | undefined
  readonly store: Store
}

type Role = 'leader' | 'follower' | undefined

export class Hosting {
  readonly #context: ReplicaContext
  readonly #replica: Hosted
  readonly #record: () => Fence | undefined
  #role: Role

  /** `record` returns the coordinator's record of the shard, if the node knows it. */
  constructor(context: ReplicaContext, replica: Hosted, record: () => Fence | undefined) {
    this.#context = context
    this.#replica = replica
    this.#record = record
  }

  /** A learner serves nothing, and neither does a leader whose first entry has not committed. */
  update(): void {
    const { id, currentFence: fence, isHealthy, leader } = this.#replica
    this.#retainLog()
    if (!isHealthy || fence.forming || !votersOf(fence).includes(id) || this.#isAbandoned()) this.stop()
    else if (leader === undefined) this.#serveAs('follower')
    else this.#serveAs(leader.isEstablished ? 'leader' : undefined)
  }

  /** The record changes without a call to the replica. */
  tick(): void {
    if (this.#role === undefined) this.#retainLog()
    else if (this.#isAbandoned()) this.stop()
  }

  stop(): void {
    this.#serveAs(undefined)
  }

  #retainLog(): void {
    const { host, shard } = this.#context
    const replica = this.#replica
    if (replica.isHealthy) host.retainLog?.(shard, replica.store, replica.currentFence.epoch)
  }

  /** Whether the shard went on without the replica, which is therefore stale, and after a recovery may hold lost writes. */
  #isAbandoned(): boolean {
    const record = this.#record()
    const { id, currentFence, leader } = this.#replica
    // A leader that has removed itself serves until it has handed over.
    const epochMin = leader === undefined ? record?.epoch : record?.forcedAt
    return record !== undefined && currentFence.epoch < (epochMin ?? 0) && !votersOf(record).includes(id)
  }

  #serveAs(role: Role): void {
    const { host, shard } = this.#context
    if (role === this.#role) return
    this.#role = role
    const { currentFence, leader } = this.#replica
    const { epoch, lacksCopies } = currentFence
    if (role === undefined) host.detach(shard)
    else host.attach(shard, this.#replica.store, { role, epoch, replication: leader?.progress, lacksCopies })
  }
}
