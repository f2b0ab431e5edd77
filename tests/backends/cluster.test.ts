/** Real clusters on table backends: failover and a conversion under load, and cold values behind every node. */

import assert from 'node:assert/strict'
import { globSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { test } from 'node:test'
import { connect } from '@orbitkv/client'
import { open, tiersOf } from 'orbitkv'
import { missingEtcd, TestCluster, type TestNode } from '../cluster/harness.ts'
import { underLoad } from '../cluster/load.ts'
import { noMinio, s3Env, startS3 } from '../objects/servers.ts'
import { orbitOk } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'
import { coldEnv, directories, megabyteOf, text } from '../tiering/stores.ts'
import { matrixOnly, tableBackends } from './backends.ts'

function backendsOf({ data }: TestNode): string[] {
  const manifests = globSync(`${data}/cluster/replicas/0/store-*/orbit.json`)
  return manifests.map((path) => /"backend":\s*"(\w+)"/.exec(readFileSync(path, 'utf8'))?.[1] ?? 'mmap')
}

test('rocksdb: a new cluster loses nothing when its leader is killed and converted', {
  skip: matrixOnly || missingEtcd,
}, async (t) => {
  const cluster = await new TestCluster(t, { args: ['--backend=rocksdb'] }).start()
  await underLoad(cluster, async (load) => {
    await load.progress()
    const leader = await cluster.leaderOf(0)
    await leader.kill()
    await load.progress()
    await orbitOk(['convert', '--data', leader.data, '--to', 'btree'])
    await leader.start()
    await cluster.untilHealthy()
  })
  assert.deepEqual(cluster.nodes.flatMap(backendsOf).sort(), ['btree', 'rocksdb', 'rocksdb'])
})

test('lsm_tree: cold values are read before and after a failover, and a rebuilt replica leaves no warm files', {
  skip: matrixOnly || missingEtcd || noMinio,
}, async (t) => {
  const s3 = await startS3()
  t.after(() => s3.close())
  const { warmDirectory } = directories(t)
  const env = { ...s3Env, ...coldEnv(s3.endpoint), ORBIT_DATA_TIERING_WARM_DIRECTORY: warmDirectory }
  const cluster = new TestCluster(t, { env })
  await cluster.startCoordinator()
  const nodes = [await cluster.addNode(), await cluster.addNode(), await cluster.addNode()]
  const seed = await open(nodes[0].data, { backend: 'lsm_tree' })
  for (let i = 0; i < 9; i++) await seed.put(`k${i}`, megabyteOf(i))
  // Without its log, the other nodes need a snapshot.
  await seed.compact()
  await seed.close()
  assert.match((await orbitOk(['tier', 'move', '--to', 'cold', '--data', nodes[0].data], { env })).stdout, /cold 9/)
  await nodes[0].start()
  await Promise.all(nodes.slice(1).map((node) => node.start()))
  await cluster.untilHealthy()
  assert.deepEqual(nodes.flatMap(backendsOf), ['lsm_tree', 'lsm_tree', 'lsm_tree'])

  const assertRead = async ({ url }: TestNode, index: number, consistency: 'strong' | 'eventual') => {
    const db = await connect(url, { timeout: 60_000, attemptTimeout: 30_000, discover: false })
    assert.ok(text(await db.get(`k${index}`, { consistency }).finally(() => db.close())) === megabyteOf(index))
  }
  for (const [i, node] of nodes.entries()) {
    await assertRead(node, 2 * i, 'strong')
    await assertRead(node, 6, 'eventual')
  }
  await underLoad(cluster, async (load) => {
    const leader = await cluster.leaderOf(0)
    await leader.kill()
    await load.progress()
    await assertRead(await cluster.leaderOf(0), 8, 'strong')
    await leader.start()
    await cluster.untilHealthy()
  })

  const rebuilt = nodes[2]
  await rebuilt.kill()
  const [path] = globSync(`${rebuilt.data}/cluster/replicas/0/store-*`)
  const replica = await open(path, { replica: true, tiering: { warmDirectory } })
  assert.ok((await tiersOf(replica).move('warm')).warmBytes > 0)
  await replica.close()
  rmSync(`${path}/../replica.json`)
  await rebuilt.start()
  await eventually(() => readdirSync(warmDirectory).length === 0)
  await cluster.untilHealthy()
  await assertRead(rebuilt, 8, 'eventual')
})

for (const backend of tableBackends) {
  test(`${backend}: the log archive goes on through a failover and a split`, {
    skip: matrixOnly || missingEtcd,
  }, async (t) => {
    const args = [`--backend=${backend}`]
    const cluster = new TestCluster(t, { args, env: { ORBIT_CLUSTER_SHARDS: '1' } })
    const target = `${cluster.directory}/backups`
    const env = { ORBIT_BACKUP_TARGET: target, ORBIT_BACKUP_ARCHIVE_EVERY: '1s' }
    await cluster.start(() => ({ env }))
    const first = await cluster.leaderOf(0)
    const others = cluster.nodes.filter((node) => node !== first)
    // The later leaders never finish a backup of their own.
    for (const node of others) {
      await node.kill()
      node.env.ORBIT_BACKUP_BYTES_PER_SECOND = '1'
      await node.start()
      await cluster.untilHealthy()
    }
    const db = await connect(others[0].url, { timeout: 60_000 })
    t.after(() => db.close())
    const keys: string[] = []
    const writeAndArchive = async (): Promise<void> => {
      for (let i = 0; i < 20; i++) {
        keys.push(`k${keys.length}`)
        await db.put(keys.at(-1)!, 'v')
      }
      const writtenAt = Date.now()
      await eventually(async () => (await cluster.status()).restorableUpTo! > writtenAt)
    }
    await writeAndArchive()
    await first.kill()
    await writeAndArchive()
    first.env.ORBIT_BACKUP_BYTES_PER_SECOND = '1'
    await first.start()
    await cluster.untilHealthy()
    const { code, stderr } = await cluster.command('split', '0', '--at', '8192')
    assert.equal(code, 0, stderr)
    await writeAndArchive()
    await Promise.all(cluster.nodes.map((node) => node.kill()))
    assert.deepEqual(globSync(`${target}/shard-001/*/manifests/*`), [])

    const restored = new TestCluster(t, { args, size: 1 })
    const data = `${restored.directory}/restored`
    await orbitOk(['restore', '--from', target, '--data', data])
    await restored.start(() => ({ data }))
    const reader = await connect(restored.nodes[0].url)
    t.after(() => reader.close())
    for (const key of keys) assert.equal(text(await reader.get(key)), 'v', key)
    assert.deepEqual(backendsOf(restored.nodes[0]), [backend])
  })
}
