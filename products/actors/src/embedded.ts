/** Embedded actors: runs the actor service as a single shard on a store in this process. */

import { warnOnce } from '@orbitkv/base'
import { type Endpoint, routingErrors } from '@orbitkv/routing'
import type { Clock } from '@orbitkv/runtime'
import { hostStore } from '@orbitkv/shard'
import type { Store } from '@orbitkv/store'
import { actorErrors } from './api/errors.ts'
import type { ActorType } from './api/types.ts'
import type { ActorsConfig } from './config.ts'
import { inEmptyContext } from './empty-context.ts'
import { ActorGateway } from './gateway.ts'
import { Registry } from './registry.ts'
import { openRejections } from './runner/rejections.ts'
import { type ActorService, actorService } from './runtime/service.ts'

export interface EmbedOptions extends Partial<ActorsConfig> {
  readonly actors: readonly ActorType[]
  readonly clock: Clock
  /** Receives dead letters and failures of background work. */
  readonly onError: (error: unknown) => void
}

export type Embedded<OwnStore extends Store> = ActorGateway & {
  readonly store: OwnStore
  /** Takes the calls of other gateways. Once `close` is called, it refuses them with `routing.not_leader`. */
  readonly endpoint: Endpoint & { assertServing(): void }
  /** Returns the shard's actor service, for `orbitkv/actors/testing`. Throws `actors.closed`. */
  service(): ActorService
  /** Waits for the calls in progress, deactivates every actor and closes the store. */
  close(): Promise<void>
}

const losses = ['actors.signals_dropped', 'actors.work_dropped', 'actors.run_replaced']

/** Starts embedded actors. It validates the definitions and settings before it opens the store. */
export async function embedActors<OwnStore extends Store>(
  openStore: () => Promise<OwnStore>,
  { actors, clock, onError, ...settings }: EmbedOptions,
  registry: Registry = new Registry(actors),
): Promise<Embedded<OwnStore>> {
  const service = actorService({
    ...settings,
    registry,
    onDeadLetter: onError,
    onParked: (what) => warnOnce('actors.not_deployed', `${what} are waiting, because these actors do not define it`),
    // The other failures reach a caller or end as dead letters.
    onFailure(_, method, error) {
      const { code, details } = error
      const isInDoubt =
        (code === 'actors.run_cancelled' && details.isInDoubt) || (code === 'actors.call_in_doubt' && details.step)
      const isLoss = losses.includes(code) || details.reminder !== undefined || isInDoubt
      if (method === 'onDisconnect' || method === 'onError' || isLoss) onError(error)
    },
  })
  const store = await openStore()
  const host = hostStore(store, clock, onError)
  const closeRejections = openRejections(registry)
  host.register(service)
  const gateway = new ActorGateway(host.router, registry, host)

  async function shutDown(): Promise<void> {
    gateway.shutDown()
    // The host keeps serving during the drain, since the calls in progress may call other actors.
    await host.service(0, service)?.drain()
    await host.drain(0)
    host.stop()
    await store.close().finally(closeRejections)
  }
  function running(): ActorService {
    const found = host.service(0, service)
    if (found === undefined || closing !== undefined) throw actorErrors.closed()
    return found
  }
  let closing: Promise<void> | undefined
  const endpoint: Embedded<OwnStore>['endpoint'] = {
    assertServing() {
      if (closing !== undefined) throw routingErrors.not_leader({ shard: 0 })
    },
    async call(call) {
      endpoint.assertServing()
      return inEmptyContext(() => host.call(call))
    },
  }
  return Object.assign(gateway, { store, endpoint, service: running, close: () => (closing ??= shutDown()) })
}
