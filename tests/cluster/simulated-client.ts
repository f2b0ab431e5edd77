/** Connects the real client and routes to a simulated cluster. It gives every client of the process the simulated clock. */

import assert from 'node:assert/strict'
import { AccessRegistry, Catalogue } from '@orbitkv/access'
import { clientErrors } from '@orbitkv/client'
import type { connectWith } from '@orbitkv/client/connect'
import { addStandardRoutes, Caller, Dispatcher, HttpApi } from '@orbitkv/http'
import { collect } from '@orbitkv/http/suite'
import type { Router } from '@orbitkv/routing'
import { portableClock } from '@orbitkv/runtime/portable'
import type { SimulatedCluster } from '@orbitkv/simulation'
import { createClient } from 'orbitkv/client'

type Platform = Parameters<typeof connectWith>[0]

const commands = ['get', 'set', 'del', 'orbit.range', 'orbit.at']

// The simulated clock would not wait for the client to load its second part. The aborted call sends nothing.
await collect(createClient('http://127.0.0.1:1').history('', { signal: AbortSignal.abort() })).catch(() => {})

/**
 * Hands each request to the routes of a random machine, and loses some replies. A client to which the cluster seems a standalone
 * server, as it does just after a move, shares its requests among the shards.
 */
export function platformOf({ clock, random, machines }: SimulatedCluster, { seemsStandalone = false } = {}): Platform {
  Object.assign(portableClock, {
    now: () => clock.now(),
    monotonic: () => clock.monotonic(),
    after: (ms: number, run: () => void) => clock.after(ms, run),
    sleep: () => clock.sleep(random.between(1, 100)),
    defer: queueMicrotask,
  })
  const access = new AccessRegistry(new Catalogue(commands.map((name) => ({ name, classes: [], isOpen: false }))))
  const options = { access, clock, onError: assert.ifError }
  const login = { caller: () => new Caller(access, clock, { headers: {}, socket: {} }) }
  const dispatchers = new WeakMap<Router, Dispatcher>()
  function dispatcherOf(router: Router): Dispatcher {
    if (dispatchers.has(router)) return dispatchers.get(router)!
    const api = new HttpApi(options)
    addStandardRoutes(api, router, {
      version: '1',
      nodes: () => [],
      cluster: () => (seemsStandalone ? undefined : { id: 'cluster', self: 'node', shards: [] }),
      notReady: () => undefined,
      metrics: async () => [],
    })
    return dispatchers.set(router, new Dispatcher(api.routes, options)).get(router)!
  }
  const open: ReturnType<Platform['http']>['open'] = async (url, { body = '', ...request }, { silenceMs }) => {
    const incoming = { ...request, login, readBody: () => Buffer.from(body), onClose() {} }
    const handled = random
      .pick(machines)
      // A node that has not learned its cluster's version is not ready, and gets no requests.
      .request(async (router) => (router.clusterVersion > 1 ? dispatcherOf(router).dispatch(incoming) : undefined))
      .catch(() => undefined)
    const reply = await new Promise<Awaited<typeof handled>>((resolve) => {
      const timer = clock.after(silenceMs, () => resolve(undefined))
      void handled.then(resolve).then(() => timer.cancel())
    })
    if (reply === undefined || random.chance(40)) throw clientErrors.connection_lost({ url, reason: 'a fault' })
    async function* chunks(): AsyncIterable<Uint8Array> {
      yield Buffer.from(reply?.body ?? '')
    }
    return { status: reply.status, session: reply.headers['orbit-session'], chunks: chunks() }
  }
  return { http: () => ({ open, close() {} }), openSocket: () => assert.fail('the transport is HTTP') }
}
