/** A command whose result does not fit in memory is refused, and the server goes on. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'
import { nodeFlags } from '../support/process.ts'
import { RawClient } from './resp.ts'

const members = 500_000

test('a union or sort that would fill the heap changes nothing, and a smaller one succeeds', async (t) => {
  const server = await startServer(['--data', temporaryFolder(t).path, '--workers=1'], {
    nodeFlags: [...nodeFlags, '--max-old-space-size=100', '--max-semi-space-size=16'],
  })
  t.after(() => server.stop())
  const client = await RawClient.connect(server.port)
  t.after(() => client.close())
  for (let from = 0; from < members; from += 10_000) {
    await client.call('SADD', 'large', ...Array.from({ length: 10_000 }, (_, i) => `member:${from + i}`))
  }
  await client.call('SADD', 'small', 'a', 'b')
  await client.call('SET', 'target', 'kept')
  assert.match(JSON.stringify(await client.call('ZUNIONSTORE', 'target', 2, 'large', 'small')), /OOM the result/)
  await client.call('RPUSH', 'list', ...Array(2000).fill('target'))
  const gets = Array(2000).fill(['GET', '*']).flat()
  assert.match(JSON.stringify(await client.call('SORT', 'list', 'ALPHA', ...gets, 'STORE', 'target')), /OOM the result/)
  assert.deepEqual(await client.call('GET', 'target'), { bulk: 'kept' })
  await client.call('ZUNIONSTORE', 'target', 1, 'small')
  assert.deepEqual(await client.call('ZSCORE', 'target', 'b'), { bulk: '1' })
})
