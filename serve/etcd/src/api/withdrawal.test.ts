/** A write that waits for a leader runs after its client has closed, but not after the client has cancelled it. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { GrpcClient } from '@orbitkv/grpc'
import { realClock } from '@orbitkv/runtime'
import { bytes, startHarness } from '../server-suite.ts'
import { rpc } from '../wire/methods.ts'

const key = bytes('key')
const old = { key, value: bytes('old') }
const writes: Record<string, (client: GrpcClient, signal: AbortSignal) => Promise<unknown>> = {
  put: (client, signal) => client.call(rpc.put, old, signal),
  transaction: (client, signal) => client.call(rpc.txn, { success: [{ request_put: old }] }, signal),
  deletion: (client, signal) => client.call(rpc.deleteRange, { key }, signal),
  'release of a lock': (client, signal) => client.call(rpc.unlock, { key }, signal),
  'request for a lock': (client, signal) => client.call(rpc.lock, { name: key }, signal),
}

async function until(holds: () => boolean): Promise<void> {
  while (!holds()) await realClock.sleep(5)
}

for (const [name, write] of Object.entries(writes)) {
  for (const way of ['close', 'cancellation']) {
    test(`a ${name} that waits for a leader ${way === 'close' ? 'runs' : 'does not run'} after a ${way}`, async (t) => {
      const { url, server, host, store, put } = await startHarness(t)
      const { router } = host
      const { locator } = router
      const client = new GrpcClient(url)
      t.after(() => client.close())
      await put('key', 'first')
      await client.call(rpc.range, { key })
      const before = store.owner.revision
      const calls = t.mock.method(router, 'call').mock
      const cancellation = new AbortController()
      router.locator = { slots: router.slots, locate: () => undefined }
      write(client, cancellation.signal).catch(() => {})
      await until(() => router.down.size > 0)
      if (way === 'close') client.close()
      else cancellation.abort()
      await until(() => server.openCalls === 0)
      router.locator = locator
      await Promise.allSettled(calls.calls.map(({ result }) => result))
      assert.equal(store.owner.revision > before, way === 'close')
    })
  }
}
