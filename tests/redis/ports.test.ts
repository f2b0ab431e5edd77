/** With `redis.compatible`, a plain client counts everything, and a cluster client's sum over the masters is the same. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { Cluster, Redis } from 'ioredis'
import { temporaryFolder } from '../support/files.ts'
import { Run, startServer } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'

const password = 'a password for tests only'
const env = { ORBIT_REDIS_COMPATIBLE: 'true', ORBIT_REDIS_REQUIREPASS: password }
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
  // The leaders of a new cluster may still be moving to their preferred nodes.
  await eventually(async () => {
    const cluster = new Cluster([urls[0]], { redisOptions: { password } }).on('error', () => {})
    try {
      await cluster.ping()
      assert.equal(cluster.nodes('master').length, 2)
      await assertSums(cluster.nodes('master'))
      return true
    } finally {
      cluster.disconnect()
    }
  })
}

test('two workers count each key and subscriber once', async (context) => {
  const server = await startServer(['--data', 'unused', '--backend', 'memory', '--workers', '2', '--shards', '5'], {
    env,
  })
  context.after(() => server.stop())
  await assertCounts(context, [server.url, server.url])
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
