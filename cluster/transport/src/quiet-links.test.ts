/** A connection without calls is nearly silent. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Connection, realRandomUint32 } from '@orbitkv/runtime'
import { SimulatedClock, SimulatedNetwork } from '@orbitkv/runtime/simulated'
import { Link } from './link.ts'
import { Peers } from './peers.ts'

const timeoutMs = 2000

const peersOn = (host: string, clock: SimulatedClock, network: SimulatedNetwork) =>
  new Peers({ secret: '', clock, network: network.host(host), randomUint32: realRandomUint32, timeoutMs })

function startServer(clock: SimulatedClock, network: SimulatedNetwork) {
  const server = peersOn('server', clock, network)
  server.handle('wait', ({ ms }: { ms: number }) => clock.sleep(ms).then(() => 'done'))
  return server.listen({ host: 'server', port: 1 })
}

async function connectedPair(networkOptions = {}) {
  const clock = new SimulatedClock()
  const network = new SimulatedNetwork({ clock, seed: 1, ...networkOptions })
  const client = peersOn('client', clock, network)
  const address = await startServer(clock, network)
  const wait = async (ms: number, forMs = ms + 300, paddingBytes = 0) => {
    const padding = Buffer.alloc(paddingBytes)
    const outcome = client.call(address, 'wait', { ms, padding }).catch((error) => error.code)
    for (let passedMs = 0; passedMs < forMs; passedMs += 20) await clock.advanceAwaiting(20)
    return Promise.race([outcome, 'pending'])
  }
  assert.equal(await wait(0), 'done')
  return { clock, network, wait, client, address }
}

test('a call outlasts the timeout, also on a connection that has been silent', async () => {
  const { clock, wait } = await connectedPair()
  for (const pauseMs of [0, 3 * timeoutMs, 15 * timeoutMs, 15.5 * timeoutMs, 40 * timeoutMs]) {
    await clock.advanceAwaiting(pauseMs)
    assert.equal(await wait(3 * timeoutMs), 'done')
  }
})

test('a request may take longer than the timeout to arrive', async () => {
  // The network carries a kilobyte in 20 ms.
  const { wait } = await connectedPair({ windowBytes: 1000, delayMsMin: 20, delayMsMax: 20 })
  assert.equal(await wait(0, 6 * timeoutMs, 200_000), 'done')
})

test('a call on a silent connection fails in time if its peer is gone', async () => {
  const { clock, network, wait } = await connectedPair()
  await clock.advanceAwaiting(2 * timeoutMs)
  network.part('client', 'server')
  assert.equal(await wait(0, 1.5 * timeoutMs), 'routing.disconnected')
})

test('a call on a silent connection reaches a peer that has lost power and returned', async () => {
  const { clock, network, wait } = await connectedPair()
  network.vanish('server')
  await startServer(clock, network)
  await clock.advanceAwaiting(1.5 * timeoutMs)
  assert.equal(await wait(0, 1.5 * timeoutMs), 'done')
})

for (const [isRepeatable, roundTrips] of [
  [true, 1],
  [false, 2],
] as const) {
  test(`after any pause, a call that is ${isRepeatable ? '' : 'not '}repeatable takes ${roundTrips} round trips`, async () => {
    const { clock, client, address } = await connectedPair({ delayMsMin: 20, delayMsMax: 20 })
    for (const timeouts of [2, 16, 100]) {
      for (let passed = 0; passed < timeouts; passed++) await clock.advanceAwaiting(timeoutMs)
      const startedMs = clock.monotonic()
      const answered = client.call(address, 'ping', undefined, isRepeatable).then(() => clock.monotonic())
      for (let passedMs = 0; passedMs < 400; passedMs++) await clock.advanceAwaiting(1)
      assert.equal(Math.round(((await answered) - startedMs) / 40), roundTrips)
    }
  })
}

test('an unanswered repeatable call does not spare the next call its test', async () => {
  const { clock, network, wait, client, address } = await connectedPair()
  await clock.advanceAwaiting(2 * timeoutMs)
  network.part('client', 'server')
  const first = client.call(address, 'ping', undefined, true).catch((error) => error.code)
  await clock.advanceAwaiting(timeoutMs / 2)
  assert.equal(await wait(0, 1.5 * timeoutMs), 'routing.disconnected')
  assert.equal(await first, 'routing.outcome_unknown')
})

for (const [isDialer, keepAlives, closedAtMs] of [
  [true, 3, 0],
  [false, 0, 90_000],
] as const) {
  test(`an unused link sends ${keepAlives} keep-alives, and ${closedAtMs ? 'closes' : 'stays open'}`, () => {
    const clock = new SimulatedClock()
    const seen = { keepAlives: 0, closedAtMs: 0 }
    const connection = {
      pendingBytes: 0,
      send: () => ++seen.keepAlives > 0,
      destroy: () => Object.assign(seen, { closedAtMs: clock.monotonic() }),
    }
    const link = new Link(connection as unknown as Connection, clock, timeoutMs)
    Object.assign(link, { isDialer, isAuthenticated: true, hasCalls: () => false })
    clock.advance(100_000)
    assert.deepEqual(seen, { keepAlives, closedAtMs })
  })
}
