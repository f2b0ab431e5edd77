/** Hosts the actors of the configured module on every shard that this worker leads, and adds their HTTP routes. */

import { hostname } from 'node:os'
import { resolve } from 'node:path'
import { ActorGateway, actorService, type TypeInfo } from '@orbitkv/actors'
import { IsolatedCode } from '@orbitkv/isolation'
import { gauge } from '@orbitkv/metrics'
import { actorSettings } from '../../config/actor-keys.ts'
import { ActorLog } from '../actors/log.ts'
import { ActorMetrics } from '../actors/metrics.ts'
import { watchModule } from '../actors/module.ts'
import { checkStoredVersions } from '../actors/stored-versions.ts'
import type { Component, WorkerContext } from '../component.ts'
import { httpExtensions } from '../http-extensions.ts'
import { nodeWarnings, type Warning } from '../monitoring/warnings.ts'
import { tracerHandle } from '../tracer.ts'
import { channelOver, type PeerPorts } from '../workers/ports.ts'

export { sharePortMesh as share } from '../workers/ports.ts'

const reloadFailed = 'the last reload of the actor module failed, so the old one still runs; correct it, and reload'

export async function start(worker: WorkerContext, ports: PeerPorts): Promise<Component> {
  const { config, clock, host, logger, router } = worker
  const log = new ActorLog(logger, clock)
  const inspectPort = config.get('actors.inspect_port')
  const code = new IsolatedCode({
    path: resolve(config.get('actors.module')),
    serverUrl: import.meta.url,
    heapBytesMax: config.get('actors.heap_max'),
    processesMax: config.get('actors.processes_max'),
    inspectPort: inspectPort === 0 ? undefined : inspectPort + worker.index,
    clock,
    onIncident: (what, location) => log.onIncident(what, location),
  })
  worker.onStop(() => code.stop())
  await code.load()
  const { tracer } = worker.shared(tracerHandle)
  const gateway = new ActorGateway(
    router,
    code,
    undefined,
    clock,
    tracer?.currentTraceparent,
    tracer?.currentTracestate,
  )
  const reload = reloader(worker, code, gateway, ports)
  const metrics = new ActorMetrics(code)
  const service = actorService({
    ...actorSettings(config.get),
    registry: code,
    node: config.get('node.id') || hostname(),
    observer: metrics,
    trace: tracer?.traceActorCall,
    onFailure: (actor, method, error) => log.onFailure(actor, method, error),
    onParked: (what) => log.onParked(what),
    onDeadLetter: (error) => log.onDeadLetter(error),
  })
  host.register(service)
  if (config.get('http.port') >= 0) {
    const { actorRoutes } = await import('@orbitkv/http/actors')
    worker.shared(httpExtensions).routes.push(...actorRoutes(gateway, { reload }))
  } else if (worker.index === 0) logger.tell('warn', 'actors cannot be called on this node without --http-port')

  const services = () => host.shards.flatMap(({ id }) => host.service(id, service) ?? [])
  return {
    joined() {
      if (worker.index !== 0 || !config.get('actors.watch')) return
      const onError = (error: unknown): void => logger.log('warn', 'cannot watch the actor module', error)
      // `reload` has already logged any failure.
      worker.onStop(watchModule(code, clock, () => reload().then(ignore, ignore), onError))
    },
    drain: (deadlineMs) =>
      new Promise((done) => {
        gateway.stopRepeating()
        clock.after(deadlineMs, done)
        void Promise.all(services().map((one) => one.drain())).then(() => done())
      }),
    metrics: () => [
      ...metrics.families(services()),
      gauge(
        'orbit_actor_memory_bytes',
        'Private memory of the processes that run actor code, on Linux.',
        code.memoryBytes,
      ),
    ],
  }
}

/**
 * Returns a function that reloads the module in every worker. This worker goes first, so that an invalid module changes
 * none of them.
 */
function reloader(
  worker: WorkerContext,
  code: IsolatedCode,
  gateway: ActorGateway,
  ports: PeerPorts,
): () => Promise<TypeInfo[]> {
  const { logger } = worker
  const own = ports.filter((port) => port !== undefined)
  let warnings: Warning[] = []
  worker.shared(nodeWarnings).sources.push(async () => warnings)
  const follow = async (): Promise<void> => {
    await code.load()
    warnings = []
  }
  const peers = own.map((port) => channelOver<'reload', void>(port, follow))
  worker.onStop(() => {
    for (const port of own) port.close()
  })
  return async () => {
    try {
      await code.load((types) => checkStoredVersions(gateway, code, types))
      await Promise.all(peers.map((peer) => peer.call('reload')))
    } catch (error) {
      logger.log('warn', 'could not reload the actor module; the old one stays in use', error)
      warnings = [{ kind: 'old-actors', text: reloadFailed }]
      throw error
    }
    warnings = []
    const types = code.describe()
    logger.tell('info', 'reloaded the actor module', { types: types.map(({ name }) => name).join(',') })
    return types
  }
}

function ignore(): void {}
