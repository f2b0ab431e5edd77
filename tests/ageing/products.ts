/** Every product on simulated time, with small files and short retentions, and the churn's clients for them. */

import { hash } from 'node:crypto'
import { AccessRegistry, Catalogue } from '@orbitkv/access'
import { ActorGateway, actorService, Registry } from '@orbitkv/actors'
import { KiB, minute, type Random, second } from '@orbitkv/base'
import type { Engine } from '@orbitkv/engine'
import { openLogEngine } from '@orbitkv/engine-log'
import { lsmTable } from '@orbitkv/engine-lsm'
import { openTableEngine } from '@orbitkv/engine-table'
import { etcdService, etcdStoreOptions, rpc } from '@orbitkv/etcd'
import { KvSession, kvService, type Put } from '@orbitkv/kv'
import { Orders, ordersService, parquetArchive } from '@orbitkv/orders'
import { BackupService, BackupTarget, backupServiceName } from '@orbitkv/restore'
import { etcdShard, type Router, shardName } from '@orbitkv/routing'
import type { Clock, Disk } from '@orbitkv/runtime'
import type { ServiceDefinition, Shard, ShardHost } from '@orbitkv/shard'
import type { SimulatedCluster } from '@orbitkv/simulation'
import { EngineStore, storeConfig } from '@orbitkv/store'
import { transactionService } from '@orbitkv/transactions'
import type { RedisClient } from '../cluster/simulated-redis.ts'
import { Bucket } from '../life/bucket.ts'
import { Job, Tally } from './actors.ts'
import type { Clients } from './churn.ts'

export type Backend = 'mmap' | 'lsm_tree'

export const segmentBytes = 32 * KiB
const logSettings = {
  segmentBytes,
  checkpointBytes: 2 * segmentBytes,
  zeroAheadBytes: 8 * KiB,
  reserveBytes: 0,
  scrubBytesPerSecond: 0,
  hugePages: false,
}
export const backupSettings = {
  archiveEvery: 5 * second,
  incrementalEvery: 15 * second,
  fullEvery: 30 * second,
  keep: 30 * second,
  archiveLag: 10 * second,
  bytesPerSecond: 0,
}
const retainMs = 10 * minute
const registry = Registry.fromExports({ Job, Tally })

export class Products {
  readonly backups: Bucket
  readonly archive: Bucket
  /** The lookups and scans of all stores so far. */
  reads = 0
  readonly #backend: Backend
  readonly #random: Random
  #ids = 0

  constructor(backend: Backend, random: Random) {
    this.backups = new Bucket(random)
    this.archive = new Bucket(random)
    this.#backend = backend
    this.#random = random
  }

  readonly openStore: SimulatedCluster['openStore'] = async (path, given) => {
    const options = { ...given, config: logSettings }
    const openTable = lsmTable({}, { lsmMemtableBytes: 2 * segmentBytes, lsmCacheBytes: 256 * KiB })
    const engine = await (this.#backend === 'mmap'
      ? openLogEngine(path, options)
      : openTableEngine(path, { ...options, backend: this.#backend, openTable }))
    this.#countReads(engine)
    const historyMs = path.includes(`/${etcdShard}/`) ? etcdStoreOptions.historyMs : 1 * second
    const config = storeConfig.parse({ historyMs, garbageBytesMin: segmentBytes })
    return new EngineStore(engine, { ...given, path, config })
  }

  async services(clock: Clock): Promise<ServiceDefinition[]> {
    const random = (): number => this.#random.uint32()
    return [
      transactionService({ randomUint32: random }),
      kvService({}),
      etcdService({ registry: new AccessRegistry(new Catalogue([])), random, retentionMs: 5 * second }),
      actorService({ registry, runRetention: 5 * second }),
      ordersService({
        instruments: { '*': { tick: '1', lot: '1' } },
        archive: await parquetArchive(this.archive.connect(clock)),
        archiveMergeIntervalMs: 10 * second,
        eventsKept: 16,
        receiptsKeptMs: 10 * second,
      }),
    ]
  }

  registerBackups(host: ShardHost, disk: Disk, clock: Clock): void {
    const randomUint32 = (): number => this.#random.uint32()
    const target = new BackupTarget('s3://backups', this.backups.connect(clock), { disk, clock, randomUint32 })
    const start = (shard: Shard): BackupService => {
      const directory = shard.id === etcdShard ? 'etcd' : shardName(shard.id)
      const member = { set: 'a'.repeat(32), shard: shard.id, directory }
      return new BackupService(shard, {
        top: target.top,
        vault: target.at(directory),
        directory,
        config: backupSettings,
        disk,
        logger: { log() {}, tell() {} },
        member: async (storeId) => ({ ...member, storeId, slots: host.router.slots.toJSON() }),
      })
    }
    host.register({ name: backupServiceName(0), start })
    host.register({ name: backupServiceName(etcdShard), shard: etcdShard, start })
  }

  /** Makes the calls that the listeners make for a client. */
  clients(router: Router, clock: Clock, redis: RedisClient): Clients & { finishedJobs(): Promise<number> } {
    const session = new KvSession(router)
    const actors = new ActorGateway(router, registry, undefined, clock)
    const putOf = (key: string, value: string, expiry: Pick<Put, 'ttl' | 'lease'>): Put => {
      return { op: 'put', key: Buffer.from(key), value: Buffer.from(value), ...expiry }
    }
    return {
      orders: new Orders(router),
      redis: (...pipeline) => redis.run(...pipeline),
      put: async (key, value, { idempotencyKey, ...expiry }) => {
        const put = putOf(key, value, expiry)
        if (idempotencyKey !== undefined) {
          const idempotency = { key: idempotencyKey, retainMs }
          return session.write({ kind: 'write', conditions: [], mutations: [put], idempotency })
        }
        const lane = { key: `client-${++this.#ids}`, sequence: 1, retainMs }
        const [outcome] = await session.writeGroup([{ ...put, index: 0 }], lane)
        if ('error' in outcome) throw new Error(outcome.error.message)
        return outcome
      },
      putAtomically: (keys, value, ttl) =>
        session.write({ kind: 'write', conditions: [], mutations: keys.map((key) => putOf(key, value, { ttl })) }),
      grantLease: async (ttl) => {
        const id = ++this.#ids
        await session.lease({ kind: 'lease', action: 'grant', id, ttl })
        return id
      },
      issueToken: (ttl) => {
        const digest = hash('sha256', String(++this.#ids), 'buffer')
        return session.accessToken({ kind: 'token', action: 'put', digest, grant: '+get', ttl })
      },
      async etcd(operation, fields) {
        const request = rpc[operation].request.create(fields)
        const { value } = await router.call<object>(etcdShard, 'etcd', { operation, request, caller: 'server' })
        if ('failure' in value) throw new Error(`etcd: ${JSON.stringify(value.failure)}`)
      },
      startJob: (id) => actors.get(Job, id, { idempotencyKey: id }).start(),
      finishedJobs: () => actors.get(Tally, 'all', { idempotencyKey: String(++this.#ids) }).read(),
    }
  }

  #countReads(engine: Engine): void {
    for (const name of ['get', 'range'] as const) {
      const read = engine[name]
      engine[name] = (...parameters: unknown[]) => {
        this.reads++
        return Reflect.apply(read, engine, parameters)
      }
    }
  }
}
