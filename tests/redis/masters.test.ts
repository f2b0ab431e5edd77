/** A client that subscribes and lists on every master sees what it sees in a real Redis Cluster. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { Cluster, Redis } from 'ioredis'
import { startServer } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { eventually } from '../support/wait.ts'
import { missing, startRealRedis } from './servers.ts'

const keys = Array.from({ length: 10 }, (_, index) => `hold:${index}`)

/** For each master, by its first slot: what its subscriber hears, and which subscribers it lists. */
async function observe(t: TestContext, port: number, plainPort?: number) {
  const cluster = new Cluster([{ host: '127.0.0.1', port }]).on('error', () => {})
  t.after(() => cluster.disconnect())
  const masters = (await cluster.cluster('SLOTS')).sort((a, b) => a[0] - b[0]).map(([, , node]) => Number(node[1]))
  const heard: string[][] = []
  const clients: Redis[] = []
  for (const [index, own] of [...masters, ...(plainPort ? [plainPort] : [])].entries()) {
    const [client, subscriber] = [{}, { connectionName: `subscriber-${index}` }].map((options) =>
      new Redis(own, '127.0.0.1', options).on('error', () => {}),
    )
    t.after(() => [client, subscriber].map((one) => one.disconnect()))
    clients.push(client)
    heard.push([])
    await client.config('SET', 'notify-keyspace-events', 'Ex$')
    await subscriber.on('pmessage', (_, channel, text) => heard[index].push(`${channel} ${text}`)).psubscribe('*')
  }
  for (const key of keys) await cluster.set(key, 'x', 'PX', 50)
  await eventually(() => new Set(heard.slice(0, 2).flat()).size === 2 * keys.length)
  // A message reaches every master, even on such a channel, and follows what its sender has relayed before.
  for (const index of masters.keys()) await clients[index].publish('__keyevent@0__:expired', `end-${index}`)
  await eventually(() => heard.every((own) => own.filter((line) => line.includes(' end-')).length === 2))
  const lists = await Promise.all(clients.slice(0, 2).map((client) => client.client('LIST')))
  return {
    heard: heard.map((own) => own.sort()),
    listed: lists.map((text) => String(text).match(/subscriber-[01]/g)),
  }
}

test('each master reports its own keys and clients, and the plain port all keys', {
  skip: missing('redis-server'),
}, async (t) => {
  const buses = [await freePort(), await freePort()]
  const real = await Promise.all(
    buses.map((bus) => startRealRedis(['--cluster-enabled', 'yes', '--cluster-port', `${bus}`])),
  )
  const admins = real.map(({ port }) => new Redis(port, '127.0.0.1').on('error', () => {}))
  t.after(() => Promise.all([...admins.map((one) => one.disconnect()), ...real.map((one) => one.close())]))
  for (const [index, admin] of admins.entries())
    await admin.call('CLUSTER', 'ADDSLOTSRANGE', index * 8192, index * 8192 + 8191)
  await admins[1].call('CLUSTER', 'MEET', '127.0.0.1', real[0].port, buses[0])
  for (const admin of admins) await eventually(async () => (await admin.cluster('INFO')).includes('state:ok'))
  const expected = await observe(t, real[0].port)
  for (const isOrdered of ['false', 'true']) {
    const env = { ORBIT_REDIS_ORDERED_EFFECTS: isOrdered }
    const server = await startServer(['--data', 'unused', '--backend', 'memory', '--workers', '2'], { env })
    t.after(() => server.stop())
    const { heard, listed } = await observe(t, server.port, server.port)
    assert.deepEqual({ heard: heard.slice(0, 2), listed }, expected)
    assert.deepEqual(heard[2], [...new Set(expected.heard.flat())].sort())
  }
})
