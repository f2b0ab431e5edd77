/** The request record on a real server with two workers: the slow log, the busiest names and the audit of deletes. */

import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { rpc } from '@orbitkv/etcd'
import { GrpcClient } from '@orbitkv/grpc'
import { ordersMethods } from '@orbitkv/orders-api'
import { Redis } from 'ioredis'
import { connect } from 'orbitkv/client'
import { temporaryFolder } from '../support/files.ts'
import { orbitOk, preferThisProcess, startServer } from '../support/orbit.ts'
import { noSickDisk, sickDisk } from './sick-disk.ts'

preferThisProcess()

interface SlowRequestJson {
  readonly protocol: string
  readonly user?: string
  readonly method?: string
  readonly key?: string
  readonly isKeyHidden?: boolean
  readonly committingMs: number
}

const basic = (user: string): string => `Basic ${btoa(`${user}:secret`)}`
const users = [
  'user default on >secret ~* &* +@all',
  'user app on >secret ~* &* +@all',
  'user viewer on >secret ~app:a* +get +del +slowlog|get +client|list',
  'user reader on >secret ~* +get',
]
/** Some belong to each worker. */
const keys = ['app:a', 'app:b', 'app:c', 'app:d', 'app:e', 'app:f']
const syncMs = 40

test('every protocol fills the request record', { skip: noSickDisk }, async (t) => {
  const folder = temporaryFolder(t).path
  const disk = sickDisk(folder)
  writeFileSync(join(folder, 'orders.toml'), '[instruments."*"]\ntick = "1"\nlot = "1"\n')
  writeFileSync(join(folder, 'users.acl'), users.join('\n'))
  const methods = '{ nap: () => new Promise((resolve) => setTimeout(resolve, 110)) }'
  writeFileSync(
    join(folder, 'actors.mjs'),
    `import { defineActor } from '${import.meta.resolve('orbitkv/actors')}'
    export const Cat = defineActor({ name: 'cat', state: () => ({}), methods: ${methods} })`,
  )
  const env = {
    ...disk.env,
    ORBIT_REDIS_ACL_FILE: 'users.acl',
    ORBIT_ACCESS_SLOW_REQUEST_MS: '0',
    ORBIT_ACCESS_AUDIT_FILE: 'audit.log',
    ORBIT_ACCESS_AUDIT_DELETES: 'true',
  }
  const ports = ['--orders-port=0', '--http-port=0', '--etcd-port=0', '--actors=actors.mjs']
  const server = await startServer(['--orders=orders.toml', ...ports, '--workers=2', '--data=data'], { folder, env })
  t.after(() => server.stop('SIGKILL'))
  const { http } = server.listeners
  const request = (user: string, method: string, path: string, body?: string): Promise<Response> =>
    fetch(http.url + path, { method, body: body ?? null, headers: { authorization: basic(user) } })
  const read = async (path: string, user = 'default') =>
    JSON.parse(await (await request(user, 'GET', `/v1/requests/${path}`)).text())
  const slow = async (query: string, user?: string): Promise<SlowRequestJson[]> =>
    (await read(`slow?limit=1000&${query}`, user)).requests

  const redis = new Redis({ port: server.port, host: '127.0.0.1', username: 'app', password: 'secret' })
  t.after(() => redis.disconnect())
  const db = await connect(http.url, { username: 'app', password: 'secret' })
  t.after(() => db.close())
  const [etcd, orders] = [new GrpcClient(server.listeners.etcd.url), new GrpcClient(server.listeners.orders.url)]
  t.after(() => [etcd.close(), orders.close()])
  orders.metadata.authorization = basic('app')
  etcd.metadata.token = (await etcd.call(rpc.authenticate, { name: 'default', password: 'secret' })).token

  await t.test('a slow sync shows as committing, with the user and key', async () => {
    disk.set({ delayMs: syncMs })
    for (const key of keys) await redis.set(key, 'private value')
    await request('app', 'PUT', '/v1/kv/web:a', 'private value')
    await db.put('socket:a', 'private value')
    await etcd.call(rpc.put, { key: Buffer.from('/config/a'), value: Buffer.from('private value') })
    const place = { type: 'place', instrument: 'ACME', side: 'buy', price: '1', quantity: '1' } as const
    const { results } = await orders.call(ordersMethods.execute, { commands: [{ ...place, clientOrderId: 'a' }] })
    assert.equal(results[0].error, undefined)
    disk.set()
    const protocols = (await read('busiest')).users.map(({ protocol }: { protocol: string }) => protocol)
    assert.deepEqual([...new Set(protocols)].sort(), ['etcd', 'http', 'orders', 'redis', 'websocket'])
    const all = await slow('')
    const committed = all.filter(({ committingMs }) => committingMs >= syncMs / 2)
    assert.deepEqual(committed.map(({ protocol, user, key }) => `${protocol} ${user} ${key}`).sort(), [
      'etcd default /config/a',
      'http app web:a',
      'orders app orders:ACME',
      ...keys.map((key) => `redis app ${key}`),
      'websocket app socket:a',
    ])
    assert.doesNotMatch(JSON.stringify(all), /private|secret/)
    const filtered = await slow('user=app&protocol=http')
    assert.deepEqual([...new Set(filtered.map(({ user, protocol }) => `${user} ${protocol}`))], ['app http'])
  })

  await t.test('the busiest user, address, prefixes and key are found', async () => {
    await Promise.all(Array.from({ length: 3000 }, (_, i) => redis.get(i % 3 === 0 ? `cold:${i}` : 'app:hot:1')))
    const busiest = await read('busiest?protocol=redis&limit=3')
    const names = (kind: string): string[] => busiest[kind].map(({ name }: { name: string }) => name)
    assert.equal(names('users')[0], 'app')
    assert.deepEqual(names('addresses'), ['127.0.0.1'])
    assert.deepEqual(names('prefixes').sort(), ['app:', 'app:hot:', 'cold:'])
    assert.equal(names('keys')[0], 'app:hot:1')
  })

  await t.test(
    'a slow actor call names its method in both views, and its actor only to those who may read it',
    async () => {
      assert.equal((await request('app', 'POST', '/v1/actors/cat/tom/nap?timeout=60s', '{"args":[]}')).status, 200)
      assert.deepEqual(
        (await slow('')).flatMap(({ method }) => method ?? []),
        ['nap'],
      )
      assert.match(JSON.stringify(await redis.slowlog('GET', -1)), /\["POST","\/v1\/actors\/cat\/tom\/nap"]/)
      assert.match(await (await request('viewer', 'GET', '/v1/slow')).text(), /\["POST","\(hidden\)"]/)
    },
  )

  await t.test('a viewer needs the right, and sees only keys that it may read', async () => {
    for (const path of ['slow', 'busiest'])
      assert.equal((await request('reader', 'GET', `/v1/requests/${path}`)).status, 403)
    await redis.get('app:a')
    await redis.get('app:b')
    const seen = await slow('', 'viewer')
    assert.deepEqual([...new Set(seen.flatMap(({ key }) => key ?? []))], ['app:a'])
    assert.ok(seen.some(({ isKeyHidden }) => isKeyHidden))
    assert.doesNotMatch(JSON.stringify(await read('busiest?limit=1000', 'viewer')), /hot|cold|config|"app:"/)
  })

  await t.test('the terminal shows a key as text', async () => {
    const admin = { env: { ORBIT_REDIS_PASSWORD: 'secret' } }
    // After the burst above, only some operations are counted.
    for (let i = 0; i < 20; i++) await request('app', 'GET', '/v1/kv/%1B%5B2J%FF')
    for (const command of ['slow', 'top']) {
      const { stdout } = await orbitOk([command, '--protocol=http', '--url', http.url], admin)
      assert.match(stdout, /\\x1b\[2J\\xff/i)
    }
  })

  await t.test('every worker records a denial of etcd with its user, whichever has issued the token', async () => {
    const { token } = await etcd.call(rpc.authenticate, { name: 'reader', password: 'secret' })
    for (let connection = 0; connection < 16; connection++) {
      const client = new GrpcClient(server.listeners.etcd.url)
      client.metadata.token = token
      await assert.rejects(client.call(rpc.deleteRange, { key: Buffer.from('denied') }), /permission denied/)
      client.close()
    }
    const records = (await slow('protocol=etcd')).filter(({ key }) => key === 'denied')
    assert.deepEqual(
      records.map(({ user }) => user),
      Array(16).fill('reader'),
    )
  })

  await t.test('the audit log names who deleted what', async () => {
    await redis.del('app:a', 'app:b')
    await redis.select(3)
    await redis.multi().unlink('app:c').exec()
    await redis.select(0)
    for (const key of keys) await redis.eval("return redis.call('del', KEYS[1])", 1, key)
    await request('app', 'DELETE', '/v1/kv/web:a')
    await db.delete('socket:a')
    await etcd.call(rpc.deleteRange, { key: Buffer.from('/config/'), range_end: Buffer.from('/config0') })
    const deleting = (key: string) => [{ request_delete_range: { key: Buffer.from(key), range_end: Buffer.from('z') } }]
    await etcd.call(rpc.txn, { success: deleting('taken'), failure: deleting('skipped') })
    await orders.call(ordersMethods.cancelAll, { instrument: 'ACME' })
    const entries = readFileSync(join(folder, 'audit.log'), 'utf8')
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line))
    const denials = entries.filter(({ protocol, outcome }) => protocol === 'etcd' && outcome === 'denied')
    assert.deepEqual(
      new Set(denials.map(({ user, event }) => `${user} ${event}`)),
      new Set(['reader login', 'reader delete']),
    )
    const deletes = entries.filter((entry) => entry.event === 'delete' && !denials.includes(entry))
    assert.deepEqual(
      deletes.slice(0, 3).map(({ database }) => database),
      [0, 3, 0],
    )
    assert.deepEqual(
      deletes.map(({ protocol, user, action, keys, outcome }) => [protocol, user, action, keys, outcome]),
      [
        ['redis', 'app', 'del', ['app:a', 'app:b'], 'allowed'],
        ['redis', 'app', 'unlink', ['app:c'], 'allowed'],
        ...keys.map((key) => ['redis', 'app', 'del', [key], 'allowed']),
        ['http', 'app', 'delete', ['web:a'], 'ok'],
        ['websocket', 'app', 'packedWrite', ['socket:a'], 'allowed'],
        ['etcd', 'default', 'DeleteRange', [{ prefix: '/config/' }], 'ok'],
        ['etcd', 'default', 'Txn', [{ from: 'taken', to: 'z' }], 'ok'],
        ['orders', 'app', 'CancelAll', ['orders:ACME'], 'ok'],
      ],
    )
  })
})
