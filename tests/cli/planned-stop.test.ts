/** A server that is stopped under load has answered every write that it applied, on each protocol. */

import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { allKeys, rpc } from '@orbitkv/etcd'
import { GrpcClient, healthCheck } from '@orbitkv/grpc'
import { ordersMethods } from '@orbitkv/orders-api'
import { connect } from 'orbitkv/client'
import { RawClient } from '../redis/resp.ts'
import { root, temporaryFolder } from '../support/files.ts'
import { Run, startServer } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'

const inFlight = 8
const order = { instrument: 'ACME', price: '10' }
const products = [
  `--orders=${join(root, 'examples/orders/orders.toml')}`,
  `--actors=${join(root, 'apps/node/src/cli/commands/demo/actors.ts')}`,
]

async function send(method: string, url: string, body: object): Promise<Record<string, unknown>> {
  const reply = await fetch(url, { method, body: JSON.stringify(body) })
  assert.ok(reply.ok)
  return (await reply.json()) as Record<string, unknown>
}

for (const workers of [1, 2]) {
  test(`with ${workers} workers, exactly the answered writes are applied`, async (t) => {
    const ports = ['--http-port=0', '--etcd-port=0', '--orders-port=0', '--drain-timeout=1m']
    const flags = ['--data', temporaryFolder(t).path, `--workers=${workers}`, ...ports, ...products]
    async function start() {
      const server = await startServer(flags)
      const { http, etcd, orders } = server.listeners
      const clients = {
        socket: await connect(http.url, { timeout: 30_000 }),
        etcd: new GrpcClient(etcd.url),
        orders: new GrpcClient(orders.url),
      }
      t.after(() => Object.values(clients).map((client) => client.close()))
      const increment = () => send('POST', `${http.url}/v1/actors/counter/a/increment`, { args: [] })
      return { server, increment, ...clients }
    }

    const { server, increment, socket, etcd, orders } = await start()
    for (const client of [etcd, orders]) assert.equal((await client.call(healthCheck, {})).status, 'SERVING')
    const bid = { ...order, type: 'place', side: 'buy', clientOrderId: 'a', quantity: '1000000' } as const
    const { id } = await orders.call(ordersMethods.submit, bid)
    const redis = await RawClient.connect(server.port)
    const writers: Record<string, (key: string) => Promise<unknown>> = {
      redis: async (key) => assert.match(JSON.stringify(await redis.call('SET', key, '')), /"OK"/),
      http: (key) => send('PUT', `${server.listeners.http.url}/v1/kv/${key}`, {}),
      socket: (key) => socket.put(key, ''),
      etcd: (key) => etcd.call(rpc.put, { key: Buffer.from(key) }),
      gateway: (key) => send('POST', `${server.listeners.etcd.url}/v3/kv/put`, { key: btoa(key) }),
      actor: increment,
    }
    const none = Object.fromEntries([...Object.keys(writers), 'fills'].map((name) => [name, 0]))
    const answered = { ...none }
    const loops = Object.entries(writers).flatMap(([name, write]) =>
      Array.from({ length: inFlight }, async () => {
        for (; ; answered[name]++) await write(`${name}:${crypto.randomUUID()}`)
      }),
    )
    async function fill() {
      const stream = orders.stream(ordersMethods.executeStream)
      const sendFill = () =>
        stream.send({ commands: [{ ...order, type: 'fill', id, quantity: '1', reportId: crypto.randomUUID() }] })
      for (let i = 0; i < inFlight; i++) sendFill()
      for await (const _ of stream.responses) {
        answered.fills++
        sendFill()
      }
    }
    // The client retries until its timeout, which the test does not wait for.
    void Promise.allSettled([...loops, fill()])
    await eventually(
      () => Object.values(answered).every((count) => count > 20) || assert.fail(JSON.stringify(answered)),
    )
    assert.equal((await server.stop()).code, 0)

    const again = await start()
    const applied = { ...none }
    const count = ({ key }: { key: Uint8Array }) => applied[Buffer.from(key).toString().split(':')[0]]++
    for await (const entry of again.socket.range({})) count(entry)
    for (const entry of (await again.etcd.call(rpc.range, allKeys)).kvs) count(entry)
    applied.actor = Number((await again.increment()).result) - 1
    applied.fills = Number((await again.orders.call(ordersMethods.getOrder, { instrument: 'ACME', id })).filled)
    await again.server.stop()
    assert.deepEqual(applied, answered)
  })
}

test('SIGHUP does not end a server that is still loading', { skip: process.platform === 'win32' }, async () => {
  const hook = `import { registerHooks } from 'node:module'
    registerHooks({ resolve: (name, context, next) => (name.endsWith('/main.ts') && process.kill(process.pid, 'SIGHUP'), next(name, context)) })`
  const nodeFlags = ['--conditions=orbit-source', `--import=data:text/javascript,${encodeURIComponent(hook)}`]
  const run = new Run(['serve', '--backend=memory', '--redis-port=0', '--metrics-port=0'], { nodeFlags })
  await run.says(/serves/)
  assert.equal((await run.kill('SIGTERM')).code, 0)
})
