/** A caller may reuse the objects that it has passed, even while the call waits for the disk. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { injectMisses } from '@orbitkv/engine/suite'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { openOrders } from './embedded.ts'
import { Embedded, openStore, placement } from './orders-suite.ts'
import { limits } from './types.ts'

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

test('a cancelAll of several batches keeps its filter, and close waits for it', async (t) => {
  const { orders } = await Embedded.open(t, {}, { disk: new SimulatedDisk() })
  await orders.execute(Array.from({ length: limits.batchCommandsMax }, (_, i) => placement(`${i}`)))
  await orders.execute([placement('a'), placement('b'), placement('c', { user: 'bob' })])
  const filter = { user: 'ann' }
  const cancelled = orders.cancelAll(filter)
  filter.user = 'bob'
  const [count] = await Promise.all([cancelled, orders.close()])
  assert.equal(count, limits.batchCommandsMax + 2)
  await assert.rejects(orders.cancelAll(filter), { code: 'orders.closed' })
})

test('cancelAll applies a filter that is a getter', async (t) => {
  const { orders } = await Embedded.open(t, {}, { disk: new SimulatedDisk() })
  await orders.execute([placement('a'), placement('b', { user: 'bob' })])
  class Trader {
    readonly instrument = 'BTC'
    get user(): string {
      return 'ann'
    }
  }
  assert.equal(await orders.cancelAll(new Trader()), 1)
})

test('a running feed keeps its query, and yields nothing after an abort', async (t) => {
  const { orders } = await Embedded.open(t, {}, { disk: new SimulatedDisk() })
  const query = { instrument: 'BTC', user: 'ann' }
  const stop = new AbortController()
  const feed = orders.events(query, { signal: stop.signal })
  const first = feed.next()
  query.user = 'bob'
  await orders.execute([placement('a'), placement('b'), placement('c', { user: 'bob' })])
  assert.equal((await first).value?.order.user, 'ann')
  stop.abort()
  assert.equal((await feed.next()).done, true)
})

test('a user that is undefined, or a filter with an unknown field, reaches no order', async (t) => {
  const { orders } = await Embedded.open(t)
  const { id } = await orders.place(placement('a'))
  const instrument = 'BTC'
  for (const guest of [{ user: undefined }, { trader: 'guest' }] as object[]) {
    const calls = [
      orders.get({ instrument, id, ...guest }),
      orders.executions({ instrument, id, ...guest }),
      orders.history({ instrument, after: 0, ...guest }),
      orders.cancelAll({ instrument, ...guest }),
    ]
    await Promise.all(calls.map((call) => assert.rejects(call, { code: 'orders.bad_request' })))
  }
  await assert.rejects(orders.cancel({ instrument, id, user: undefined }), { code: 'orders.bad_request' })
  for (const slip of [{ instrument: undefined }, { side: undefined }, { desk: 'rates' }] as object[])
    await assert.rejects(orders.cancelAll({ user: 'ann', ...slip }), { code: 'orders.bad_request' })
  assert.equal((await orders.get({ instrument, id }))?.state, 'open')
})
