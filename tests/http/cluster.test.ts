/** The client on three real nodes, through a kill, a silent node and a split. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { requestSplit } from '@orbitkv/cluster'
import { connect, u64, utf8 } from 'orbitkv/client'
import { missingEtcd, TestCluster } from '../cluster/harness.ts'
import { eventually } from '../support/wait.ts'

const keys = Array.from({ length: 12 }, (_, i) => `key:${i}`)

test('no write happens twice and no watch has a gap', { skip: missingEtcd }, async (t) => {
  const cluster = await new TestCluster(t).start()
  const admin = await connect(
    cluster.nodes.map(({ url }) => url),
    { timeout: 120_000, attemptTimeout: 2000 },
  )
  t.after(() => admin.close())
  const token = await admin.tokens.issue(['~*', '+@all'])
  const db = await connect(cluster.nodes[0].url, { token, timeout: 120_000, attemptTimeout: 2000 })
  t.after(() => db.close())
  const counters = db.keyspace('counters', { key: utf8, value: u64 })
  const written = new Map(keys.map((key) => [key, [] as number[]]))
  const watched = new Map(keys.map((key) => [key, [] as number[]]))
  const watch = db.watch()
  const watching = (async () => {
    for await (const { key, revision } of watch) watched.get(Buffer.from(key).toString())!.push(revision)
  })()
  let isWriting = true
  const writers = Promise.all(
    keys.map(async (key) => {
      for (; isWriting; await sleep(50)) {
        const [revision] = await Promise.all([db.put(key, ''), counters.increment(key)])
        written.get(key)!.push(revision)
      }
    }),
  )
  const progress = async (): Promise<void> => {
    const counts = keys.map((key) => written.get(key)!.length)
    await Promise.race([writers, eventually(() => keys.every((key, i) => written.get(key)!.length > counts[i] + 2))])
  }

  await progress()
  // Through one node, close the connections to another, which carry the watch.
  const viaLast = await connect(cluster.nodes[2].url, { discover: false, timeout: 120_000 })
  t.after(() => viaLast.close())
  const kill = { method: 'POST', path: '/v1/clients/kill', body: { node: 'n1', protocol: 'websocket' } } as const
  await eventually(async () => (await viaLast.api.call<{ count: number }>(kill)).count > 0)
  await progress()
  const killed = await cluster.leaderOf(0)
  await killed.kill()
  await progress()
  await killed.start()
  await cluster.untilHealthy()

  // To the client and its peers, a stopped process is a partition.
  const silent = await cluster.leaderOf(1)
  silent.signal('SIGSTOP')
  await progress().finally(() => silent.signal('SIGCONT'))
  const { shards } = await cluster.untilHealthy()

  await requestSplit(await cluster.admin(), { parent: 0, first: 2000 })
  await eventually(async () => (await cluster.status()).shards.length > shards.length)
  await progress()
  isWriting = false
  await writers
  await Promise.race([
    watching,
    eventually(() => keys.every((key) => watched.get(key)!.at(-1) === written.get(key)!.at(-1))),
  ])
  assert.deepEqual(watched, written)
  assert.deepEqual(
    await counters.getMany(keys),
    keys.map((key) => written.get(key)!.length),
  )
  watch.close()
  await Promise.all([db.close(), admin.close()])
})
