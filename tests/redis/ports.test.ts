/** A plain client counts everything, and a cluster client's sum over the masters is the same. */

import assert from 'node:assert/strict'
import { execFile, spawnSync } from 'node:child_process'
import { type TestContext, test } from 'node:test'
import { promisify } from 'node:util'
import { Cluster, Redis } from 'ioredis'
import { createClient, createCluster } from 'redis'
import { onPath } from '../../tools/debian.mjs'
import { temporaryFolder } from '../support/files.ts'
import { Run, startServer } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'

const password = 'a password for tests only'
const env = { ORBIT_REDIS_REQUIREPASS: password }
const python = onPath('debian-python3') ? 'debian-python3' : 'python3'
const noRedisPy =
  spawnSync(python, ['-c', 'import redis']).status !== 0 && 'redis-py is not installed (Debian: python3-redis)'
const keys = Array.from({ length: 100 }, (_, i) => `user:${i}`).sort()

async function assertCounts(context: TestContext, urls: readonly string[]): Promise<void> {
  const [plain, ...subscribers] = [urls[0], ...urls].map((url) => new Redis(url, { password }).on('error', () => {}))
  context.after(() => [plain, ...subscribers].map((client) => client.disconnect()))
  await plain.mset(keys.flatMap((key) => [key, 'x']))
  for (const subscriber of subscribers) await subscriber.subscribe('requests')
  const assertSums = async (nodes: Redis[]): Promise<void> => {
    const all = async (ask: (node: Redis) => Promise<unknown>) => (await Promise.all(nodes.map(ask))).flat(2)
    const sum = async (ask: (node: Redis) => Promise<unknown>) =>
      (await all(ask)).reduce((total: number, part) => total + Number(part), 0)
    assert.deepEqual((await all((node) => node.scanStream().toArray())).sort(), keys)
    assert.deepEqual((await all((node) => node.keys('*'))).sort(), keys)
    assert.equal(await sum((node) => node.dbsize()), keys.length)
    assert.equal(await sum(async (node) => (await node.pubsub('NUMSUB', 'requests'))[1]), urls.length)
  }
  await assertSums([plain])
  await assertMode(plain, 'standalone')
  // The leaders of a new cluster may still be moving to their preferred nodes.
  await eventually(async () => {
    const cluster = new Cluster([urls[0]], { redisOptions: { password } }).on('error', () => {})
    try {
      await cluster.ping()
      assert.equal(cluster.nodes('master').length, 2)
      await assertSums(cluster.nodes('master'))
      await assertMode(cluster.nodes('master')[0], 'cluster')
      const identityOf = async (node: Redis) => /run_id:(\w+)/.exec(await node.info('server'))![1]
      assert.equal(new Set(await Promise.all([plain, ...cluster.nodes('master')].map(identityOf))).size, 3)
      return true
    } finally {
      cluster.disconnect()
    }
  })
  await context.test('node-redis starts there in either mode', async () => {
    const url = urls[0]
    const clients = [createClient({ url, password }), createCluster({ rootNodes: [{ url }], defaults: { password } })]
    for (const client of clients) {
      await client.connect()
      assert.equal(await client.get(keys[0]).finally(() => client.destroy()), 'x')
    }
  })
  await context.test('so does redis-py', { skip: noRedisPy }, async () => {
    const program = `import redis, sys
for kind in redis.Redis, redis.RedisCluster: print(kind.from_url(sys.argv[1], password=sys.argv[2]).get('user:0'))`
    assert.equal((await promisify(execFile)(python, ['-Bc', program, urls[0], password])).stdout, "b'x'\nb'x'\n")
  })
}

async function assertMode(client: Redis, mode: string): Promise<void> {
  assert.match(await client.info(), new RegExp(`redis_mode:${mode}`))
  assert.match(JSON.stringify(await client.call('HELLO')), new RegExp(`"mode"."${mode}"`))
}

test('two workers count each key and subscriber once', async (context) => {
  const server = await startServer(['--data', 'unused', '--backend', 'memory', '--workers', '2', '--shards', '5'], {
    env,
  })
  context.after(() => server.stop())
  await assertCounts(context, [server.url, server.url])
  const clients = Array.from({ length: 16 }, () => new Redis(server.url, { password }))
  context.after(() => clients.map((client) => client.disconnect()))
  const identities = await Promise.all(clients.map((client) => client.info('server')))
  assert.equal(new Set(identities.map((info) => /run_id:\w+\s+tcp_port:\d+/.exec(info)![0])).size, 1)
})

test('so does a development cluster, whose password is in the environment', async (context) => {
  const run = new Run(['cluster', 'dev', '--nodes', '2', '--port', '0', '--json'], {
    folder: temporaryFolder(context).path,
    env,
  })
  context.after(() => run.kill('SIGTERM'))
  const { nodes } = JSON.parse((await run.says(/^.*\n/))[0]) as { nodes: { redis: string }[] }
  await assertCounts(
    context,
    nodes.map(({ redis }) => redis),
  )
})
