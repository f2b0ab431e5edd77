/** The etcd listener. It holds no data, so it can run on any node that can route to the shard's leader. */

import type { AccessRegistry } from '@orbitkv/access'
import { GrpcServer, type GrpcServerOptions, healthRoutes, type Peer, type Probe } from '@orbitkv/grpc'
import { writeMetrics } from '@orbitkv/metrics'
import type { Router } from '@orbitkv/routing'
import type { Log } from '@orbitkv/runtime'
import { defaultLimits, type EtcdLimits } from '../limits.ts'
import { apiVersion } from '../shard/maintenance.ts'
import { CatchUp } from '../watch/catch-up.ts'
import { EventReader } from '../watch/event-reader.ts'
import { Feed } from '../watch/feed.ts'
import { Access } from './access.ts'
import { Backend } from './backend.ts'
import { type EtcdCluster, Members } from './members.ts'
import { EtcdMetrics } from './metrics.ts'
import { healthProbes, healthProblem } from './probes.ts'
import { etcdRoutes } from './routes.ts'

export interface EtcdServerOptions
  extends Pick<GrpcServerOptions, 'host' | 'port' | 'isShared' | 'clock' | 'tls' | 'http2'> {
  readonly router: Router
  readonly limits?: Partial<EtcdLimits>
  /** The URLs that MemberList reports if `cluster` is absent. Clients that sync their endpoints will connect to them. */
  readonly clientUrls: (peer: Peer) => string[]
  readonly cluster?: EtcdCluster | undefined
  /** Supplies the table of clients, the rate limits and the audit log. */
  readonly registry?: AccessRegistry
  readonly metrics?: EtcdMetrics
  /** The server's log. Refused requests are written to it with the reason. */
  readonly log?: Log
}

/** As in etcd, the transport accepts this much beyond the request limit. */
const messageOverheadBytes = 512 * 1024

export async function listenEtcd(options: EtcdServerOptions): Promise<GrpcServer> {
  const { clock, metrics = new EtcdMetrics(clock) } = options
  const limits = { ...defaultLimits, ...options.limits }
  const members = new Members(options.cluster, clock)
  const access = new Access(options.registry, clock, options.log)
  const backend = new Backend(options.router, clock, members, access)
  const events = new EventReader(backend)
  const feed = new Feed(events, clock)
  const server = await GrpcServer.listen({
    ...options,
    clients: options.registry?.clients,
    acceptsUrlAuthority: true,
    messageBytesMax: limits.requestBytesMax + messageOverheadBytes,
    routes: [
      ...etcdRoutes({ backend, limits, events, feed, catchUp: new CatchUp(events, feed, clock) }, options.clientUrls),
      ...healthRoutes(clock, async () => (await healthProblem(backend)) === ''),
    ],
    probes: new Map<string, Probe>([
      ...healthProbes(backend),
      ['/metrics', async () => ({ status: 200, text: writeMetrics(await metrics.etcdFamilies(backend)) })],
      ['/version', async () => ({ status: 200, body: { etcdserver: apiVersion, etcdcluster: '3.5.0' } })],
    ]),
    observe: (route, call) => metrics.observe(route, (bytes, isRequest) => access.countBytes(call, bytes, isRequest)),
    onTlsRefusal: (address, reason) => access.refusedHandshake(address, reason),
  })
  members.poll(server.closed)
  return server
}
