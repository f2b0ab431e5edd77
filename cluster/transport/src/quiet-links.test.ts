/** Version 4 of the peer protocol: a connection without calls is silent, and closes if it stays unused. */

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
  return { clock, network, wait }
}

test('a call outlasts the timeout, also on a connection that has been silent or was closed as unused', async () => {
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

for (const [version, isDialer, keepAlives, closedAtMs] of [
  [3, true, 4, 2500],
  [4, true, 0, 30_500],
  [4, false, 0, 60_500],
] as const) {
  test(`an unused link of version ${version} sends ${keepAlives} keep-alives, and closes after ${closedAtMs} ms`, () => {
    const clock = new SimulatedClock()
    const seen = { keepAlives: 0, closedAtMs: 0 }
    const connection = {
      pendingBytes: 0,
      send: () => ++seen.keepAlives > 0,
      destroy: () => Object.assign(seen, { closedAtMs: clock.monotonic() }),
    }
    const link = new Link(connection as unknown as Connection, clock, timeoutMs)
    Object.assign(link, { version, isDialer, isAuthenticated: true, hasCalls: () => false })
    clock.advance(70_000)
    assert.deepEqual(seen, { keepAlives, closedAtMs })
  })
}
