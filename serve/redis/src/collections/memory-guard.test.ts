/** A command that is refused for lack of memory must not bring the server closer to its limit. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB, MiB } from '@orbitkv/base'
import { memoryLeftBytes, ownMemoryBytes } from '@orbitkv/runtime'
import { startTestServer } from '../server/server-suite.ts'

test('with little memory left, a copy is refused before it writes its first batch', async (t) => {
  const server = await startTestServer({ windowBytes: MiB })
  t.after(() => server.close())
  const client = await server.connect()
  for (let i = 0; i < 20; i++) await client.call('RPUSH', 'source', 'x'.repeat(256 * KiB))
  const container = t.mock.method(process, 'constrainedMemory', () => (ownMemoryBytes() ?? 0) + 32 * MiB)
  if (memoryLeftBytes() > 36 * MiB) return t.skip('this system has swap, or does not report private memory')
  const { revision } = server.store.owner
  assert.match(await client.call('COPY', 'source', 'target'), /^-OOM the result/)
  assert.equal(server.store.owner.revision, revision)
  container.mock.restore()
  assert.equal(await client.call('COPY', 'source', 'target'), ':1\r\n')
})
