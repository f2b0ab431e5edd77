/** A handler follows the application's login: the headers that its middleware sets, and the end of a session. Time is simulated. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { request } from 'node:http'
import { text } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import { mountActors } from '@orbitkv/http/actors'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { ByteWriter, frameTypes, subprotocol, writeFrame } from '@orbitkv/wire'
import { defineActor } from 'orbitkv/actors'
import { testActors } from 'orbitkv/actors/testing'
import { actorsOf } from 'orbitkv/client'
import { WebSocket } from 'ws'
import { eventually } from '../support/wait.ts'
import { clientOf, listen } from './application.ts'

async function application(t: TestContext, settings: object = {}, stopping?: AbortSignal) {
  const sessions = new Map(Object.entries({ s1: 'ann', s3: 'li', server: 'server' }))
  const Inbox = defineActor({
    name: 'inbox',
    state: () => ({}),
    authenticate({ credentials, request }) {
      const user = credentials ? sessions.get(credentials) : (request?.headers.get('x-user') ?? 'guest')
      if (user === 'outage') throw new Error('fetch failed')
      if (user === 'slow') return new Promise<string>(() => sessions.set('s1', 'ann'))
      return user ?? assert.fail('signed out')
    },
    onConnect: (ctx) => assert.notEqual(ctx.caller, 'guest', 'no guests'),
    methods: {
      who: (ctx) => ctx.caller,
      online: (ctx) => ctx.connections().map(({ caller }) => caller),
      deliver: (ctx, mail: string) => ctx.emit(mail),
    },
    ...settings,
  })
  const types = [Inbox, defineActor({ name: 'news', state: () => ({}), methods: {} })]
  const actors = await testActors({ actors: types })
  const clock = new SimulatedClock()
  const handlers = [0, 1].map(() =>
    mountActors(actors as never, { types }, { clock, onError: assert.ifError, stopping }),
  )
  const { server, url } = await listen(t, async (incoming, response) => {
    if (incoming.url === '/echo') return response.end(`${incoming.method} ${await text(incoming)}`)
    const user = sessions.get(incoming.headers.cookie ?? '')
    if (user === 'banned') return response.writeHead(401).end()
    incoming.headers['x-user'] = user
    if (user === 'li') incoming.headers['x-address'] = '北京\n中国'
    return handlers[0].node(incoming, response)
  })
  for (const { upgrade } of handlers) server.on('upgrade', upgrade)
  t.after(() => {
    handlers[0].close()
    return actors.close()
  })
  const deliver = (mail: string) => actors.get(Inbox, 'a', { credentials: 'server' }).deliver(mail)
  /** It passes a second at a time, so that a socket can answer its pings. */
  async function passMinute(socket?: WebSocket): Promise<void> {
    for (let seconds = 0; seconds < 60; seconds++) {
      socket?.pong()
      await clock.advanceAwaiting(1000)
    }
  }
  return { sessions, actors, server, url, deliver, passMinute }
}

test('authenticate sees a header as the middleware has left it', async (t) => {
  const { url } = await application(t)
  for (const [cookie, result] of Object.entries({ s1: 'ann', s3: 'li', none: 'guest' })) {
    const headers = { cookie, 'x-user': 'bob' }
    const reply = await fetch(`${url}/v1/actors/inbox/a/who`, { method: 'POST', headers, body: '{}' })
    assert.deepEqual(await reply.json(), { result })
  }
})

for (const place of ['embedded', 'client']) {
  for (const kind of ['subscribe', 'connect'] as const) {
    test(`${kind} outlasts new credentials and an outage, and ends within 15 s of a logout: ${place}`, async (t) => {
      const { sessions, actors, url, deliver } = await application(t)
      let session = 's1'
      const stream = (place === 'client' ? actorsOf(clientOf(t, url)) : actors)[kind]('inbox', 'a', {
        credentials: () => session,
      })
      await stream.ready
      const first = stream.next()
      sessions.set('s1', 'outage')
      await actors.advance(15_000)
      await deliver('first')
      session = 's2'
      sessions.set('s2', 'ann').delete('s1')
      await actors.advance(3000)
      assert.equal((await first).value?.name, 'first')
      const refused = assert.rejects(stream.next(), { code: 'actors.unauthenticated' })
      sessions.delete('s2')
      await actors.advance(15_000)
      await deliver('private')
      await refused
    })
  }
}

for (const [what, timeout] of Object.entries({ authenticate: 1000, 'its request': 30_000 })) {
  test(`a subscription outlasts a timeout of ${what}`, async (t) => {
    const { sessions, actors, deliver } = await application(t, { timeout })
    const stream = actors.subscribe('inbox', 'a', { credentials: 's1' })
    await stream.ready
    const first = stream.next().then(({ value }) => value?.name, String)
    sessions.set('s1', 'slow')
    await actors.advance(15_000)
    await deliver('first')
    await eventually(() => sessions.get('s1') === 'ann')
    // A longer advance skips ahead without running timeouts.
    for (let ms = 0; ms < timeout + 5000; ms += 5000) await actors.advance(5000)
    assert.equal(await first, 'first')
  })
}

test('a connection whose user has logged out is opened anew as the caller that it has become', async (t) => {
  const { sessions, actors, url, deliver } = await application(t)
  const connection = actorsOf(clientOf(t, url)).connect('inbox', 'a', { credentials: 's1' })
  const online = async () => String(await actors.call('inbox', 'a', 'online', [], { credentials: 'server' }))
  await connection.ready
  await actors.advance(15_000)
  await deliver('first')
  await connection.next()
  assert.equal(await online(), 'ann')
  sessions.set('s1', 'anonymous')
  await actors.advance(15_000)
  await deliver('second')
  assert.deepEqual([(await connection.next()).value?.name, await online()], ['second', 'anonymous'])
})

test('a WebSocket passes the middleware again each minute, and takes its new headers or its refusal', async (t) => {
  const { sessions, actors, url, deliver, passMinute } = await application(t)
  const socket = new WebSocket(`${url}/v1/connect`, subprotocol, { headers: { cookie: 's1', 'x-user': 'bob' } })
  let received = ''
  await once(
    socket.on('message', (message) => (received += message)),
    'open',
  )
  const frame = new ByteWriter()
  writeFrame(frame, frameTypes.request, 1, ['GET', '/v1/actors/inbox/a/events', {}], '')
  socket.send(frame.written())
  await once(socket, 'message')
  for (const [mail, expected] of Object.entries({ first: 'first', private: 'the reason is not public' })) {
    await passMinute(socket)
    await actors.advance(15_000)
    await deliver(mail)
    await eventually(() => received.includes(expected))
    sessions.delete('s1')
  }
  sessions.set('s1', 'banned')
  await Promise.all([once(socket, 'close'), passMinute(socket)])
  assert.doesNotMatch(received, /private|no guests/)
})

test('an HTTP subscription with a cookie ends after a minute, with an error that its client retries', async (t) => {
  const { url, passMinute } = await application(t)
  const reply = await fetch(`${url}/v1/actors/inbox/a/events`, { headers: { cookie: 's1' } })
  await passMinute()
  assert.match(await reply.text(), /http.unavailable/)
})

test('an HTTP connection that nobody reads is renewed after that minute, and misses no event', async (t) => {
  const { actors, server, url, deliver, passMinute } = await application(t)
  server.prependListener('request', ({ headers }) => (headers.cookie = 's1'))
  const statuses: string[] = []
  const connection = actorsOf(clientOf(t, url, { transport: 'http', attemptTimeout: 120_000 })).connect('inbox', 'a', {
    onStatus: (status) => statuses.push(status),
  })
  await connection.ready
  await deliver('first')
  await Promise.all([once(server, 'request'), passMinute()])
  await deliver('second')
  for (const name of ['first', 'second']) assert.equal((await connection.next()).value?.name, name)
  await actors.advance(5000)
  assert.deepEqual(await actors.call('inbox', 'a', 'online', [], { credentials: 'server' }), ['ann'])
  assert.deepEqual(statuses, ['connected'])
})

test('a request that offers another protocol reaches the application with its body', async (t) => {
  const { url } = await application(t)
  const headers = { connection: 'Upgrade', upgrade: 'h2c' }
  for (const [method, body] of Object.entries({ GET: '', PUT: 'small', POST: 'x'.repeat(300_000) })) {
    const [response] = await once(request(`${url}/echo`, { method, headers }).end(body), 'response')
    assert.equal(await text(response), `${method} ${body}`)
  }
})
