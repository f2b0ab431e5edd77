/** The life of a real cluster as its operator sees it: seed, restart, repair, grow, recover, back up and restore. */

import assert from 'node:assert/strict'
import { globSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { connect } from '@orbitkv/client'
import { type Fields, schemas } from '@orbitkv/node'
import { open } from 'orbitkv'
import { orbit, orbitOk, parseDocument, preferThisProcess } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'
import { missingEtcd, TestCluster, type TestNode } from './harness.ts'
import { underLoad } from './load.ts'

preferThisProcess()

const seeded = 'written before there was a cluster'

async function read({ url }: TestNode, key: string): Promise<string> {
  const client = await connect(url, { timeout: 60_000 })
  return Buffer.from((await client.get(key).finally(() => client.close())) ?? []).toString()
}

test('operating a cluster', { skip: missingEtcd }, async (t) => {
  const cluster = new TestCluster(t)
  const backups = join(cluster.directory, 'backups')
  const env = { ORBIT_BACKUP_TARGET: backups }
  await cluster.startCoordinator()
  const [n1, n2, n3] = [await cluster.addNode({ env }), await cluster.addNode({ env }), await cluster.addNode({ env })]
  const command = async ({ fields }: { fields: Fields }, exitCode: number, ...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await cluster.command(...args, '--json')
    assert.equal(code, exitCode, stdout + stderr)
    parseDocument(stdout, fields)
    return stdout
  }

  await t.test('a standalone directory seeds it, and stays as it was', async () => {
    const store = await open(n1.data)
    await store.put('seeded', seeded)
    const taken = join(cluster.directory, 'taken')
    await store.backup(taken)
    await store.close()
    const refused = await orbit(['serve', '--data', n1.data], { env: { ...n1.env, ORBIT_BACKUP_TARGET: taken } })
    assert.match(refused.stderr, /cli\.target_taken/)
    await n1.start()
    await Promise.all([n2.start(), n3.start()])
    await command(schemas.clusterStatus, 0, 'status', '--wait', '2m')
    // A node that started before the others admits nobody until it has read the stored users.
    for (const node of [n1, n2, n3]) assert.equal(await eventually(() => read(node, 'seeded')), seeded)
    const original = await open(n1.data)
    assert.equal(await original.put('still', 'writable').finally(() => original.close()), 2)
    assert.match((await orbit(['serve', '--data', n1.data])).stderr, /node\.needs_coordinator/)
  })

  await t.test('a rolling restart fails no request', async () => {
    const { failures } = await underLoad(cluster, async (load) => {
      const leader = await cluster.leaderOf(0)
      for (const node of new Set([leader, n1, n2, n3])) {
        assert.equal(await node.kill('SIGTERM'), 0)
        await node.start()
        await eventually(async () => (await fetch(`${node.url}/readyz`)).ok)
        await load.progress()
      }
    })
    assert.deepEqual(failures, [])
  })

  await t.test('verify finds a damaged replica, which is then rebuilt', async () => {
    await cluster.untilHealthy()
    const follower = (await cluster.leaderOf(0)) === n2 ? n3 : n2
    const path = globSync(`${follower.data}/cluster/replicas/0/store-*/log-00/*`).find((one) =>
      readFileSync(one).includes(seeded),
    )!
    const bytes = readFileSync(path)
    const offset = bytes.indexOf(seeded)
    bytes[offset] ^= 1
    writeFileSync(path, bytes.subarray(0, offset + 1), { flag: 'r+' })
    assert.match(await command(schemas.clusterVerify, 5, 'verify'), /"result":"damaged"/)
    await eventually(() => follower.output.includes('will be rebuilt'))
    await eventually(() => globSync(`${follower.data}/cluster/replicas/0/damaged-*`).length === 0)
    await cluster.untilHealthy()
    await command(schemas.clusterVerify, 0, 'verify')
  })

  await t.test('a node is replaced, and metrics show the new follower', async () => {
    const n4 = await cluster.addNode({ env })
    await n4.start()
    await command(schemas.clusterDrain, 0, 'remove', 'n1')
    assert.equal(await n1.exited, 4)
    assert.match(n1.output, /cluster\.node_removed/)
    await eventually(async () => {
      const page = await (await fetch(`http://127.0.0.1:${(await cluster.leaderOf(0)).ports.metrics}/metrics`)).text()
      assert.match(page, /^orbit_cluster_under_replicated_shards 0$/m)
      return page.match(/^orbit_replication_lag_seconds\{shard="0",follower="n[234]"\}/gm)?.length === 2
    })
  })

  await t.test('recover rebuilds a coordinator that lost its data', async () => {
    await cluster.etcd.members[0].wipe()
    await cluster.etcd.members[0].start()
    await eventually(() => n2.output.includes('coordinator.state_lost'))
    assert.match(
      await command(schemas.clusterRecover, 0, 'recover', '--peers', `127.0.0.1:${n2.ports.peer}`),
      /rebuilt/,
    )
    await cluster.untilHealthy()
    assert.equal(await read(n2, 'seeded'), seeded)
  })

  await t.test('a backup across several leaders restores into a new cluster', async () => {
    await cluster.untilHealthy()
    assert.ok((await fetch(`${n2.url}/v1/kv/last`, { method: 'PUT', body: 'write' })).ok)
    await orbitOk(['backup', '--url', `redis://127.0.0.1:${n2.ports.redis}`])
    const restored = new TestCluster(t, { size: 1 })
    await orbitOk(['restore', '--from', backups, '--data', join(restored.directory, 'n1')])
    const [node] = (await restored.start()).nodes
    assert.deepEqual([await read(node, 'seeded'), await read(node, 'last')], [seeded, 'write'])
  })
})
