/** The `settle` function, which keeps the caller's own keys in step with the orders. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { MemoryDisk } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import type { EmbeddedOptions } from './index.ts'
import { Embedded, placement } from './orders-suite.ts'

const BTC = { instrument: 'BTC' }
const notSettled = { code: 'orders.not_settled', message: /no funds/ }

/** An order store whose `settle` logs each change to a key, and then throws for the users in `broke`. */
async function withLog(t: TestContext) {
  const clock = new SimulatedClock()
  const [broke, errors] = [new Set<string>(), [] as unknown[]]
  const settle: EmbeddedOptions['settle'] = (tx, changes) => {
    for (const { type, before, after } of changes) {
      const line = `${after.user} ${type} ${before?.remaining ?? '-'} ${after.remaining};`
      tx.put('log', `${Buffer.from(tx.get('log') ?? [])}${line}`)
      if (broke.has(after.user)) throw new Error('no funds')
    }
  }
  const options = { clock, settle, onError: (error: unknown) => errors.push(error) }
  const { orders, store } = await Embedded.open(t, options, { clock, disk: new MemoryDisk() })
  const takeLog = async () => {
    const log = `${Buffer.from(store.get('log') ?? [])}`
    await store.delete('log')
    return log
  }
  return { orders, clock, broke, errors, takeLog }
}

test('it sees every change with the order before and after, and so does the function of transact', async (t) => {
  const { orders, clock, takeLog } = await withLog(t)
  await orders.execute([
    placement('a', { quantity: '3' }),
    placement('b', { user: 'bob', side: 'sell' }),
    placement('c', { user: 'cem', expiresAt: clock.now() + 100 }),
    placement('d', { user: 'dee' }),
    placement('d', { user: 'dee' }),
  ])
  assert.equal(await takeLog(), 'ann placed - 3;bob placed - 2;cem placed - 2;dee placed - 2;')
  const trade = { type: 'trade', ...BTC, tradeId: 't', buyId: 1, sellId: 2, price: '100', quantity: '2' } as const
  let seen: unknown
  await orders.transact([trade], (_tx, _acks, changes) => {
    seen = changes.map(({ tradeId, price, quantity, before, after }) =>
      [tradeId, price, quantity, before?.state, after.state].join(),
    )
  })
  assert.deepEqual(seen, ['t,100,2,open,partially_filled', 't,100,2,open,filled'])
  await orders.cancel({ ...BTC, id: 1 })
  await orders.cancelAll({ user: 'dee' })
  await clock.advanceAwaiting(300)
  assert.equal(await takeLog(), 'ann filled 3 1;bob filled 2 0;ann cancelled 1 0;dee cancelled 2 0;cem expired 2 0;')
})

test('a refusal undoes one command, one cancellation or one expiry, and no other', async (t) => {
  const { orders, clock, broke, errors, takeLog } = await withLog(t)
  const expiresAt = clock.now() + 100
  await orders.execute(['bob', 'ann'].map((user) => placement('e', { instrument: 'ETH', user, expiresAt })))
  await orders.execute(['bob', 'ann'].map((user) => placement('a', { user })))
  await takeLog()
  broke.add('bob')
  const [refused, accepted] = ['bob', 'ann'].map((user) => orders.place(placement('b', { user })))
  await assert.rejects(refused, notSettled)
  assert.equal((await accepted).id, 3)
  await assert.rejects(
    orders.execute(
      ['ann', 'bob'].map((user) => placement('c', { user })),
      { atomic: true },
    ),
    notSettled,
  )
  await assert.rejects(orders.cancelAll(BTC), notSettled)
  await clock.advanceAwaiting(1000)
  assert.equal(await takeLog(), 'ann placed - 2;ann cancelled 2 0;ann cancelled 2 0;ann expired 2 0;')
  assert.match(errors.join('\n'), /^.*no funds$/)
  broke.clear()
  await clock.advanceAwaiting(5000)
  assert.equal(await takeLog(), 'bob expired 2 0;')
})

test('an asynchronous function, or one that calls the order store, changes nothing', async (t) => {
  const embedded = await Embedded.open(t, { settle: async () => {} })
  await assert.rejects(embedded.orders.place(placement('a')), { code: 'store.bad_argument' })
  let nested: Promise<void> | undefined
  const settle = () => {
    nested = assert.rejects(embedded.orders.top('BTC'), { code: 'orders.bad_request' })
  }
  assert.equal((await (await embedded.reopen({ settle })).orders.place(placement('a'))).duplicate, false)
  await nested
  await assert.rejects(embedded.reopen({ settle: 1 as never }), { code: 'orders.bad_request' })
})
