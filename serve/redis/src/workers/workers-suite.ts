/**
 * Test harness: several workers and their shards in one thread, on a simulated clock, network and disk. The ring buffers and
 * links between workers are real. A cross-worker wakeup (`Doorbell`) takes one simulated event-loop turn.
 */

import assert from 'node:assert/strict'
import { Random } from '@orbitkv/base'
import { openLogEngine } from '@orbitkv/engine-log'
import { dealShards, Router, SlotMap, shardOfSlot, slotOf, type Topology } from '@orbitkv/routing'
import type { Doorbell } from '@orbitkv/routing/streams'
import { Crossing, newRings } from '@orbitkv/routing/streams'
import { SimulatedClock, type SimulatedDisk, SimulatedNetwork, simulatedServerDisk } from '@orbitkv/runtime/simulated'
import { ShardHost } from '@orbitkv/shard'
import { type Durability, EngineStore, storeConfig } from '@orbitkv/store'
import { transactionService } from '@orbitkv/transactions'
import type { RedisLimits } from '../config.ts'
import { ClientCount } from '../connection/client-count.ts'
import type { HostedRedisOptions, RedisServer } from '../server/options.ts'
import { makeCold, TestClient } from '../server/server-suite.ts'
import { hostRedis } from '../server/start.ts'

export interface TestWorkersOptions {
  readonly seed?: number
  readonly workers?: number
  readonly shards?: number
  readonly limits?: Partial<RedisLimits>
  readonly durability?: Durability
  readonly ringBytes?: number
  readonly missShare?: number
  /** Serves only the TLS listeners. The simulated network does not encrypt. */
  readonly isTlsOnly?: boolean
  /** The disks to use, one for each shard. */
  readonly disks?: readonly SimulatedDisk[]
}

export interface TestWorkers {
  readonly clock: SimulatedClock
  readonly disks: readonly SimulatedDisk[]
  readonly stores: readonly EngineStore[]
  readonly hosts: readonly ShardHost[]
  /** The servers that accept clients, by worker. */
  readonly listeningServers: readonly RedisServer[]
  readonly log: string[]
  readonly network: SimulatedNetwork
  connect(worker?: number): Promise<TestClient>
  pass(ms: number): Promise<void>
  /** Returns a key with this prefix that hashes to the shard. */
  keyOf(shard: number, prefix?: string): string
  close(): Promise<void>
}

const turnMs = 0.01

export async function startTestWorkers(options: TestWorkersOptions = {}): Promise<TestWorkers> {
  const { seed = 1, workers = 2, shards = workers, limits = {}, durability = 'always' } = options
  const clock = new SimulatedClock()
  clock.turn = () => clock.sleep(turnMs)
  const disks = options.disks ?? Array.from({ length: shards }, (_, i) => simulatedServerDisk({ seed: seed + i }))
  const network = new SimulatedNetwork({ clock, seed })
  const dealt = dealShards(shards, workers)
  const rings = newRings(workers, options.ringBytes)
  const clientCount = new ClientCount()
  const log: string[] = []
  const topology: { current: Topology } = { current: { shardCount: shards, workers: [] } }
  const describe = (): void => {
    topology.current = {
      shardCount: shards,
      workers: dealt.map((owned, i) => ({
        shards: owned,
        address: listeningServers[i]?.address ?? { host: '', port: 0 },
        id: String(i).padStart(40, '0'),
      })),
    }
  }
  const bells = dealt.map(() => dealt.map((): Doorbell => ({ ring: () => {}, onRing: () => {} })))
  bells.forEach((row, from) => {
    row.forEach((bell, to) => {
      bell.ring = () => void clock.after(turnMs, () => bells[to]?.[from]?.onRing())
    })
  })
  const listeningServers: RedisServer[] = []
  const stores: EngineStore[] = []
  const hosts: ShardHost[] = []
  const random = new Random(seed)
  describe()
  const later = (run: () => void): void => void clock.after(turnMs, run)
  for (const [worker, owned] of dealt.entries()) {
    const doorbell = (other: number): Doorbell => bells[worker]?.[other]
    const crossing = new Crossing({ worker, shards: dealt, rings, doorbell, later })
    const router = new Router(
      { slots: SlotMap.even(shards), locate: (shard) => hosts.find((one) => one.shard(shard)) },
      clock,
    )
    const host = new ShardHost({ clock, router, onError: assert.ifError })
    host.register(transactionService({ randomUint32: () => random.uint32() }))
    hosts.push(host)
    const serverOptions: HostedRedisOptions = {
      version: '0.0.0',
      network: network.host(`worker-${worker}`),
      clock,
      host: '127.0.0.1',
      port: 0,
      limits,
      ...(options.isTlsOnly && {
        tls: {
          network: network.host(`worker-${worker}`),
          port: 0,
          isOnly: true,
          settings: () => ({}),
          prepare: () => () => {},
        },
      }),
      log: (level, message, error) => {
        if (level !== 'debug') log.push(`${level} ${message} ${error}`)
      },
      endOfTurn: later,
      runId: '0'.repeat(40),
      worker: {
        shard: owned[0]!,
        topology: () => topology.current,
        connect: (to) => crossing.connect(to),
        clientCount,
      },
    }
    for (const shard of owned) {
      const engine = await openLogEngine('/data', {
        disk: disks[shard],
        clock,
        config: { segmentBytes: 4 * 1024 * 1024, zeroAheadBytes: 64 * 1024, reserveBytes: 0 },
      })
      const store = new EngineStore(engine, { path: '/data', clock, config: storeConfig.parse({ durability }) })
      makeCold(store, clock, seed + shard, options.missShare)
      stores.push(store)
      host.attach(shard, store)
    }
    const server = await hostRedis(host, serverOptions)
    for (const shard of owned) crossing.addServer(shard, server)
    await server.listen(options.isTlsOnly ? 0 : undefined)
    listeningServers.push(server)
  }
  describe()
  const pass = (ms: number): Promise<void> => clock.advanceAwaiting(ms)
  return {
    clock,
    disks,
    stores,
    hosts,
    listeningServers,
    log,
    network,
    pass,
    async connect(worker = 0) {
      const connecting = network.host('client').connect(listeningServers[worker].address)
      const client = connecting.then((connection) => new TestClient(connection, pass))
      await pass(100)
      return client
    },
    keyOf(shard, prefix = 'key') {
      for (let i = 0; ; i++) {
        const key = `${prefix}:${i}`
        const bytes = Buffer.from(key)
        if (shardOfSlot(slotOf(bytes, 0, bytes.length), shards) === shard) return key
      }
    },
    async close() {
      const closing = Promise.all(listeningServers.map((server) => server.close(1000)))
      await pass(2000)
      await closing
      for (const server of listeningServers) server.closeLanes()
      await pass(100)
      for (const store of stores) await store.close()
      assert.deepEqual(
        log.filter((line) => line.startsWith('error')),
        [],
      )
    },
  }
}
