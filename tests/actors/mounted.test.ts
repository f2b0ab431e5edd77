/** Embedded actors behind `actorHandler`, reached by a client that is made synchronously. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { createRequire } from 'node:module'
import type { AddressInfo, Socket } from 'node:net'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { defineActor, openActors } from 'orbitkv/actors'
import { actorHandler } from 'orbitkv/actors/http'
import { actorsOf, type ConnectOptions, createClient } from 'orbitkv/client'
import { useActor } from 'orbitkv/react'
import { createElement } from 'react'
import { eventually } from '../support/wait.ts'
import { Counter, outcomeOf, take } from './harness.ts'

async function mount(t: TestContext, options: ConnectOptions = {}) {
  const gates = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
  const seen = { upgrades: 0, starts: 0, streamed: 0, isUp: true }
  const Desk = defineActor({
    name: 'desk',
    state: () => ({ hooks: [] as string[] }),
    reentrant: ['answer'],
    webhooks: 'public',
    authenticate({ credentials = 'nobody', user = 'no user' }) {
      if (credentials === 'unlucky') throw new TypeError('fetch failed')
      return `${credentials}, ${user}`
    },
    authorize: ({ caller }) => caller !== undefined,
    async onRequest(ctx, request) {
      ctx.state.hooks.push(`${request.method} ${new URL(request.url).pathname} ${await request.text()}`)
      if (request.headers.get('authorization') !== 'signed') throw new Error('unsigned')
      return Response.json(ctx.state.hooks, { status: 202, headers: { 'x-actor': ctx.id } })
    },
    methods: {
      who: (ctx) => ctx.caller,
      slow: () => sleep(40, seen.starts++),
      async answer(ctx) {
        seen.starts++
        for (const { promise } of gates) {
          ctx.stream(seen.streamed++)
          await ctx.wait(promise)
        }
        ctx.emit('done')
      },
    },
  })
  const embedded = await openActors('memory', { actors: [Desk, Counter], store: { backend: 'memory' } })
  const handler = actorHandler(embedded, { types: [Desk], allowedOrigins: ['https://app.example'] })
  const sockets = new Set<Socket>()
  const server = createServer(handler.node).on('upgrade', handler.upgrade)
  server.on('upgrade', () => seen.upgrades++)
  server.on('connection', (socket) => (seen.isUp ? sockets.add(socket) : socket.destroy()))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/api/orbit`
  const client = createClient(url, { timeout: 120_000, ...options })
  const cut = (): void => {
    seen.isUp = false
    for (const socket of sockets) socket.destroy()
  }
  t.after(async () => {
    for (const { resolve } of gates) resolve()
    await client.close()
    handler.close()
    cut()
    server.close()
    await embedded.close()
  })
  return { Desk, embedded, handler, url, client, gates, seen, cut }
}

for (const transport of ['websocket', 'http'] as const) {
  test(`over ${transport}, a page and a caller with a renewed login get all output after a lost connection`, async (t) => {
    const { Desk, client, gates, seen, cut } = await mount(t, { transport })
    let token = 0
    const actors = actorsOf(client, { credentials: async () => `token ${token}` })
    assert.equal(await actors.get(Desk, 'a').who(), 'token 0, no user')
    const [followed, received]: unknown[][] = [[], []]
    const done = take(actors.connect(Desk, 'a', { onOutput: (word) => followed.push(word) }), 1)
    const answer = actors
      .get(Desk, 'a', { onOutput: (word, { index }) => received.splice(index, Infinity, word) })
      .answer()
    await eventually(async () => followed.length === 1 && received.length === 1)
    cut()
    token++
    gates[0].resolve()
    await eventually(async () => seen.streamed === 2)
    seen.isUp = true
    await eventually(async () => received.length === 2)
    gates[1].resolve()
    await Promise.all([done, answer])
    assert.deepEqual(
      [followed, received, seen.starts, seen.upgrades > 0],
      [[0, 1], [0, 1], 1, transport === 'websocket'],
    )
  })
}

test('a handler offers only calls to the listed types, from the allowed origins', async (t) => {
  const { embedded, handler, url, client } = await mount(t)
  const options = { types: [], allowedOrigins: 'https://app.example' as never }
  assert.throws(() => actorHandler(embedded, options), { message: 'allowedOrigins must be an array' })
  const actors = actorsOf(client)
  const refused = [
    actors.call('counter', 'a', 'add', [1]),
    actors.inspect('desk', 'a'),
    actors.delete('desk', 'a'),
    client.get('k'),
  ]
  assert.deepEqual(await Promise.all(refused.map(outcomeOf)), [
    'actors.unknown_type',
    ...Array(3).fill('http.no_such_route'),
  ])
  const post = (origin: string, body = '{}') =>
    handler.fetch(new Request(`${url}/v1/actors/desk/a/who`, { method: 'POST', headers: { origin }, body }))
  const replies = [
    await post('https://other.example'),
    await post('https://app.example'),
    await post('https://app.example', ' '.repeat(9e6)),
  ]
  assert.deepEqual(
    replies.map(({ status }) => status),
    [403, 200, 413],
  )
  assert.equal(replies[1].headers.get('access-control-allow-origin'), 'https://app.example')
})

test('onRequest answers a webhook, and commits only if it returns', async (t) => {
  const { url, client } = await mount(t)
  const forged = { method: 'POST', url, headers: [['authorization', 'signed']], body: [] }
  await assert.rejects(actorsOf(client).call('desk', 'a', 'onRequest()', [forged]), { code: 'actors.unknown_method' })
  const send = (authorization: string) =>
    fetch(`${url}/v1/webhooks/desk/a/paid?at=1`, { method: 'POST', headers: { authorization }, body: 'é=1' })
  assert.equal((await send('forged')).status, 422)
  const response = await send('signed')
  const hooks = ['POST /api/orbit/v1/webhooks/desk/a/paid é=1']
  assert.deepEqual([response.status, response.headers.get('x-actor'), await response.json()], [202, 'a', hooks])
  const slashed = await fetch(`${url}/v1/webhooks/desk/b/`, { headers: { authorization: 'signed' } })
  assert.deepEqual(await slashed.json(), ['GET /api/orbit/v1/webhooks/desk/b/ '])
})

test('a user who cannot be authenticated keeps trying, and delays no other user of the client', async (t) => {
  const { Desk, client } = await mount(t, { reconnect: 'always' })
  const unlucky = actorsOf(client, { credentials: 'unlucky' }).connect(Desk, 'a')
  const silent = actorsOf(client, { credentials: () => Promise.reject(new Error('no session')) }).connect(Desk, 'a')
  assert.equal(await actorsOf(client, { credentials: 'ann' }).get(Desk, 'a').who(), 'ann, no user')
  assert.deepEqual([unlucky.status, silent.status], ['connecting', 'connecting'])
})

test('a burst that takes longer than the timeout completes while its queue advances', async (t) => {
  const { Desk, client } = await mount(t, { timeout: 4000 })
  const desk = actorsOf(client).get(Desk, 'a')
  await actorsOf(client).get(Desk, 'a', { timeout: 120_000 }).who()
  const numbers = Array.from({ length: 110 }, (_, index) => index)
  assert.deepEqual(await Promise.all(numbers.map(() => desk.slow())), numbers)
})

test('server rendering makes a client and renders a hook without any request', async () => {
  const { renderToString } = createRequire(import.meta.url)('react-dom/server')
  const actors = actorsOf(createClient('/orbit'))
  const Status = ({ enabled }: { enabled: boolean }) => useActor(actors, 'desk', 'a', { enabled }).status
  assert.deepEqual(
    [true, false].map((enabled) => renderToString(createElement(Status, { enabled }))),
    ['connecting', 'closed'],
  )
  assert.equal(Status({ enabled: true }), 'connecting', 'as when Next.js renders with another copy of React')
  await assert.rejects(actors.call('desk', 'a', 'who'), { message: /absolute outside a web page/ })
})
