/** A reload on one node does not undo the users that another has saved. */

import assert from 'node:assert/strict'
import { chmodSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { Redis } from 'ioredis'
import { orbitOk } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'
import { missingEtcd, TestCluster } from './harness.ts'

test('a reload skips an ACL file from before the last save', { skip: missingEtcd }, async (t) => {
  const env = { ORBIT_SERVER_RELOAD_ON_SIGHUP: 'true', ORBIT_CLUSTER_SHARDS: '1', ORBIT_CLUSTER_REPLICAS: '1' }
  const cluster = new TestCluster(t, { size: 2, env })
  const files = ['a.acl', 'b.acl'].map((name) => join(cluster.directory, name))
  for (const file of files) writeFileSync(file, 'user former on >secret ~* +@all\n')
  await cluster.start((index) => ({ env: { ORBIT_REDIS_ACL_FILE: files[index] } }))
  const [first, second] = cluster.nodes.map(({ ports }) => new Redis(ports.redis, '127.0.0.1', { retryStrategy: null }))
  const node = cluster.nodes[1]
  const reload = async () => {
    const seen = node.output.length
    process.kill(node.pid, 'SIGHUP')
    await eventually(() => /reload(ed)? the users/.test(node.output.slice(seen)))
    return second.acl('USERS')
  }

  await first.acl('DELUSER', 'former')
  await first.acl('SAVE')
  const { metadata } = await cluster.admin()
  await eventually(() => metadata.refresh().then(() => metadata.get('shared', 'users-saved-1') !== undefined))
  await second.acl('SETUSER', 'ada')
  chmodSync(files[1], 0o600)
  assert.deepEqual(await reload(), ['ada', 'default'])
  assert.match(node.output, /older than the last ACL SAVE/)
  const warning = /^node \S+: warning: the ACL file \S+b\.acl differs from the users in force/m
  await eventually(async () => warning.test((await cluster.command('status', '--wait', '1m')).stdout))
  const check = await orbitOk(['config', 'check'], {
    env: { ORBIT_DATA_DIR: node.data, ORBIT_REDIS_ACL_FILE: files[1], ORBIT_CLUSTER_COORDINATOR: cluster.etcd.urls[0] },
  })
  assert.match(check.stdout, /^note .*acl_file: has no effect at a start/m)

  await second.acl('SAVE')
  await second.acl('SETUSER', 'unsaved')
  assert.deepEqual(await reload(), ['ada', 'default'])
  writeFileSync(files[1], 'user grace on\n')
  assert.deepEqual(await reload(), ['default', 'grace'])
  await first.acl('LOAD')
  assert.deepEqual(await first.acl('USERS'), ['default'])
})
