/** A restore with a cold tier, and a small run of restore-drill.ts. `npm run test:restore` runs a large one. */

import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import { test } from 'node:test'
import { tiersOf } from 'orbitkv'
import { noMinio, s3Env, startS3 } from '../objects/servers.ts'
import { temporaryFolder } from '../support/files.ts'
import { orbit, orbitOk, preferThisProcess } from '../support/orbit.ts'
import { coldEnv, directories, fill, keyOf, openTiered, valueOf } from '../tiering/stores.ts'
import { missingEtcd, TestCluster } from './harness.ts'
import { restoreDrill } from './restore-drill.ts'

test('each node restores its own shards', { skip: missingEtcd }, (t) =>
  restoreDrill(t, { from: 1, to: [2], shards: 3, values: 64 }),
)

test('a restore fills a new cold bucket, from which the cluster serves', {
  skip: missingEtcd || noMinio,
}, async (t) => {
  preferThisProcess()
  const s3 = await startS3()
  t.after(() => s3.close())
  const { root, data } = directories(t)
  const store = await openTiered(data, { coldTarget: `s3://bucket/orbit?endpoint=${s3.endpoint}` })
  await fill(store)
  await tiersOf(store).move('cold')
  const { time } = await store.backup(`${root}/backups`)
  await store.close()
  const cluster = new TestCluster(t, { size: 1, env: { ...s3Env, ...coldEnv(s3.endpoint) } })
  await cluster.startCoordinator()
  const node = await cluster.addNode()
  node.env.ORBIT_DATA_TIERING_COLD_BUCKET = 'bucket/another'
  const flags = ['--cluster', '--cluster-size=1', '--node-id=n1', '--from', `${root}/backups`, '--data', node.data]
  const restoreAt = (at: number) =>
    orbit(['restore', ...flags, '--take-over', '--at', new Date(at).toISOString()], { env: node.env })
  assert.match((await restoreAt(Date.now() + 1000)).stderr, /backup\.not_reached/)
  const { code, stdout, stderr } = await restoreAt(time)
  assert.equal(code, 0, stderr)
  const { owner } = JSON.parse((await orbit(['backup', 'list', '--to', `${root}/backups`, '--json'])).stdout)
  assert.ok(stdout.includes(`of cluster ${owner}`), stdout)
  // A node may repeat the command at each start, even when the backups are gone.
  rmSync(`${root}/backups`, { recursive: true })
  assert.equal((await restoreAt(time)).code, 0)
  await node.start()
  await cluster.untilHealthy()
  assert.equal(await (await fetch(`${node.url}/v1/kv/${keyOf(1)}`)).text(), valueOf(1))
})

test('a crash delays no backup, and a forced restore replaces a crashed cluster at once', {
  skip: missingEtcd,
}, async (t) => {
  preferThisProcess()
  const backups = temporaryFolder(t).path
  const newNode = async () => {
    const env = { ORBIT_CLUSTER_SHARDS: '2', ORBIT_CLUSTER_REPLICAS: '1', ORBIT_BACKUP_TARGET: backups }
    const cluster = new TestCluster(t, { size: 1, env })
    await cluster.startCoordinator()
    const node = await cluster.addNode()
    async function serveAndBackUp(key: string): Promise<void> {
      await node.start()
      await cluster.untilHealthy()
      assert.ok((await fetch(`${node.url}/v1/kv/${key}`, { method: 'PUT', body: 'v' })).ok)
      await orbitOk(['backup', '--url', `redis://127.0.0.1:${node.ports.redis}`])
    }
    return { node, serveAndBackUp }
  }
  const old = await newNode()
  for (const key of ['first', 'second']) {
    await old.serveAndBackUp(key)
    await old.node.kill('SIGKILL')
  }
  const { node, serveAndBackUp } = await newNode()
  const restore = ['restore', '--cluster', '--cluster-size=1', '--node-id=n1', '--data', node.data, '--take-over']
  assert.match((await orbit(restore, { env: node.env })).stderr, /backup\.owner_alive/)
  await orbitOk([...restore, '--force'], { env: node.env })
  await serveAndBackUp('third')
  assert.equal(await (await fetch(`${node.url}/v1/kv/second`)).text(), 'v')
})
