/**
 * Serves `/metrics` to Prometheus, and health probes to clients that have no certificate. Each connection handles one
 * request.
 */

import type { IncomingMessage } from 'node:http'
import { KiB, second } from '@orbitkv/base'
import { listenHttp } from '@orbitkv/http/listener'
import type { Address, Clock, Network } from '@orbitkv/runtime'
import { type Family, writeMetrics } from './families.ts'

const limits = { headerBytesMax: 16 * KiB, requestMsMax: 10 * second, connectionsMax: 64 }

export interface MetricsOptions {
  readonly network: Network
  readonly clock: Clock
  readonly host: string
  /** 0 picks a free port. */
  readonly port: number
  /** Called for each scrape. */
  readonly collect: () => readonly Family[] | Promise<readonly Family[]>
  /** Enables `/livez` and `/readyz`. Returns why the node should receive no traffic, or undefined if it is ready. */
  readonly notReady?: (() => Promise<string | undefined>) | undefined
  /** Called if `collect` or `notReady` fails. */
  readonly onError: (error: unknown) => void
}

export interface MetricsPage {
  readonly address: Address
  /** The connections that it has closed at once because it was full. */
  readonly turnedAway: number
  close(): Promise<void>
}

/** Fails with `network.address_in_use`, `network.address_refused`. */
export function startMetrics(options: MetricsOptions): Promise<MetricsPage> {
  const { network, clock, host, port } = options
  return listenHttp(
    { network, clock, address: { host, port }, isInternal: true, ...limits },
    async (request, response) => {
      const [status, body] = await answer(request, options)
      response.writeHead(status, {
        'content-type': status === 200 ? 'text/plain; version=0.0.4; charset=utf-8' : 'text/plain; charset=utf-8',
        'content-length': Buffer.byteLength(body),
        allow: 'GET, HEAD',
        connection: 'close',
      })
      response.end(body)
    },
  )
}

async function answer(request: IncomingMessage, options: MetricsOptions): Promise<[status: number, body: string]> {
  if (request.method !== 'GET' && request.method !== 'HEAD') return [405, 'Use GET or HEAD.\n']
  const path = request.url?.split('?', 1)[0]
  const probe = path === '/livez' || path === '/readyz' ? options.notReady : undefined
  if (path !== '/metrics' && probe === undefined) return [404, 'The metrics are at /metrics.\n']
  try {
    if (probe !== undefined) {
      // The liveness probe also calls `probe`, so that it fails if the workers are unresponsive.
      const reason = await probe()
      return path === '/livez' || reason === undefined ? [200, 'ok\n'] : [503, `not ready: ${reason}\n`]
    }
    return [200, writeMetrics(await options.collect())]
  } catch (error) {
    options.onError(error)
    return [503, 'Collecting the metrics failed; the server log has the cause.\n']
  }
}
