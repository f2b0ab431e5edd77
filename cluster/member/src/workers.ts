/**
 * The workers of a node, as one of them sees them. Design: docs/decisions/workers.md
 *
 * Invariants:
 * 1. A replica is open only in the worker that `workerOfShard` names.
 * 2. Every worker answers every peer call for the whole node, so a caller that picks the wrong one only pays for a hop.
 */

import { Throttle } from '@orbitkv/replication'
import { endpointName, routingErrors, workerOfShard } from '@orbitkv/routing'
import type { Address, Clock } from '@orbitkv/runtime'
import { decode, encode, type Peer, type Peers } from '@orbitkv/transport'
import type { NodeOptions } from './options.ts'
import { WorkerState } from './worker-state.ts'

const pollMs = 10

export class Workers {
  /** This worker's index. Worker 0 registers the node and does all other work that is needed once per node. */
  readonly index: number
  readonly count: number
  readonly state: WorkerState
  readonly #options: NodeOptions
  readonly #peers: Peers

  constructor(options: NodeOptions, peers: Peers) {
    this.index = options.worker?.index ?? 0
    this.state = options.worker?.state ?? new WorkerState(1)
    this.count = this.state.workerCount
    this.#options = options
    this.#peers = peers
  }

  /** Whether this is the worker for a shard. */
  owns(shard: number): boolean {
    return workerOfShard(shard, this.count) === this.index
  }

  /** Listens for peers, and waits until all workers do. Resolves to their addresses, by endpoint name. */
  async listen(signal: AbortSignal | undefined): Promise<{ peer: Address; [name: string]: Address }> {
    const { listen, advertisedHost: host } = this.#options
    this.state.setPort(this.index, (await this.#peers.listen(listen)).port)
    const addresses = (): Address[] => this.#all().map((worker) => ({ host, port: this.state.portOf(worker) }))
    await this.#until(() => addresses().every(({ port }) => port > 0), signal)
    const named = addresses().map((address, worker) => [endpointName('peer', worker), address])
    return Object.fromEntries(named)
  }

  /** Resolves once worker 0 has registered the node. If worker 0 fails instead, the signal is aborted. */
  untilJoined(signal: AbortSignal | undefined): Promise<void> {
    return this.#until(() => this.state.clusterVersion > 0, signal)
  }

  /** A worker of this node is reached like a peer. Throws `routing.disconnected`. */
  peer(worker: number): Peer {
    const port = this.state.portOf(worker)
    if (port === 0) throw routingErrors.disconnected({ reason: `worker ${worker} is starting` })
    return { node: this.#options.nodeId, host: this.#options.advertisedHost, port }
  }

  /** Serves a call about one shard. `handler` runs in that shard's worker. */
  handleShard<Body>(method: string, shardOf: (body: Body) => number, handler: (body: Body) => unknown): void {
    this.#peers.handle(method, (body: Body) => {
      const worker = workerOfShard(shardOf(body), this.count)
      if (worker === this.index) return handler(body)
      // An append's batches point into the link's receive buffer, which is soon reused, so they are copied first.
      return this.#peers.call(this.peer(worker), method, method === 'append' ? decode(encode(body)) : body)
    })
  }

  /**
   * Returns a function that runs `handler` in every worker and gives the results in worker order. It fails if any
   * worker fails.
   */
  gather<Body, Result>(
    method: string,
    handler: (body: Body) => Result | Promise<Result>,
  ): (body: Body) => Promise<Result[]> {
    const own = `worker.${method}`
    const ask = async (worker: number, body: Body): Promise<Result> =>
      worker === this.index ? handler(body) : this.#peers.call<Result>(this.peer(worker), own, body)
    this.#peers.handle(own, handler)
    return (body) => Promise.all(this.#all().map((worker) => ask(worker, body)))
  }

  #all(): number[] {
    return Array.from({ length: this.count }, (_, worker) => worker)
  }

  async #until(isDone: () => boolean, signal: AbortSignal | undefined): Promise<void> {
    while (!isDone()) {
      signal?.throwIfAborted()
      await this.#options.clock.sleep(pollMs)
    }
  }
}

/** Limits the rate of the whole node: each worker charges its throttle for the bytes that all workers have sent. */
export class NodeThrottle extends Throttle {
  readonly #state: WorkerState
  #bytesSeen = 0

  constructor(clock: Clock, bytesPerSecond: number, state: WorkerState) {
    super(clock, bytesPerSecond)
    this.#state = state
  }

  /** Call this with 0 at every tick, so that the other workers' bytes do not build up into one large charge. */
  override charge(bytes: number): void {
    const total = this.#state.addBytesMoved(bytes)
    if (total !== this.#bytesSeen) super.charge((total - this.#bytesSeen) >>> 0)
    this.#bytesSeen = total
  }
}
