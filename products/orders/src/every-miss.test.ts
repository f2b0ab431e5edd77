/** Every call of the order store has the same result and effects whichever of its reads misses, beside a waiting feed. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { compareEveryMiss, smallSegments } from '@orbitkv/engine/suite'
import { MemoryDisk } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { memoryArchive } from './churn-suite.ts'
import { EmbeddedOrders } from './embedded.ts'
import { Orders } from './orders.ts'
import { Embedded, instruments, placement } from './orders-suite.ts'

const btc = { instrument: 'BTC' }
const ann = { ...btc, user: 'ann' }
const open = { ...ann, clientOrderId: 'open' }
const archived = { ...ann, clientOrderId: 'archived' }
const trade = { ...btc, tradeId: 'new', buyId: 5, sellId: 6, price: '100', quantity: '1' }
/** A new order, two duplicates, a rejection and a trade. */
const batch = [
  ...['new', 'archived', 'finished'].map((id) => placement(id)),
  { type: 'cancel', ...archived },
  { type: 'trade', ...trade },
] as const

type Samples = { readonly [Name in Exclude<keyof EmbeddedOrders, symbol | 'close'>]?: Parameters<EmbeddedOrders[Name]> }
const samples: Samples = {
  place: [placement('new')],
  amend: [{ ...open, price: '99' }],
  reduce: [{ ...open, quantity: '1', reportId: 'r' }],
  fill: [{ ...open, quantity: '2', reportId: 'r' }],
  trade: [trade],
  cancel: [open],
  expire: [open],
  executeOne: [placement('archived')],
  execute: [batch],
  transact: [batch.slice(0, 3), (tx) => tx.put(tx.has('once') ? 'twice' : 'once', '')],
  cancelAll: [ann],
  get: [archived],
  active: [ann],
  snapshot: [btc],
  orderHistory: [ann],
  listOpen: [ann],
  listFinished: [ann],
  listTrades: [ann],
  executions: [archived],
  depth: ['BTC'],
  top: ['BTC'],
  depthChanges: [btc],
  configure: ['BTC', { ...instruments.BTC, ordersPerSecondMax: 9 }],
  halt: ['BTC'],
  resume: ['ETH'],
  retire: ['ETH'],
  rules: ['BTC'],
  instruments: [],
  history: [{ ...btc, after: 0 }],
  pages: [{ ...ann, after: 0 }],
  events: [{ ...btc, after: 2 }],
  archiveNow: [],
}
const notCalls = [
  'constructor',
  'close',
  'executeAtomically',
  'assertCommand',
  'assertOpen',
  'beginCall',
  'awaitLongCalls',
]
const names = [Orders, EmbeddedOrders]
  .flatMap(({ prototype }) => Object.getOwnPropertyNames(prototype))
  .filter((name) => !notCalls.includes(name)) as (keyof Samples)[]

async function setUp(t: TestContext, name: keyof Samples) {
  const clock = new SimulatedClock()
  const archive = memoryArchive()
  const rules = { ...instruments, BTC: { ...instruments.BTC, ordersPerSecondMax: 8 } }
  const options = { clock, archive, instruments: rules, onError: assert.ifError }
  const embedded = await Embedded.open(t, options, { clock, disk: new MemoryDisk(), ...smallSegments })
  const { orders, store } = embedded
  const finish = (id: string) =>
    orders.execute([placement(id), { type: 'fill', version: 1, ...ann, clientOrderId: id, quantity: '2' }])
  await finish('archived')
  await orders.archiveNow()
  await finish('finished')
  await orders.execute([placement('open'), placement('ask', { side: 'sell' })])
  await orders.execute([placement('open', { instrument: 'ETH' }), { type: 'cancel', ...open, instrument: 'ETH' }])
  await orders.halt('ETH')
  const woken = orders.events({ ...btc, after: 6 }).next()

  async function act(): Promise<unknown> {
    const result = Reflect.apply(orders[name], orders, samples[name]!)
    return result instanceof Promise ? result : result.next()
  }

  async function observe(): Promise<unknown> {
    const read = ({ orders: from }: Embedded) =>
      Promise.all([
        from.instruments(),
        from.rules('BTC'),
        from.snapshot(btc),
        from.depth('BTC'),
        from.orderHistory(ann),
        from.history({ ...btc, after: 0 }),
      ])
    const state = await read(embedded)
    await orders.resume('BTC')
    // These show the next id, and what is left of the user's rate.
    const later = await orders.execute([...'abcdefgh'].map((id) => placement(id)))
    return [state, later, await woken, store.has('twice'), await read(await embedded.reopen(options))]
  }

  return { stores: [store], act, observe }
}

test('no call depends on which of its reads miss', async (t) => {
  let misses = 0
  for (const name of names) {
    await t.test(name, async (t) => {
      assert.ok(name in samples, `add a sample of ${name}`)
      misses += await compareEveryMiss(() => setUp(t, name))
    })
  }
  t.diagnostic(`${misses} misses`)
  assert.ok(misses > names.length)
})
