/** One table of clients for every protocol and worker of a real server: the list, kill, and the limits. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import net from 'node:net'
import { join } from 'node:path'
import { test } from 'node:test'
import { rpc } from '@orbitkv/etcd'
import { GrpcClient, status } from '@orbitkv/grpc'
import { native } from '@orbitkv/native'
import { ordersMethods } from '@orbitkv/orders-api'
import { Redis } from 'ioredis'
import { connect } from 'orbitkv/client'
import { temporaryFolder } from '../support/files.ts'
import { orbit, orbitOk, preferThisProcess, startServer } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'

preferThisProcess()

const basic = (user: string): string => `Basic ${btoa(`${user}:secret`)}`

test('the clients of every protocol are listed, limited and closed', async (t) => {
  const folder = temporaryFolder(t).path
  writeFileSync(join(folder, 'orders.toml'), '[instruments."*"]\ntick = "1"\nlot = "1"\n')
  writeFileSync(join(folder, 'users.acl'), 'user default on >secret ~* +@all\nuser app on >secret ~* +@all -@admin\n')
  const flags = [
    '--orders=orders.toml',
    '--orders-port=0',
    '--http-port=0',
    '--etcd-port=0',
    '--workers=2',
    '--data=data',
  ]
  const env = { ORBIT_REDIS_ACL_FILE: 'users.acl' }
  const server = await startServer(flags, { folder, env })
  t.after(() => server.stop('SIGKILL'))
  const { http, etcd, orders } = server.listeners
  const admin = { env: { ORBIT_REDIS_PASSWORD: 'secret' } }
  const clients = async (...args: string[]) =>
    JSON.parse((await orbitOk(['clients', ...args, '--url', http.url, '--json'], admin)).stdout)
  const grpcClient = (url: string): GrpcClient => {
    const client = new GrpcClient(url)
    t.after(() => client.close())
    return client
  }
  const ordersCall = () => {
    const client = grpcClient(orders.url)
    client.metadata.authorization = basic('app')
    return client.call(ordersMethods.listInstruments, {})
  }

  const redis = new Redis({
    port: server.port,
    host: '127.0.0.1',
    username: 'app',
    password: 'secret',
    retryStrategy: null,
  })
  t.after(() => redis.disconnect())
  await redis.ping()
  const db = await connect(http.url, { username: 'app', password: 'secret' })
  t.after(() => db.close())
  await db.put('k', 'v')
  const watch = await fetch(`${http.url}/v1/watch?key=k`, { headers: { authorization: basic('app') } })
  await ordersCall()
  const etcdClient = grpcClient(etcd.url)
  const { token } = await etcdClient.call(rpc.authenticate, { name: 'default', password: 'secret' })
  etcdClient.metadata.token = token

  const operator = new Redis({ port: server.port, host: '127.0.0.1', password: 'secret' })
  t.after(() => operator.disconnect())

  await t.test('the list names the user and protocol, and needs the right to CLIENT LIST', async () => {
    const listed = (await clients('--user=app')).clients.map(({ protocol }: { protocol: string }) => protocol)
    assert.deepEqual([...new Set(listed)].sort(), ['http', 'orders', 'redis', 'websocket'])
    const { stdout } = await orbitOk(['clients', '--protocol=etcd', '--url', http.url], admin)
    assert.match(stdout, /etcd +default +127\.0\.0\.1:\d+ .*\n1 connection\n$/)
    await assert.rejects(db.api.call({ method: 'GET', path: '/v1/clients' }), { code: 'http.forbidden' })
    const kill = { method: 'POST', path: '/v1/clients/kill', body: { user: 'default' } } as const
    await assert.rejects(db.api.call(kill), { code: 'http.forbidden' })
    assert.match((await orbit(['clients', 'kill', '--url', http.url], admin)).stderr, /name the connections/)
  })

  await t.test('a user at the limit is refused on every port', async () => {
    await operator.config('SET', 'user-connections-max', '4')
    const refused = await fetch(`${http.url}/v1/kv/k`, { headers: { authorization: basic('app') } })
    assert.equal(refused.status, 429)
    assert.match(await refused.text(), /access\.too_many_connections/)
    await assert.rejects(ordersCall(), { status: status.resourceExhausted })
    const login = grpcClient(etcd.url)
    login.metadata.token = (await login.call(rpc.authenticate, { name: 'app', password: 'secret' })).token
    await assert.rejects(login.call(rpc.range, { key: Buffer.from('k') }))
  })

  await t.test('an administrator who is over the rate limit can still close them', async () => {
    await operator.config('SET', 'user-bytes-per-second-max', '1')
    const headers = { authorization: basic('default') }
    await eventually(async () => (await fetch(`${http.url}/v1/kv/${'k'.repeat(1000)}`, { headers })).status === 429)
    const ended = once(redis, 'end')
    assert.ok((await clients('kill', '--user=app')).count >= 4)
    await ended
    await assert.rejects(watch.text())
    await operator.config('SET', 'user-bytes-per-second-max', '0')
    await ordersCall()
  })
})

const skip = (native === undefined || process.platform !== 'linux') && 'needs the native addon on Linux'

test('connections to the etcd port leave descriptors for the store and the probes', { skip }, async (t) => {
  const wrapper = ['sh', '-c', 'ulimit -n 200; exec "$0" "$@"']
  const env = { ORBIT_STORE_SEGMENT_BYTES: '8MiB' }
  const server = await startServer(['--etcd-port=0', '--data', temporaryFolder(t).path], { wrapper, env })
  t.after(() => server.stop('SIGKILL'))
  const redis = new Redis(server.port, '127.0.0.1')
  t.after(() => redis.disconnect())
  await redis.ping()
  const leaked = Array.from({ length: 300 }, () => net.connect(server.listeners.etcd.port, '127.0.0.1'))
  t.after(() => leaked.map((socket) => socket.destroy()))
  for (const socket of leaked) socket.on('error', () => {})
  await server.run.says(/ORBITKV_FEW_DESCRIPTORS/, 'stderr')
  for (let i = 0; i < 20; i++) await redis.set(`file:${i}`, Buffer.alloc(1_000_000, 1))
  for (let i = 0; i < 3; i++) assert.equal((await fetch(new URL('/livez', server.listeners.metrics))).status, 200)
})
