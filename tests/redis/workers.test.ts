/**
 * A real server with two workers: cluster-aware and plain clients, recovery after a kill, changing the worker count of a
 * data directory, and a comparison with a real Redis on keys of one slot.
 */

import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, describe, test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { Cluster, Redis } from 'ioredis'
import { open } from 'orbitkv'
import { type Server, startServer, workerPorts } from '../support/orbit.ts'
import type { Finished } from '../support/process.ts'
import { table } from './differential-table.ts'
import { keyTable } from './key-table.ts'
import { RawClient, type Reply } from './resp.ts'
import { missing, type RealRedis, startRealRedis } from './servers.ts'
import { areSameTtlReplies } from './ttl.ts'

const folder = mkdtempSync(join(tmpdir(), 'orbit-workers-'))
after(() => rmSync(folder, { recursive: true, force: true }))

describe('two workers', () => {
  let server: Server
  before(async () => {
    server = await startServer(['--data', 'unused', '--backend', 'memory', '--workers', '2', '--durability', 'none'])
  })
  after(async () => {
    assert.equal((await server.stop()).code, 0)
    assert.doesNotMatch(server.run.stderr, /File descriptor/)
  })

  test("each worker's port has its own run ID, and the shared port always has a third", async () => {
    const runIdAt = async (port: number): Promise<string | undefined> => {
      const redis = new Redis({ host: '127.0.0.1', port })
      return /run_id:(\w{40})\r/.exec(await redis.info('server').finally(() => redis.disconnect()))?.[1]
    }
    const own = await Promise.all(workerPorts(server).map(runIdAt))
    assert.equal(new Set(own).size, 2)
    const shared = new Set(await Promise.all(Array(8).fill(server.port).map(runIdAt)))
    assert.deepEqual([shared.size, new Set([...own, ...shared]).size], [1, 3])
  })

  test('a cluster-aware client talks to the worker that owns each slot', async () => {
    const cluster = new Cluster([{ host: '127.0.0.1', port: server.port }], { scaleReads: 'master' })
    const keys = Array.from({ length: 200 }, (_, i) => `cluster:${i}`)
    await Promise.all(keys.map((key) => cluster.set(key, `of ${key}`)))
    assert.deepEqual(
      await Promise.all(keys.map((key) => cluster.get(key))),
      keys.map((key) => `of ${key}`),
    )
    const ports = cluster.nodes('master').map((node) => node.options.port)
    assert.deepEqual(
      ports.filter((port) => workerPorts(server).includes(port as number)).toSorted(),
      [...workerPorts(server)].toSorted(),
    )
    const [result] = (await cluster.multi().set('{tag}a', '1').incr('{tag}a').exec()) ?? []
    assert.deepEqual(result, [null, 'OK'])
    cluster.disconnect()
  })

  test('a plain client reaches every key through any port', async () => {
    const clients = [server.port, server.port, ...workerPorts(server)].map((port) => new Redis(port, '127.0.0.1'))
    const pairs = Array.from({ length: 300 }, (_, i) => [`plain:${i}`, String(i)] as const)
    await Promise.all(pairs.map(([key, value], i) => clients[i % clients.length]?.set(key, value)))
    for (const client of clients) {
      const found = await client.mget(pairs.map(([key]) => key))
      assert.deepEqual(
        found,
        pairs.map(([, value]) => value),
      )
    }
    const [first, , , last] = clients as [Redis, Redis, Redis, Redis]
    const heard = new Promise((resolve) => first.on('message', (channel, message) => resolve([channel, message])))
    await first.subscribe('news')
    assert.equal(await last.publish('news', 'hello'), 1)
    assert.deepEqual(await heard, ['news', 'hello'])
    for (const client of clients) client.disconnect()
  })

  test('concurrent user changes converge on all workers', async (t) => {
    const clients = workerPorts(server).map((port) => new Redis(port, '127.0.0.1', { retryStrategy: () => null }))
    t.after(() => clients.map((client) => client.disconnect()))
    await Promise.all(
      Array.from({ length: 20 }, (_, i) => clients[i % 2].acl('SETUSER', 'app', 'on', '>pw', '+acl', `~${i}`)),
    )
    await clients[1].config('SET', 'requirepass', 'secret')
    const [first, second] = await Promise.all(clients.map((client) => client.acl('LIST')))
    assert.deepEqual(first, second)
    assert.match(first.join('\n'), /( ~\d+){20} .*\nuser default on #/)
    await clients[0].config('SET', 'requirepass', '')
    await clients[1].auth('app', 'pw')
    assert.equal(await clients[1].acl('DELUSER', 'app'), 1)
    await assert.rejects(clients[1].acl('WHOAMI'), /Connection is closed/)
    assert.deepEqual(await clients[0].acl('USERS'), ['default'])
  })

  test('a deleted user loses an idle connection that was the last to use another worker', async (t) => {
    const [admin, idle] = workerPorts(server).map((port) => new Redis(port, '127.0.0.1', { retryStrategy: null }))
    t.after(() => admin.disconnect())
    await admin.acl('SETUSER', 'idle', 'on', '>pw', '+@all')
    await idle.auth('idle', 'pw')
    const ended = new Promise((resolve) => idle.once('end', resolve))
    await admin.acl('DELUSER', 'idle')
    await ended
  })

  test('the metrics page sums the counters of all workers', async () => {
    const clients = workerPorts(server).map((port) => new Redis(port, '127.0.0.1'))
    for (const client of clients) for (let i = 0; i < 40; i++) await client.setex(`measured:${i}`, 1000, 'x')
    const response = await fetch(server.listeners.metrics)
    assert.equal(response.status, 200)
    const page = await response.text()
    assert.match(page, /^orbit_operations_total\{command="setex"\} 80$/m)
    assert.match(page, /^orbit_connections 2$/m)
    assert.equal(page.match(/^orbit_memory_usage_bytes /gm)?.length, 1)
    for (const client of clients) client.disconnect()
  })

  test('a script runs where its keys are', async () => {
    const client = new Redis(server.port, '127.0.0.1')
    const script = "redis.call('SET', KEYS[1], ARGV[1]) return redis.call('GET', KEYS[1])"
    for (let i = 0; i < 8; i++) assert.equal(await client.eval(script, 1, `script:${i}`, `v${i}`), `v${i}`)
    for (let i = 0; i < 8; i++) assert.equal(await client.get(`script:${i}`), `v${i}`)
    client.disconnect()
  })
})

const tables = { ...table, ...keyTable }
/** The topics of the differential tables that are used here. */
const parts = ['get and set', 'variants of set', 'many keys', 'substrings', 'counters', 'floats', 'expiry', 'keys']
/** Commands on all keys or on the server, whose replies differ with several shards. */
const shardDependent =
  /^(scan|keys|randomkey|move|copy|swapdb|select|object|config|command|client|memory|debug|wait|acl|cluster|latency|slowlog|info|subscribe|psubscribe|unsubscribe|punsubscribe|publish|pubsub|spublish|ssubscribe|sunsubscribe|reset|role|lolwut|sort|sort_ro|eval|evalsha|script|function|multi|exec|discard|watch)$/i

describe('replies match a real Redis on keys of one slot', { skip: missing('redis-server') }, () => {
  let real: RealRedis
  let server: Server
  before(async () => {
    real = await startRealRedis()
    server = await startServer(['--data', 'unused', '--backend', 'memory', '--workers', '2', '--durability', 'none'])
  })
  after(async () => {
    await real.close()
    assert.equal((await server.stop('SIGKILL')).signal, 'SIGKILL')
  })

  test('the differential table, on a key of each worker', async () => {
    // Each tag belongs to a different worker, so one of them is always forwarded.
    for (const tag of ['{a}', '{b}']) {
      const theirs = await RawClient.connect(real.port)
      const ours = await RawClient.connect(server.port)
      for (const name of parts) {
        await Promise.all([theirs.call('FLUSHALL'), ours.call('FLUSHALL')])
        const startMs = Date.now()
        for (const command of tables[name] ?? assert.fail(`there is no part ${name}`)) {
          if (shardDependent.test(String(command[0]))) continue
          const tagged = tagKeys(command, tag, await theirs.call('COMMAND', 'GETKEYS', ...command))
          const [expected, found] = await Promise.all([theirs.call(...tagged), ours.call(...tagged)])
          if (areSameTtlReplies(command, found, expected, startMs)) continue
          assert.deepEqual(found, expected, `${name}: ${JSON.stringify(tagged)}`)
        }
      }
      theirs.close()
      ours.close()
    }
  })
})

/** Adds the hash tag to each of the command's keys, as Redis identifies them. */
function tagKeys(command: readonly (string | number)[], tag: string, keys: Reply): (string | number)[] {
  const names = 'array' in keys ? keys.array.map((key) => ('bulk' in key ? key.bulk : '')) : []
  return command.map((word, index) => (index > 0 && names.includes(String(word)) ? `${tag}${word}` : word))
}

describe('data directories', () => {
  test('the shard count is fixed but the worker count is not, and opening the directory as one store suggests a remedy', async () => {
    const path = join(folder, 'fixed')
    const first = await startServer(['--data', path, '--workers', '2', '--shards', '3'])
    const client = await RawClient.connect(first.port)
    for (let i = 0; i < 60; i++) await client.call('SET', `key:${i}`, String(i))
    client.close()
    assert.equal((await first.stop()).code, 0)

    for (const workers of ['1', '3']) {
      const again = await startServer(['--data', path, '--workers', workers])
      const reader = await RawClient.connect(again.port)
      assert.equal(again.listeners.workers.length, Number(workers))
      for (let i = 0; i < 60; i++) assert.deepEqual(await reader.call('GET', `key:${i}`), { bulk: String(i) })
      reader.close()
      assert.equal((await again.stop('SIGKILL')).signal, 'SIGKILL')
    }
    await assert.rejects(startServer(['--data', path, '--workers', '4']), /cli\.too_few_shards/)
    await assert.rejects(startServer(['--data', path, '--workers', '2', '--shards', '2']), /cli\.shards_fixed/)
    await assert.rejects(open(path), { code: 'engine.sharded' })
    const plain = join(folder, 'plain')
    await (await open(plain)).close()
    await assert.rejects(startServer(['--data', plain, '--workers', '2']), /cli\.not_sharded/)
  })
})

for (const seed of seedsFor('workers-kill', { kept: [], fresh: 1 })) {
  test(`kill -9 under load keeps every acknowledged write, ORBIT_SEED=${seed}`, async () => {
    const path = join(folder, `kill-${seed}`)
    const random = new Random(seed)
    const acknowledged = new Map<string, number>()
    const sent = new Map<string, number>()
    for (let kill = 0; kill < 2; kill++) {
      const server = await startServer(['--data', path, '--workers', '2'])
      const clients = await Promise.all(
        [server.port, server.port, ...workerPorts(server)].map((port) => RawClient.connect(port)),
      )
      const answersMax = random.between(50, 400)
      let answers = 0
      let isKilled: Promise<Finished> | undefined
      const load = clients.map(async (client, writer) => {
        for (let n = 1; isKilled === undefined; n++) {
          const keys = Array.from({ length: 8 }, (_, i) => `writer:${writer}:${i}`)
          const value = kill * 1_000_000 + n
          for (const key of keys) sent.set(key, value)
          const replies = await client.pipeline(keys.map((key) => ['SET', key, String(value)])).catch((error) => {
            if (isKilled === undefined) throw error
            return []
          })
          replies.forEach((reply: Reply, i) => {
            if ('status' in reply && reply.status === 'OK') acknowledged.set(keys[i], value)
          })
          answers += replies.length
          if (answers >= answersMax) isKilled ??= server.stop('SIGKILL')
          if (replies.length === 0) return
        }
      })
      await Promise.all(load)
      assert.equal((await isKilled)?.signal, 'SIGKILL')
    }
    const server = await startServer(['--data', path, '--workers', '1'])
    const client = await RawClient.connect(server.port)
    assert.ok(acknowledged.size > 0)
    for (const [key, value] of acknowledged) {
      const reply = await client.call('GET', key)
      assert.ok('bulk' in reply, `${key} is there`)
      const found = Number(reply.bulk)
      assert.ok(found >= value, `${key}: ${found} is at least ${value}, which was acknowledged`)
      assert.ok(found <= (sent.get(key) as number), `${key}: ${found} was sent`)
    }
    client.close()
    await server.stop('SIGTERM')
  })
}
