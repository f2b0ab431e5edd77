/**
 * Which shards a client of this node can reach now, and so whether the node should get traffic.
 *
 * A shard that no node can reach must not take every node out of a load balancer. A node is therefore not ready only if
 * it reaches no shard, or if a peer reaches all the same shards and more. No node waits for another to be ready.
 */

import { electionTicks } from '@orbitkv/replication'
import { serviceShardMin } from '@orbitkv/routing'
import { type ClusterClient, isNamedIn } from './client.ts'
import type { PeerWatch } from './health/peer-watch.ts'

export interface ReachOptions {
  readonly node: string
  readonly client: ClusterClient
  readonly watch: PeerWatch
  readonly leaderOf: (shard: number) => string | undefined
  /** Whether the local replica leads or hears its leader. Undefined without a healthy one. */
  readonly hasLeader: (shard: number) => boolean | undefined
  readonly isHosted: (shard: number) => boolean
}

/** How long a shard may be unreachable before readiness is affected. Requests wait out an ordinary failover. */
const graceTicks = 2 * electionTicks
const checkTicks = electionTicks / 4

export class Reach {
  readonly #options: ReachOptions
  /** The tick at which each shard became unreachable. A shard not reached since start-up gets no grace period. */
  #lostAtTick = new Map<number, number>()
  readonly #listeners: (() => void)[] = []
  #ticks = 0
  #wasCutOff = false
  /** Kept while every shard is reachable and no record changes: the shards of this node, and what the probes showed. */
  #settled: { readonly own: readonly number[]; readonly probes: string } | undefined

  constructor(options: ReachOptions) {
    this.#options = options
    options.client.metadata.onChange(() => {
      this.#settled = undefined
    })
  }

  tick(): void {
    if (this.#ticks++ % checkTicks !== 0) return
    const nowTick = this.#ticks === 1 ? -Infinity : this.#ticks
    this.#lostAtTick = new Map(this.#check().map((shard) => [shard, this.#lostAtTick.get(shard) ?? nowTick]))
    const { isCutOff } = this
    if (isCutOff && !this.#wasCutOff) for (const listener of this.#listeners) listener()
    this.#wasCutOff = isCutOff
  }

  /** Only records and probes decide about the shards of other nodes, so those are examined when either has changed. */
  #check(): number[] {
    const { node, client, watch, hasLeader } = this.#options
    const probes = watch.summary
    if (this.#settled?.probes === probes) return this.unreachableShards(this.#settled.own)
    const unreachable = this.unreachableShards()
    const isOwn = (shard: number): boolean => {
      const record = client.metadata.get('shards', shard)
      return record === undefined || isNamedIn(record, node) || hasLeader(shard) !== undefined
    }
    this.#settled = unreachable.length > 0 ? undefined : { own: [...client.plan.keys()].filter(isOwn), probes }
    return unreachable
  }

  /** The unreachable shards as of the last check, so that a peer's probe need not examine every shard. */
  get lastUnreachable(): number[] {
    return [...this.#lostAtTick.keys()]
  }

  /** Runs each time `isCutOff` becomes true. */
  onCutOff(listener: () => void): void {
    this.#listeners.push(listener)
  }

  unreachableShards(among: Iterable<number> = this.#options.client.plan.keys()): number[] {
    const { node, client, watch, leaderOf, hasLeader, isHosted } = this.#options
    const { isInMinority } = watch
    const reports = new Map(Array.from(watch.reports, ([peer, shards]) => [peer, new Set(shards)]))
    const isServedBy = (other: string, shard: number): boolean => {
      if (watch.answers(other)) return !reports.get(other)?.has(shard)
      return client.isLive(other) && !watch.isSilent(other) && !isInMinority
    }
    const isReachable = (shard: number): boolean => {
      if (client.metadata.get('shards', shard) === undefined) {
        // The shards of a standby region have no records and no leaders. Any replica serves their reads.
        const planned = client.plan.get(shard)!
        return planned.includes(node) ? isHosted(shard) : planned.some((other) => isServedBy(other, shard))
      }
      const leader = leaderOf(shard)
      if (leader === undefined) return false
      const isHeard = hasLeader(shard)
      if (isHeard === false || watch.isSilent(leader)) return false
      if (isHeard) return true
      return leader !== node && isServedBy(leader, shard)
    }
    return [...among].filter((shard) => !isReachable(shard))
  }

  /** Whether the node hears only a minority and reaches no shard. Its clients should then try another node. */
  get isCutOff(): boolean {
    const { client, watch } = this.#options
    return watch.isInMinority && this.unreachableShards().length === client.plan.size
  }

  /** Why the node should get no traffic. Undefined while it is ready. */
  notReady(): string | undefined {
    const { client, watch } = this.#options
    if (this.isCutOff) return 'it is cut off from a majority of the nodes'
    const unreachable = new Set(this.unreachableShards())
    const isOverdue = (shard: number): boolean =>
      this.#ticks === 0 || this.#ticks - (this.#lostAtTick.get(shard) ?? this.#ticks) > graceTicks
    const missing = [...unreachable].filter(isOverdue)
    if (missing.length === client.plan.size) return 'no shard has a leader that it can reach'
    const forming = missing.find((shard) => shard < serviceShardMin && client.metadata.get('shards', shard)?.forming)
    if (forming !== undefined) return `shard ${forming} is still forming`
    for (const [peer, theirs] of watch.reports) {
      const theirSet = new Set(theirs)
      const shard = missing.find((one) => !theirSet.has(one))
      if (shard === undefined || theirs.some((one) => !unreachable.has(one))) continue
      return `it cannot reach the leader of shard ${shard}, which ${peer} reaches`
    }
    return undefined
  }
}
