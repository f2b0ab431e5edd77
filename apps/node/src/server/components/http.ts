/** The HTTP API and the console. All workers listen on one port, and each reaches every shard through the router. */

import { addStandardRoutes, HttpApi } from '@orbitkv/http'
import { supportsSharedPorts } from '@orbitkv/runtime'
import { httpLimits } from '../../config/http-keys.ts'
import { version } from '../../version.ts'
import { accessRegistry } from '../access.ts'
import { clusterOf } from '../cluster/handle.ts'
import type { Component, WorkerContext } from '../component.ts'
import { backupListRoute, backupRoute } from '../console/backup-route.ts'
import { clientRoutes } from '../console/client-routes.ts'
import { debugRoute } from '../console/debug-route.ts'
import { diskRoute } from '../console/disk-route.ts'
import { etcdRoute } from '../console/etcd-route.ts'
import { fileRoutes } from '../console/file-routes.ts'
import { historyRoutes } from '../console/history-routes.ts'
import { planRoute } from '../console/plan-route.ts'
import { redisRoutes } from '../console/redis-routes.ts'
import { requestRoutes } from '../console/request-routes.ts'
import { scopeRoutes } from '../console/scope-routes.ts'
import { statusRoutes } from '../console/status-routes.ts'
import { httpExtensions } from '../http-extensions.ts'
import { HttpMetrics } from '../http-metrics.ts'
import { listenerAt, portOf, withPortCheck } from '../listener.ts'
import { operationMetrics } from '../operation-metrics.ts'
import { readiness } from '../readiness.ts'
import { sharedTls } from '../tls.ts'

export function start(worker: WorkerContext): Component {
  const { config, clock, logger } = worker
  const extensions = worker.shared(httpExtensions)
  const { host, port: wantedPort, isTls } = portOf(config, 'http')!
  const scheme = isTls ? 'https' : 'http'
  const network = isTls ? worker.shared(sharedTls).network : withPortCheck(worker.network, worker)
  const metrics = new HttpMetrics()
  const operations = worker.shared(operationMetrics)
  const api = new HttpApi({
    access: worker.shared(accessRegistry),
    clock,
    limits: httpLimits(config.get),
    isProtected: config.get('redis.protected_mode'),
    onError: (error) => logger.log('error', 'an HTTP request failed', error),
    onReply(route, status, durationMs, record) {
      metrics.record(route, status, durationMs)
      operations.replied(route, status, record)
    },
  })
  worker.onStop(() => api.close())
  const info = {
    version,
    nodes: () => extensions.nodes().map((node) => ({ id: node.id, url: listenerAt(scheme, node).url })),
    cluster: () => clusterOf(worker)?.topology(),
    notReady: worker.shared(readiness).notReady,
    metrics: worker.nodeMetrics,
  }
  const services = [config.get('etcd.port') >= 0 ? ['etcd'] : [], config.get('orders.file') ? ['orders'] : []].flat()
  addStandardRoutes(api, worker.router, { ...info, services })
  api.add(...requestRoutes(worker))
  if (config.get('etcd.port') >= 0) api.add(etcdRoute(worker))
  api.add(...redisRoutes(worker), ...clientRoutes(worker), ...historyRoutes(worker, info.metrics))
  api.add(...statusRoutes(worker, info), backupRoute(worker), debugRoute(worker), planRoute, ...fileRoutes())
  api.add(diskRoute(worker), ...scopeRoutes(worker), backupListRoute(worker))
  return {
    async listen(first) {
      const isShared = worker.workerCount > 1 && supportsSharedPorts
      if (first !== undefined && !isShared) return {}
      const port = first?.http?.port ?? wantedPort
      api.add(...extensions.routes)
      return { http: listenerAt(scheme, await api.listen({ network, address: { host, port }, isShared })) }
    },
    drain: (deadlineMs) => api.close(deadlineMs),
    connections: () => api.connections,
    metrics: () => metrics.families(api.connections),
  }
}
