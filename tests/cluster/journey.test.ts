/** Three real nodes, coordinated by our own etcd server, keep their data and take writes after one is killed. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { connect } from '@orbitkv/client'
import { temporaryFolder } from '../support/files.ts'
import { Run } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'

test('a cluster of three nodes survives the loss of one', async (t) => {
  const run = new Run(['cluster', 'dev', '--nodes=3', '--port=0', '--json'], { folder: temporaryFolder(t).path })
  try {
    const { nodes }: { nodes: { pid: number; http: string }[] } = JSON.parse((await run.says(/^.*\n/))[0])
    const client = await connect(nodes.map(({ http }) => http))
    t.after(() => client.close())
    const keys = Array.from({ length: 20 }, (_, index) => `key:${index}`)
    for (const key of keys) await eventually(() => client.put(key, key))

    assert.doesNotMatch(run.stderr, /has no effect/)
    process.kill(nodes[0].pid, 'SIGKILL')
    for (const key of keys) {
      await eventually(() => client.put(`{${key}}:later`, key))
      assert.equal(await (await fetch(`${nodes[2].http}/v1/kv/${key}`)).text(), key)
    }
  } finally {
    await run.kill('SIGINT')
  }
})
