/** A command that waits for a leader runs after its client has closed or was reset, but not after a cancellation. */

import assert from 'node:assert/strict'
import { connect } from 'node:net'
import { type TestContext, test } from 'node:test'
import { GrpcClient } from '@orbitkv/grpc'
import { openShards, serve, until } from '@orbitkv/http/suite'
import { EncodedOrders, Orders, ordersService, withJob } from '@orbitkv/orders'
import { listenOrders, ordersMethods as methods, ordersRoutes } from '@orbitkv/orders-api'
import { type Endpoint, Job, routingErrors } from '@orbitkv/routing'
import { realClock as clock } from '@orbitkv/runtime'
import { placement } from './harness.ts'

const instrument = 'BTC'
const last = placement('last')

async function start(t: TestContext) {
  const shards = await openShards(t)
  const { router, host, stores } = shards
  host.register(ordersService({ instruments: { [instrument]: { tick: '1', lot: '1' } } }))
  const orders = new Orders(router, clock)
  await orders.place(placement('first'))
  const before = stores[0].owner.revision
  const calls = t.mock.method(router, 'call').mock
  function elect(leader: Endpoint | undefined): void {
    router.locator = { slots: router.slots, locate: () => leader }
  }
  /** Brings the leader back, and resolves to whether anything has been written once the waiting calls have ended. */
  async function isWritten(): Promise<boolean> {
    elect(host)
    await Promise.allSettled(calls.calls.map(({ result }) => result))
    return stores[0].owner.revision > before
  }
  elect(undefined)
  const api = { orders, encoded: new EncodedOrders(router), operators: new Set(['default']) }
  const http = await serve(t, shards, { routes: ordersRoutes(api) })
  return { api, http, router, host, orders, elect, isWritten }
}

const writes: Record<string, (client: GrpcClient, signal: AbortSignal) => Promise<unknown>> = {
  Submit: (client, signal) => client.call(methods.submit, last, signal),
  Execute: (client, signal) => client.call(methods.execute, { commands: [last] }, signal),
  ExecuteStream: (client, signal) => client.call(methods.executeStream, { commands: [last] }, signal),
  CancelAll: (client, signal) => client.call(methods.cancelAll, { instrument }, signal),
  HaltInstrument: (client, signal) => client.call(methods.haltInstrument, { instrument }, signal),
}

for (const [name, write] of Object.entries(writes)) {
  for (const way of ['close', 'cancellation']) {
    test(`${name} over gRPC ${way === 'close' ? 'runs' : 'does not run'} after a ${way}`, async (t) => {
      const { api, http, router, isWritten } = await start(t)
      const listener = { host: '127.0.0.1', port: 0, tls: undefined, isProtected: true, onError: assert.ifError }
      const server = await listenOrders({ ...api, ...listener, clock, access: http.access })
      const client = new GrpcClient(`http://127.0.0.1:${server.port}`)
      t.after(() => {
        client.close()
        return server.close()
      })
      const cancellation = new AbortController()
      write(client, cancellation.signal).catch(() => {})
      await until(() => router.down.size > 0)
      if (way === 'close') client.close()
      else cancellation.abort()
      await until(() => server.openCalls === 0)
      assert.equal(await isWritten(), way === 'close')
    })
  }
}

for (const [name, path, json] of [
  ['an order', '/v1/orders', { ...last, type: undefined }],
  ['a batch', '/v1/orders/batch', { commands: [last] }],
  ['an atomic batch', '/v1/orders/batch', { commands: [last], atomic: true }],
] as const) {
  test(`${name} over HTTP runs after a reset`, async (t) => {
    const { http, router, isWritten } = await start(t)
    const body = JSON.stringify(json)
    const socket = connect(http.port, '127.0.0.1').on('error', () => {})
    socket.write(`POST ${path} HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-length: ${body.length}\r\n\r\n${body}`)
    await until(() => router.down.size > 0)
    socket.resetAndDestroy()
    await until(() => http.api.connections === 0)
    assert.equal(await isWritten(), true)
  })
}

const placeFor = (orders: Orders, job: Job, id: string) => withJob(job, (one) => orders.place(one), placement(id))

test('the commands that share a batch with an abandoned one still run, in their order', async (t) => {
  const { router, host, orders, elect } = await start(t)
  const jobs = [new Job(), new Job(), new Job()]
  const [early, gone, late] = jobs.map((job, index) => placeFor(orders, job, `order-${index}`))
  await until(() => router.down.size > 0)
  jobs[1].abandon()
  elect(host)
  await assert.rejects(gone, { code: 'routing.unavailable' })
  assert.deepEqual([(await early).id, (await late).id], [2, 3])
})

test('a command that a stopped batch may have run is never reported as not run', async (t) => {
  const { orders, elect } = await start(t)
  const jobs = [new Job(), new Job()]
  const errors = [routingErrors.outcome_unknown({ reason: 'lost' }), routingErrors.unavailable({ shard: 0 })]
  elect({
    call() {
      jobs[1].abandon()
      return Promise.reject(errors.shift())
    },
  })
  const placed = jobs.map((job, index) => placeFor(orders, job, `order-${index}`))
  await Promise.all(placed.map((one) => assert.rejects(one, { code: 'routing.timeout' })))
  assert.equal(errors.length, 0)
})
