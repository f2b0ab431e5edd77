/** What an operator sees of a real cluster, of which one node has two workers: probes, console routes, revocation and the audit log. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFileSync, renameSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { test } from 'node:test'
import { Redis } from 'ioredis'
import { preferThisProcess } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'
import { missingEtcd, TestCluster, type TestNode } from './harness.ts'

preferThisProcess()

type Json = ReturnType<typeof JSON.parse>

/** A GET, or with a body a POST. Each has a connection of its own, so that any worker may get it. */
async function api({ url }: TestNode, path: string, body?: object): Promise<Json> {
  const post = body && { method: 'POST', body: JSON.stringify(body) }
  return (await fetch(`${url}/v1/${path}`, { ...post, headers: { connection: 'close' } })).json()
}

test('inspecting a cluster', { skip: missingEtcd }, async (t) => {
  const cluster = new TestCluster(t, { size: 2, env: { ORBIT_CLUSTER_SHARDS: '4', ORBIT_CLUSTER_REPLICAS: '2' } })
  const [backups, auditFile] = ['backups', 'audit'].map((name) => join(cluster.directory, name))
  await cluster.startCoordinator()
  const env = { ORBIT_BACKUP_TARGET: backups, ORBIT_ACCESS_AUDIT_FILE: auditFile, ORBIT_ACCESS_SLOW_REQUEST_MS: '0' }
  const nodes = [await cluster.addNode({ env, workers: 2 }), await cluster.addNode({ env })]
  const [first, second] = nodes
  const probe = async (path: string) => (await fetch(`http://127.0.0.1:${first.ports.metrics}${path}`)).status
  const metric = async (name: string): Promise<Json[]> =>
    (await api(second, `metrics?prefix=${name}`)).samples.filter((sample: Json) => sample.name === name)

  await t.test('status --wait outlasts a coordinator and nodes that are not up, and probes follow', async () => {
    const [coordinator] = cluster.etcd.members
    await coordinator.kill()
    const standIn = createServer((socket) => socket.destroy())
    standIn.listen(Number(new URL(cluster.etcd.urls[0]).port), '127.0.0.1')
    const waiting = cluster.command('status', '--wait', '5m')
    await once(standIn, 'connection')
    await once(standIn.close(), 'close')
    await coordinator.start()
    await first.start()
    assert.deepEqual([await probe('/livez'), await probe('/readyz')], [200, 503])
    await second.start()
    const { code, stderr } = await waiting
    assert.equal(code, 0, stderr)
    await eventually(async () => (await probe('/readyz')) === 200)
  })

  const workers = [first.ports.redisWorker, first.ports.redisWorker + 1, second.ports.redis].map((port) => {
    const redis = new Redis(port, '127.0.0.1')
    t.after(() => redis.disconnect())
    return redis
  })
  const keys = Array.from({ length: 8 }, (_, i) => `hash:${i}`)

  await t.test('any node shows the collections of every shard, and counts each as one key', async () => {
    const fields = Array.from({ length: 600 }, (_, i) => [`f${i}`, 'x']).flat()
    for (const key of keys) await eventually(() => workers[0].hset(key, fields).then(() => true))
    for (const node of nodes) {
      for (const key of keys) {
        const { expiresAt } = await api(node, 'expiry', { key, ttl: 3_600_000 })
        const page = await api(node, 'collection', { key })
        assert.deepEqual([page.type, page.length, page.expiresAt], ['hash', 600, expiresAt])
        assert.notDeepEqual((await api(node, 'collection', { key, cursor: page.cursor })).rows, page.rows)
      }
    }
    await eventually(async () => {
      assert.deepEqual(
        (await metric('orbit_keys')).map(({ value }) => value),
        [8, 8],
      )
      return true
    })
  })

  await t.test('any node shows the steps of a request that another node served, and counts it', async () => {
    const spread = ['spread:a', 'spread:b', 'spread:c', 'spread:d']
    for (const key of spread) assert.ok((await fetch(`${nodes[1].url}/v1/kv/${key}`, { method: 'PUT', body: '' })).ok)
    await eventually(async () => {
      const { requests } = await api(nodes[0], 'requests/slow?protocol=http&limit=1000')
      const puts = requests.filter(({ key }: Json) => spread.includes(key))
      assert.deepEqual(
        puts.map(({ node, committingMs }: Json) => [node, committingMs > 0]),
        spread.map(() => ['n2', true]),
      )
      const { prefixes } = await api(nodes[0], 'requests/busiest?protocol=http')
      return prefixes.some(({ name }: Json) => name === 'spread:')
    })
  })

  await t.test('any node shows the slow requests and the activity of every worker', async () => {
    for (const redis of workers) await redis.config('SET', 'slowlog-log-slower-than', '0')
    for (const [index, redis] of workers.entries()) await redis.echo(`worker ${index}`)
    for (const redis of workers) await redis.config('SET', 'slowlog-log-slower-than', '-1')
    for (const node of nodes) {
      await eventually(async () => {
        const echoes = (await api(node, 'slow')).requests
          .map((request: Json) => `${request.node} ${request.arguments.join(' ')}`)
          .filter((text: string) => text.includes('echo'))
        assert.deepEqual(echoes.sort(), ['n1 echo worker 0', 'n1 echo worker 1', 'n2 echo worker 2'])
        const sampled = (await api(node, 'activity')).nodes.filter(({ samples }: Json) => samples.length > 0)
        return sampled.length === 2
      })
    }
  })

  await t.test('a user deleted on one worker loses its streams everywhere, and is audited once', async () => {
    await workers[1].acl('SETUSER', 'app', 'on', '>pw', '~app:*', '+@read')
    const headers = { authorization: `Basic ${btoa('app:pw')}` }
    const open = ({ url }: TestNode) =>
      eventually(async () => {
        const reply = await fetch(`${url}/v1/watch?prefix=app:`, { headers })
        return reply.ok ? reply : undefined
      })
    const streams = await Promise.all([first, first, first, first, second].map(open))
    await workers[1].acl('DELUSER', 'app')
    for (const stream of streams) assert.match(await stream.text(), /event: error\n.*http\.unauthorized/)
    const entries = readFileSync(auditFile, 'utf8')
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line))
    assert.deepEqual(
      entries.filter(({ event }) => event === 'user').map(({ user, action, target }) => `${user} ${action} ${target}`),
      ['default created app', 'default deleted app'],
    )
  })

  await t.test('backups show as failing while their target is broken', async () => {
    const untilAll = (expected: number) =>
      eventually(async () => {
        await api(first, 'backups', { full: true })
        const samples = await metric('orbit_backup_working')
        assert.deepEqual(
          samples.map(({ value }) => value),
          Array(4).fill(expected),
        )
        return true
      })
    await untilAll(1)
    await eventually(() => {
      renameSync(backups, `${backups}-${Math.random()}`)
      writeFileSync(backups, '')
      return true
    })
    await untilAll(0)
  })
})
