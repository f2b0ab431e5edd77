/** No visitor of an application gets another's access: by an asynchronous context, a WebSocket or a cookie. */

import assert from 'node:assert/strict'
import { AsyncLocalStorage } from 'node:async_hooks'
import { once } from 'node:events'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { ByteReader, ByteWriter, frameTypes, readFrame, subprotocol, writeFrame } from '@orbitkv/wire'
import { defineActor, openActors } from 'orbitkv/actors'
import { actorHandler, mountActors } from 'orbitkv/actors/http'
import { WebSocket } from 'ws'
import { eventually } from '../support/wait.ts'
import { listen } from './application.ts'

const store = { backend: 'memory' } as const

for (const host of [openActors, mountActors]) {
  test(`with ${host.name}, actor code never sees the context of another request`, async (t) => {
    const visitor = new AsyncLocalStorage<string>()
    const seen: Record<string, Set<string>> = {}
    function note(place: string, user = 'nobody'): true {
      const found = visitor.getStore()
      seen[place] = (seen[place] ?? new Set()).add(found === user ? 'own' : (found ?? 'none'))
      return true
    }
    const Report = defineActor({
      name: 'report',
      state: () => ({}),
      authenticate: ({ credentials }) => note('authenticate', credentials) && credentials,
      authorize: ({ caller }) => note('authorize', String(caller)),
      onError: () => void note('onError'),
      onDeactivate: () => void note('onDeactivate'),
      onDisconnect: () => void note('onDisconnect'),
      methods: {
        async begin(ctx, user: string): Promise<void> {
          await sleep(1)
          note('call', user)
          ctx.start(user, { method: 'build' })
          ctx.remind('note', { after: 1, args: ['reminder'] })
          ctx.send(Other, 'a').note('message')
          ctx.emit('begun')
          for (const { id } of ctx.connections()) ctx.disconnect(id)
          await ctx.call(Other, 'a').note('nested', user)
        },
        async build(ctx) {
          await ctx.step('first', () => note('step'))
          await ctx.sleep(5)
          await ctx.step('second', () => note('later'))
        },
        note: (_, place: string) => note(place),
        fail: () => assert.fail(),
      },
    })
    const Other = defineActor({
      name: 'other',
      state: () => ({}),
      methods: { note: (_, place: string, user?: string) => note(place, user) },
    })
    const actors = await visitor.run('opener', async () => host('contexts', { actors: [Report, Other], store }))
    t.after(() => actors.close())
    const reportOf = (credentials: string) => actors.get(Report, 'a', { credentials })
    for (const credentials of ['reader', 'second reader']) {
      const connection = visitor.run(credentials, () => actors.connect(Report, 'a', { credentials }))
      await connection.ready
      connection.next().catch(() => {})
    }
    await Promise.all(['ann', 'bob', 'cy'].map((user) => visitor.run(user, () => reportOf(user).begin(user))))
    await assert.rejects(visitor.run('dee', () => reportOf('dee').fail()))
    await eventually(() => seen.later && seen.reminder && seen.message && seen.onDisconnect)
    await visitor.run('closer', () => actors.close())
    assert.equal(Object.keys(seen).length, 11)
    for (const [place, contexts] of Object.entries(seen)) {
      const isOwn = host === openActors && ['call', 'nested', 'authenticate', 'authorize'].includes(place)
      assert.deepEqual([...contexts], [isOwn ? 'own' : 'none'], place)
    }
  })
}

test('a login that authenticate finds in its context is not remembered for another, and calls keep their order', async (t) => {
  const visitor = new AsyncLocalStorage<string>()
  const checked: unknown[] = []
  const Door = defineActor({
    name: 'door',
    state: () => ({ calls: 0 }),
    async authenticate() {
      if (checked.push(visitor.getStore()) === 1) await sleep(5)
      return visitor.getStore() ?? assert.fail()
    },
    methods: { who: (ctx) => `${++ctx.state.calls} ${ctx.caller}` },
  })
  const actors = await openActors('logins', { actors: [Door], store })
  t.after(() => actors.close())
  const who = () => actors.get(Door, 'a').who()
  const callers = await Promise.all(['ann', 'ann', 'bob'].map((user) => visitor.run(user, who)))
  assert.deepEqual(callers, ['1 ann', '2 ann', '3 bob'])
  assert.deepEqual(checked, ['ann', 'bob'])
  await assert.rejects(who(), { code: 'actors.unauthenticated' })
})

type Headers = Record<string, string>

/** Each resolves to the result of `who`, or to the status of a refusal. `own` are the headers that a script can set. */
const transports = {
  async http(url: string, type: string, headers: Headers): Promise<unknown> {
    const reply = await fetch(`${url}/v1/actors/${type}/a/who`, { method: 'POST', headers, body: '{}' })
    return reply.ok ? Object(await reply.json()).result : reply.status
  },
  async websocket(url: string, type: string, headers: Headers, own: Headers = {}): Promise<unknown> {
    const socket = new WebSocket(`${url}/v1/connect`, subprotocol, { headers })
    const refusal = await once(socket, 'open').then(
      () => undefined,
      ({ message }) => Number(message.slice(-3)),
    )
    if (refusal !== undefined) return refusal
    const frame = new ByteWriter()
    writeFrame(frame, frameTypes.request, 1, ['POST', `/v1/actors/${type}/a/who`, own], '{}')
    socket.send(frame.written())
    const [message] = await once(socket, 'message')
    socket.terminate()
    const { result, error } = JSON.parse(Buffer.from(readFrame(new ByteReader(message)).body).toString())
    return error?.status ?? result
  },
}

const Payroll = defineActor({ name: 'payroll', state: () => ({}), methods: { who: () => 'payroll' } })

test('a WebSocket does not open on a path that a login leaves open', async (t) => {
  const actors = await openActors('exempt', { actors: [Payroll], store })
  t.after(() => actors.close())
  const handler = actorHandler(actors, { types: [Payroll] })
  const { server, url } = await listen(t, handler.node)
  server.on('upgrade', handler.upgrade)
  for (const path of ['/v1/webhooks/shop/a', '/v1/actors/shop', '/v1/cluster?', '/health?']) {
    assert.equal(await transports.websocket(url + path, 'payroll', {}), 404, path)
  }
})

for (const host of [openActors, mountActors]) {
  test(`with ${host.name}, a listener that calls upgrade itself bypasses no login`, async (t) => {
    const actors = await host('chosen', { actors: [Payroll], store })
    t.after(() => actors.close())
    const handler = actorHandler(actors, { types: [Payroll] })
    const other = actorHandler(actors, { types: [] })
    const { server, url } = await listen(t, (request, response) => {
      const status = Number(request.url!.split('/')[1])
      return status ? response.writeHead(status).end() : other.node(request, response)
    })
    server.on('upgrade', (...args) => void sleep(1).then(() => handler.upgrade(...args)))
    const unrouted = host === openActors ? 'payroll' : 404
    for (const [path, result] of Object.entries({ 200: unrouted, 404: unrouted, 302: 404, 401: 401, other: 404 })) {
      assert.equal(await transports.websocket(`${url}/${path}`, 'payroll', {}), result, path)
    }
    assert.notEqual(await transports.websocket(`${url}/404`, 'payroll', { origin: 'http://127.0.0.1:1' }), 'payroll')
  })
}

for (const [transport, call] of Object.entries(transports)) {
  test(`over ${transport}, a handler answers only on its own path and behind its login`, async (t) => {
    const types = ['shop', 'payroll'].map((name) =>
      defineActor({ name, state: () => ({}), methods: { who: () => name } }),
    )
    const actors = await openActors('paths', { actors: types, store })
    t.after(() => actors.close())
    const partner = 'https://partner.example'
    const [shop, staff] = types.map((type) => actorHandler(actors, { types: [type], allowedOrigins: [partner] }))
    const { server, url } = await listen(t, async (request, response) => {
      await sleep(1)
      if (request.url!.startsWith('/shop/')) return shop.node(request, response)
      if (!request.url!.startsWith('/staff/')) return response.writeHead(404).end()
      return request.headers.cookie === 'user=staff' ? staff.node(request, response) : response.writeHead(401).end()
    })
    const login = { cookie: 'user=staff' }
    for (const handler of [staff, shop]) {
      server.on('upgrade', handler.upgrade)
      assert.equal(await call(`${url}/shop`, 'payroll', {}), 404)
      assert.equal(await call(`${url}/elsewhere`, 'payroll', login), 404)
      assert.equal(await call(`${url}/staff`, 'payroll', {}), 401)
      assert.equal(await call(`${url}/staff`, 'payroll', login), 'payroll')
    }
    assert.equal(await call(`${url}/shop`, 'shop', {}), 'shop')
    assert.equal(await transports.websocket(`${url}/staff`, 'payroll', { ...login, origin: partner }), 401)
  })

  test(`over ${transport}, authenticate sees the cookies of its own pages only`, async (t) => {
    let checks = 0
    const Door = defineActor({
      name: 'door',
      state: () => ({}),
      authenticate({ cookies, request }) {
        checks++
        return `${cookies?.session} ${request?.headers.get('x-tenant')}`
      },
      methods: { who: (ctx) => ctx.caller },
    })
    const Echo = defineActor({
      name: 'echo',
      state: () => ({}),
      authenticate: (given) => ({ ...given }) as object,
      methods: { who: (ctx) => ctx.caller },
    })
    const actors = await openActors('cookies', { actors: [Door, Echo], store })
    t.after(() => actors.close())
    const handler = actorHandler(actors, { types: [Door, Echo], allowedOrigins: ['https://partner.example'] })
    const { server, url } = await listen(t, handler.node)
    server.on('upgrade', handler.upgrade)
    const ann = { origin: url, cookie: 'bad=%; flag; session="ann%20a="; session=old', 'x-tenant': 'north' }
    const repeats = Array.from({ length: 8 }, (_, key) => call(url, 'door', { ...ann, 'idempotency-key': `k${key}` }))
    assert.deepEqual(new Set(await Promise.all(repeats)), new Set(['ann a= north']))
    assert.equal(checks, repeats.length)
    assert.equal(await call(url, 'door', { ...ann, cookie: 'session=bob' }), 'bob north')
    assert.equal(await call(url, 'door', {}, ann), 'undefined null')
    assert.equal(await call(url, 'door', { ...ann, origin: 'https://partner.example' }, ann), 'undefined undefined')
    for (const origin of ['https://other.example', 'null', 'http://127.0.0.1:1']) {
      assert.equal(await call(url, 'door', { ...ann, origin }), 403)
    }
    assert.deepEqual(await call(url, 'echo', ann), { id: 'a' })
    assert.equal(await actors.get(Door, 'a').who(), 'undefined undefined')
  })
}
