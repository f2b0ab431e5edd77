/** Splits of a cluster of real processes, under Redis and HTTP clients. */

import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { connect } from '@orbitkv/client'
import { shardLoads } from '@orbitkv/cluster'
import { schemas } from '@orbitkv/node'
import { Redis } from 'ioredis'
import { orbitOk, parseDocument, preferThisProcess } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'
import { missingEtcd, TestCluster } from './harness.ts'

preferThisProcess()

const names = Array.from({ length: 30 }, (_, i) => `name:${i}`)

test('rebalancing splits a shard under load and keeps every kind of key', { skip: missingEtcd }, async (t) => {
  const cluster = await new TestCluster(t, { env: { ORBIT_CLUSTER_SHARDS: '1' } }).start()
  const connections = cluster.nodes.map(({ ports }) => new Redis(ports.redis))
  const [redis] = connections
  const client = await connect(cluster.nodes[0].url, { timeout: 60_000 })
  t.after(() => Promise.all([client.close(), ...connections.map((one) => one.disconnect())]))
  const run = async (...args: string[]) => {
    const { code, stdout, stderr } = await cluster.command(...args, '--json')
    assert.equal(code, 0, stdout + stderr)
    parseDocument(stdout, schemas.clusterSplit.fields)
    return JSON.parse(stdout)
  }
  for (const name of names) await redis.multi().hset(`hash:${name}`, 'field', name).expire(`hash:${name}`, 1000).exec()

  let isDone = false
  const errors: string[] = []
  // Each connection pipelines pushes to its own lists, whose order must survive the splits.
  const pushers = connections.map(async (connection, index) => {
    for (let count = 0; !isDone; count += 2) {
      const pipeline = connection.pipeline()
      for (const name of names) pipeline.rpush(`list:${index}:${name}`, count).rpush(`list:${index}:${name}`, count + 1)
      errors.push(...(await pipeline.exec())!.flatMap(([error]) => error?.message ?? []))
      await connection.mset(names.flatMap((name) => [name, count])).catch((error) => errors.push(error.message))
      await new Promise((resolve) => setTimeout(resolve, 20))
    }
  })
  const reader = (async () => {
    while (!isDone) {
      const values = await client.transact((tx) => tx.getMany(names.slice(0, 4)), { attempts: 1000 })
      assert.equal(new Set(values.map((value) => String(value))).size, 1)
      await new Promise((resolve) => setTimeout(resolve, 50))
    }
  })()
  try {
    assert.equal((await run('rebalance', '--dry-run')).splits.length, 2)
    assert.equal((await cluster.status()).shards.length, 1)
    await run('rebalance')
  } finally {
    isDone = true
    await Promise.all([...pushers, reader])
  }
  assert.equal((await cluster.status()).shards.length, 3)
  // On a loaded machine a request can outlast the wait for a handover. It then says so.
  assert.deepEqual(
    errors.filter((message) => !/^(CLUSTERDOWN|UNCERTAIN)/.test(message)),
    [],
  )
  t.diagnostic(`${errors.length} requests failed: ${errors[0]}`)

  for (const name of names) {
    assert.equal(await redis.hget(`hash:${name}`, 'field'), name)
    assert.ok((await redis.ttl(`hash:${name}`)) > 0)
    for (const index of connections.keys()) {
      const items = (await redis.lrange(`list:${index}:${name}`, 0, -1)).map(Number)
      assert.ok(items.every((item, i) => (errors.length === 0 ? item === i : i === 0 || item > items[i - 1])))
    }
  }
  const keyCount = 5 * names.length
  assert.equal((await redis.scanStream({ count: 20 }).toArray()).flat().length, keyCount)
  assert.equal(await redis.dbsize(), keyCount)
  await eventually(async () => (await shardLoads(await cluster.admin())).every(({ isSwept }) => isSwept))
  assert.equal(await redis.dbsize(), keyCount)
  await cluster.untilHealthy()
  assert.match((await cluster.command('split', '0', '--at', '16000')).stderr, /must begin at a slot from 1 to 4095/)
})

test('a backup restores to before and after a split', { skip: missingEtcd }, async (t) => {
  const cluster = new TestCluster(t, { size: 1, env: { ORBIT_CLUSTER_SHARDS: '1' } })
  const backups = join(cluster.directory, 'backups')
  const [node] = (await cluster.start(() => ({ env: { ORBIT_BACKUP_TARGET: backups } }))).nodes
  const redis = new Redis(node.ports.redis)
  t.after(() => redis.disconnect())
  const writeAndBackUp = async (value: string): Promise<void> => {
    await redis.mset(names.flatMap((name) => [name, value]))
    await orbitOk(['backup', '--url', `redis://127.0.0.1:${node.ports.redis}`])
  }
  await writeAndBackUp('before')
  const beforeSplit = new Date().toISOString()
  assert.equal((await cluster.command('split')).code, 0)
  await writeAndBackUp('after')

  for (const [value, shards, ...moment] of [['before', 1, '--at', beforeSplit] as const, ['after', 2] as const]) {
    const restored = new TestCluster(t, { size: 1 })
    await orbitOk(['restore', '--from', backups, '--data', join(restored.directory, 'n1'), ...moment])
    const reader = new Redis((await restored.start()).nodes[0].ports.redis)
    t.after(() => reader.disconnect())
    assert.deepEqual(new Set(await reader.mget(names)), new Set([value]))
    assert.equal((await restored.status()).shards.length, shards)
  }
})

test('a split that waits for a stopped node can be cancelled', { skip: missingEtcd }, async (t) => {
  const cluster = await new TestCluster(t, { env: { ORBIT_CLUSTER_SHARDS: '1' } }).start()
  assert.match((await cluster.command('split', '--cancel')).stderr, /cluster\.cannot_cancel/)
  const leader = await cluster.leaderOf(0)
  await cluster.nodes.find((node) => node !== leader)!.kill()
  const waiting = cluster.command('split')
  await eventually(async () => (await cluster.status()).splitting === 0)
  assert.match((await cluster.command('split', '--cancel', '--dry-run')).stderr, /cli\.flag_not_here/)
  parseDocument((await cluster.command('split', '--cancel', '--json')).stdout, schemas.clusterSplit.fields)
  assert.match((await waiting).stderr, /node\.split_cancelled/)
  assert.equal((await cluster.status()).splitting, undefined)
})
