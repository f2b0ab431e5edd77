/** A caller may reuse the objects that it has passed, even while the call waits for the disk. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { injectMisses } from '@orbitkv/engine/suite'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { openOrders } from './embedded.ts'
import { openStore } from './orders-suite.ts'

test('batches and queries on cold data use the arguments as they were at the call', async (t) => {
  const store = await openStore('/orders', { disk: new SimulatedDisk() })
  const orders = await openOrders(store, { instruments: { ACME: { tick: '1', lot: '1' } } })
  t.after(() => orders.close().then(() => store.close()))
  const terms = { instrument: 'ACME', user: 'ann', side: 'buy', price: '10', quantity: '1' } as const
  const command = { ...terms, type: 'place' as const, clientOrderId: '' }
  const injected = injectMisses(store, { seed: 1, share: 0.7 })
  const names = ['a', 'b', 'c', 'd', 'e', 'f']
  await Promise.all(
    names.map((name, i) => orders.execute([Object.assign(command, { clientOrderId: name })], { atomic: i < 3 })),
  )
  for (const id of [1, 2, 3]) await orders.cancel({ instrument: 'ACME', id })
  const ref = { instrument: 'ACME', id: 0 }
  const found = await Promise.all(names.map((_, i) => orders.get(Object.assign(ref, { id: i + 1 }))))
  assert.deepEqual(
    found.map((order) => order?.clientOrderId),
    names,
  )
  assert.ok(injected.count > 0)
})
