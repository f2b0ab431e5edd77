/**
 * The HTTP stack for Node, with connection pooling and TLS options. Node's modules are loaded at run time instead of
 * being imported, so that a web bundle can include this file.
 */

import type { AgentOptions } from 'node:https'
import { portableClock as clock } from '@orbitkv/runtime/portable'
import { clientErrors } from './errors.ts'
import type { Dialer, HttpStack } from './platform.ts'
import type { ConnectOptions } from './types.ts'

/** The idle timeout of a pooled connection. It is below the server's 30 s, so that the client closes first. */
const idleMsMax = 20_000

export function nodeHttp({ tls, connections = 16 }: ConnectOptions, dialer?: Dialer): HttpStack {
  if (globalThis.process?.getBuiltinModule === undefined)
    throw clientErrors.unsupported({ what: 'the option tls', needs: 'Node' })
  const [plain, secure] = [process.getBuiltinModule('node:http'), process.getBuiltinModule('node:https')].map(
    (module) => ({
      module,
      pool: new module.Agent({
        ...(tls as AgentOptions),
        keepAlive: true,
        maxSockets: connections,
        timeout: idleMsMax,
      }),
      streams: new module.Agent({ ...(tls as AgentOptions) }),
    }),
  )
  for (const agent of [plain.pool, plain.streams]) Object.assign(agent, dialer)
  return {
    open: (url, { method, url: route, headers, body }, { silenceMs, deadlineMs, stream }) =>
      new Promise((resolve, reject) => {
        const isSecure = url.startsWith('https:')
        const { module, pool, streams } = isSecure ? secure : plain
        const path = new URL(url).pathname.replace(/\/$/, '') + route
        const agent = stream === undefined ? pool : streams
        const request = module.request(url, { method, path, headers, agent, timeout: silenceMs, signal: stream })
        let isConnected = false
        request.on('socket', (socket) => {
          isConnected = !socket.connecting
          if (clock.monotonic() > deadlineMs) request.destroy(new Error('all connections were busy'))
          else request.end(body)
          if (isConnected) return
          socket.once(isSecure ? 'secureConnect' : 'connect', () => {
            isConnected = true
          })
        })
        request.on('timeout', () => request.destroy(new Error(`no reply for ${silenceMs} ms`)))
        request.on('error', (error: NodeJS.ErrnoException) => {
          const reason = error.message || error.code
          reject(clientErrors[isConnected ? 'connection_lost' : 'unreachable']({ url, reason }, error))
        })
        request.on('response', (response) => {
          const session = response.headers['orbit-session'] as string | undefined
          resolve({ status: response.statusCode ?? 0, session, chunks: response })
        })
      }),
    close() {
      for (const { pool, streams } of [plain, secure]) for (const agent of [pool, streams]) agent.destroy()
    },
  }
}
