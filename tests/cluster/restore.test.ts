/** A restore with a cold tier, and a small run of restore-drill.ts. `npm run test:restore` runs a large one. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { tiersOf } from 'orbitkv'
import { noMinio, s3Env, startS3 } from '../objects/servers.ts'
import { orbit, preferThisProcess } from '../support/orbit.ts'
import { coldEnv, directories, fill, keyOf, openTiered, valueOf } from '../tiering/stores.ts'
import { missingEtcd, TestCluster } from './harness.ts'
import { restoreDrill } from './restore-drill.ts'

test('each node restores its own shards', { skip: missingEtcd }, (t) =>
  restoreDrill(t, { from: 1, to: [2], shards: 3, values: 64 }),
)

test('a wrong cold bucket fails the restore, and the right one serves', { skip: missingEtcd || noMinio }, async (t) => {
  preferThisProcess()
  const s3 = await startS3()
  t.after(() => s3.close())
  const { root, data } = directories(t)
  const store = await openTiered(data, { coldTarget: `s3://bucket/orbit?endpoint=${s3.endpoint}` })
  await fill(store)
  await tiersOf(store).move('cold')
  await store.backup(`${root}/backups`)
  await store.close()
  const cluster = new TestCluster(t, { size: 1, env: { ...s3Env, ...coldEnv(s3.endpoint) } })
  await cluster.startCoordinator()
  const node = await cluster.addNode()
  const restore = (bucket: string) =>
    orbit(
      ['restore', '--cluster', '--cluster-size=1', '--node-id=n1', '--from', `${root}/backups`, '--data', node.data],
      {
        env: { ...node.env, ORBIT_DATA_TIERING_COLD_BUCKET: bucket },
      },
    )
  assert.match((await restore('bucket/another')).stderr, /tier\.wrong_bucket/)
  assert.match((await restore('')).stdout, /^not checked: the cold values of shard 0/m)
  await node.start()
  await cluster.untilHealthy()
  assert.equal(await (await fetch(`${node.url}/v1/kv/${keyOf(1)}`)).text(), valueOf(1))
})
