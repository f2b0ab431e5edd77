/** `orbit cluster dev` on our own etcd server, with mutual TLS between the nodes. */

import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { schemas } from '@orbitkv/node'
import { makeAuthority, missingOpenssl } from '@orbitkv/runtime/certificates'
import { root, temporaryFolder } from '../support/files.ts'
import { orbit, parseDocument, Run } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'

test('a development cluster serves, refuses peers without a certificate and stops whole', {
  skip: missingOpenssl(),
}, async (t) => {
  const folder = temporaryFolder(t).path
  const authority = makeAuthority(folder, 'peers')
  const { certificateFile, keyFile } = authority.issue('localhost')
  const env = {
    ORBIT_CLUSTER_TLS_CERT_FILE: certificateFile,
    ORBIT_CLUSTER_TLS_KEY_FILE: keyFile,
    ORBIT_CLUSTER_TLS_CA_CERT_FILE: authority.certificateFile,
    // These are for the nodes, each of which needs its own gRPC port, and not for the coordinator.
    ORBIT_ORDERS_FILE: join(root, 'examples/orders/orders.toml'),
    ORBIT_ACTORS_MODULE: join(root, 'examples/actors/chat.ts'),
  }
  const run = new Run(['cluster', 'dev', '--nodes', '2', '--port', '0', '--json'], { folder, env })
  t.after(() => run.child.kill())
  const { coordinator, nodes } = parseDocument((await run.says(/^.*\n/))[0], schemas.clusterDev.fields) as {
    coordinator: string
    nodes: { pid: number; http: string }[]
  }
  assert.ok((await fetch(`${nodes[0].http}/v1/kv/greeting`, { method: 'PUT', body: 'hello' })).ok)
  assert.equal(await (await fetch(`${nodes[1].http}/v1/kv/greeting`)).text(), 'hello')

  // The status names the cause only if the shard has a leader to ask, which it lacks during a handover.
  const withoutTls = await eventually(async () => {
    const status = await orbit(['cluster', 'status', '--coordinator', coordinator])
    return /^shard 0: /m.test(status.stdout) ? status : undefined
  })
  assert.equal(withoutTls.code, 6)
  assert.match(withoutTls.stdout, /node-2 +up.*shard 0: .*TLS/s)

  run.child.kill('SIGINT')
  const { code, stderr } = await run.finished
  assert.equal(code, 0)
  assert.doesNotMatch(stderr, /coordinator: actors/)
  for (const { pid } of nodes) assert.throws(() => process.kill(pid, 0), { code: 'ESRCH' })
})

test('a switch that the action does not take is refused before anything is contacted', async () => {
  const { code, stderr } = await orbit(['cluster', 'dev', '--dry-run', '--port=0'])
  assert.equal(code, 2)
  assert.match(stderr, /--dry-run does not apply to orbit cluster dev/)
})
