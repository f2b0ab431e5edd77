/** The record of the stored users, and the users that a coordinator held up to cluster version 8. */

import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { keyspaceTable, putChange } from '@orbitkv/engine'
import { open } from 'orbitkv'
import { missingEtcd, TestCluster } from '../cluster/harness.ts'
import { RawClient } from '../redis/resp.ts'
import { root, temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'
import { asAdmin } from './life.ts'

async function admits(port: number, name: string, password: string): Promise<boolean> {
  const client = await RawClient.connect(port)
  return 'status' in (await client.call('AUTH', name, password).finally(() => client.close()))
}

test('the golden record loads, and a record may exceed the largest value', async (t) => {
  const folder = temporaryFolder(t).path
  const store = await open(join(folder, 'data'))
  const record = readFileSync(join(root, 'fixtures/users-v1/record'))
  store.owner.write([putChange(keyspaceTable.kv.users, new Uint8Array(6), record)])
  await store.close()
  writeFileSync(join(folder, 'users.acl'), 'user admin on >admin ~* +@all')
  const options = { folder, env: { ORBIT_REDIS_ACL_FILE: 'users.acl', ORBIT_STORE_VALUE_BYTES_MAX: '256' } }
  const first = await startServer([], options)
  t.after(() => first.stop('SIGKILL'))
  assert.ok(await admits(first.port, 'ada', 'secret'))
  for (const name of ['bob', 'cem', 'dan']) await asAdmin({ redis: first.port }, 'ACL', 'SETUSER', name, 'on', '>word')
  await asAdmin({ redis: first.port }, 'ACL', 'DELUSER', 'ada', 'bob', 'cem')
  await first.stop('SIGKILL')
  const second = await startServer([], options)
  t.after(() => second.stop('SIGKILL'))
  assert.deepEqual(
    [await admits(second.port, 'ada', 'secret'), await admits(second.port, 'dan', 'word')],
    [false, true],
  )
})

test("a coordinator's users move to the store, unless a declared one differs", { skip: missingEtcd }, async (t) => {
  const cluster = await new TestCluster(t, { size: 1, env: { ORBIT_CLUSTER_SHARDS: '1' } }).start()
  const [node] = cluster.nodes
  await node.kill('SIGTERM')
  const lineOf = (name: string): string =>
    `user ${name} on #${createHash('sha256').update(name).digest('hex')} ~* resetchannels +@all`
  const { metadata } = await cluster.admin()
  await metadata.refresh()
  await metadata.swap('shared', 'users', undefined, {
    text: ['ada', 'admin', 'default'].map(lineOf).join('\n'),
    sequence: 1,
  })
  const file = join(cluster.directory, 'users.acl')
  node.env.ORBIT_REDIS_ACL_FILE = file
  writeFileSync(file, ['admin', 'leaver'].map(lineOf).join('\n'))
  const records = [...metadata.all('nodes')]
  await assert.rejects(node.start())
  assert.match(node.output, /otherwise than the cluster has them: leaver;/)
  // The last node of an upgrade raises the cluster version by joining, and the error advises the old release.
  await metadata.refresh()
  assert.deepEqual([...metadata.all('nodes')], records, 'the refused node has not joined')

  writeFileSync(file, lineOf('admin'))
  await node.start()
  await eventually(() => metadata.refresh().then(() => !metadata.get('shared', 'users')!.text.includes('ada')))
  await node.kill()
  await node.start()
  for (const name of ['ada', 'admin', 'default']) assert.ok(await admits(node.ports.redis, name, name), name)
})
