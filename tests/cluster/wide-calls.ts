/**
 * What the calls that span shards cost on three simulated nodes, where a link and a sync each take 1 ms. All counts are
 * taken from outside: from the clock, the network and the shards' revisions.
 */

import assert from 'node:assert/strict'
import { KiB } from '@orbitkv/base'
import { partitionedTuple, tuple, tuplesEnd } from '@orbitkv/codecs'
import { openLogEngine } from '@orbitkv/engine-log'
import { type Condition, KvSession, kvService, type Mutation, parsePosition } from '@orbitkv/kv'
import type { Connection, Network } from '@orbitkv/runtime'
import { type openLogStore, SimulatedCluster } from '@orbitkv/simulation'
import { EngineStore, entriesWith, storeConfig } from '@orbitkv/store'
import { transactionService } from '@orbitkv/transactions'
import { type Command, RedisClient, serveRedis } from './simulated-redis.ts'

export interface Cost {
  readonly ms: number
  /** The syncs that the call waits for one after another, found by making every sync slower. */
  readonly syncs: number
  /** The shards that log something. */
  readonly logged: number
  /** The writes to sockets between nodes, those of replication included. */
  readonly messages: number
  /** The sockets that nodes open to each other for such calls. */
  readonly sockets: number
}

export const keyspace = { name: 'users', keyCodec: 'utf8' }
export const index = { name: 'byEmail', version: 1, unique: true }
const applicationKeyspaces = [
  { name: 'scattered', keyCodec: 'tuple' },
  { name: 'partitioned', keyCodec: partitionedTuple.name },
]
const byEmail = { name: 'byEmail#1', version: 1 }
const slowSyncMs = 11
const repeats = 3

/** The simulator's usual logs are so small that one of many shards would extend its file, with a sync, in most calls. */
const openStore: typeof openLogStore = async (path, options) => {
  const { clock, randomUint32 } = options
  const sizes = { segmentBytes: 256 * KiB, zeroAheadBytes: 64 * KiB, reserveBytes: 0, scrubBytesPerSecond: 0 }
  const engine = await openLogEngine(path, { ...options, config: { ...sizes, hugePages: false, directCommits: 'off' } })
  return new EngineStore(engine, { path, clock, randomUint32, config: storeConfig.parse({}) })
}

export class WideCalls {
  readonly cluster: SimulatedCluster
  #redis!: RedisClient
  #messages = 0
  #sockets = 0
  #userCount = 0

  /** The calls by name. Those with different tags use different keys and values. */
  readonly calls: Readonly<Record<string, (tag: string) => Promise<unknown>>> = {
    put: (tag) => this.write(keysOf(tag, 1).map(put)),
    'batch of 100': (tag) => this.write(keysOf(tag, 100).map(put)),
    'transact on 10': (tag) => {
      const puts = keysOf(tag, 10).map(put)
      return this.write(
        puts,
        puts.map(({ key }) => ({ key, revisionNotIn: [1] })),
      )
    },
    'transact on a range': async (tag) => {
      const range = rangeOf(`absent-${tag}`)
      const snapshot = parsePosition(await this.kv((session) => session.snapshot(range)), 'snapshot')
      return this.write(keysOf(tag, 2).map(put), [{ range, count: 0, snapshot }])
    },
    'MSET of 100': (tag) => this.redis(['MSET', ...keysOf(tag, 100).flatMap((key) => [key, 'x'])]),
    'MULTI of 100': (tag) => this.redis(['MULTI'], ...keysOf(tag, 100).map((key) => ['APPEND', key, 'x']), ['EXEC']),
    'MGET of 100': (tag) => this.redis(['MGET', ...keysOf(tag, 100)]),
    range: (tag) => this.kv((session) => session.scan({ ...page, range: rangeOf(tag) })),
    'unique put': (tag) => {
      const updates = [{ ...index, before: [], after: [Buffer.from(tag)] }]
      return this.write([{ ...put(tag), keyspace, indexed: { replaces: 0, updates } }])
    },
    'index look-up': (tag) =>
      this.kv((session) => session.scan({ ...page, keyspace, index, range: entriesWith(Buffer.from(tag)) })),
  }

  /** The calls of an application whose keys are in the partition of one tenant, or else are scattered. */
  applicationCalls(isPartitioned: boolean): Record<string, (tag: string) => Promise<unknown>> {
    const users = applicationKeyspaces[Number(isPartitioned)]
    const encode = (...elements: string[]): Uint8Array =>
      (isPartitioned ? partitionedTuple : tuple()).encode(['acme', ...elements]) as Uint8Array
    const userOf = (id: string): Mutation => ({
      op: 'put',
      keyspace: users,
      key: encode(id),
      value: Buffer.from(JSON.stringify({ email: id })),
    })
    const eventOf = (id: string): Mutation => ({
      ...userOf(id),
      keyspace: { ...users, name: `events of ${users.name}` },
    })
    const read = (limit: number, ...prefix: string[]): Promise<unknown> => {
      const range = { gte: encode(...prefix), lt: tuplesEnd(encode(...prefix)) }
      return this.kv((session) => session.scan({ ...page, limit, keyspace: users, index: byEmail, range }))
    }
    return {
      insert: () => this.write([userOf(`user${this.#userCount++}`)]),
      'look-up': () => read(1, 'user0'),
      page: () => read(20),
      transfer: (tag) => {
        const puts = keysOf(tag, 2).map(eventOf)
        return this.write(
          puts,
          puts.map(({ key, keyspace }) => ({ key, keyspace, revisionNotIn: [1] })),
        )
      },
      batch: (tag) => this.write(keysOf(tag, 10).map(eventOf)),
    }
  }

  constructor(shards: number, { compatible = false } = {}) {
    const cluster: SimulatedCluster = new SimulatedCluster({
      seed: 1,
      shards,
      linkMs: 1,
      isHeld: true,
      services: [transactionService({ randomUint32: () => cluster.streams.ids.uint32() }), kvService()],
      openStore,
      onWorker: (worker) => serveRedis(cluster, worker, { compatible, clusterTimeoutMs: 10_000 }),
    })
    this.cluster = cluster
    // Those checks take time in proportion to the square of the shards.
    cluster.checksInvariants = false
    const host = cluster.network.host.bind(cluster.network)
    cluster.network.host = (name) => (name === 'client' ? host(name) : this.#counting(host(name)))
    for (const machine of cluster.machines) {
      Object.assign(machine, { clockRate: 1, diskDelayMsMax: 0, syncDelayMs: 1, isHeld: false })
      machine.start()
    }
  }

  /** Forms the cluster, creates the unique index, and runs `scenario`. */
  run<Result>(scenario: () => Promise<Result>): Promise<Result> {
    const { cluster } = this
    return cluster.run(async () => {
      await cluster.untilHealthy()
      this.#redis = await this.connect()
      const request = { kind: 'keyspace', keyspace } as const
      await this.kv((session) =>
        session.keyspace({ ...request, action: 'declare', indexes: [{ ...index, source: 1 }] }),
      )
      await this.kv((session) => session.keyspace({ ...request, action: 'finish', index }))
      return scenario()
    })
  }

  /** Creates the unique index of the application's keyspaces. */
  async declareApplication(): Promise<void> {
    const indexes = [{ ...byEmail, label: 'byEmail', fields: ['email'], unique: true, source: 0 }]
    for (const keyspace of applicationKeyspaces)
      await this.kv((session) => session.keyspace({ kind: 'keyspace', keyspace, action: 'declare', indexes }))
  }

  /** The mean time of a few calls. Messages are the least of them, since heartbeats fall into some. */
  async costOf(name: string, call = this.calls[name]): Promise<Cost> {
    const sockets = this.#sockets
    const fast = await this.#repeat(name, call, 1)
    const slow = await this.#repeat(name, call, slowSyncMs)
    const addedMs = slow.map(({ ms }, i) => ms - fast[i].ms).sort((a, b) => a - b)[repeats >> 1]
    return {
      ms: Number((fast.reduce((sum, { ms }) => sum + ms, 0) / repeats).toFixed(1)),
      syncs: Math.round(addedMs / (slowSyncMs - 1)),
      logged: Math.max(...fast.map(({ logged }) => logged)),
      messages: Math.min(...fast.map(({ messages }) => messages)),
      sockets: this.#sockets - sockets,
    }
  }

  /** How many calls the callers finish in a simulated second. */
  async rateOf(callers: number, call: (caller: number) => Promise<unknown>, forMs = 500): Promise<number> {
    const { clock } = this.cluster
    const startedMs = clock.monotonic()
    let count = 0
    const repeat = async (_: unknown, caller: number): Promise<void> => {
      for (; clock.monotonic() < startedMs + forMs; count++) await call(caller)
    }
    await Promise.all(Array.from({ length: callers }, repeat))
    return Math.round((1000 * count) / (clock.monotonic() - startedMs))
  }

  async connect(): Promise<RedisClient> {
    return Object.assign(await RedisClient.connect(this.cluster, this.cluster.machines[0]), { replyMsMax: 30_000 })
  }

  redis(...commands: Command[]): Promise<unknown> {
    return this.#redis.run(...commands)
  }

  kv<Result>(run: (session: KvSession) => Promise<Result>): Promise<Result> {
    return this.cluster.machines[0].request((router) => run(new KvSession(router, { timeoutMs: 30_000 })))
  }

  async write(mutations: Mutation[], conditions: Condition[] = []): Promise<void> {
    const { failedCondition } = await this.kv((session) => session.write({ kind: 'write', conditions, mutations }))
    assert.equal(failedCondition, -1)
  }

  async #repeat(
    name: string,
    call: (tag: string) => Promise<unknown>,
    syncMs: number,
  ): Promise<Omit<Cost, 'syncs' | 'sockets'>[]> {
    const { clock, machines } = this.cluster
    for (const machine of machines) machine.syncDelayMs = syncMs
    const costs = []
    for (let count = 0; count < repeats; count++) {
      const tag = name === 'unique put' ? `${name}-${syncMs}-${count}` : `${name}-${count}`
      // The first MGET of these keys opens its lanes.
      if (name.startsWith('M') && syncMs === 1) await call(tag)
      // The coordinator deletes its decision on its next tick.
      await clock.sleep(130)
      const [startedMs, messages, before] = [clock.monotonic(), this.#messages, this.#revisions()]
      await call(tag)
      const logged = [...this.#revisions()].filter(([shard, revision]) => revision > before.get(shard)!).length
      costs.push({ ms: clock.monotonic() - startedMs, logged, messages: this.#messages - messages })
    }
    return costs
  }

  #revisions(): Map<number, number> {
    const shards = this.cluster.machines.flatMap(({ running }) => running!.host.shards)
    return new Map(shards.filter(({ role }) => role === 'leader').map(({ id, store }) => [id, store.owner.revision]))
  }

  #counting(network: Network): Network {
    const counted = (connection: Connection): Connection => {
      if (connection.remote.host === 'client') return connection
      const send = connection.send.bind(connection)
      connection.send = (bytes, start, end) => {
        this.#messages++
        return send(bytes, start, end)
      }
      return connection
    }
    return {
      listen: (address, accept) => network.listen(address, (connection) => accept(counted(connection))),
      connect: (address) => {
        this.#sockets++
        return network.connect(address).then(counted)
      },
    }
  }
}

export const page = { reverse: false, limit: 10, keysOnly: false }

export function keysOf(tag: string, count: number): string[] {
  return Array.from({ length: count }, (_, i) => `${tag}:${i * 7919}`)
}

export function put(key: string): Mutation {
  return { op: 'put', key: Buffer.from(key), value: Buffer.from('x') }
}

export function rangeOf(tag: string): { gte: Buffer; lt: Buffer } {
  return { gte: Buffer.from(`${tag}:`), lt: Buffer.from(`${tag};`) }
}
