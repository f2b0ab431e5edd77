/** The WebSocket as a raw client sees it: the handshake, the documented bytes, and frames that are malformed or unread. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { type TestContext, test } from 'node:test'
import { MiB, Random, seedsFor } from '@orbitkv/base'
import { copyKey, copyValue, putChange } from '@orbitkv/engine'
import { Intake, slotOf } from '@orbitkv/routing'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import {
  ByteReader,
  ByteWriter,
  type Frame,
  type FrameType,
  frameTypes,
  readFrame,
  writeFrame,
  writeOperation,
} from '@orbitkv/wire'
import * as v from 'valibot'
import { WebSocket } from 'ws'
import { callQuery } from './fields.ts'
import { httpConfig, route } from './index.ts'
import { openShards, serve, type TestServer, until } from './server-suite.ts'
import { exchangesMax } from './socket-session.ts'

const goldenOf = (version: number) =>
  JSON.parse(readFileSync(new URL(`../../../fixtures/client-wire-v${version}/golden.json`, import.meta.url), 'utf8'))
const golden = goldenOf(1)
const bothVersions = ['orbitkv.v1', 'orbitkv.v2']
const upgrade = {
  connection: 'upgrade',
  upgrade: 'websocket',
  'sec-websocket-key': 'AAAAAAAAAAAAAAAAAAAAAA==',
  'sec-websocket-version': '13',
  'sec-websocket-protocol': 'orbitkv.v1',
}

async function open(t: TestContext, { port }: TestServer, subprotocols = ['orbitkv.v1']) {
  const socket = new WebSocket(`ws://127.0.0.1:${port}/v1/connect`, subprotocols).on('error', () => {})
  const frames: Frame[] = []
  socket.on('message', (message: Buffer) => {
    for (const reader = new ByteReader(message); !reader.isAtEnd; ) frames.push(readFrame(reader))
  })
  t.after(() => socket.terminate())
  await once(socket, 'open')
  return { socket, frames }
}

function frame(type: number, id: number, head?: unknown, body?: Uint8Array | string): Uint8Array {
  const writer = new ByteWriter()
  writeFrame(writer, type as FrameType, id, head, body)
  return writer.written()
}

function request(id: number, line: string, body?: Uint8Array | string): Uint8Array {
  return frame(frameTypes.request, id, [...line.split(' '), {}], body)
}

function codeOf({ body }: Frame): string {
  return JSON.parse(Buffer.from(body).toString()).error.code
}

const toHex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex')
const fromHex = (text: string): Buffer => Buffer.from(text.replaceAll(' ', ''), 'hex')

test('the golden conversation gets the golden replies, and stores the golden lane record', async (t) => {
  const shards = await openShards(t)
  const { socket } = await open(t, await serve(t, shards))
  for (const { what, client, server } of golden.conversation) {
    socket.send(fromHex(client))
    assert.equal(toHex((await once(socket, 'message'))[0]), toHex(fromHex(server)), what)
  }
  const stored = Array.from(shards.stores[0]!.owner.range(294, {}), (record) => [copyKey(record), copyValue(record)])
  assert.deepEqual(stored.flat().map(toHex), [golden.lane.key, golden.lane.value].map(fromHex).map(toHex))
})

test('the golden conversation of version 2 gets the golden replies', async (t) => {
  const { socket } = await open(t, await serve(t, await openShards(t)), bothVersions)
  for (const { what, client, server } of goldenOf(2).conversation) {
    socket.send(fromHex(client))
    assert.equal(toHex((await once(socket, 'message'))[0]), toHex(fromHex(server)), what)
  }
})

test('a frame of operations needs version 2 and a whole head, and its options are validated', async (t) => {
  const server = await serve(t, await openShards(t))
  const getWith = (head: string): Buffer => fromHex(`09 00000001 ${head} 00000008 01 00 00 00000001 61`)
  const wrongHeads = ['00000000', '00000005 04 00000fa0', '00000006 01 00000fa0 00', '00000005 03 00000fa0']
  for (const head of ['00000005 01 00000fa0', ...wrongHeads]) {
    const { socket } = await open(t, server, wrongHeads.includes(head) ? bothVersions : ['orbitkv.v1'])
    socket.send(getWith(head))
    assert.equal((await once(socket, 'close'))[0], 1002, head)
  }
  const { socket, frames } = await open(t, server, bothVersions)
  socket.send(getWith('00000005 01 ffffffff'))
  await until(() => frames.length > 0)
  assert.equal(codeOf(frames[0]), 'http.bad_request')
})

test('version 3 takes a scan in a frame of operations', async (t) => {
  const server = await serve(t, await openShards(t))
  await server.send('PUT /v1/kv/a', 'one')
  const { socket } = await open(t, server, [...bothVersions, 'orbitkv.v3'])
  const scan = '00000015 06 00 00 00000000 00 00000001 00000000 00 00 00 00 00'
  const page = '07 00000000 00000001 00000001 61 00000000 00 0000000000000001 0000000000000000 00000003 6f6e65'
  for (const kind of ['04', '05']) {
    socket.send(fromHex(`09 00000001 00000005 ${kind} 00000fa0 ${scan}`))
    const { type, body } = readFrame(new ByteReader((await once(socket, 'message'))[0]))
    assert.deepEqual([type, toHex(body)], [frameTypes.results, toHex(fromHex(page))])
  }
})

test('version 4 takes the deadline of a write in a frame of operations', async (t) => {
  const { time, conversation } = goldenOf(4)
  t.mock.method(Date, 'now', () => time)
  const server = await serve(t, await openShards(t))
  const { socket } = await open(t, server, [...bothVersions, 'orbitkv.v3', 'orbitkv.v4'])
  for (const { what, client, code, results } of conversation) {
    socket.send(fromHex(client))
    const { body } = readFrame(new ByteReader((await once(socket, 'message'))[0]))
    if (code === undefined) assert.equal(toHex(body), toHex(fromHex(results)), what)
    else assert.ok(Buffer.from(body).includes(code), what)
  }
})

test('the golden token record grants its rights', async (t) => {
  const shards = await openShards(t)
  const { send } = await serve(t, shards)
  const { owner } = shards.stores[0]!
  const { token, key, value } = golden.token
  owner.write([putChange(295, fromHex(key), fromHex(value), { expiresAt: Date.now() + 600_000 })])
  const headers = { authorization: `Bearer ${token}` }
  assert.deepEqual(
    [(await send('GET /v1/kv/a', undefined, headers)).status, (await send('GET /v1/kv/b', undefined, headers)).status],
    [404, 403],
  )
})

test('the handshake checks version, credentials and origin; other upgrades are ignored', async (t) => {
  const allowedOrigins = 'https://app.example'
  const { send, api } = await serve(t, await openShards(t), {
    access: { password: 'secret' },
    limits: { allowedOrigins },
  })
  const authorization = 'Bearer secret'
  const cases: [string, Record<string, string>][] = [
    ['http.bad_request', { authorization, 'sec-websocket-protocol': 'orbitkv.v2' }],
    ['http.unauthorized', {}],
    ['http.unauthorized', { 'sec-websocket-protocol': 'orbitkv.v1, orbitkv.authorization.AAAA' }],
    ['http.cross_origin', { authorization, origin: 'https://other.example' }],
    ['http.token_required', { authorization, origin: allowedOrigins }],
    ['http.token_expired', { authorization: `Bearer orbit-token-${'a'.repeat(43)}`, origin: allowedOrigins }],
  ]
  for (const [code, headers] of cases) {
    assert.equal((await send('GET /v1/connect', undefined, { ...upgrade, ...headers })).json.error.code, code)
  }
  assert.equal(
    (await send('GET /v1/connect', undefined, { ...upgrade, authorization, 'sec-websocket-key': '' })).status,
    400,
  )
  assert.equal((await send('PUT /v1/kv/a', 'x', { authorization, connection: 'upgrade', upgrade: 'h2c' })).status, 200)
  await until(() => api.connections === 0)
})

test('only listed origins get CORS headers, and only a token lets them in', async (t) => {
  const origin = 'https://app.example'
  const { send } = await serve(t, await openShards(t), {
    limits: { allowedOrigins: `http://localhost:3000, ${origin}` },
  })
  const { token } = (await send('POST /v1/tokens', { rules: ['~*', '+set'] })).json
  const authorization = `Bearer ${token}`
  const outcome = async (line: string, headers: Record<string, string>): Promise<string> => {
    const reply = await send(line, undefined, headers)
    return `${reply.status} ${reply.headers['access-control-allow-origin']}`
  }
  assert.equal(await outcome('OPTIONS /v1/txn', { origin }), `204 ${origin}`)
  assert.equal(await outcome('OPTIONS /v1/txn', { origin: `${origin}.other` }), '405 undefined')
  assert.equal(await outcome('PUT /v1/kv/a', { origin }), `401 ${origin}`)
  assert.equal(await outcome('PUT /v1/kv/a', { origin, authorization }), `200 ${origin}`)
  assert.equal(await outcome('PUT /v1/kv/a', { origin: 'null', authorization }), '403 undefined')
  for (const allowedOrigins of ['*', 'null', 'app.example', 'https://*.example', `${origin}/`]) {
    assert.throws(() => httpConfig.parse({ allowedOrigins }), { code: 'config.invalid' })
  }
})

test('a malformed or oversized message closes the connection with a reason, and runs nothing', async (t) => {
  const shards = await openShards(t)
  const server = await serve(t, shards)
  const put = request(1, 'PUT /v1/kv/a', 'x')
  const watch = request(1, 'GET /v1/watch')
  const malformed = [
    'text',
    put.subarray(0, -1),
    frame(0, 1),
    frame(frameTypes.reply, 1, [200, {}]),
    frame(frameTypes.credit, 1, -1),
    fromHex('01 00000001 00000001 7b 00000000'),
    frame(frameTypes.request, 1, ['PUT', '/v1/kv/a', { 'if-match': 1 }]),
    frame(frameTypes.request, 1, ['PUT', '/v1/kv/é', {}]),
    request(1, `PUT /v1/kv/${'a'.repeat(70_000)}`),
    Buffer.concat([watch, put]),
  ]
  for (const message of [...malformed, request(1, 'PUT /v1/kv/a', new Uint8Array(2 * MiB))]) {
    const { socket } = await open(t, server)
    socket.send(message)
    const [code, reason] = await once(socket, 'close')
    assert.match(`${code} ${reason}`, malformed.includes(message) ? /^1002 wire\.malformed/ : /^1009/)
  }
  await until(() => server.api.connections === 0 && shards.stores[0]!.stats().watchesOpen === 0)
  assert.deepEqual([shards.stores[0]!.owner.revision, server.internalErrors], [0, []])
})

for (const seed of seedsFor('http-packed', { kept: [1], fresh: 1 })) {
  test(`a damaged packed body gets results or a coded refusal, seed ${seed}`, async (t) => {
    const server = await serve(t, await openShards(t))
    const { socket, frames } = await open(t, server)
    const random = new Random(seed)
    const { body } = readFrame(new ByteReader(fromHex(golden.conversation[0].client)))
    for (let id = 0; id < 300; id++) {
      const damaged = body.with(random.below(body.length), random.pick([0, 1, 2, 3, 14, 255]))
      socket.send(
        request(
          id,
          `POST /v1/packed/${random.pick(['read', 'write'])}`,
          damaged.subarray(0, body.length - random.below(2)),
        ),
      )
    }
    await until(() => frames.length === 300)
    const refused = frames.filter(({ head }) => (head as number[])[0] !== 200)
    assert.deepEqual([new Set(refused.map(codeOf)), server.internalErrors], [new Set(['wire.malformed']), []])
  })
}

test('a client that does not read holds a bounded number of replies, and is dropped', async (t) => {
  const shards = await openShards(t)
  const server = await serve(t, shards, { limits: { requestMsMax: 300 } })
  await shards.stores[0]!.put('big', new Uint8Array(MiB / 2))
  const { socket } = await open(t, server)
  socket.pause()
  socket.send(Buffer.concat(Array.from({ length: 5000 }, (_, id) => request(id, 'GET /v1/kv/big'))))
  await until(() => server.api.connections === 0)
  assert.ok(server.replies.length <= 128, `${server.replies.length} replies`)
})

test('requests past the limit of a connection are refused as not run', async (t) => {
  const handle = (): Promise<never> => new Promise(() => {})
  const never = route({ method: 'GET', path: '/never', name: 'never', summary: 'Hang', reply: v.null(), handle })
  const { socket, frames } = await open(
    t,
    await serve(t, await openShards(t), { routes: [never], limits: { bodyBytesMax: 1024 } }),
  )
  socket.send(request(0, 'PUT /v1/kv/a', new Uint8Array(1025)))
  socket.send(Buffer.concat(Array.from({ length: exchangesMax + 1 }, (_, id) => request(id, 'GET /never'))))
  await until(() => frames.length === 2)
  assert.deepEqual(
    frames.map((one) => `${one.id} ${codeOf(one)}`),
    ['0 http.body_too_large', `${exchangesMax} http.rate_limited`],
  )
})

test('writes that wait for a lock keep no others out, and no request overtakes a write that is held back', async (t) => {
  const shards = await openShards(t)
  const server = await serve(t, shards)
  const { socket, frames } = await open(t, server)
  const unlock = shards.host.shard(0)!.locks.take([slotOf(Buffer.from('locked'), 0, 6)])
  function put(id: number, key: string, value: string): Uint8Array {
    const body = new ByteWriter()
    writeOperation(body, 0, { op: 'put', key, value })
    return request(id, 'POST /v1/packed/write', body.written())
  }
  const stuck = Array.from({ length: 600 }, (_, id) => put(id, 'locked', 'x'))
  const later = [put(600, 'free', 'first'), request(601, 'PUT /v1/kv/free', 'second'), request(602, 'GET /livez')]
  socket.send(Buffer.concat([...stuck, ...later]))
  await until(() => frames.length === later.length)
  assert.equal((await server.send('GET /v1/kv/free')).text, 'second')
  unlock()
  await until(() => frames.length === stuck.length + later.length)
  assert.deepEqual(new Set(frames.map(({ head }) => (head as number[])[0])), new Set([200]))
})

test('a wait shortens the timeout of a request, and gives none to a request without one', async (t) => {
  const shards = await openShards(t)
  const intake = new Intake(shards.router.clock, { places: 1, hasRoom: () => false })
  const gate = Promise.withResolvers<void>()
  const timeouts: (number | undefined)[] = []
  const costly = route({
    method: 'GET',
    path: '/costly',
    name: 'costly',
    summary: 'Note the timeout',
    query: v.strictObject(callQuery),
    reply: v.null(),
    intake,
    async handle({ query }) {
      timeouts.push(query.timeout)
      await gate.promise
      return { json: null }
    },
  })
  const { socket, frames } = await open(t, await serve(t, shards, { routes: [costly] }))
  socket.send(Buffer.concat(['', '', '?timeout=1m'].map((query, id) => request(id, `GET /costly${query}`))))
  await until(() => intake.waitingCount === 2)
  gate.resolve()
  await until(() => frames.length === 3)
  assert.deepEqual(timeouts.slice(0, 2), [undefined, undefined])
  assert.ok(timeouts[2]! < 60_000)
})

test('a request that follows a waiting one has that wait deducted from its timeout', async (t) => {
  const shards = await openShards(t)
  const ordered = new Intake(shards.router.clock, { places: 1, hasRoom: () => false })
  const gate = Promise.withResolvers<void>()
  const timeouts: Record<string, number | undefined> = {}
  const routeOf = (name: string, intake?: Intake) =>
    route({
      method: 'GET',
      path: `/${name}`,
      name,
      summary: 'Note the timeout',
      query: v.strictObject(callQuery),
      reply: v.null(),
      intake,
      keepsOrder: intake === ordered,
      async handle({ query }) {
        timeouts[name] = query.timeout
        await gate.promise
        return { json: null }
      },
    })
  const routes = [routeOf('first', ordered), routeOf('plain'), routeOf('costly', new Intake(shards.router.clock))]
  const { socket, frames } = await open(t, await serve(t, shards, { routes }))
  const names = ['first', 'first', 'plain', 'costly']
  socket.send(Buffer.concat(names.map((name, id) => request(id, `GET /${name}?timeout=1m`))))
  await until(() => ordered.waitingCount === 3)
  gate.resolve()
  await until(() => frames.length === 4)
  assert.ok(timeouts.plain! < 60_000 && timeouts.costly! < 60_000, JSON.stringify(timeouts))
})

test('a request that keeps its order never runs after a later one of its connection', async (t) => {
  const clock = new SimulatedClock()
  const intake = new Intake(clock, { places: 1, hasRoom: () => false })
  const workMs = 100
  const started: number[] = []
  const ordered = route({
    method: 'GET',
    path: '/ordered/{id}',
    name: 'ordered',
    summary: 'Note the start',
    query: v.strictObject(callQuery),
    reply: v.null(),
    intake,
    keepsOrder: true,
    async handle(request) {
      started.push(Number(request.param('id')))
      await clock.sleep(workMs)
      return { json: null }
    },
  })
  const { socket, frames } = await open(t, await serve(t, await openShards(t), { routes: [ordered] }))
  const ids = Array.from({ length: 200 }, (_, id) => id)
  // The line has an excess, so the first half gives way to the second once it has used three quarters of its time.
  socket.send(Buffer.concat(ids.map((id) => request(id, `GET /ordered/${id}?timeout=${id < 100 ? 4000 : 8000}`))))
  await until(() => intake.waitingCount === ids.length - 1)
  while (started.at(-1)! < 100) await clock.advanceSettling(workMs / 2)
  const waiting = ids.filter((id) => id > started.at(-1)!)
  socket.send(Buffer.concat([...waiting.map((id) => frame(frameTypes.cancel, id)), frame(frameTypes.ping, 0)]))
  await until(() => frames.some(({ type }) => type === frameTypes.pong))
  while (intake.waitingCount > 0) await clock.advanceSettling(workMs / 2)
  await clock.advanceSettling(2 * workMs)
  await until(() => frames.filter(({ type }) => type === frameTypes.reply).length === ids.length - waiting.length)
  assert.deepEqual(
    started,
    started.toSorted((one, other) => one - other),
  )
})

test('an idle connection is closed once its credentials are no longer valid', async (t) => {
  const server = await serve(t, await openShards(t), { limits: { requestMsMax: 1000 } })
  const { socket } = await open(t, server)
  await server.access.update((users) => users.setDefaultPassword('secret'))
  assert.equal((await once(socket, 'close'))[0], 4000)
})
