/** A cluster as seen by a node or by an administrator: its records, the planned placement, and calls to its nodes. */

import { type ClusterRecord, Metadata, type ShardRecord } from '@orbitkv/coordination'
import { place } from '@orbitkv/placement'
import { type CallReplica, nodeOf, votersOf } from '@orbitkv/replication'
import {
  type Call,
  type Endpoint,
  endpointName,
  type Reply,
  routingErrors,
  workerCountOf,
  workerOfShard,
} from '@orbitkv/routing'
import type { Clock } from '@orbitkv/runtime'
import { type AppendBody, type AppendCaller, type Peer, Peers, randomId } from '@orbitkv/transport'
import { clusterErrors } from './errors.ts'
import type { ClientOptions } from './options.ts'
import { leadersDocument, preferLeaders } from './preferred-leaders.ts'
import { isOutdated } from './version.ts'

export class ClusterClient {
  readonly metadata: Metadata
  readonly peers: Peers
  readonly clock: Clock
  readonly #options: ClientOptions
  /** The placement, and the plan that it gives with the preferred leaders. Each is kept until its inputs change. */
  #placed = new Map<number, string[]>()
  #plan = this.#placed
  #planInputs = ''
  #leaders: string | undefined
  #isPlanChecked = false

  constructor(options: ClientOptions) {
    this.#options = options
    this.clock = options.clock
    this.metadata = new Metadata(options.coordinator)
    this.peers = new Peers({ ...options, timeoutMs: options.electionTimeoutMs })
    this.metadata.onChange((keys) => {
      // Most changes are to the records of shards that are already planned, or to counters, and cannot affect the plan.
      const keepsPlan = (key: string): boolean => key.startsWith('counters/') || this.#plan.has(shardOfKey(key) ?? -1)
      if (!keys?.every(keepsPlan)) this.#isPlanChecked = false
    })
  }

  /** Throws `cluster.not_found`. */
  get config(): ClusterRecord {
    const { cluster } = this.metadata
    if (cluster === undefined) throw clusterErrors.not_found()
    return cluster
  }

  /** Every shard, ascending, with the nodes that should hold it. The first should lead. */
  get plan(): ReadonlyMap<number, readonly string[]> {
    if (this.#isPlanChecked) return this.#plan
    const { slots, replicas, seed } = this.config
    const all = [...this.metadata.all('nodes').values()]
    const nodes = all
      .filter(({ id, state, lost }) => state === 'active' && !lost && !isOutdated(this.metadata, id))
      .map(({ id, zone, endpoints }) => ({ id, zone, workers: workerCountOf(endpoints) }))
    const shards = new Set([
      ...slots.ranges.map(({ shard }) => shard),
      ...(seed?.shards ?? []),
      ...all.flatMap(({ serviceShards }) => serviceShards),
      ...Array.from(this.metadata.all('shards').keys(), Number),
    ])
    const leaders = this.metadata.get('shared', leadersDocument)?.text
    const inputs = JSON.stringify([[...shards], nodes, replicas])
    const isPlaced = inputs === this.#planInputs
    if (!isPlaced) this.#placed = place([...shards], nodes, replicas)
    if (!isPlaced || leaders !== this.#leaders) this.#plan = preferLeaders(this.#placed, leaders)
    this.#planInputs = inputs
    this.#leaders = leaders
    this.#isPlanChecked = true
    return this.#plan
  }

  newId(): string {
    return randomId(this.#options.randomUint32)
  }

  /** Whether the worker that runs `shard` on `node` has announced that it is busy. */
  isBusy(node: string, shard: number): boolean {
    if (this.metadata.get('nodes', node) === undefined) return false
    return this.peers.isBusy(this.peer(node, this.workerOf(node, shard)))
  }

  isLive(node: string): boolean {
    return this.metadata.get('live', node) !== undefined
  }

  /** The worker of a node that has its replica of a shard. */
  workerOf(node: string, shard: number): number {
    const endpoints = this.metadata.get('nodes', node)?.endpoints
    return endpoints === undefined ? 0 : workerOfShard(shard, workerCountOf(endpoints))
  }

  peer(node: string, worker = 0): Peer {
    const address = this.metadata.get('nodes', node)?.endpoints[endpointName('peer', worker)]
    if (address === undefined) throw routingErrors.disconnected({ reason: `node ${node} is unknown` })
    return { cluster: this.config.id, node, host: address.host, port: address.port }
  }

  async call<Result>(node: string, method: string, body?: unknown): Promise<Result> {
    if (node === this.peers.name.node) return this.peers.callLocal(method, body)
    return this.peers.call(this.peer(node), method, body)
  }

  /** Works like `call`, but goes directly to the worker that runs the shard. */
  async callShard<Result>(node: string, shard: number, method: string, body?: unknown): Promise<Result> {
    if (node === this.peers.name.node) return this.peers.callLocal(method, body)
    return this.peers.call(this.peer(node, this.workerOf(node, shard)), method, body)
  }

  /** Takes routed calls to a node's replica of a shard. */
  endpoint(node: string, shard: number): Endpoint {
    return { call: (call, isRepeatable) => this.#route(node, shard, call, isRepeatable) }
  }

  async #route(node: string, shard: number, call: Call, isRepeatable: boolean | undefined): Promise<Reply> {
    if (node === this.peers.name.node) return this.peers.callLocal('call', call)
    const peer = this.peer(node, this.workerOf(node, shard))
    const reply = this.peers.call<Reply>(peer, 'call', call, isRepeatable)
    if (!this.peers.isInDoubt(peer)) return reply
    // An unused connection counts the peer's silence only from now on, so the shard's election may show it first.
    const epoch = this.metadata.get('shards', shard)?.epoch
    const unsubscribe = this.metadata.onChange(() => {
      if (this.metadata.get('shards', shard)?.epoch !== epoch) this.peers.abandon(peer)
    })
    return reply.finally(unsubscribe)
  }

  /** Appends to a shard's replica on another node. It never calls back before it returns. */
  append(node: string, body: AppendBody, caller: AppendCaller): void {
    try {
      this.peers.append(this.peer(node, this.workerOf(node, body[0])), body, caller)
    } catch (error) {
      // The sender is in the middle of a round, and must finish it before its session ends.
      queueMicrotask(() => caller.onError(error))
    }
  }

  replicasOf(shard: number): CallReplica {
    return (node, method, ...parameters) => this.callShard(node, shard, method, [shard, ...parameters])
  }

  close(): Promise<void> {
    this.metadata.unwatch()
    this.#options.coordinator.close()
    return this.peers.close()
  }
}

/** The `directory` of the seed of a standby region. Its shards have no records until it is promoted. */
export const standbySeed = 'region'

export function isStandby({ seed }: ClusterRecord): boolean {
  return seed?.directory === standbySeed
}

/** The shard whose record has this key, if any. */
export function shardOfKey(key: string): number | undefined {
  return key.startsWith('shards/') ? Number(key.slice('shards/'.length)) : undefined
}

export function isNamedIn(record: ShardRecord, node: string): boolean {
  return record.learners.includes(node) || votersOf(record).some((replica) => nodeOf(replica) === node)
}

export function voterNodes(record: Pick<ShardRecord, 'members' | 'next'>): string[] {
  return [...new Set(votersOf(record).map(nodeOf))]
}
