/** An application's HTTP server in the test's own process. */

import { once } from 'node:events'
import { createServer, type RequestListener, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { TestContext } from 'node:test'
import { type Client, type ConnectOptions, createClient } from 'orbitkv/client'
import { waitMsMax } from '../support/wait.ts'

export async function listen(t: TestContext, listener: RequestListener): Promise<{ server: Server; url: string }> {
  const server = createServer(listener)
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close().closeAllConnections())
  return { server, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` }
}

export function clientOf(t: TestContext, url: string, options: ConnectOptions = {}): Client {
  const client = createClient(url, { timeout: waitMsMax, ...options })
  t.after(() => client.close())
  return client
}
