/** Session tokens on a standalone server. workers/cluster.test.ts has those of a cluster. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { historyChange } from '@orbitkv/engine'
import { startTestServer } from '../../server/server-suite.ts'

for (const fate of ['never reached', 'has abandoned'])
  test(`the first read with a token that the store ${fate} fails, also after a PING`, async (t) => {
    const server = await startTestServer()
    t.after(() => server.close())
    if (fate === 'has abandoned') {
      const { owner } = server.store
      for (let i = 0; i < 20; i++) {
        owner.write([
          historyChange({ revision: 15, time: 0, cause: 'restore', epoch: 0, parent: { revision: 5, time: 0 } }),
        ])
        owner.endBatch()
      }
    }
    const client = await server.connect()
    await client.call('ORBIT.CONSISTENCY', 'READ', 'SESSION')
    await client.call('ORBIT.TOKEN', '0-16383.09')
    await client.call('PING')
    assert.match(await client.call('GET', 'a'), /^-SESSIONLOST/)
    assert.equal(await client.call('GET', 'a'), '$-1\r\n')
  })
