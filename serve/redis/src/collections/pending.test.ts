/** Changes that are not written yet leave no memory behind. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { startTestServer } from '../server/server-suite.ts'
import { elementKeyspace } from './keyspaces.ts'
import { PendingChanges } from './pending.ts'

test('what a large command took is given back when it ends', async () => {
  setFlagsFromString('--expose-gc')
  const collectGarbage = runInNewContext('gc') as () => void
  const setup = await startTestServer()
  const pending = new PendingChanges(setup.store.owner)
  const value = new Uint8Array(2 ** 20)
  const arrayBytes = (): number => {
    collectGarbage()
    return process.memoryUsage().arrayBuffers
  }
  const before = arrayBytes()
  for (let key = 0; key < 64; key++) pending.put(elementKeyspace, Uint8Array.of(key), 0, 1, value, 0, value.length)
  assert.ok(arrayBytes() - before > 2 ** 25)
  pending.drop()
  // The runtime frees the memory of collected buffers on a thread of its own, some time after the collection.
  for (let waited = 0; arrayBytes() - before >= 2 ** 22; waited++) {
    assert.ok(waited < 500, 'the memory stays')
    await setTimeout(10)
  }
  await setup.close()
})
