/** An HTTP API over real stores in this process, and a proxy that loses replies. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type IncomingHttpHeaders, type IncomingMessage, request } from 'node:http'
import net from 'node:net'
import { buffer } from 'node:stream/consumers'
import type { TestContext } from 'node:test'
import type { AccessRegistry } from '@orbitkv/access'
import { type Client, type ConnectOptions, connect } from '@orbitkv/client'
import { addStandardRoutes, type ClusterNode, HttpApi, type HttpLimits, type Route } from '@orbitkv/http'
import { kvService } from '@orbitkv/kv'
import { type AccessSettings, createAccessRegistry } from '@orbitkv/redis'
import { Router, SlotMap } from '@orbitkv/routing'
import { realClock as clock, realNetwork, realRandomUint32 } from '@orbitkv/runtime'
import { ShardHost } from '@orbitkv/shard'
import { transactionService } from '@orbitkv/transactions'
import { type OpenOptions, open, type Store } from 'orbitkv'

export interface Shards {
  readonly router: Router
  readonly host: ShardHost
  readonly stores: readonly Store[]
}

export async function openShards(t: TestContext, count = 1, options: OpenOptions = {}, path = 'data'): Promise<Shards> {
  const router = new Router({ slots: SlotMap.even(count), locate: () => host }, clock)
  const host: ShardHost = new ShardHost({ clock, router, onError: assert.ifError })
  const stores = await Promise.all(router.slots.shards.map(() => open(path, { backend: 'memory', ...options })))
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
  /** `line` is the method and the path, which is sent as it is. */
  send(line: string, body?: unknown, headers?: Record<string, string>): Promise<Answer>
}

interface ServeOptions {
  readonly limits?: Partial<HttpLimits>
  readonly access?: AccessSettings
  readonly nodes?: readonly ClusterNode[]
  readonly routes?: readonly Route[]
}

export async function serve(t: TestContext, { router }: Shards, options: ServeOptions = {}): Promise<TestServer> {
  const { limits = {}, nodes = [], routes = [] } = options
  const access = createAccessRegistry(options.access ?? {})
  const internalErrors: unknown[] = []
  const api = new HttpApi({ access, clock, limits, onError: (error) => internalErrors.push(error) })
  addStandardRoutes(api, router, {
    version: '1',
    nodes: () => nodes,
    notReady: () => undefined,
    metrics: async () => [],
  })
  api.add(...routes)
  const { host, port } = await api.listen({ network: realNetwork, address: { host: '127.0.0.1', port: 0 } })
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
  return { api, access, port, url: `http://${host}:${port}`, internalErrors, send }
}

export async function clientOf(t: TestContext, url: string | string[], options?: ConnectOptions): Promise<Client> {
  const client = await connect(url, { timeout: 60_000, attemptTimeout: 30_000, ...options })
  t.after(() => client.close())
  return client
}

export function textOf(bytes: Uint8Array | undefined): string | undefined {
  return bytes && Buffer.from(bytes).toString()
}

export async function collect<Item>(items: AsyncIterable<Item>, count = Number.POSITIVE_INFINITY): Promise<Item[]> {
  const all: Item[] = []
  for await (const item of items) if (all.push(item) === count) break
  return all
}

export interface Proxy {
  readonly url: string
  /** Decides for each chunk from the server. `cut` passes on half of it and closes the connection. */
  fate: () => 'pass' | 'cut' | 'drop'
}

export async function proxyTo(t: TestContext, { port }: TestServer): Promise<Proxy> {
  const server = net.createServer({ noDelay: true }, (client) => {
    const upstream = net.connect({ port, host: '127.0.0.1', noDelay: true })
    client.on('error', () => {}).on('close', () => upstream.destroy())
    upstream.on('error', () => {}).on('close', () => client.end())
    client.pipe(upstream).on('data', (chunk: Buffer) => {
      const fate = proxy.fate()
      if (fate !== 'drop') client.write(fate === 'cut' ? chunk.subarray(0, chunk.length >> 1) : chunk)
      if (fate === 'cut') upstream.destroy()
    })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => void server.close())
  const proxy: Proxy = { url: `http://127.0.0.1:${(server.address() as net.AddressInfo).port}`, fate: () => 'pass' }
  return proxy
}
