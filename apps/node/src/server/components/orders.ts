/** The order store: its service on every shard, its HTTP routes, and a gRPC listener on worker 0. */

import { isLoopback } from '@orbitkv/http'
import { type Archive, clickHouseArchive, EncodedOrders, Orders, ordersErrors, ordersService } from '@orbitkv/orders'
import { listenOrders, ordersRoutes } from '@orbitkv/orders-api'
import type { TlsOptions } from '@orbitkv/runtime'
import { parquetArchive } from 'orbitkv/orders'
import type { Configuration } from '../../config/load.ts'
import { type OrdersFile, readOrdersFile } from '../../config/orders-file.ts'
import { readTlsFiles } from '../../config/pem.ts'
import { s3Options } from '../../config/store-options.ts'
import { unwritableSetting } from '../../config/written-paths.ts'
import { accessRegistry } from '../access.ts'
import { CertificateRenewal, type CertificateSource } from '../certificates.ts'
import type { Component, WorkerContext } from '../component.ts'
import { httpExtensions } from '../http-extensions.ts'
import { http2Metrics } from '../http2-metrics.ts'
import { listenerAt, portOf } from '../listener.ts'
import { ordersMetrics } from '../orders/metrics.ts'
import { readiness } from '../readiness.ts'

type Server = Awaited<ReturnType<typeof listenOrders>>

const tlsKeys = ['redis.tls_cert_file', 'redis.tls_key_file', 'redis.tls_ca_cert_file'] as const

export async function start(worker: WorkerContext): Promise<Component> {
  const { config, clock, logger } = worker
  const file = readOrdersFile(config.get('orders.file'))
  if (worker.index === 0 && file.parquet !== undefined) {
    const setting = `archive.parquet in ${config.get('orders.file')}`
    for (const error of unwritableSetting(setting, file.parquet)) logger.log('error', 'a directory is unusable', error)
  }
  const archive = await openArchive(file, config)
  worker.onStop(() => archive?.close(), 'last')
  const definition = ordersService({ ...file, archive }, config.get('store.value_bytes_max'))
  worker.host.register(definition)
  const services = () => worker.host.shards.map(({ id }) => [id, worker.host.service(id, definition)] as const)
  await Promise.all(services().map(([, service]) => service?.loaded()))
  const api = {
    orders: new Orders(worker.router, clock),
    encoded: new EncodedOrders(worker.router),
    operators: file.operators,
  }
  worker.shared(httpExtensions).routes.push(...ordersRoutes(api))
  let server: Server | undefined
  worker.onStop(() => server?.close())
  return {
    async listen() {
      const wanted = portOf(config, 'orders')
      if (worker.index > 0 || wanted === undefined) return {}
      const { host, port, isTls } = wanted
      const access = worker.shared(accessRegistry)
      const isProtected = config.get('redis.protected_mode')
      const { isEnabled, isOpen } = access.users.default
      if (isProtected && isEnabled && isOpen && !isLoopback(host)) {
        const problem = `gRPC cannot listen on ${host} without a password; set redis.requirepass or redis.acl_file`
        throw ordersErrors.bad_config({ problem })
      }
      const tls = isTls ? readTls(config) : undefined
      const onError = (error: unknown): void => logger.log('error', 'an order request failed', error)
      const isServing = (): boolean => worker.shared(readiness).notReady() === undefined
      const http2 = config.get('server.http2')
      server = await listenOrders({ ...api, host, port, tls, http2, access, clock, isProtected, isServing, onError })
      if (tls) reloadCertificates(worker, server, tls)
      return { orders: listenerAt(tls ? 'https' : 'http', { host, port: server.port }) }
    },
    drain: async (deadlineMs) => server?.close(deadlineMs),
    metrics: () => [
      ...ordersMetrics(services().map(([id, service]) => [id, service?.stats()])),
      ...http2Metrics(server),
    ],
  }
}

async function openArchive({ clickHouse, parquet }: OrdersFile, config: Configuration): Promise<Archive | undefined> {
  if (clickHouse !== undefined) return clickHouseArchive(clickHouse)
  if (parquet !== undefined) return parquetArchive(parquet, s3Options(config))
  return undefined
}

function readTls(config: Configuration): TlsOptions {
  const [certificate, key, authorities] = readTlsFiles(tlsKeys.map((name) => config.get(name)))
  if (certificate === '' || key === '') {
    throw ordersErrors.bad_config({ problem: 'orders.tls needs redis.tls_cert_file and redis.tls_key_file' })
  }
  const clients = config.get('redis.tls_auth_clients') === 'yes' ? 'required' : 'none'
  return { certificate, key, authorities, clients }
}

function reloadCertificates(worker: WorkerContext, server: Server, current: TlsOptions): void {
  const source: CertificateSource = {
    name: 'TLS certificates of the orders port',
    paths: () => tlsKeys.map((name) => worker.config.get(name)),
    read: () => readTls(worker.config),
    use: (options) => server.useCertificates(options),
  }
  new CertificateRenewal(worker, source, current)
}
