/**
 * Helpers for the client's tests: running a test on both transports, connecting a client that is closed when the test
 * ends, and a proxy that loses replies.
 */

import { once } from 'node:events'
import net from 'node:net'
import { type TestContext, test } from 'node:test'
import type { TestServer } from '@orbitkv/http/suite'
import { type Client, type ConnectOptions, connect } from './index.ts'

const transportOfTest = new WeakMap<TestContext, 'websocket' | 'http'>()

/** Runs a test once for each transport. Within the test, `clientOf` connects with that transport. */
export function testBoth(name: string, run: (t: TestContext) => Promise<void>): void {
  for (const transport of ['websocket', 'http'] as const) {
    test(`${name} (${transport})`, (t) => {
      transportOfTest.set(t, transport)
      return run(t)
    })
  }
}

export async function clientOf(t: TestContext, url: string | string[], options?: ConnectOptions): Promise<Client> {
  const transport = transportOfTest.get(t) ?? 'websocket'
  const client = await connect(url, { timeout: 60_000, attemptTimeout: 30_000, transport, ...options })
  t.after(() => client.close())
  return client
}

export interface Proxy {
  readonly url: string
  /** Decides what happens to each chunk from the server. `cut` forwards half of it and closes the connection. */
  fate: () => 'pass' | 'cut' | 'drop'
  refusesUpgrades?: boolean
  /** The pause after each chunk of at most 64 KiB, in both directions. */
  pauseMs?: number
}

export async function proxyTo(t: TestContext, { port }: TestServer): Promise<Proxy> {
  const server = net.createServer({ noDelay: true }, (client) => {
    const upstream = net.connect({ port, host: '127.0.0.1', noDelay: true })
    client.on('error', () => {}).on('close', () => upstream.destroy())
    upstream.on('error', () => {}).on('close', () => client.end())
    for (const side of [client, upstream]) {
      side.on('data', () => proxy.pauseMs && side.pause() && setTimeout(() => side.resume(), proxy.pauseMs))
    }
    client.on('data', (chunk: Buffer) => {
      if (proxy.refusesUpgrades && chunk.includes('Upgrade: websocket')) client.end('HTTP/1.1 403 Forbidden\r\n\r\n')
      else upstream.write(chunk)
    })
    upstream.on('data', (chunk: Buffer) => {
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
