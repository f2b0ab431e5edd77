/** An application's login guards every way to an actor: each transport, a type's own path, and webhooks. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { defineActor } from 'orbitkv/actors'
import { actorHandler, mountActors } from 'orbitkv/actors/http'
import { actorsOf } from 'orbitkv/client'
import { clientOf, listen } from './application.ts'

const state = () => ({})
const Admin = defineActor({ name: 'admin', state, methods: { read: () => 'secret' } })
const Lobby = defineActor({
  name: 'lobby',
  state,
  authenticate: ({ credentials }) => (credentials === 'nobody' ? undefined : crypto.randomUUID()),
  methods: { who: (ctx) => ctx.caller, fail: () => assert.fail('the password is wrong') },
})
const Report = defineActor({
  name: 'report',
  state,
  webhooks: 'authenticated',
  authenticate: ({ request }) => request?.headers.get('cookie') === 'ann' && 'ann',
  onRequest: (ctx) => new Response(String(ctx.caller)),
  methods: {},
})
const Inbox = defineActor({
  name: 'inbox',
  state,
  authenticate: ({ cookies }) => cookies?.session,
  authorize: ({ id, caller }) => id === caller,
  methods: { who: (ctx) => ctx.caller, deliver: (ctx) => ctx.emit('mail') },
})

/** Each request and handshake gets the jar's present cookie, as in a browser. */
async function application(t: TestContext, jar: { cookie?: string } = {}): Promise<string> {
  const types = [Admin, Lobby, Report, Inbox]
  const actors = await mountActors(t.name, { actors: types, store: { backend: 'memory' } })
  t.after(() => actors.close())
  const handler = actorHandler(actors, { types })
  const { server, url } = await listen(t, (request, response) =>
    request.url?.startsWith('/orbit/v1/actors/admin/')
      ? response.writeHead(403).end()
      : handler.node(request, response),
  )
  server.on('upgrade', handler.upgrade)
  for (const event of ['request', 'upgrade'])
    server.prependListener(event, ({ headers }) => Object.assign(headers, { ...jar, ...headers }))
  return `${url}/orbit`
}

for (const transport of ['http', 'websocket'] as const) {
  test(`a visitor passes the middleware of each type and its authenticate, over ${transport}`, async (t) => {
    const remote = actorsOf(clientOf(t, await application(t), { transport }))
    await assert.rejects(remote.call('admin', 'a', 'read'))
    await assert.rejects(remote.subscribe('admin', 'a').ready)
    await assert.rejects(remote.call('lobby', 'a', 'who', [], { credentials: 'nobody' }), {
      code: 'actors.unauthenticated',
    })
    await assert.rejects(remote.call('lobby', 'a', 'fail'), ({ message }) => !message.includes('password'))
  })

  test(`a page stops following and calling as a user whose cookie is gone, over ${transport}`, async (t) => {
    const jar = { cookie: 'session=ann' }
    const page = actorsOf(clientOf(t, await application(t, jar), { transport }))
    const mails = page.subscribe(Inbox, 'ann')
    await mails.ready
    await page.get(Inbox, 'ann').deliver()
    await mails.next()
    jar.cookie = 'session=bob'
    await assert.rejects(mails.next(), { code: 'actors.forbidden' })
    assert.equal(await page.get(Inbox, 'bob').who(), 'bob')
  })
}

test('the reply of a call through a connection has the position of the last event', async (t) => {
  const connection = actorsOf(clientOf(t, await application(t, { cookie: 'session=ann' }))).connect(Inbox, 'ann')
  const positions: string[] = []
  await connection.ready
  await connection.actor.deliver()
  await connection.positioned!((position) => positions.push(position)).who()
  assert.deepEqual(positions, [(await connection.next()).value.id])
})

test('two guests without cookies are two callers', async (t) => {
  const url = await application(t)
  const guests = [0, 1].map(() => actorsOf(clientOf(t, url, { transport: 'http' })))
  assert.equal(new Set(await Promise.all(guests.map((guest) => guest.call('lobby', 'a', 'who')))).size, 2)
})

test('an authenticated webhook needs the login', async (t) => {
  const url = `${await application(t)}/v1/webhooks/report/a`
  assert.equal((await fetch(url)).ok, false)
  assert.equal(await (await fetch(url, { headers: { cookie: 'ann' } })).text(), 'ann')
})
