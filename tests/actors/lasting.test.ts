/** A client's actor calls and connections through outages and overload. */

import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer, request } from 'node:http'
import { type AddressInfo, connect as connectTcp, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, type TestContext, test } from 'node:test'
import { Random } from '@orbitkv/base'
import { actorsOf, type Client, type ConnectOptions, connect } from 'orbitkv/client'
import { type Server, startServer } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'
import { take } from './harness.ts'

const folder = mkdtempSync(join(tmpdir(), 'orbit-actors-'))
const source = `
import { defineActor } from 'orbitkv/actors'
let release
export const Log = defineActor({
  name: 'log',
  state: () => ({ count: 0, misplaced: 0 }),
  timeout: 120_000,
  authenticate: ({ credentials = 'guest' }) => credentials,
  onConnect: (ctx) => ctx.emit('joined', ctx.caller),
  methods: {
    append(ctx, n) { if (n !== ctx.state.count++) ctx.state.misplaced++ },
    read: (ctx) => ctx.state,
    echo(ctx, data) { ctx.emit('echo', data); ctx.stream(data); return data },
    kick(ctx) { ctx.remind('who', { cron: '0 0 1 1 *' }); ctx.disconnect(ctx.connection, ctx.reminders()[0].name) },
    who: (ctx) => ctx.caller,
    hold: () => new Promise((resolve) => (release = resolve)),
    release: () => release?.() ?? release !== undefined,
  },
})`
let server: Server
let backend: Client

before(async () => {
  writeFileSync(join(folder, 'actors.mjs'), source)
  const args = ['--data', join(folder, 'data'), '--http-port', '0', '--actors', join(folder, 'actors.mjs')]
  server = await startServer(args, { env: { ORBIT_ACTORS_MAILBOX_MAX: '100' } })
  backend = await connect(server.listeners.http.url, { timeout: 120_000 })
})

after(async () => {
  await backend.close()
  await server.stop()
  rmSync(folder, { recursive: true, force: true })
})

async function open(t: TestContext, url: string, options: ConnectOptions = {}): Promise<Client> {
  const client = await connect(url, { timeout: 120_000, ...options })
  t.after(() => client.close())
  return client
}

/** A proxy that serves the API under /db. It answers with `status` to the requests that `refuses` picks. */
async function proxy(t: TestContext) {
  const port = Number(new URL(server.listeners.http.url).port)
  const sockets = new Set<Socket>()
  const front = createServer(({ method, url = '', headers }, response) => {
    if (!url.startsWith('/db/') || control.refuses(url)) return void response.writeHead(control.status).end()
    const upstream = request({ host: '127.0.0.1', port, method, path: url.slice(3), headers }, (reply) => {
      reply.pipe(response.writeHead(reply.statusCode!, reply.headers))
    })
    response.req.pipe(upstream.on('error', () => response.destroy()))
    response.on('close', () => upstream.destroy())
  })
  front.on('connection', (socket) => sockets.add(socket))
  front.on('upgrade', ({ url = '', headers }, socket) => {
    if (!url.startsWith('/db/') || control.refuses(url)) return void socket.destroy()
    const upstream = connectTcp(port, '127.0.0.1')
    const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`)
    control.upgrades++
    upstream.write(`GET ${url.slice(3)} HTTP/1.1\r\n${lines.join('')}\r\n`)
    socket.on('error', () => {}).on('close', () => upstream.destroy())
    socket.pipe(upstream.on('error', () => socket.destroy())).pipe(socket)
  })
  await once(front.listen(0, '127.0.0.1'), 'listening')
  const control = {
    url: `http://127.0.0.1:${(front.address() as AddressInfo).port}/db/`,
    refuses: (_url: string) => false,
    status: 500,
    upgrades: 0,
    cut: () => {
      for (const socket of sockets) socket.destroy()
    },
  }
  t.after(() => void front.close())
  return control
}

test('a patient client outlasts outages of the server, the token backend and the login, under a path', async (t) => {
  const front = await proxy(t)
  const down = new Set(['server', 'token'])
  const failures = new EventEmitter()
  const unless = async <Value>(part: string, obtain: () => Value): Promise<Awaited<Value>> => {
    if (!down.has(part)) return await obtain()
    failures.emit(part)
    throw new Error(`${part} is down`)
  }
  const recover = async (...parts: string[]) => {
    for (const part of parts) {
      for (let count = 0; count < 2; count++) await once(failures, part)
      down.delete(part)
    }
  }
  front.refuses = () => down.has('server') && [failures.emit('server')].length > 0
  let token = ''
  const issue = async () => (token = await backend.tokens.issue(['~*', '+@all']))
  const [db] = await Promise.all([
    open(t, front.url, { reconnect: 'always', token: () => unless('token', issue) }),
    recover('token', 'server'),
  ])
  const statuses: string[] = []
  const onStatus = (status: string) => statuses.at(-1) !== status && statuses.push(status)
  const room = actorsOf(db, { credentials: () => unless('login', () => 'ann') }).connect('log', 'outage', { onStatus })
  // Without `reconnect`, this watch would give up after a millisecond.
  const watch = db.watch({ key: 'outage', timeout: 1 })
  await Promise.all([room.ready, watch.ready])
  const reading = Promise.all([take(room, 2), take(watch, 1)])
  assert.ok(front.upgrades > 0)

  for (const part of ['server', 'token', 'login']) down.add(part)
  front.cut()
  await backend.tokens.revoke(token)
  await actorsOf(backend).call('log', 'outage', 'echo', ['missed'])
  await backend.put('outage', 'missed')
  await recover('login', 'server', 'token')
  const [events, changes] = await reading
  assert.deepEqual([events.at(-1)?.data, String(Buffer.from(changes[0].value!))], ['missed', 'missed'])
  assert.deepEqual(statuses, ['connected', 'reconnecting', 'connected', 'closed'])
  assert.equal(await actorsOf(db, { credentials: async () => 'bob' }).call('log', 'outage', 'who'), 'bob')
})

test('a patient stream still ends when it is refused, and reports why', async (t) => {
  const reports: unknown[] = []
  const onStatus = (status: string, error: unknown) => reports.push([status, Object(error).code])
  const db = await open(t, server.listeners.http.url, { reconnect: 'always' })
  await assert.rejects(actorsOf(db).connect('absent', 'a', { onStatus }).ready, { code: 'actors.unknown_type' })
  await eventually(async () => reports.length > 0)
  assert.deepEqual(reports, [['closed', 'actors.unknown_type']])
  const room = actorsOf(db).connect('log', 'kicked')
  await Object(room.actor).kick()
  await assert.rejects(take(room, 2), { code: 'actors.disconnected', message: 'log/kicked ended the connection: who' })
  assert.equal(room.status, 'closed')
})

test('calls keep their order when some of their requests are refused on the way', async (t) => {
  const front = await proxy(t)
  const actors = actorsOf(await open(t, front.url, { transport: 'http' }))
  const random = new Random(1)
  let refusals = 0
  front.status = 503
  front.refuses = (url) => url.includes('append') && refusals < 6 && random.below(5) === 0 && ++refusals > 0
  const calls = Array.from({ length: 40 }, (_, n) => [
    actors.call('log', 'order', 'append', [n]),
    actors.call('log', 'order', 'read'),
  ])
  const counts = (await Promise.all(calls.flat())).flatMap((state) => Object(state).count ?? [])
  assert.deepEqual(
    counts,
    Array.from({ length: 40 }, (_, n) => n + 1),
  )
  assert.deepEqual([refusals, await actors.call('log', 'order', 'read')], [6, { count: 40, misplaced: 0 }])
})

test('a burst of many times the mailbox succeeds in order, with few repeated requests', async () => {
  const actors = actorsOf(backend)
  const failed = async () => {
    const metrics = await (await fetch(server.listeners.metrics)).text()
    return Number(/orbit_actor_calls_total\{type="log",outcome="error"\} (\d+)/.exec(metrics)![1])
  }
  const before = await failed()
  await Promise.all(Array.from({ length: 2000 }, (_, n) => actors.call('log', 'burst', 'append', [n])))
  assert.deepEqual(await actors.call('log', 'burst', 'read'), { count: 2000, misplaced: 0 })
  assert.ok((await failed()) - before < 2000)
})

test('connecting to a busy actor delays only the calls to that actor', async (t) => {
  const db = await open(t, server.listeners.http.url)
  const actors = actorsOf(db)
  const held = actorsOf(backend).call('log', 'busy', 'hold')
  await eventually(async () => (await actors.inspect('log', 'busy')).lease)
  const room = actors.connect('log', 'busy')
  const echoed = actors.call('log', 'busy', 'echo', ['after'])
  await db.put('unrelated', '')
  assert.equal(room.status, 'connecting')
  await eventually(() => actors.call('log', 'idle', 'release'))
  await Promise.all([held, echoed])
  assert.deepEqual(
    (await take(room, 2)).map(({ name }) => name),
    ['joined', 'echo'],
  )
})

test('bytes reach the actor, and return in results, output and events', async (t) => {
  const actors = actorsOf(await open(t, server.listeners.http.url))
  const data = { parts: [Uint8Array.of(0, 255), new Uint8Array(300_000).fill(7)] }
  const events = actors.subscribe('log', 'bytes')
  const output: unknown[] = []
  assert.deepEqual(await actors.call('log', 'bytes', 'echo', [data]), data)
  assert.deepEqual(await actors.call('log', 'bytes', 'echo', [data], { onOutput: (part) => output.push(part) }), data)
  assert.deepEqual([output, (await take(events, 1))[0].data], [[data], data])
})
