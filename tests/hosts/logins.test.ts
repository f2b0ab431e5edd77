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

async function application(t: TestContext, settings: object = { reauthenticate: true }, stopping?: AbortSignal) {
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
  const types = [Inbox, defineActor({ name: 'news', state: () => ({}), methods: {}, reauthenticate: true })]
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
    const { sessions, actors, deliver } = await application(t, { timeout, reauthenticate: true })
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

test('the end of a connection whose caller has changed names the setting that keeps it', async (t) => {
  const warn = t.mock.method(process, 'emitWarning', () => {})
  for (const reauthenticate of [false, undefined]) {
    let user = 'ann'
    const { actors, url, deliver } = await application(t, { reauthenticate, authenticate: () => user })
    const connection = actorsOf(clientOf(t, url)).connect('inbox', 'a')
    await connection.ready
    user = 'bob'
    await actors.advance(15_000)
    await deliver('first')
    await connection.next()
    const warnings = warn.mock.calls.map((call) => call.arguments[0]).join()
    assert.equal(/another caller; set reauthenticate/.test(warnings), reauthenticate === undefined)
  }
})

for (const logout of ['before', 'during', 'after']) {
  test(`a logout ${logout} its admission leaves a user no connection, but an invented guest keeps one`, async (t) => {
    let answersLeft = { before: 1, during: 2 }[logout] ?? Infinity
    const authenticate = (): string => (answersLeft-- > 0 ? 'ann' : crypto.randomUUID())
    const { actors, url, deliver } = await application(t, { authenticate })
    const remote = actorsOf(clientOf(t, url))
    assert.equal(await remote.call('inbox', 'a', 'who', []), 'ann')
    const connection = remote.connect('inbox', 'a')
    await connection.ready
    answersLeft = 0
    const online: string[] = []
    for (const mail of ['first', 'second']) {
      await actors.advance(15_000)
      await deliver(mail)
      await connection.next()
      online.push(String(await actors.call('inbox', 'a', 'online', [])))
    }
    assert.match(online[0], /^[\da-f-]{36}$/)
    assert.equal(online[1], online[0])
  })
}

test('a connection does not keep an invented caller once authenticate gives a steady one', async (t) => {
  let isLoggedIn = true
  const authenticate = (): string => (isLoggedIn ? `ann#${crypto.randomUUID()}` : 'anonymous')
  const { actors, url, deliver } = await application(t, { authenticate })
  const connection = actorsOf(clientOf(t, url)).connect('inbox', 'a')
  await connection.ready
  isLoggedIn = false
  await actors.advance(15_000)
  await deliver('mail')
  await connection.next()
  assert.equal(String(await actors.call('inbox', 'a', 'online', [])), 'anonymous')
})

test('a guest who takes over the connection of a user does not keep it', async (t) => {
  let user: string | undefined = 'ann'
  const { actors, server, url, deliver } = await application(t, { authenticate: () => user ?? crypto.randomUUID() })
  const connection = actorsOf(clientOf(t, url, { transport: 'http' })).connect('inbox', 'a')
  await connection.ready
  user = undefined
  server.prependListener('request', ({ headers }) => (headers.cookie = 'none'))
  server.closeAllConnections()
  for (const ms of [0, 15_000]) {
    await actors.advance(ms)
    await deliver('mail')
    await connection.next()
  }
  assert.match(String(await actors.call('inbox', 'a', 'online', [])), /^[\da-f-]{36}$/)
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
  for (const [mail, expected] of Object.entries({ first: 'first', private: 'no guests' })) {
    await passMinute(socket)
    await actors.advance(15_000)
    await deliver(mail)
    await eventually(() => received.includes(expected))
    sessions.delete('s1')
  }
  sessions.set('s1', 'banned')
  await Promise.all([once(socket, 'close'), passMinute(socket)])
  assert.doesNotMatch(received, /private/)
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

test('an outage of authenticate is not reported as the end of a ticket', async (t) => {
  const warn = t.mock.method(process, 'emitWarning', () => {})
  const { sessions, actors, deliver } = await application(t, {})
  const stream = actors.subscribe('inbox', 'a', { credentials: 's1' })
  await stream.ready
  sessions.set('s1', 'outage')
  await actors.advance(15_000)
  await deliver('first')
  assert.equal((await stream.next()).value?.name, 'first')
  assert.doesNotMatch(warn.mock.calls.map((call) => call.arguments[0]).join(), /reauthenticate/)
})

for (const reauthenticate of [undefined, false]) {
  test(`with reauthenticate ${reauthenticate}, an HTTP subscription outlasts its ticket, also beside a cookie`, async (t) => {
    const warn = t.mock.method(process, 'emitWarning', () => {})
    const { sessions, actors, server, url, deliver, passMinute } = await application(t, { reauthenticate })
    server.prependListener('request', ({ headers }) => (headers.cookie = 'theme=dark'))
    const client = clientOf(t, url, { transport: 'http', attemptTimeout: 120_000 })
    const stream = actorsOf(client).subscribe('inbox', 'a', { credentials: 's1' })
    await stream.ready
    sessions.delete('s1')
    await actors.advance(15_000)
    await passMinute()
    await deliver('first')
    assert.equal((await stream.next()).value?.name, 'first')
    const warnings = warn.mock.calls.map((call) => call.arguments[0]).join('\n')
    for (const warning of [/its caller; set reauthenticate/, /middleware again; set reauthenticate/]) {
      assert.equal(warning.test(warnings), reauthenticate === undefined)
    }
  })

  test(`with reauthenticate ${reauthenticate}, streams that share a request outlast their tickets`, async (t) => {
    const { sessions, actors, server, url, deliver, passMinute } = await application(t, { reauthenticate }, t.signal)
    const paths: unknown[] = []
    server.prependListener('request', (incoming) => {
      incoming.headers.cookie = 'server'
      if (incoming.url !== '/v1/cluster') paths.push(incoming.url)
    })
    const remote = actorsOf(clientOf(t, url, { transport: 'http', attemptTimeout: 120_000 }))
    const streams = [{ credentials: 's1' }, { credentials: 's3' }, {}].map((login) =>
      remote.subscribe('inbox', 'a', login),
    )
    await Promise.all(streams.map(({ ready }) => ready))
    for (const ticket of ['s1', 's3']) sessions.delete(ticket)
    await actors.advance(15_000)
    await passMinute()
    await deliver('first')
    for (const stream of streams) assert.equal((await stream.next()).value?.name, 'first')
    assert.deepEqual(paths, ['/v1/streams'])
  })
}

test('empty credentials are no ticket, and a ticket exempts no type with reauthenticate from the middleware', async (t) => {
  const warn = t.mock.method(process, 'emitWarning', () => {})
  const { url, passMinute } = await application(t, {}, t.signal)
  const path = '/v1/actors/inbox/a/events'
  const headers = { cookie: 's1', 'orbit-credentials': 's1' }
  const body = JSON.stringify({
    requests: [
      ['GET', path, headers],
      ['GET', '/v1/actors/news/a/events', {}],
    ],
  })
  const replies = [
    await fetch(url + path, { headers: { ...headers, 'orbit-credentials': '' } }),
    await fetch(`${url}/v1/streams`, { method: 'POST', headers, body }),
  ]
  await passMinute()
  assert.match(String(warn.mock.calls[0]?.arguments[0]), /shares its HTTP request.*reauthenticate/)
  for (const reply of replies) assert.match(await reply.text(), /http.unavailable/)
})

test('credentials that authenticate ignores do not keep a stream open after a logout', async (t) => {
  let isSignedIn = true
  const { actors } = await application(t, { authenticate: () => isSignedIn || assert.fail('signed out') })
  const stream = actors.subscribe('inbox', 'a', { credentials: 'anything' })
  await stream.ready
  const refused = assert.rejects(stream.next(), { code: 'actors.unauthenticated' })
  isSignedIn = false
  for (let seconds = 0; seconds < 15; seconds++) await actors.advance(1000)
  await refused
})

test('a request that offers another protocol reaches the application with its body', async (t) => {
  const { url } = await application(t)
  const headers = { connection: 'Upgrade', upgrade: 'h2c' }
  for (const [method, body] of Object.entries({ GET: '', PUT: 'small', POST: 'x'.repeat(300_000) })) {
    const [response] = await once(request(`${url}/echo`, { method, headers }).end(body), 'response')
    assert.equal(await text(response), `${method} ${body}`)
  }
})

for (const [name, kind, spent, warning] of [
  ['refused', 'connect', () => assert.fail('spent'), /refused an open stream; set reauthenticate/],
  ['unwelcome', 'connect', () => 'guest', /another caller; set reauthenticate/],
  ['changed', 'subscribe', () => 'anonymous', /another caller; set reauthenticate/],
  ['invented', 'connect', () => crypto.randomUUID(), /second answer; set reauthenticate/],
] as const) {
  test(`a spent one-time login names the setting that authenticates once: ${name}`, async (t) => {
    const warn = t.mock.method(process, 'emitWarning', () => {})
    for (const reauthenticate of [false, undefined]) {
      let calls = 0
      const authenticate = ({ credentials }: { credentials?: string }) => credentials ?? (calls++ ? spent() : 'ann')
      const { actors, deliver } = await application(t, { name, reauthenticate, authenticate })
      const stream = actors[kind](name, 'a')
      await stream.ready
      const next = stream.next().then(({ value }) => value?.name, String)
      await actors.advance(15_000)
      await deliver('mail')
      const received = await next
      if (reauthenticate === false) assert.deepEqual([received, calls, warn.mock.callCount()], ['mail', 1, 0])
      else assert.match(warn.mock.calls.map((call) => call.arguments[0]).join(), warning)
    }
  })
}

test('with reauthenticate false, a guest keeps a connection that it resumes under a new id', async (t) => {
  const settings = { reauthenticate: false, authenticate: () => crypto.randomUUID() }
  const { actors, server, url, deliver } = await application(t, settings)
  const connection = actorsOf(clientOf(t, url, { transport: 'http' })).connect('inbox', 'a')
  await connection.ready
  const before = await actors.call('inbox', 'a', 'online', [])
  server.prependListener('request', ({ headers }) => (headers.cookie = 'none'))
  server.closeAllConnections()
  for (const ms of [0, 15_000]) {
    await actors.advance(ms)
    await deliver('mail')
    await connection.next()
  }
  assert.deepEqual(await actors.call('inbox', 'a', 'online', []), before)
})
