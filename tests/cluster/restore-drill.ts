/** Backs up a cluster that runs every product, and restores it with `orbit restore --cluster` onto other sizes. */

import assert from 'node:assert/strict'
import { existsSync, globSync, statSync } from 'node:fs'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { Random } from '@orbitkv/base'
import { schemas } from '@orbitkv/node'
import { Redis } from 'ioredis'
import { actorsOf, connect } from 'orbitkv/client'
import type { Ledger } from '../actors/bank.ts'
import { root, temporaryFolder } from '../support/files.ts'
import { orbit, orbitJson, orbitOk, Run } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { eventually } from '../support/wait.ts'
import { TestCluster, type TestNode } from './harness.ts'

export interface Drill {
  readonly from: number
  readonly to: readonly number[]
  readonly shards: number
  /** The number of values of 16 KiB. */
  readonly values: number
}

const accounts = ['a', 'b', 'c', 'd', 'e', 'f']
const products = {
  ORBIT_ORDERS_FILE: join(root, 'examples/orders/orders.toml'),
  ORBIT_ORDERS_PORT: '0',
  ORBIT_ACTORS_MODULE: join(root, 'tests/actors/bank.ts'),
}
const valueOf = (index: number) => Buffer.from(new Random(index + 1).bytes(16_384))

export async function restoreDrill(t: TestContext, drill: Drill): Promise<void> {
  const backups = temporaryFolder(t).path
  await t.test(`from ${drill.from} nodes`, (sub) => backUpCluster(sub, backups, drill))
  for (const size of drill.to) await t.test(`onto ${size} nodes`, (sub) => restoreOnto(sub, size, backups, drill))
}

export async function backUpCluster(t: TestContext, backups: string, drill: Drill): Promise<void> {
  const old = new TestCluster(t, { size: drill.from, env: { ...products, ORBIT_CLUSTER_SHARDS: String(drill.shards) } })
  await addNodes(old, drill.from, { ORBIT_BACKUP_TARGET: backups })
  await Promise.all(old.nodes.map((node) => node.start()))
  await old.untilHealthy()
  await fillAndBackUp(old.nodes[0], drill)
}

async function addNodes(cluster: TestCluster, size: number, env = {}): Promise<void> {
  await cluster.startCoordinator()
  while (cluster.nodes.length < size)
    await cluster.addNode({ env: { ...env, ORBIT_ETCD_PORT: String(await freePort()) } })
}

async function post(url: string, body: object) {
  const headers = { 'content-type': 'application/json' }
  const response = await fetch(url, { method: 'POST', headers, body: JSON.stringify(body) })
  assert.ok(response.ok, await response.clone().text())
  return JSON.parse(await response.text())
}

const etcd = ({ env }: TestNode, call: string, body: object) =>
  post(`http://127.0.0.1:${env.ORBIT_ETCD_PORT}/v3/kv/${call}`, body)
const order = { instrument: 'ACME', user: 'ann', clientOrderId: 'a1', side: 'buy', price: '10', quantity: '3' }
const numberIn = (bytes: Uint8Array | undefined) => Number(Buffer.from(bytes!).toString())

/** Money moves between shards while the backup runs, so each shard's backup ends at another transaction. */
async function fillAndBackUp(node: TestNode, { values }: Drill): Promise<void> {
  const db = await connect(node.url, { timeout: 60_000 })
  const redis = new Redis(node.ports.redis)
  for (let at = 0; at < values; at += 32) {
    await Promise.all(
      Array.from({ length: Math.min(32, values - at) }, (_, i) => db.put(`value:${at + i}`, valueOf(at + i))),
    )
  }
  for (const account of accounts) await db.put(account, '100')
  await redis.hset('hash', 'field', 'value')
  await actorsOf(db).get<typeof Ledger>('ledger', 'one').record(7)
  await post(`${node.url}/v1/orders`, order)
  await etcd(node, 'put', { key: btoa('key'), value: btoa('etcd') })
  let isRunning = true
  const transfers = (async () => {
    for (let i = 0; isRunning; i++) {
      await db.transact(async (tx) => {
        for (const [account, amount] of [
          [accounts[i % 6], -1],
          [accounts[(i + 1 + (i % 5)) % 6], 1],
        ] as const) {
          tx.put(account, String(numberIn(await tx.get(account)) + amount))
        }
      })
    }
  })()
  await orbitOk(['backup', '--url', `redis://127.0.0.1:${node.ports.redis}`]).finally(() => {
    isRunning = false
  })
  await transfers
  redis.disconnect()
  await db.close()
}

export async function restoreOnto(t: TestContext, size: number, backups: string, drill: Drill): Promise<void> {
  const cluster = new TestCluster(t, { size, env: products })
  await addNodes(cluster, size)
  const peaks = cluster.nodes.map(() => 0)
  const measure = () => cluster.nodes.map(({ data }, i) => (peaks[i] = Math.max(peaks[i], dataBytes(data))))
  const timer = setInterval(measure, 200)
  t.after(() => clearInterval(timer))
  const command = ({ id, data, ports }: TestNode) => [
    ...['restore', '--cluster', '--from', backups, '--data', data, '--node-id', id],
    ...['--cluster-size', String(size), '--cluster-port', String(ports.peer)],
  ]
  const restore = (node: TestNode) => orbitJson(command(node), schemas.restoreCluster.fields, { env: node.env })

  const [victim, ...others] = cluster.nodes
  const first = new Run(command(victim), { env: victim.env })
  const running = Promise.all(others.map((node) => restore(node).then(() => node.start())))
  // The victim is killed once it has begun to download. If it is faster than that, its second run finds nothing to do.
  await eventually(() => existsSync(`${victim.data}/cluster/replicas`))
  await first.kill()
  if (existsSync(`${victim.data}/restore.unfinished`)) {
    const refused = await orbit(['serve', '--data', victim.data, '--node-id', victim.id], { env: victim.env })
    assert.match(refused.stderr, /node\.restore_unfinished/)
  }
  await restore(victim)
  await Promise.all([running, victim.start()])
  await cluster.untilHealthy()
  measure()
  clearInterval(timer)

  const share = cluster.nodes.reduce((sum, { data }) => sum + dataBytes(data), 0) / size
  t.diagnostic(`peak of each node, over its share: ${peaks.map((bytes) => (bytes / share).toFixed(2)).join(', ')}`)
  assert.ok(Math.max(...peaks) <= 1.3 * share, `${peaks} bytes, with a share of ${share}`)
  await assertRestored(victim, drill)
  const verified = await cluster.command('verify')
  assert.equal(verified.code, 0, verified.stdout + verified.stderr)
}

/** The bytes of a node's segments, without the zeros that a log writes ahead. */
function dataBytes(directory: string): number {
  let bytes = 0
  for (const path of existsSync(directory) ? globSync(`${directory}/**/*.{log,sorted}`) : []) {
    bytes += (statSync(path, { throwIfNoEntry: false })?.blocks ?? 0) * 512
  }
  return bytes
}

async function assertRestored(node: TestNode, { values }: Drill): Promise<void> {
  const db = await connect(node.url, { timeout: 60_000 })
  const redis = new Redis(node.ports.redis)
  try {
    let count = 0
    for await (const { key, value } of db.range({ prefix: 'value:' })) {
      assert.ok(valueOf(Number(Buffer.from(key).toString().slice('value:'.length))).equals(value))
      count++
    }
    assert.equal(count, values)
    const balances = await db.transact((tx) => Promise.all(accounts.map((account) => tx.get(account))))
    assert.equal(
      balances.reduce((sum, bytes) => sum + numberIn(bytes), 0),
      600,
    )
    assert.equal(await redis.hget('hash', 'field'), 'value')
    assert.equal(await actorsOf(db).get<typeof Ledger>('ledger', 'one').record(8), 2)
    assert.equal((await post(`${node.url}/v1/orders`, order)).duplicate, true)
    assert.equal((await etcd(node, 'range', { key: btoa('key') })).kvs[0].value, btoa('etcd'))
  } finally {
    redis.disconnect()
    await db.close()
  }
}
