/** Real nodes with several workers: every product through the shared ports, the commands, and the loss of a worker or a node. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { test } from 'node:test'
import { Random } from '@orbitkv/base'
import { connect } from '@orbitkv/client'
import { SlotMap } from '@orbitkv/routing'
import { Redis } from 'ioredis'
import { afterOtherHooks, root } from '../support/files.ts'
import { orbitOk, preferThisProcess } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'
import { Installation } from '../upgrade/installation.ts'
import { etcdCall, Workload } from '../upgrade/workload.ts'
import { missingEtcd, TestCluster } from './harness.ts'
import { killUnderLoad } from './kill-run.ts'

preferThisProcess()

test('a cluster whose nodes have two workers', { skip: missingEtcd }, async (t) => {
  const installation = new Installation(root)
  afterOtherHooks(t, () => installation.remove())
  const faultFile = join(installation.path, 'fault')
  const cluster = new TestCluster(t, {
    workers: 2,
    args: ['--etcd-port=0', '--orders-port=0', ...installation.productFlags],
    env: {
      ORBIT_CLUSTER_SHARDS: '4',
      ORBIT_BACKUP_TARGET: join(installation.path, 'backups'),
    },
  })
  const hanging = {
    NODE_OPTIONS: `--import=${join(import.meta.dirname, 'hanging-worker.mjs')}`,
    HANGS_WHEN: faultFile,
    ORBIT_CLUSTER_STUCK_TIMEOUT: '10s',
  }
  // The third node has one worker, to keep the test cheap and the cluster mixed.
  await cluster.start((index) => [{ env: hanging }, {}, { workers: 1 }][index])
  const [first, second, third] = cluster.nodes
  const redisAt = (port: number): Redis => {
    const redis = new Redis(port, '127.0.0.1', { retryStrategy: null }).on('error', () => {})
    t.after(() => redis.disconnect())
    return redis
  }
  const workerPorts = [first, second].flatMap(({ ports }) => [ports.redisWorker, ports.redisWorker + 1])
  const servers = [...workerPorts, third.ports.redisWorker].map(redisAt)
  const keys = Array.from({ length: 30 }, (_, i) => `redis:${i}`)
  const workload = new Workload()
  workload.urls = cluster.nodes.map(({ url }) => url)
  const client = await connect(first.url, { discover: false, timeout: 60_000 })
  t.after(() => client.close())
  for (const redis of servers)
    await eventually(async () => String(await redis.cluster('NODES')).match(/ connected/g)?.length === 5)

  await t.test('serves keys, transactions, actors, orders and the etcd API', async () => {
    for (let round = 0; round < 8; round++) await workload.round(client)
    await workload.check(client)
    const { nodes } = await cluster.status()
    const [a, b] = nodes.map(({ endpoints }) => `http://127.0.0.1:${endpoints.etcd.port}`)
    await etcdCall(a, 'put', { key: '/a', value: 'b' })
    assert.equal((await etcdCall(b, 'range', { key: '/a' })).kvs?.length, 1)
  })

  await t.test('every Redis port answers for every key, and cluster clients are told the workers', async () => {
    await redisAt(first.ports.redis).mset(keys.flatMap((key) => [key, key]))
    for (const redis of servers) assert.deepEqual(await redis.mget(keys), keys)
    await eventually(async () => {
      const slots = await servers[4].cluster('SLOTS')
      const ports = slots.map(([, , ...nodes]) => nodes.map(([, port]) => port).sort((a, b) => a - b))
      const holders = (worker: number): number[] =>
        [workerPorts[worker], workerPorts[2 + worker], third.ports.redisWorker].sort((a, b) => a - b)
      assert.deepEqual(ports, [0, 1, 0, 1].map(holders))
      return true
    })
  })

  await t.test('messages and scripts reach every worker once, and settings those of one node', async () => {
    const listeners = [...workerPorts, third.ports.redisWorker].map(redisAt)
    const heard = listeners.map((): string[] => [])
    for (const [index, listener] of listeners.entries())
      await listener.on('message', (_, text) => heard[index].push(text)).subscribe('news')
    // A message is dropped while its lane takes long to open.
    for (const index of [1, 4]) {
      const isOpen = (): boolean => heard.every((texts) => texts.includes(`open ${index}`))
      await eventually(() => servers[index].publish('news', `open ${index}`).then(isOpen))
    }
    assert.deepEqual([await servers[1].publish('news', 'a'), await servers[4].publish('news', 'b')], [2, 1])
    for (const index of [1, 4]) await servers[index].publish('news', 'end')
    await eventually(() => heard.every((texts) => texts.filter((text) => text === 'end').length >= 2))
    for (const texts of heard)
      assert.deepEqual(texts.filter((text) => !text.startsWith('open')).sort(), ['a', 'b', 'end', 'end'])
    const sha = (await servers[1].script('LOAD', 'return 7')) as string
    for (const redis of servers) assert.equal(await redis.evalsha(sha, 0), 7)
    await servers[1].config('SET', 'slowlog-max-len', '77')
    const lengths = await Promise.all(servers.map(async (redis) => (await redis.config('GET', 'slowlog-max-len'))[1]))
    assert.deepEqual(
      lengths.map((length) => length === '77'),
      [true, true, false, false, false],
    )
    const lists = [await servers[0].client('LIST'), await servers[1].client('LIST')]
    const ids = [...lists.join('').matchAll(/^id=(\d+)/gm)].map(([, id]) => id)
    assert.equal(ids.length, 5)
    assert.equal(new Set(ids).size, 5)
  })

  await t.test('a new user can log in at once on the other worker', async () => {
    await servers[0].acl('SETUSER', 'ada', 'on', '>secret', '+@all')
    assert.equal(await redisAt(workerPorts[1]).auth('ada', 'secret'), 'OK')
  })

  await t.test('the lanes of a node that knows no workers reach the right one, or all', async () => {
    const admin = await cluster.admin()
    const converse = async (node: string, opening: string, command: string): Promise<string> => {
      const stream = await admin.peers.openStream(admin.peer(node), 'redis')
      let heard = ''
      stream.onData = (bytes, start, end) => (heard += Buffer.from(bytes.subarray(start, end)))
      stream.onClose = () => (heard += 'closed\n')
      for (const line of [`${opening}\n`, command]) {
        heard = ''
        stream.send(Buffer.from(line), 0, line.length)
        await eventually(() => heard.endsWith('\n'))
        if (heard.endsWith('closed\n')) break
      }
      const reply = heard
      stream.destroy()
      return reply
    }
    const slots = new SlotMap(admin.config.slots)
    const key = keys.find((one) => slots.shardOfKey(Buffer.from(one)) === 1)!
    assert.equal((await cluster.command('transfer', '1', first.id)).code, 0)
    await eventually(async () =>
      (await converse(first.id, `lane 1 1 ${slots.lastSlotOf(1)}`, `GET ${key}\r\n`)).includes(key),
    )
    assert.equal(await converse(second.id, `lane 1 1 ${slots.lastSlotOf(1)}`, 'PING\r\n'), 'closed\n')
    const listeners = workerPorts.slice(0, 2).map(redisAt)
    for (const listener of listeners) await listener.subscribe('old')
    const messages = listeners.map((listener) => once(listener, 'message'))
    // A lane that takes too long to open is closed, and has run nothing.
    await eventually(async () => (await converse(first.id, 'lane 1 -1 -1', 'PUBLISH old hello\r\n')) !== 'closed\n')
    assert.deepEqual(await Promise.all(messages), [
      ['old', 'hello'],
      ['old', 'hello'],
    ])
  })

  await t.test('status, metrics, probes and the console count a node once', async () => {
    assert.match((await cluster.command('status')).stdout, /3 nodes, 5 shards[\s\S]*^n1 +up .* 2$[\s\S]*^n3 +up .* 1$/m)
    const metrics = await (await fetch(`http://127.0.0.1:${first.ports.metrics}/metrics`)).text()
    assert.match(metrics, /^orbit_cluster_nodes\{state="up"\} 3$/m)
    assert.equal(metrics.match(/^orbit_shard_epoch\{/gm)?.length, 5)
    assert.equal(metrics.match(/^orbit_shard_read_lease\{/gm)?.length, 5)
    await eventually(async () => {
      const page = await fetch(`http://127.0.0.1:${(await cluster.leaderOf(0)).ports.metrics}/metrics`)
      return (await page.text()).includes('orbit_shard_read_lease{shard="0"} 1')
    })
    await eventually(async () => (await fetch(`${first.url}/readyz`)).ok)
    await eventually(async () => {
      const { health, nodes } = (await (await fetch(`${first.url}/v1/status`)).json()) as Record<string, string>
      return health === 'healthy' && nodes.length === 3
    })
  })

  await t.test('a shard splits onto the other worker, and a backup covers all shards', async () => {
    await cluster.untilHealthy()
    const split = await cluster.command('split', '1')
    assert.match(split.stdout, /split shard 1: .* to shard 4/, split.stderr)
    await cluster.untilHealthy()
    assert.deepEqual(await servers[1].mget(keys), keys)
    const backup = await orbitOk(['backup', '--url', `redis://127.0.0.1:${first.ports.redis}`, '--json'])
    assert.equal(JSON.parse(backup.stdout).stores.length, 6)
  })

  await t.test('a worker that hangs loses its shards and ends its node, which returns with one worker', async () => {
    await eventually(async () => (await cluster.leaderOf(1)) === first)
    writeFileSync(faultFile, '')
    await eventually(async () => (await cluster.leaderOf(1)) !== first)
    assert.equal(await first.exited, 70)
    assert.match(first.output, /cli\.worker_stuck/)
    rmSync(faultFile)
    first.env.ORBIT_SERVER_WORKERS = '1'
    await first.start()
    await cluster.untilHealthy()
    await workload.check(client)
  })

  await t.test('kills lose no acknowledged write and show no stale read', () =>
    killUnderLoad(cluster, 2, new Random(1)).then(() => {}),
  )

  await t.test('without a quorum, each worker serves eventual reads from the replicas of all', async () => {
    await cluster.untilHealthy()
    const [readers, others] = [workerPorts.slice(2).map(redisAt), workerPorts.slice(2).map(redisAt)]
    await Promise.all([...readers.map((reader) => reader.readonly()), ...others.map((other) => other.ping())])
    await Promise.all([first.kill(), third.kill()])
    // A worker that finds itself cut off closes the connections that read at strong consistency, and only those.
    await eventually(() => others.every(({ status }) => status === 'end'))
    for (const reader of readers)
      await eventually(async () => (await Promise.all(keys.map((key) => reader.get(key)))).join() === keys.join())
  })

  await t.test("a worker's port that is taken fails the start", async () => {
    const added = await cluster.addNode()
    const taken = createServer().listen(added.ports.peer + 1, '127.0.0.1')
    t.after(() => taken.close())
    await once(taken, 'listening')
    await assert.rejects(added.start(), /network\.address_in_use/)
  })
})
