/** A node judges logins and rights from its own copy of the users. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { missingEtcd, TestCluster } from '../cluster/harness.ts'
import { RawClient } from '../redis/resp.ts'

test('logins and checks of rights go on while no other process answers', { skip: missingEtcd }, async (t) => {
  const env = { ORBIT_CLUSTER_SHARDS: '1', ORBIT_REDIS_REQUIREPASS: 'word' }
  const cluster = await new TestCluster(t, { env }).start()
  const leader = await cluster.leaderOf(0)
  const node = cluster.nodes.find((one) => one !== leader)!
  const client = await RawClient.connect(node.ports.redis)
  t.after(() => client.close())
  await client.call('AUTH', 'word')
  assert.deepEqual(await client.call('ACL', 'SETUSER', 'ada', 'on', '>hers', '~ada:*', '+@all'), { status: 'OK' })

  for (const other of [...cluster.nodes, ...cluster.etcd.members]) if (other !== node) other.signal('SIGSTOP')
  assert.match(JSON.stringify(await client.call('AUTH', 'ada', 'wrong')), /WRONGPASS/)
  assert.deepEqual(await client.call('AUTH', 'ada', 'hers'), { status: 'OK' })
  assert.match(JSON.stringify(await client.call('GET', 'bob:1')), /NOPERM/)
  const read = (login: string) =>
    fetch(`${node.url}/v1/kv/bob:1`, { headers: { authorization: `Basic ${btoa(login)}` } })
  assert.deepEqual([(await read('ada:wrong')).status, (await read('ada:hers')).status], [401, 403])
})
