/** Presents the cluster's nodes as etcd members, and tracks which node leads the etcd shard. */

import { createHash } from 'node:crypto'
import { type Call, GrpcError, type StreamCall, status } from '@orbitkv/grpc'
import type { Clock } from '@orbitkv/runtime'
import { failures } from '../wire/failures.ts'

export interface EtcdNode {
  readonly name: string
  readonly clientUrls: readonly string[]
  readonly peerUrls: readonly string[]
}

/** The cluster as the etcd API sees it. All methods but `transferTo` answer from memory, even without a majority. */
export interface EtcdCluster {
  readonly self: string
  nodes(): readonly EtcdNode[]
  /** The leader's name. Undefined while this node knows of no leader or has lost contact with it. */
  leader(): string | undefined
  /** The shard's newest epoch (leadership term). On a follower, the etcd service knows only the epoch it started in. */
  epoch(): number
  /** Asks the leader to transfer leadership to the named node. Rejects if that node cannot lead. */
  transferTo(name: string): Promise<void>
}

const pollMs = 100
/** How long a stream that requires a leader stays open without one. As in etcd, it survives a normal election. */
const leaderlessMsMax = 3000
const transferMs = 30_000

export function memberIdOf(name: string): bigint {
  return createHash('sha256').update(name).digest().readBigUInt64BE() | 1n
}

export class Members {
  /** Undefined for a single server, which is its own leader, and whose member id is the cluster id. */
  readonly cluster: EtcdCluster | undefined
  readonly ownId: bigint | undefined
  leaderChanges = 0
  readonly #clock: Clock
  readonly #streams = new Set<StreamCall<unknown>>()
  #leader: string | undefined
  #lastLeader: string | undefined
  #lastLeaderMs = 0

  constructor(cluster: EtcdCluster | undefined, clock: Clock) {
    this.cluster = cluster
    this.ownId = cluster && memberIdOf(cluster.self)
    this.#clock = clock
  }

  /**
   * Whether the shard has a leader. It can stay true for up to `pollMs` after the leader is lost, but becomes true as
   * soon as a new leader is known.
   */
  get hasLeader(): boolean {
    return this.cluster === undefined || (this.#leader ?? this.#readLeader()) !== undefined
  }

  get isLeader(): boolean {
    return this.cluster === undefined || this.#readLeader() === this.cluster.self
  }

  /** Refuses a call that has etcd's `hasleader` metadata while there is no leader. */
  admit(call: Call): void {
    if (requiresLeader(call) && !this.hasLeader) throw failures.noLeader()
  }

  /** Ends a stream that has `hasleader` metadata once there has been no leader for `leaderlessMsMax`. */
  track(call: StreamCall<unknown>): void {
    if (this.cluster === undefined || !requiresLeader(call)) return
    this.#streams.add(call)
    call.signal.addEventListener('abort', () => this.#streams.delete(call))
  }

  /** Transfers leadership to the member with this id. Resolves once that member is the leader. */
  async moveLeader(id: bigint, signal: AbortSignal): Promise<void> {
    const target = this.cluster?.nodes().find(({ name }) => memberIdOf(name) === id)?.name
    if (!this.isLeader) throw failures.notLeader()
    if (this.cluster === undefined || target === undefined) throw failures.badTransferee()
    await this.cluster.transferTo(target).catch((error: Error) => {
      throw new GrpcError(status.failedPrecondition, error.message)
    })
    for (let waitedMs = 0; this.#readLeader() !== target; waitedMs += pollMs) {
      signal.throwIfAborted()
      if (waitedMs >= transferMs) throw failures.timeout()
      await this.#clock.sleep(pollMs)
    }
  }

  /** Tracks the leader until the signal is aborted. */
  poll(signal: AbortSignal): void {
    if (this.cluster === undefined || signal.aborted) return
    this.#clock.after(pollMs, () => this.poll(signal))
    if (this.#readLeader() !== undefined || this.#clock.monotonic() - this.#lastLeaderMs < leaderlessMsMax) return
    for (const call of this.#streams) call.fail(failures.noLeader())
  }

  #readLeader(): string | undefined {
    this.#leader = this.cluster?.leader()
    if (this.#leader === undefined) return undefined
    if (this.#leader !== this.#lastLeader) this.leaderChanges++
    this.#lastLeader = this.#leader
    this.#lastLeaderMs = this.#clock.monotonic()
    return this.#leader
  }
}

function requiresLeader(call: Call): boolean {
  return call.header('hasleader') === 'true'
}
