/** What becomes of an actor's call whose client leaves while the call waits. */

import assert from 'node:assert/strict'
import { connect } from 'node:net'
import { type TestContext, test } from 'node:test'
import { ActorGateway, actorService, defineActor, Registry } from '@orbitkv/actors'
import { openShards, serve, until } from '../server-suite.ts'
import { actorRoutes } from './routes.ts'

async function start(t: TestContext) {
  const ran: string[] = []
  const gate = Promise.withResolvers<void>()
  const Log = defineActor({
    name: 'log',
    state: () => ({}),
    methods: { note: (_, text: string) => ran.push(text), hold: () => gate.promise },
    onRequest: () => new Response(String(ran.push('last'))),
  })
  const shards = await openShards(t)
  const registry = new Registry([Log])
  shards.host.register(actorService({ registry }))
  const gateway = new ActorGateway(shards.router, registry)
  const server = await serve(t, shards, { routes: actorRoutes(gateway, { reload: assert.fail }) })
  /** Sends a request, and resets the connection once it `waits`. */
  async function sendAndLeave(path: string, waits: () => boolean): Promise<void> {
    const body = '{"args":["last"]}'
    const socket = connect(server.port, '127.0.0.1').on('error', () => {})
    socket.write(`POST ${path} HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-length: ${body.length}\r\n\r\n${body}`)
    await until(waits)
    socket.resetAndDestroy()
    await until(() => server.api.connections === 0)
  }
  return { ...shards, gateway, ran, gate, sendAndLeave }
}

for (const [name, path] of [
  ['call', '/v1/actors/log/a/note'],
  ['streamed call', '/v1/actors/log/a/note/stream'],
  ['webhook', '/v1/webhooks/log/a'],
]) {
  test(`a ${name} that waits for a leader runs after a reset`, async (t) => {
    const { router, ran, sendAndLeave } = await start(t)
    const { locator } = router
    const calls = t.mock.method(router, 'call').mock
    router.locator = { slots: router.slots, locate: () => undefined }
    await sendAndLeave(path, () => router.down.size > 0)
    router.locator = locator
    await Promise.allSettled([calls.calls[0].result])
    assert.deepEqual(ran, ['last'])
  })
}

test('a call in a mailbox runs after a reset, ahead of a newer call', async (t) => {
  const { host, gateway, ran, gate, sendAndLeave } = await start(t)
  const held = gateway.call('log', 'a', 'hold')
  const calls = t.mock.method(host, 'call').mock
  await sendAndLeave('/v1/actors/log/a/note', () => calls.callCount() > 0)
  const newer = gateway.call('log', 'a', 'note', ['newer'])
  gate.resolve()
  await Promise.all([held, newer])
  assert.deepEqual(ran, ['last', 'newer'])
})
