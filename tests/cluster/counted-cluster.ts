/**
 * A simulated cluster of production nodes in three zones, which counts their work from outside: sockets, writes to them,
 * calls between workers, requests to the coordinator and log lines.
 */

import { KiB } from '@orbitkv/base'
import { ClusterClient, type ClusterNode, clusterStatus } from '@orbitkv/cluster'
import type { Coordinator } from '@orbitkv/coordination'
import { openLogEngine } from '@orbitkv/engine-log'
import { clusterHandle, clusterMetrics, statusRoutes } from '@orbitkv/node/in-process'
import { type Connection, MemoryDisk, type Network } from '@orbitkv/runtime'
import {
  clientSettings,
  type Machine,
  type RunningWorker,
  registerService,
  SimulatedCluster,
} from '@orbitkv/simulation'
import { EngineStore, storeConfig } from '@orbitkv/store'
import { encode, type Peers } from '@orbitkv/transport'

export interface Counts {
  /** Writes to sockets between workers, keep-alives included. */
  packets: number
  /** The calls between workers that an idle cluster does not make, and the bytes of their requests and replies. */
  calls: number
  callBytes: number
  logLines: number
  /** The rest are the coordinator's. */
  renewals: number
  swaps: number
  lists: number
  listedBytes: number
  watchEvents: number
}

const idleMethods = /^(probe|echo|heartbeat|append|worker\.changes|worker\.records|(worker\.)?leader-loads)$/
const engineConfig = { segmentBytes: 16 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0, scrubBytesPerSecond: 0 }

export const zoneOf = (index: number): string => `z${index % 3}`
export const range = (length: number): number[] => Array.from({ length }, (_, index) => index)

/** No node restarts, so the stores need no disk that can lose writes, and one in memory is much cheaper. */
const openStore: SimulatedCluster['openStore'] = async (path, options) => {
  const { clock, randomUint32 } = options
  const engine = await openLogEngine(path, { ...options, disk: new MemoryDisk(), config: engineConfig })
  return new EngineStore(engine, { path, clock, randomUint32, config: storeConfig.parse({}) })
}

function noCounts(): Counts {
  const ofCoordinator = { renewals: 0, swaps: 0, lists: 0, listedBytes: 0, watchEvents: 0 }
  return { packets: 0, calls: 0, callBytes: 0, logLines: 0, ...ofCoordinator }
}

export class CountedCluster {
  readonly cluster: SimulatedCluster
  /** The open watches on the coordinator. */
  readonly watches: Set<unknown> = new Set()
  /** The workers that have sent the coordinator a request, each of which has a connection to it. */
  readonly coordinatorClients: Set<unknown> = new Set()
  readonly #initial: { size: number; shards: number; replicas: number }
  readonly #replaceAfterMs: number
  readonly #sockets = new Set<Connection>()
  readonly #routes = new Map<ClusterNode, ReturnType<typeof statusRoutes>>()
  #counts = noCounts()

  constructor({ nodes = 3, shards = 3, workers = 1, replaceAfterMs = 600_000 }) {
    const onWorker = async (worker: RunningWorker): Promise<void> => this.#equip(worker)
    const options = { seed: 1, services: [registerService], nodes: 0, shards, workers: [workers], linkMs: 1 }
    const cluster = new SimulatedCluster({ ...options, openStore, onWorker })
    this.cluster = cluster
    this.#initial = { size: nodes, shards, replicas: 3 }
    this.#replaceAfterMs = replaceAfterMs
    // These checks compare every log at every election, which would take longer than all the rest.
    cluster.checksInvariants = false
    const host = cluster.network.host.bind(cluster.network)
    cluster.network.host = (name) => this.#countingNetwork(host(name))
    const connect = cluster.coordinator.connect.bind(cluster.coordinator)
    cluster.coordinator.connect = (...parameters) => this.#countingCoordinator(connect(...parameters))
    const onEvent = cluster.onEvent.bind(cluster)
    cluster.onEvent = (machine, event, fields) => {
      if (event !== 'process ends') this.#counts.logLines++
      onEvent(machine, event, fields)
    }
  }

  /** The open sockets between workers. Each connection has two. */
  get sockets(): number {
    return this.#sockets.size
  }

  /** What the nodes do while `run` runs. */
  async count(run: () => Promise<unknown>): Promise<Counts> {
    this.#counts = noCounts()
    await run()
    return { ...this.#counts }
  }

  async form(): Promise<void> {
    await this.cluster.admin.metadata.watch()
    for (const _ of range(this.#initial.size)) this.addNode()
    await this.untilPlaced()
  }

  addNode(): void {
    const zone = zoneOf(this.cluster.machines.length)
    const options = { zone, initial: this.#initial, replaceAfterMs: this.#replaceAfterMs }
    const machine = this.cluster.addMachine(options, { isHeld: true })
    Object.assign(machine, { clockRate: 1, isHeld: false }).start()
  }

  /** Waits until `holds`, and until every shard has a leader and its planned replicas. */
  async untilPlaced(holds: () => boolean = () => true): Promise<void> {
    const { admin, clock } = this.cluster
    const isPlaced = ([id, planned]: [number, readonly string[]]): boolean => {
      const { members = [], next } = admin.metadata.get('shards', id) ?? {}
      const isComplete = members.length === 3 && members.every((replica) => planned.includes(replica.split('/')[0]))
      return isComplete && next === undefined && this.cluster.leaderOf(id) !== undefined
    }
    do await clock.sleep(250)
    while (admin.metadata.cluster === undefined || !holds() || ![...admin.plan].every(isPlaced))
  }

  machinesOf(zone: string): Machine[] {
    return this.cluster.machines.filter((_, index) => zoneOf(index) === zone)
  }

  /** One worker of the machine writes to every shard. */
  writeAll(machine: Machine): Promise<unknown> {
    const options = { idempotent: true, timeoutMs: 60_000 }
    return machine.request((router) =>
      Promise.all(
        range(this.#initial.shards).map((id) => router.call(id, 'registers', { key: 'k', value: 'v' }, options)),
      ),
    )
  }

  /** Every worker that runs writes to every shard, as it does once clients are spread over the nodes. */
  async writeAllFromAll(): Promise<void> {
    for (const machine of this.cluster.machines) await Promise.all(machine.workers.map(() => this.writeAll(machine)))
  }

  /** Reads the status as the command does, with a client that knows nothing yet. */
  async status(): Promise<void> {
    const { clock, network, coordinator, random } = this.cluster
    const connections = { clock, network, coordinator: coordinator.connect(clock) }
    const client = new ClusterClient({ ...clientSettings, ...connections, randomUint32: () => random.uint32() })
    this.#countCalls(client.peers)
    await clusterStatus(client).finally(() => client.close())
  }

  /** The replies to the two requests that every page of the console repeats: the status, and the metrics of backups. */
  async refreshConsole(machine: Machine): Promise<unknown[]> {
    const request = { caller: { authorize() {} }, query: { prefix: 'orbit_shard_leader' } } as never
    const replies = await Promise.all(this.#routes.get(machine.running!.node)!.map((route) => route.handle(request)))
    return replies.map((reply) => (reply as { json: unknown }).json)
  }

  /** The series of the cluster's own metrics in a scrape of one node. */
  seriesOf(machine: Machine): number {
    return machine.workers.flatMap(({ node }) => clusterMetrics(node)).flatMap(({ samples }) => samples).length
  }

  /** Gives a worker the console's routes, with as much of a server around them as they use. */
  #equip({ node, process }: RunningWorker): void {
    this.#countCalls(node.client.peers)
    const shared = (make: () => unknown): unknown => (make === clusterHandle ? { node } : make())
    const worker = { shared, clock: process, config: { values: new Map() }, env: {} } as never
    const info = { version: '0.0.0', nodes: () => [], metrics: async () => clusterMetrics(node) }
    this.#routes.set(node, statusRoutes(worker, info))
  }

  #countCalls(peers: Peers): void {
    const call = peers.call.bind(peers)
    peers.call = async <Result>(...[peer, method, body]: Parameters<Peers['call']>): Promise<Result> => {
      if (idleMethods.test(method)) return call(peer, method, body)
      const counts = this.#counts
      counts.calls++
      const reply = await call<Result>(peer, method, body)
      counts.callBytes += encode([method, body, reply]).length
      return reply
    }
  }

  #countingNetwork(network: Network): Network {
    const counted = (connection: Connection): Connection => {
      const [send, destroy] = [connection.send.bind(connection), connection.destroy.bind(connection)]
      this.#sockets.add(connection)
      connection.send = (bytes, start, end) => {
        this.#counts.packets++
        return send(bytes, start, end)
      }
      connection.destroy = () => {
        this.#sockets.delete(connection)
        destroy()
      }
      return connection
    }
    return {
      listen: (address, accept) => network.listen(address, (connection) => accept(counted(connection))),
      connect: (address) => network.connect(address).then(counted),
    }
  }

  #countingCoordinator(client: Coordinator): Coordinator {
    const add = (name: keyof Counts): void => {
      this.coordinatorClients.add(client)
      this.#counts[name]++
    }
    return {
      ...client,
      renew: (lease) => client.renew(lease).finally(() => add('renewals')),
      swap: (swap) => client.swap(swap).finally(() => add('swaps')),
      list: async (after) => {
        const listed = await client.list(after)
        add('lists')
        for (const { key, value = '' } of listed.entries) this.#counts.listedBytes += key.length + value.length
        return listed
      },
      watch: (revision, onEntries, onBreak) => {
        const count: typeof onEntries = (entries) => {
          this.#counts.watchEvents += entries.length
          onEntries(entries)
        }
        const cancel = client.watch(revision, count, onBreak)
        this.watches.add(cancel)
        return () => {
          this.watches.delete(cancel)
          cancel()
        }
      },
    }
  }
}
