/** An HTTP API over real stores in this process, for the tests of this package and of those that call it. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type IncomingHttpHeaders, type IncomingMessage, request } from 'node:http'
import { buffer } from 'node:stream/consumers'
import type { TestContext } from 'node:test'
import { AccessRegistry, type AccessSettings, Catalogue } from '@orbitkv/access'
import { type LogConfig, logConfig, openLogEngine } from '@orbitkv/engine-log'
import { kvService } from '@orbitkv/kv'
import { Router, SlotMap } from '@orbitkv/routing'
import { realClock as clock, MemoryDisk, type Network, realNetwork, realRandomUint32 } from '@orbitkv/runtime'
import { ShardHost } from '@orbitkv/shard'
import { EngineStore, type Store, type StoreConfig, storeConfig } from '@orbitkv/store'
import { transactionService } from '@orbitkv/transactions'
import { addStandardRoutes, type ClusterNode, HttpApi, type HttpLimits, type Route, type ServerInfo } from './index.ts'

export interface Shards {
  readonly router: Router
  readonly host: ShardHost
  readonly stores: readonly Store[]
}

type StoreOptions = Partial<StoreConfig> & { readonly replica?: boolean; readonly log?: Partial<LogConfig> }

export async function openShards(t: TestContext, count = 1, options: StoreOptions = {}): Promise<Shards> {
  return hostShards(t, await Promise.all(Array.from({ length: count }, () => openInMemory(options))))
}

async function openInMemory({ replica = false, log, ...settings }: StoreOptions): Promise<Store> {
  const config = { ...logConfig.parse({ ...log }), zeroAhead: false, reserveBytes: 0, checkpointBytes: 0 }
  const engine = await openLogEngine('/data', { disk: new MemoryDisk(), clock, config, replica })
  return new EngineStore(engine, { path: '/data', clock, config: storeConfig.parse(settings) })
}

/** Serves the stores as the shards of one worker, and closes them after the test. */
export function hostShards(t: TestContext, stores: readonly Store[]): Shards {
  const router = new Router({ slots: SlotMap.even(stores.length), locate: () => host }, clock)
  const host: ShardHost = new ShardHost({ clock, router, onError: assert.ifError })
  for (const [id, store] of stores.entries()) host.attach(id, store, { role: store.role, epoch: 0 })
  host.register(transactionService({ randomUint32: realRandomUint32 }))
  host.register(kvService())
  t.after(async () => {
    host.stop()
    await Promise.all(stores.map((store) => store.close()))
  })
  return { router, host, stores }
}

export interface Answer {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  readonly text: string
  readonly json: ReturnType<typeof JSON.parse>
}

export interface TestServer {
  readonly api: HttpApi
  readonly access: AccessRegistry
  readonly port: number
  readonly url: string
  readonly internalErrors: unknown[]
  /** The name of the route of each reply so far. */
  readonly replies: string[]
  /** `line` is the method and the path, which is sent as it is. */
  send(line: string, body?: unknown, headers?: Record<string, string>): Promise<Answer>
}

interface ServeOptions {
  readonly limits?: Partial<HttpLimits>
  readonly access?: AccessSettings
  readonly nodes?: readonly ClusterNode[]
  readonly routes?: readonly Route[]
  readonly info?: Partial<ServerInfo>
  readonly network?: Network
}

/** The commands that the standard routes count as. */
const commandsByClass = {
  read: ['get', 'orbit.range', 'orbit.watch', 'orbit.at'],
  write: ['set', 'del', 'orbit.actor'],
  slow: ['info'],
}
const catalogue = new Catalogue(
  Object.entries(commandsByClass).flatMap(([one, names]) =>
    names.map((name) => ({ name, classes: [one], isOpen: false })),
  ),
)

export async function serve(t: TestContext, { router }: Shards, options: ServeOptions = {}): Promise<TestServer> {
  const { limits = {}, nodes = [], routes = [], network = realNetwork } = options
  const access = new AccessRegistry(catalogue, options.access)
  const internalErrors: unknown[] = []
  const replies: string[] = []
  const onReply = (route: string): void => void replies.push(route)
  const api = new HttpApi({ access, clock, limits, onReply, onError: (error) => internalErrors.push(error) })
  api.add(...routes)
  addStandardRoutes(api, router, {
    version: '1',
    nodes: () => nodes,
    notReady: () => undefined,
    metrics: async () => [],
    ...options.info,
  })
  const { host, port } = await api.listen({ network, address: { host: '127.0.0.1', port: 0 } })
  t.after(() => api.close())
  const send: TestServer['send'] = async (line, body, headers = {}) => {
    const [method, path] = line.split(' ')
    const sent = request({ host, port, method, path, headers, agent: false })
    sent.end(typeof body === 'string' || body instanceof Uint8Array ? body : JSON.stringify(body))
    const [response] = (await once(sent, 'response')) as [IncomingMessage]
    const text = (await buffer(response)).toString()
    const json = response.headers['content-type'] === 'application/json' ? JSON.parse(text) : undefined
    return { status: response.statusCode ?? 0, headers: response.headers, text, json }
  }
  return { api, access, port, url: `http://${host}:${port}`, internalErrors, replies, send }
}

export function textOf(bytes: Uint8Array | undefined): string | undefined {
  return bytes && Buffer.from(bytes).toString()
}

export async function collect<Item>(items: AsyncIterable<Item>, count = Number.POSITIVE_INFINITY): Promise<Item[]> {
  const all: Item[] = []
  for await (const item of items) if (all.push(item) === count) break
  return all
}

/** Polls a condition that no event announces. The test's own timeout limits the wait. */
export async function until(holds: () => boolean | Promise<boolean>): Promise<void> {
  while (!(await holds())) await clock.sleep(5)
}
