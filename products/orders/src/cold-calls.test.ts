/** Calls that are not awaited behave on cold data as they do in memory. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { MemoryDisk } from '@orbitkv/runtime'
import { Embedded, newReportId, placement } from './orders-suite.ts'

const ann = { instrument: 'BTC', user: 'ann' }

function open(t: TestContext, share: number): Promise<Embedded> {
  return Embedded.open(t, {}, { disk: new MemoryDisk(), misses: { seed: 1, share } })
}

test('a read does not see the writes that were called after it', async (t) => {
  const { orders } = await open(t, 0.5)
  await orders.place(placement('first'))
  for (let round = 0; round < 20; round++) {
    const { id } = await orders.place(placement(`open-${round}`))
    const read = () =>
      Promise.all([
        orders.get({ ...ann, clientOrderId: `next-${round}` }),
        orders.orderHistory(ann),
        orders.executions({ instrument: 'BTC', id }),
        orders.history({ instrument: 'BTC', after: 0 }),
      ])
    const before = await read()
    const [during] = await Promise.all([
      read(),
      orders.place(placement(`next-${round}`)),
      orders.fill({ reportId: newReportId(), instrument: 'BTC', id, price: '100', quantity: '2' }),
    ])
    assert.deepEqual(during, before)
  }
})

test('any number of calls may wait for the disk', async (t) => {
  const { orders } = await open(t, 1)
  const { id } = await orders.place(placement('first'))
  const cold = orders.history({ instrument: 'BTC', after: 0 })
  const found = await Promise.all(Array.from({ length: 17_000 }, () => orders.get({ instrument: 'BTC', id })))
  assert.deepEqual([(await cold).events.length, found.at(-1)?.id], [1, id])
})
