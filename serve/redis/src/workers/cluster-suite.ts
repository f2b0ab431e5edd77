/**
 * Redis servers over real replica stores on a simulated clock, network and disk. The test plays the replication protocol:
 * it elects leaders, and decides when logs are shipped and committed. The last node holds no replica.
 */

import assert from 'node:assert/strict'
import type { TestContext } from 'node:test'
import { KiB, MiB, Random } from '@orbitkv/base'
import { openLogEngine } from '@orbitkv/engine-log'
import { Router, SlotMap } from '@orbitkv/routing'
import type { Address, Connection } from '@orbitkv/runtime'
import { SimulatedClock, type SimulatedDisk, SimulatedNetwork, simulatedServerDisk } from '@orbitkv/runtime/simulated'
import { ShardHost } from '@orbitkv/shard'
import { type AckLevel, EngineStore, storeConfig } from '@orbitkv/store'
import { transactionService } from '@orbitkv/transactions'
import { ClientCount } from '../connection/client-count.ts'
import type { RedisServer } from '../server/options.ts'
import { makeCold, TestClient } from '../server/server-suite.ts'
import { hostRedis } from '../server/start.ts'

const replicas = ['a', 'b']

interface TestNode {
  readonly host: ShardHost
  readonly server: RedisServer
  readonly disk: SimulatedDisk
  readonly stores: EngineStore[]
  readonly peer: Address
}

/**
 * A cluster of the nodes a, b and c. Initially node a leads shard 0, which has the key `s`, and node b leads shard 1,
 * which has `t`.
 */
export class TestCluster {
  readonly clock = new SimulatedClock()
  readonly network: SimulatedNetwork
  readonly nodes: Record<string, TestNode> = {}
  readonly shards = [0, 1].map((id) => ({
    id,
    epoch: 0,
    leader: undefined as string | undefined,
    replicas,
    hasQuorum: true,
  }))
  /** The acknowledgement levels requested from leaders. */
  readonly levels: AckLevel[] = []
  /** How long a server takes to accept a new lane. */
  acceptMs = 0
  refusesLanes = false
  readonly #slots = SlotMap.even(2)
  readonly #random = new Random(1)
  readonly #errors: unknown[] = []
  readonly #cutOff = new Set<string>()
  readonly #onCutOff = new Map<string, () => void>()

  /** The servers named in `workers` are the workers of one node. */
  static async start(
    context: TestContext,
    seed = 1,
    workers: readonly string[] = [],
    cutsOneIn = 2,
  ): Promise<TestCluster> {
    const cluster = new TestCluster(seed, cutsOneIn)
    for (const name of [...replicas, 'c']) await cluster.#addNode(name, workers)
    cluster.elect(0, 'a')
    cluster.elect(1, 'b')
    context.after(() => cluster.#close())
    return cluster
  }

  constructor(seed: number, cutsOneIn: number) {
    this.network = new SimulatedNetwork({ clock: this.clock, seed, cutsOneIn })
  }

  readonly pass = (ms: number): Promise<void> => this.clock.advanceAwaiting(ms)

  store(name: string, shard: number): EngineStore {
    return this.nodes[name].stores[shard]
  }

  async connect(name: string): Promise<TestClient> {
    const connecting = this.network.host('client').connect(this.nodes[name].server.address)
    const client = connecting.then((connection) => new TestClient(connection, this.pass))
    await this.pass(100)
    return client
  }

  elect(id: number, name: string): void {
    const shard = this.shards[id]
    const store = this.store(name, id)
    Object.assign(shard, { leader: name, epoch: shard.epoch + 1, hasQuorum: true })
    const settle = (position: number, level: AckLevel, done: () => void): void => {
      this.levels.push(level)
      this.clock.after(1, () => {
        if (store.role !== 'leader') return
        if (shard.hasQuorum && position > store.log.committed) store.log.commit(position)
        if (shard.hasQuorum || level === 'one') done()
      })
    }
    store.lead(shard.epoch, { settle })
    this.nodes[name].host.attach(id, store, { role: 'leader', epoch: shard.epoch })
  }

  depose(id: number): void {
    const { leader, epoch } = this.shards[id]
    this.nodes[leader!].host.attach(id, this.store(leader!, id), { role: 'follower', epoch })
    this.store(leader!, id).follow()
    this.shards[id].leader = undefined
  }

  /** Tells a node's server that it can reach only a minority. */
  cutOff(name: string): void {
    this.#cutOff.add(name)
    this.#onCutOff.get(name)!()
  }

  async ship(id: number, from: string, to: string): Promise<void> {
    const [source, target] = [this.store(from, id).log, this.store(to, id).log]
    for (let part = source.read(target.head, MiB); part; part = source.read(part.last, MiB)) target.append(part.bytes)
    await target.sync()
    target.commit(source.committed)
  }

  /** Transfers a shard's leadership gracefully to its other replica. */
  async handOver(id: number, drainMs = 5): Promise<void> {
    const from = this.shards[id].leader!
    const to = from === 'a' ? 'b' : 'a'
    await Promise.all([this.nodes[from].host.drain(id), this.clock.turn().then(() => this.pass(drainMs))])
    this.depose(id)
    await this.ship(id, from, to)
    this.elect(id, to)
  }

  /** Opens a replica as a follower, or restarts it. */
  async open(name: string, id: number): Promise<void> {
    const { clock } = this
    const { disk, host, stores } = this.nodes[name]
    host.detach(id)
    await stores[id]?.close()
    const path = `/${id}`
    const config = { segmentBytes: 4 * MiB, zeroAheadBytes: 64 * KiB, reserveBytes: 0 }
    const engine = await openLogEngine(path, { disk, clock, config, replica: true })
    stores[id] = new EngineStore(engine, { path, clock, config: storeConfig.parse({}) })
    makeCold(stores[id], clock, id)
    host.attach(id, stores[id], { role: 'follower', epoch: 0 })
  }

  async #addNode(name: string, workers: readonly string[]): Promise<void> {
    const { clock, shards } = this
    const slots = this.#slots
    const network = this.network.host(name)
    const router = new Router({ slots, locate: (id) => this.nodes[shards[id].leader ?? '']?.host }, clock)
    const host = new ShardHost({ clock, router, onError: (error) => this.#errors.push(error) })
    host.register(transactionService({ randomUint32: () => this.#random.uint32() }))
    let accept: (connection: Connection) => void
    const peer = await network.listen({ host: name, port: 7390 }, (connection) => accept(connection))
    const nodes = () =>
      Object.entries(this.nodes).map(([id, { server }]) => ({ id, address: server.address, isLive: true }))
    const server = await hostRedis(host, {
      version: '0.0.0',
      network,
      clock,
      host: name,
      port: 7379,
      limits: { protectedMode: false, clusterTimeoutMs: 2000 },
      log: (level, _message, error) => level === 'error' && this.#errors.push(error),
      endOfTurn: (run) => void clock.after(0.01, run),
      cluster: {
        slots,
        ...(workers.includes(name) && {
          workers: {
            index: workers.indexOf(name),
            ids: workers,
            clientCount: new ClientCount(),
            hasReplica: () => true,
          },
        }),
        map: () => ({ self: name, slots, nodes: nodes(), shards, isCutOff: this.#cutOff.has(name) }),
        openStream: async (node) => {
          if (this.acceptMs > 0) await clock.sleep(this.acceptMs)
          if (this.refusesLanes) throw new Error('refused')
          return network.connect(this.nodes[node].peer)
        },
        isCutOff: () => this.#cutOff.has(name),
        onCutOff: (listener) => void this.#onCutOff.set(name, listener),
        onStream: (handler) => {
          accept = handler
        },
      },
    })
    await server.listen()
    this.nodes[name] = { host, server, disk: simulatedServerDisk(), stores: [], peer: peer.address }
    if (replicas.includes(name)) for (const { id } of shards) await this.open(name, id)
  }

  async #close(): Promise<void> {
    const nodes = Object.values(this.nodes)
    await Promise.all([...nodes.map(({ server }) => server.close(100)), this.pass(500)])
    for (const { server, host, stores } of nodes) {
      server.closeLanes()
      host.stop()
      for (const store of stores) store.follow()
      for (const store of stores) await store.close()
    }
    assert.deepEqual(this.#errors, [])
  }
}
