/**
 * The HTTP stack for Node, with connection pooling and TLS options. Node's modules are loaded at run time instead of
 * being imported, so that a web bundle can include this file.
 */

import type { AgentOptions } from 'node:https'
import { portableClock as clock } from '@orbitkv/runtime/portable'
import { clientErrors } from './errors.ts'
import { idleMsMax } from './limits.ts'
import type { Dialer, HttpStack } from './platform.ts'
import type { ConnectOptions } from './types.ts'

export function nodeHttp({ tls, connections = 16 }: ConnectOptions, dialer?: Dialer): HttpStack {
  if (globalThis.process?.getBuiltinModule === undefined)
    throw clientErrors.unsupported({ what: 'the option tls', needs: 'Node' })
  const modules = [process.getBuiltinModule('node:http'), process.getBuiltinModule('node:https')]
  const agentsWith = (options?: AgentOptions) =>
    modules.map(({ Agent }) => Object.assign(new Agent({ ...(tls as AgentOptions), ...options }), dialer))
  const pooled = agentsWith({ keepAlive: true, maxSockets: connections, timeout: idleMsMax })
  const ofStreams = agentsWith()
  return {
    open: (url, { method, url: route, headers, body }, { silenceMs, deadlineMs, stream }) =>
      new Promise((resolve, reject) => {
        const isSecure = url.startsWith('https:')
        const scheme = Number(isSecure)
        const path = new URL(url).pathname.replace(/\/$/, '') + route
        const agent = (stream === undefined ? pooled : ofStreams)[scheme]
        const request = modules[scheme].request(url, {
          method,
          path,
          headers,
          agent,
          timeout: silenceMs,
          signal: stream,
        })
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
      for (const agent of [...pooled, ...ofStreams]) agent.destroy()
    },
  }
}
