/** Part of `npm run test:upgrade`: what the last release stored and served goes on with this code. */

import assert from 'node:assert/strict'
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Random } from '@orbitkv/base'
import { clusterVersionMax } from '@orbitkv/routing'
import { Redis } from 'ioredis'
import * as library from 'orbitkv'
import * as client from 'orbitkv/client'
import * as records from 'orbitkv/records'
import { Workload as ActorWorkload } from '../actors/workload.ts'
import { textsOf } from '../cli/redis-contents.ts'
import { TestCluster, type TestNode } from '../cluster/harness.ts'
import { RawClient } from '../redis/resp.ts'
import { root, temporaryFolder } from '../support/files.ts'
import { orbitOk, type Server, startServer } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { eventually } from '../support/wait.ts'
import { declareKeyspaces, fillRedis, readRedis } from './contents.ts'
import { Installation } from './installation.ts'
import { release } from './release.ts'
import { etcdCall, Workload } from './workload.ts'

const released = {
  library: (await import(join(release, 'apps/orbitkv/src/index.ts'))) as typeof library,
  client: (await import(join(release, 'apps/orbitkv/src/client.ts'))) as typeof client,
  records: (await import(join(release, 'apps/orbitkv/src/records.ts'))) as typeof records,
}

const backends = ['mmap', 'lsm_tree', 'rocksdb', 'btree'] as const

for (const backend of backends) {
  test(`${backend}: a served store and its backup open whole and take more writes`, async (context) => {
    const installation = install(context)
    const { options, backups, workload, serve, work } = serverOf(installation, backend)
    await serve(installation.data, (_, db) => work(db))
    await orbitOk(['compact', '--data', installation.data], options)
    await orbitOk(['backup', '--data', installation.data, '--to', backups], options)
    const stored = await serve(installation.data, async (server, db) => {
      await work(db)
      await fillRedisAndEtcd(server)
      return redisAndEtcdOf(server)
    })
    await orbitOk(['backup', '--data', installation.data, '--to', backups], options)

    installation.install(root)
    const restored = join(installation.path, 'restored')
    await orbitOk(['verify', '--data', installation.data], options)
    await orbitOk(['backup', 'verify', '--to', backups], options)
    await orbitOk(['restore', '--from', backups, '--data', restored], options)
    await serve(restored, async (server, db) => {
      assert.deepEqual(await redisAndEtcdOf(server), stored)
      await workload.check(db)
    })
    await serve(installation.data, async (server, db) => {
      assert.deepEqual(await redisAndEtcdOf(server), stored)
      await workload.check(db)
      await work(db)
    })
    await orbitOk(['backup', '--data', installation.data, '--to', backups], options)
    await orbitOk(['backup', 'verify', '--to', backups], options)
    await orbitOk(['verify', '--data', installation.data], options)
  })

  test(`${backend}: keyspaces, record tables, leases and history of an embedded store open whole`, async (context) => {
    const { path } = temporaryFolder(context)
    const old = await openEmbedded(released, path, backend)
    for (let id = 0; id < 300; id++) {
      await old.users.put(`user-${id % 100}`, { email: `${id}@example.org`, city: ['nl', `city-${id % 7}`] })
      await old.records.transact(({ stock }) => stock.insert({ id, count: id * 2 }))
      if (id === 150) await old.store.compact()
    }
    await old.users.delete('user-3')
    const lease = await old.store.leases.grant(3_600_000)
    const revision = await old.store.put('leased', 'first', { lease })
    await old.store.put('leased', 'second', { lease })
    const stored = old.read()
    await old.store.close()

    const upgraded = await openEmbedded({ library, records }, path, backend)
    assert.deepEqual(upgraded.read(), stored)
    const before = upgraded.store.snapshot({ revision })
    assert.equal(Buffer.from(before.get('leased')!).toString(), 'first')
    before.close()
    await upgraded.store.leases.revoke(lease)
    assert.equal(upgraded.store.get('leased'), undefined)
    assert.deepEqual((await upgraded.store.verify()).faults, [])
    await upgraded.store.close()
  })
}

test('a cluster upgrades node by node and to two workers under load, and no request of either client fails', async (context) => {
  const cluster = new TestCluster(context)
  const installations = [install(context), install(context), install(context)]
  const etcdPorts = await Promise.all(installations.map(() => freePort()))
  await cluster.start((index) => ({
    launcher: installations[index].launcher,
    args: [`--etcd-port=${etcdPorts[index]}`, '--orders-port=0', ...installations[index].productFlags],
  }))
  const urls = cluster.nodes.map(({ url }) => url)
  const clients = [await released.client.connect(urls), await client.connect(urls)]
  context.after(() => Promise.all(clients.map((db) => db.close())))
  const workload = new Workload()
  workload.urls = urls
  for (let round = 0; round < 30; round++) await workload.round(clients[0])
  await workload.settleOrders()
  await etcdCall(`http://127.0.0.1:${etcdPorts[0]}`, 'put', { key: '/a', value: 'before' })
  await redisAtLeader(cluster, 'RPUSH', 'list', 'before')
  const readEtcd = (port: number) => etcdCall(`http://127.0.0.1:${port}`, 'range', { key: '/a' })
  const { kvs } = await readEtcd(etcdPorts[0])

  let isLoaded = true
  const load = (async () => {
    while (isLoaded) await workload.round(clients[workload.rounds % 2])
  })()
  const replace = async (index: number, checkout: string, workers = 1): Promise<void> => {
    assert.equal(await cluster.nodes[index].kill('SIGTERM'), 0)
    installations[index].install(checkout)
    cluster.nodes[index].env.ORBIT_SERVER_WORKERS = String(workers)
    await cluster.nodes[index].start()
    await cluster.untilHealthy()
    const rounds = workload.rounds + 20
    await eventually(() => workload.rounds >= rounds)
  }
  const upgrade = async (): Promise<void> => {
    const { version } = await cluster.status()
    // Shard 1 is on the second of two workers, which the released nodes reach only through the first.
    const [planned] = (await cluster.admin()).plan.get(1)!
    const [first, second, third] = [0, 1, 2].map(
      (step) => (cluster.nodes.findIndex(({ id }) => id === planned) + step) % 3,
    )
    // Until the last node is upgraded, any node can go back.
    await replace(first, root, 2)
    await eventually(async () => (await cluster.leaderOf(1)).id === planned)
    await assertRedisBetween(cluster.nodes[second], cluster.nodes[first])
    await replace(first, release)
    await replace(first, root, 2)
    await replace(second, root)
    assert.equal((await cluster.status()).version, version)
    await replace(third, root, 3)
    await eventually(async () => (await cluster.status()).version === clusterVersionMax)
    // Restarts with the new formats in use, and with fewer and more workers.
    await replace(first, root)
    await replace(second, root, 2)
  }
  await Promise.all([load, upgrade().finally(() => (isLoaded = false))])

  await workload.settleOrders()
  for (const db of clients) await workload.check(db)
  for (const port of etcdPorts) assert.deepEqual((await readEtcd(port)).kvs, kvs)
  assert.deepEqual(textsOf(await redisAtLeader(cluster, 'LRANGE', 'list', '0', '-1')), ['before'])
  const verified = await cluster.command('verify')
  assert.equal(verified.code, 0, verified.stdout + verified.stderr)
})

test('each effect of an actor happens once while shards move between released and upgraded nodes', async (context) => {
  const installations = [install(context), install(context), install(context)]
  // The release refuses the options that the examples have gained since.
  const bank = ['tests/actors/bank.ts', 'examples/actors/transfer.ts', 'node_modules/valibot']
  for (const { path } of installations)
    for (const file of bank) cpSync(join(release, file), join(path, file), { recursive: true })
  const cluster = await new TestCluster(context).start((index) => ({
    launcher: installations[index].launcher,
    args: ['--actors', join(installations[index].path, bank[0])],
  }))
  await cluster.nodes[0].kill('SIGTERM')
  installations[0].install(root)
  await cluster.nodes[0].start()
  await cluster.untilHealthy()
  const db = await client.connect(
    cluster.nodes.map(({ url }) => url),
    { timeout: 120_000 },
  )
  const actors = client.actorsOf(db)
  const workload = new ActorWorkload({ random: new Random(1), sleep, attempt: (run) => run(actors) })
  const killEach = async (): Promise<void> => {
    for (const node of cluster.nodes) {
      const operations = workload.operations + 50
      await node.kill()
      await eventually(() => workload.operations >= operations)
      await node.start()
      await cluster.untilHealthy()
    }
  }
  try {
    await workload.open()
    await workload.runDuring(killEach(), 150)
    await workload.check()
  } finally {
    await db.close()
  }
})

function install(context: TestContext): Installation {
  const installation = new Installation(release)
  context.after(() => installation.remove())
  return installation
}

/** Serves a directory with the version that is installed, and has a workload that outlasts each server. */
function serverOf(installation: Installation, backend: library.Backend) {
  const env = { ORBIT_PERSISTENCE_BACKEND: backend, ORBIT_STORE_SEGMENT_BYTES: '1MiB' }
  const options = { launcher: installation.launcher, env }
  const backups = join(installation.path, 'backups')
  const flags = ['--http-port=0', '--etcd-port=0', '--orders-port=0', ...installation.productFlags]
  const workload = new Workload()
  const serve = async <Result>(data: string, use: (server: Server, db: client.Client) => Promise<Result>) => {
    const server = await startServer(['--data', data, ...flags], options)
    workload.urls = [server.listeners.http.url]
    const db = await released.client.connect(server.listeners.http.url)
    // Killed, so that the next version also has to recover the log.
    return use(server, db).finally(() => db.close().then(() => server.stop('SIGKILL')))
  }
  const work = async (db: client.Client): Promise<void> => {
    await workload.settleOrders()
    for (let round = 0; round < 80; round++) await workload.round(db)
    await workload.check(db)
  }
  return { options, backups, workload, serve, work }
}

async function fillRedisAndEtcd(server: Server): Promise<void> {
  const redis = await RawClient.connect(server.port)
  await fillRedis(redis).finally(() => redis.close())
  for (const value of ['1', '2']) await etcdCall(server.listeners.etcd.url, 'put', { key: '/a', value })
}

async function redisAndEtcdOf({ port, listeners }: Server): Promise<unknown> {
  const redis = await RawClient.connect(port)
  const keys = await readRedis(redis).finally(() => redis.close())
  const { kvs } = await etcdCall(listeners.etcd.url, 'range', { key: '/a' })
  assert.equal(kvs?.length, 1)
  return { keys, kvs }
}

/** Commands and messages pass both ways between a released node and both workers of another. */
async function assertRedisBetween(old: TestNode, { ports }: TestNode): Promise<void> {
  const keys = Array.from({ length: 20 }, (_, index) => `redis:${index}`)
  const all = [old.ports.redis, ports.redisWorker, ports.redisWorker + 1]
  const [writers, listeners] = [0, 1].map(() => all.map((port) => new Redis(port, '127.0.0.1')))
  try {
    const heard = listeners.map((): string[] => [])
    for (const [index, listener] of listeners.entries())
      await listener.on('message', (_, text) => heard[index].push(text)).subscribe('news')
    for (const [index, writer] of writers.entries()) {
      assert.deepEqual(
        await Promise.all(keys.map((key) => writer.incr(key))),
        keys.map(() => index + 1),
      )
      await writer.publish('news', String(index))
    }
    await eventually(() => heard.every((texts) => texts.toSorted().join() === '0,1,2'))
  } finally {
    for (const redis of [...writers, ...listeners]) redis.disconnect()
  }
}

/** Tries each node, since the others may redirect. */
function redisAtLeader({ nodes }: TestCluster, ...command: string[]) {
  return eventually(async () => {
    for (const { ports } of nodes) {
      const redis = await RawClient.connect(ports.redis)
      const reply = await redis.call(...command).finally(() => redis.close())
      if (!('error' in reply)) return reply
    }
    return undefined
  })
}

async function openEmbedded(version: Omit<typeof released, 'client'>, path: string, backend: library.Backend) {
  const { defineTable, openRecords, u32 } = version.records
  const store = await version.library.open(path, { backend })
  const { users } = declareKeyspaces(version.library, store)
  const stock = defineTable('stock', {
    fields: { id: u32(), count: u32() },
    key: ['id'],
    indexes: { byCount: { on: ['count'], ordered: true } },
  })
  const tables = await openRecords(store, { stock })
  const read = () => ({
    users: Array.from(users.index('byCity').range(), ({ key, value }) => [key, value]),
    stock: tables.tables.stock
      .prepare('byCount', { match: [] })
      .all({}, {})
      .map(({ id, count }) => [id, count]),
    leased: store.get('leased'),
  })
  return { store, users, records: tables, read }
}
