/** The examples on a real server with two workers: through the client, plain HTTP and the command line. */

import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, test } from 'node:test'
import { schemas } from '@orbitkv/node'
import type { Actors } from 'orbitkv/actors'
import { actorsOf, type Client, connect } from 'orbitkv/client'
import { Account, Cart, Room, Transfer } from '../../examples/actors/index.ts'
import { root } from '../support/files.ts'
import { orbit, parseDocument, preferThisProcess } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { cleanEnvironment, Daemon, nodeFlags } from '../support/process.ts'
import { outcomeOf, take } from './harness.ts'

preferThisProcess()

const folder = mkdtempSync(join(tmpdir(), 'orbit-actors-'))
let server: Daemon
let client: Client
let actors: Actors
let url: string
let metricsPort: number

function serve(module: string, ...args: string[]): Daemon {
  const main = [process.execPath, ...nodeFlags, join(root, 'apps/node/src/main.ts')]
  const ports = ['--redis-port=0', '--http-port=0', `--metrics-port=${metricsPort}`]
  const data = mkdtempSync(join(folder, 'data-'))
  const env = { ...cleanEnvironment(), ORBIT_REDIS_ACL_FILE: join(folder, 'users.acl') } as Record<string, string>
  const command = [...main, 'serve', '--json', '--data', data, '--actors', module, ...ports, ...args]
  return new Daemon(command, { data, env, ready: /"pid":.*\n/ })
}

async function send(line: string, body?: unknown, headers = {}): Promise<[number, ReturnType<typeof JSON.parse>]> {
  const [method, path] = line.split(' ')
  const response = await fetch(`${url}/v1/actors${path}`, { method, headers, body: JSON.stringify(body) })
  const json = JSON.parse(await response.text())
  return [response.status, json.error?.code ?? json]
}

before(async () => {
  const users = ['default on nopass ~* &* +@all', 'ann on >pw ~actor:cart:ann* +@all', 'reader on >pw ~* +@read']
  writeFileSync(join(folder, 'users.acl'), users.map((user) => `user ${user}\n`).join(''))
  metricsPort = await freePort()
  server = serve(join(root, 'examples/actors/index.ts'), '--workers=2')
  await server.start()
  url = /"(http:[^"]+)"/.exec(/"http":\{.*/.exec(server.output)![0])![1]
  client = await connect(url, { timeout: 60_000 })
  actors = actorsOf(client)
})

after(async () => {
  await client?.close()
  const code = await server.kill('SIGTERM')
  rmSync(folder, { recursive: true, force: true })
  assert.equal(code, 0, server.output)
  assert.doesNotMatch(server.output, /error/i)
})

test('cart: validates, is queried across shards page by page, and is deleted at checkout', async () => {
  const ids = ['u/../1', 'u?é', 'u😀', 'u\uffff', ...Array.from({ length: 30 }, (_, index) => `u${index}`)]
  await Promise.all(ids.map((id, index) => actors.get(Cart, id).add(index % 3 ? 'TEA' : 'JAM', 2)))
  assert.equal(await outcomeOf(actors.get(Cart, 'u1').add('TEA', 0.5)), 'actors.invalid')
  const found: string[] = []
  let cursor: string | undefined
  do {
    const page = await actors.query(Cart, { prefix: 'u', view: 'quantityOf', args: ['TEA'], limit: 4, cursor })
    found.push(...page.actors.map(({ id }) => id))
    cursor = page.cursor
  } while (cursor !== undefined)
  const withTea = ids.filter((_, index) => index % 3).sort((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b)))
  assert.deepEqual(found, withTea)
  assert.equal((await actors.query(Cart, { ids })).actors.length, ids.length)
  assert.equal((await actors.inspect(Cart, ids[0])).reminders[0].name, 'abandon')
  assert.deepEqual(await actors.get(Cart, ids[0]).checkOut(), { JAM: 2 })
  await assert.rejects(actors.get(Cart, ids[0]).checkOut(), { code: 'actors.method_failed', message: /is empty/ })
  assert.deepEqual([await actors.delete(Cart, ids[0]), await actors.delete(Cart, ids[1])], [false, true])
})

test('chat room: keeps its history, and a subscriber resumes', async () => {
  const room = actors.get(Room, 'lobby')
  const events = actors.subscribe(Room, 'lobby')
  await events.ready
  await room.join('ann')
  for (const text of ['one', 'two', 'three']) await room.post('ann', text)
  assert.equal((await take(events, 2))[0].name, 'joined')
  const resumed = await take(actors.subscribe(Room, 'lobby', { from: events.resumeFrom }), 2)
  assert.deepEqual(resumed.map(({ data }) => data).reverse(), await room.history(2))
  assert.deepEqual(await room.history(5, 2), [{ number: 1, user: 'ann', text: 'one' }])
  assert.equal(await outcomeOf(take(actors.subscribe('missing', 'a'), 1)), 'actors.unknown_type')
})

test('transfer: completes, is refused, or is compensated', async () => {
  await actors.get(Account, 'ann').deposit(100)
  await actors.get(Account, 'frozen').freeze()
  const transfer = async (id: string, to: string, amount: number) => {
    await actors.get(Transfer, id).start('ann', to, amount)
    return (await take(actors.subscribe(Transfer, id, { from: 'start' }), 1))[0].data
  }
  const ends = [await transfer('t1', 'bob', 30), await transfer('t2', 'bob', 71), await transfer('t3', 'frozen', 70)]
  assert.deepEqual(ends, ['done', 'refused', 'refunded'])
  const balances = (await actors.query(Account, { view: 'balance' })).actors.map(({ id, value }) => `${id} ${value}`)
  assert.deepEqual(balances, ['ann 70', 'bob 30', 'frozen 0'])
})

test('HTTP: statuses, idempotency and access rules', async () => {
  const add = { args: ['TEA', 1] }
  const key = { 'idempotency-key': 'k' }
  const as = (user: string) => ({ authorization: `Basic ${btoa(`${user}:pw`)}` })
  const cases: [Parameters<typeof send>, number, unknown][] = [
    [['POST /cart/ann/add', add, key], 200, { result: 1 }],
    [['POST /cart/ann/add', add, key], 200, { result: 1 }],
    [['POST /cart/ann/add', add, { ...key, ...as('ann') }], 200, { result: 2 }],
    [['POST /cart/ann/checkOut', undefined, key], 422, 'actors.idempotency_mismatch'],
    [['POST /cart/ann/constructor'], 404, 'actors.unknown_method'],
    [['POST /__proto__/ann/add'], 404, 'actors.unknown_type'],
    [['POST /cart/%ff/add', add], 400, 'actors.bad_argument'],
    [['POST /cart/%00/add', add], 400, 'actors.bad_argument'],
    [['POST /cart/ann/add', []], 400, 'http.bad_request'],
    [['POST /cart/ann/add', { args: ['x'.repeat(1_000_000)] }], 413, 'actors.too_large'],
    [['GET /room/lobby/events?from=x'], 400, 'actors.bad_argument'],
    [['POST /cart/bob/add', add, as('ann')], 403, 'http.forbidden'],
    [['POST /cart', { ids: ['ann', 'bob'] }, as('ann')], 403, 'http.forbidden'],
    [['GET /cart', undefined, as('ann')], 403, 'http.forbidden'],
    [['GET /room/lobby/events', undefined, as('ann')], 403, 'http.forbidden'],
    [['POST /cart/ann/add', add, as('reader')], 403, 'http.forbidden'],
    [['DELETE /cart/ann', undefined, as('reader')], 403, 'http.forbidden'],
    [
      ['POST /cart', { prefix: 'ann' }, as('reader')],
      200,
      { actors: [{ id: 'ann', value: { quantities: { TEA: 2 } } }] },
    ],
  ]
  for (const [request, ...expected] of cases) assert.deepEqual(await send(...request), expected, request[0])
  const { paths } = await client.api.call<{ paths: object }>({ method: 'GET', path: '/v1/openapi.json' })
  assert.ok('/v1/actors/{type}/{id}/{method}' in paths)
  const metrics = await (await fetch(`http://127.0.0.1:${metricsPort}/metrics`)).text()
  assert.match(metrics, /^orbit_actor_activations_total\{type="room"\} 1$/m)
  assert.match(metrics, /^orbit_actor_call_duration_seconds_count\{type="room"\} 6$/m)
})

test('orbit actors calls, lists and inspects', async () => {
  const run = (...args: string[]) => orbit(['actors', ...args, '--url', url])
  const id = 'cli\u001b[2J'
  assert.equal((await run('call', 'cart', id, 'add', 'TEA', '2')).stdout, '2\n')
  const [list, inspect, incomplete] = await Promise.all([
    run('list', 'cart', 'cli'),
    run('inspect', 'cart', id, '--json'),
    run('call', 'cart', 'a'),
  ])
  assert.match(list.stdout, /^cli\\x1b\[2J +2 +24 +yes$/m)
  assert.deepEqual(Object(parseDocument(inspect.stdout, schemas.actorsInspect.fields)).state, {
    quantities: { TEA: 2 },
  })
  assert.equal(incomplete.code, 2)
})

test('a module that cannot be used stops the server with its cause', async () => {
  writeFileSync(join(folder, 'empty.mjs'), 'export const a = 1')
  const failing = serve(join(folder, 'empty.mjs'))
  await assert.rejects(failing.start(), /actors.bad_module.*exports no result of defineActor/)
  assert.equal(await failing.exited, 3)
})
