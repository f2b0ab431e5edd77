/**
 * The random programs through the real client and routes, on a simulated cluster that fails over and splits. It needs its
 * own process, because it gives the client the simulated clock.
 */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { AccessRegistry, Catalogue } from '@orbitkv/access'
import { seedsFor } from '@orbitkv/base'
import { asDatabase, clientErrors } from '@orbitkv/client'
import { connectWith } from '@orbitkv/client/connect'
import { requestSplit } from '@orbitkv/cluster'
import { addStandardRoutes, Caller, Dispatcher, HttpApi } from '@orbitkv/http'
import { kvService } from '@orbitkv/kv'
import type { Router } from '@orbitkv/routing'
import { portableClock } from '@orbitkv/runtime/portable'
import { SimulatedCluster } from '@orbitkv/simulation'
import { transactionService } from '@orbitkv/transactions'
import { Program } from './programs.ts'

type Platform = Parameters<typeof connectWith>[0]

const commands = ['get', 'set', 'del', 'orbit.range', 'orbit.at']

/** Hands each request to the routes of a random machine, and loses some replies. */
function platformOf(t: TestContext, { clock, random, machines }: SimulatedCluster): Platform {
  t.mock.method(portableClock, 'monotonic', () => clock.monotonic())
  t.mock.method(portableClock, 'after', (ms: number, run: () => void) => clock.after(ms, run))
  t.mock.method(portableClock, 'sleep', () => clock.sleep(random.between(1, 100)))
  t.mock.method(portableClock, 'defer', queueMicrotask)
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
      notReady: () => undefined,
      metrics: async () => [],
    })
    return dispatchers.set(router, new Dispatcher(api.routes, options)).get(router)!
  }
  const open: ReturnType<Platform['http']>['open'] = async (url, { body = '', ...request }) => {
    const incoming = { ...request, login, readBody: () => Buffer.from(body), onClose() {} }
    const reply = await random
      .pick(machines)
      .request((router) => dispatcherOf(router).dispatch(incoming))
      .catch(() => undefined)
    if (reply === undefined || random.chance(40)) throw clientErrors.connection_lost({ url, reason: 'a fault' })
    async function* chunks(): AsyncIterable<Uint8Array> {
      yield Buffer.from(reply?.body ?? '')
    }
    return { status: reply.status, session: reply.headers['orbit-session'], chunks: chunks() }
  }
  return { http: () => ({ open, close() {} }), openSocket: () => assert.fail('the transport is HTTP') }
}

for (const seed of seedsFor('typed cluster', { kept: [], fresh: 1 })) {
  test(`a program gets the results of a Map through failovers and splits, seed ${seed}`, async (t) => {
    const services = [transactionService({ randomUint32: () => cluster.random.uint32() }), kvService()]
    const cluster: SimulatedCluster = new SimulatedCluster({ seed, services, shards: 2, missShare: 0.05 })
    const { clock, random, admin } = cluster
    async function beforeStep(step: number): Promise<void> {
      if (step % 20 !== 0) return clock.sleep(random.below(60))
      cluster.heal()
      await cluster.untilHealthy()
      const { shard, first, last } = random.pick(admin.config.slots.ranges)
      if (step % 40 === 0) await requestSplit(admin, { parent: shard, first: (first + last) >> 1 })
      else clock.after(random.below(200), () => cluster.leaderOf(shard)?.crash())
    }
    await cluster.run(async () => {
      await cluster.untilHealthy()
      const options = { transport: 'http', timeout: 120_000, reconnect: 'always' } as const
      const db = asDatabase(await connectWith(platformOf(t, cluster))('http://127.0.0.1', options))
      const program = new Program(seed, { sleep: (ms) => clock.sleep(ms), beforeStep })
      await program.fill(db)
      await program.run(db, 80)
      await db.close()
      cluster.heal()
      await cluster.verify()
      assert.equal(admin.config.slots.ranges.length, 4)
    })
  })
}
