/** A test harness that runs our etcd API inside the test process, with a real store and a real port. */

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { AccessRegistry, Catalogue, type ClientTableOptions } from '@orbitkv/access'
import { type LogConfig, logConfig, openLogEngine } from '@orbitkv/engine-log'
import { GrpcClient, type GrpcServer, type Init } from '@orbitkv/grpc'
import { type Endpoint, etcdShard, Router, SlotMap } from '@orbitkv/routing'
import { type Clock, MemoryDisk, realClock, realDisk } from '@orbitkv/runtime'
import { ShardHost } from '@orbitkv/shard'
import { EngineStore, type Store, storeConfig } from '@orbitkv/store'
import { type EtcdServerOptions, listenEtcd } from './api/server.ts'
import { etcdStoreOptions } from './limits.ts'
import { etcdService } from './shard/service.ts'
import type { WatchCreateRequest, WatchResponse } from './wire/kv.ts'
import { rpc } from './wire/methods.ts'

export const bytes = (text: string): Buffer => Buffer.from(text, 'latin1')
export const text = (value: Uint8Array = Buffer.alloc(0)): string => Buffer.from(value).toString('latin1')

export interface Harness {
  readonly url: string
  readonly client: GrpcClient
  readonly server: GrpcServer
  readonly store: Store
  readonly host: ShardHost
  readonly registry: AccessRegistry
  /** The server's log. */
  readonly logged: readonly string[]
  /** Puts a key, and resolves to the revision of the write. */
  put(key: string, value: string, lease?: bigint): Promise<number>
  /** Moves the service's clock forward, and resolves after its next tick. */
  skip(ms: number): Promise<void>
}

interface HarnessOptions extends Pick<EtcdServerOptions, 'tls' | 'limits' | 'cluster'> {
  /** Closed when the test ends. Default: a store in memory. */
  readonly store?: Store
  readonly clients?: ClientTableOptions
}

/** The Redis commands from which an ACL user's etcd rights are derived. */
const commands = [
  { name: 'get', classes: ['read'], isOpen: false },
  { name: 'set', classes: ['write'], isOpen: false },
  { name: 'del', classes: ['write'], isOpen: false },
]

export function temporaryFolder(t: TestContext): string {
  const path = mkdtempSync(join(tmpdir(), 'orbit-etcd-'))
  t.after(() => rmSync(path, { recursive: true }))
  return path
}

/** Opens a store with the settings of the etcd shard. Without a path, the store is in memory. */
export async function openStore(path?: string, settings: Partial<LogConfig> = {}): Promise<Store> {
  const { valueBytesMax, imageBytesMax, ...retention } = etcdStoreOptions
  const config = logConfig.parse({ valueBytesMax, imageBytesMax, reserveBytes: 0, checkpointBytes: 0, ...settings })
  const disk = path === undefined ? new MemoryDisk() : realDisk()
  const options = { path: path ?? 'etcd', clock: realClock, valueBytesMax }
  const engine = await openLogEngine(options.path, { disk, clock: realClock, config })
  return new EngineStore(engine, { ...options, config: storeConfig.parse(retention) })
}

export async function startHarness(t: TestContext, options: HarnessOptions = {}): Promise<Harness> {
  const store = options.store ?? (await openStore())
  let skippedMs = 0
  const clock: Clock = {
    ...realClock,
    now: () => Date.now() + skippedMs,
    monotonic: () => performance.now() + skippedMs,
  }
  // Copies calls and replies, as a call to a leader in another thread does.
  const remote: Endpoint = { call: async (call) => structuredClone(await host.call(structuredClone(call))) }
  const router = new Router({ slots: SlotMap.even(1), locate: () => remote }, clock)
  const host: ShardHost = new ShardHost({ clock, router, onError: (error) => t.assert.ifError(error) })
  const registry = new AccessRegistry(new Catalogue(commands), { clients: options.clients ?? {} })
  let onTick = (): void => {}
  host.register(etcdService({ registry, retentionMs: options.limits?.retentionMs ?? 0 }))
  host.register({ name: 'ticks', shard: etcdShard, start: () => ({ tick: () => onTick() }) })
  host.attach(etcdShard, store)
  const logged: string[] = []
  const log = (_: unknown, line: string): unknown => logged.push(line)
  const address = { host: '127.0.0.1', port: 0 }
  const server = await listenEtcd({ ...options, ...address, clock, router, registry, log, clientUrls: () => [url] })
  const url: string = `${options.tls ? 'https' : 'http'}://127.0.0.1:${server.port}`
  const client = new GrpcClient(url)
  t.after(async () => {
    client.close()
    await server.close()
    host.stop()
    await store.close()
  })
  return {
    url,
    client,
    server,
    store,
    host,
    registry,
    logged,
    put: async (key, value, lease) =>
      (await client.call(rpc.put, { key: bytes(key), value: bytes(value), lease })).header!.revision,
    skip(ms) {
      skippedMs += ms
      return new Promise((resolve) => {
        onTick = resolve
      })
    },
  }
}

/** Opens a Watch stream with one watcher, and resolves once the server has answered the create request. */
export async function watch(client: GrpcClient, create_request: Init<WatchCreateRequest>) {
  const stream = client.stream(rpc.watch)
  const next = async (): Promise<WatchResponse> => (await stream.responses.next()).value
  async function eventsThrough(revision: number): Promise<WatchResponse['events']> {
    const events: WatchResponse['events'] = []
    while ((events.at(-1)?.kv?.mod_revision ?? 0) < revision) events.push(...(await next()).events)
    return events
  }
  stream.send({ create_request })
  return { ...stream, next, eventsThrough, created: await next() }
}
