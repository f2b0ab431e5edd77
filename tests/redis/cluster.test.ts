/** Real Redis clients against a cluster of three processes, through the loss of one node and then of the quorum. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'
import { Cluster, Redis } from 'ioredis'
import { missingEtcd, TestCluster } from '../cluster/harness.ts'
import { eventually } from '../support/wait.ts'
import { missing } from './servers.ts'

test('a cluster of three nodes', { skip: missing('redis-cli') || missingEtcd }, async (t) => {
  const clients: (Redis | Cluster)[] = []
  t.after(() => clients.map((client) => client.disconnect()))
  const track = <Client extends Redis | Cluster>(client: Client): Client => {
    client.on('error', () => {})
    clients.push(client)
    return client
  }
  const connect = (port: number): Redis => track(new Redis(port, '127.0.0.1'))
  const cli = (port: number, ...args: string[]): string =>
    execFileSync('redis-cli', ['-p', String(port), ...args], { encoding: 'utf8' }).trim()

  const nodes = (await new TestCluster(t).start()).nodes.map((run) => ({ run, port: run.ports.redis }))
  const plain = nodes.map(({ port }) => connect(port))
  const keys = Array.from({ length: 30 }, (_, i) => `key:${i}`)

  await t.test('any node answers for any key', async () => {
    await eventually(() => Promise.all(keys.map((key, i) => plain[i % 3].set(key, key))))
    for (const client of plain) assert.deepEqual(await client.mget(keys), keys)
  })

  await t.test('users and messages reach every node', async () => {
    await Promise.all(plain.map((client, i) => client.acl('SETUSER', `user${i}`, 'on', '>secret', '~key:1', '+get')))
    for (const [i, { port }] of nodes.entries()) {
      await eventually(async () => (await plain[i].acl('USERS')).join() === 'default,user0,user1,user2')
      const login = ['--user', 'user0', '--pass', 'secret', '--no-auth-warning']
      assert.equal(cli(port, ...login, 'get', 'key:1'), 'key:1')
      assert.match(cli(port, ...login, 'get', 'key:2'), /^NOPERM/)
      const listener = connect(port)
      await listener.subscribe('open', 'news')
      const heard: string[][] = []
      listener.on('message', (...message) => heard.push(message))
      // A message is dropped while its lane takes long to open.
      await eventually(() => plain[0].publish('open', '').then(() => heard.length > 0))
      await plain[0].publish('news', `to ${i}`)
      assert.deepEqual(await eventually(() => heard.find(([channel]) => channel === 'news')), ['news', `to ${i}`])
    }
  })

  await t.test('ioredis Cluster and redis-cli -c follow a failover', async () => {
    const cluster = track(new Cluster([{ host: '127.0.0.1', port: nodes[0].port }], { maxRedirections: 600 }))
    await Promise.all(keys.map((key) => cluster.sadd(`{${key}}set`, 'before')))
    const [[, , [, leaderPort]]] = await plain[0].cluster('SLOTS')
    const leaderIndex = nodes.findIndex(({ run }) => run.ports.redisWorker === leaderPort)
    assert.notEqual(leaderIndex, -1)
    const [victim] = nodes.splice(leaderIndex, 1)
    await victim.run.kill()
    // A survivor that forwards a write before it has seen the leader's connection close cannot know the outcome.
    // That can happen once on each of them.
    const add = (key: string, repeatsLeft: number): Promise<number> =>
      cluster.sadd(`{${key}}set`, 'after').catch((error: Error) => {
        if (repeatsLeft === 0 || !error.message.startsWith('UNCERTAIN ')) throw error
        return add(key, repeatsLeft - 1)
      })
    await Promise.all(keys.map((key) => add(key, nodes.length)))
    for (const key of keys) assert.deepEqual(await cluster.smembers(`{${key}}set`), ['after', 'before'])
    for (const { port } of nodes) cli(port, 'config', 'set', 'cluster-redirects', 'yes')
    await eventually(async () => {
      assert.match(nodes.map(({ port }) => cli(port, 'get', 'key:0')).join(), /MOVED \d+ 127\.0\.0\.1:\d+/)
      return nodes.every(({ port }) => cli(port, '-c', 'get', 'key:0') === 'key:0')
    })
  })

  await t.test('without a quorum, writes get a specific error and eventual reads continue', async () => {
    const [{ port }, { run }] = nodes
    cli(port, 'config', 'set', 'cluster-redirects', 'no', 'cluster-timeout-ms', '1000')
    await run.kill()
    assert.match(cli(port, 'set', 'key:0', 'lost'), /^(CLUSTERDOWN|UNCERTAIN) /)
    const reader = connect(port)
    await reader.readonly()
    assert.deepEqual(await eventually(() => Promise.all(keys.map((key) => reader.get(key)))), keys)
  })
})
