/** The embedded order store: rules, rejections, idempotency, events and expiry. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MiB } from '@orbitkv/base'
import { MemoryDisk } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { memoryArchive } from './churn-suite.ts'
import { type Command, openOrders } from './index.ts'
import { Embedded, newReportId, placement } from './orders-suite.ts'

const max = String(Number.MAX_SAFE_INTEGER)
const BTC = { instrument: 'BTC' }

test('a command that breaks a rule gets its error code and changes nothing', async (t) => {
  const limits = {
    priceMin: '10',
    priceMax: '1000',
    quantityMin: '0.1',
    quantityMax: '50',
    notionalMin: '5',
    notionalMax: '10000',
  }
  const instruments = {
    BTC: { tick: '0.05', lot: '0.002', openOrdersMax: 2, ...limits },
    BIG: { tick: '1', lot: '1', notionalMax: `${max}0` },
  }
  const { orders, store } = await Embedded.open(t, { instruments })
  const { id } = await orders.place(placement('a'))
  await orders.fill({ reportId: newReportId(), ...BTC, id, quantity: '0.5' })
  const done = await orders.place(placement('done'))
  await orders.cancel({ ...BTC, id: done.id })
  await orders.execute([
    placement('b', { user: 'bob' }),
    placement('c', { user: 'bob' }),
    placement('d', { instrument: 'BIG', price: '10', quantity: max }),
  ])
  const change = (type: string, more: object) => ({ type, ...BTC, id, ...more })
  const place = (more: object) => placement('x', more)
  const cases: Record<string, unknown[]> = {
    off_tick: [place({ price: '100.01' }), place({ price: '100.0000001' }), change('amend', { price: '99.99' })],
    off_lot: [place({ quantity: '1.001' }), place({ quantity: '0' }), change('fill', { quantity: '0.001' })],
    price_band: [place({ price: '9.95' }), place({ price: '1000.05' }), change('amend', { price: '0' })],
    quantity_limit: [place({ quantity: '0.098' }), place({ quantity: '50.002' })],
    notional_limit: [
      place({ price: '10', quantity: '0.498' }),
      change('amend', { price: '200.05', quantity: '50' }),
      place({ instrument: 'BIG', price: '11', quantity: max }),
    ],
    open_order_limit: [place({ user: 'bob' })],
    overflow: [
      place({ price: '9'.repeat(37) }),
      place({ instrument: 'BIG', price: '10', quantity: String(2n ** 128n) }),
    ],
    overfill: [change('fill', { quantity: '1.502' }), change('reduce', { quantity: '2' })],
    fill_price: [change('fill', { quantity: '1', price: '100.05' })],
    below_filled: [change('amend', { quantity: '0.5' })],
    stale_version: [change('amend', { price: '101', version: 1 }), change('cancel', { version: 3 })],
    illegal_transition: ['amend', 'reduce', 'fill', 'cancel', 'expire'].map((type) =>
      change(type, { id: done.id, quantity: '1' }),
    ),
    not_found: [
      change('cancel', { id: 999 }),
      change('cancel', { user: 'bob' }),
      change('cancel', { id: done.id, user: 'bob' }),
    ],
    client_id_reused: [placement('a', { price: '101' }), placement('done', { side: 'sell' })],
    unknown_instrument: [place({ instrument: 'constructor' })],
    bad_request: [
      ...[100, '', '-1', '1e2', '1.', '.5', ' 1', '1,5', null].map((price) => place({ price })),
      ...[
        { side: 'long' },
        { user: '' },
        { user: undefined },
        { clientOrderId: 'x'.repeat(37) },
        { user: 'x'.repeat(129) },
        { user: 'a\0' },
        { user: '\ud800' },
        { data: 'x'.repeat(129) },
        { data: 1 },
        { expiresAt: 1 },
        { expiresAt: '1' },
      ].map(place),
      ...[
        null,
        7,
        {},
        place({ instrument: 'a b' }),
        change('amend', {}),
        change('toString', {}),
        change('cancel', { id: '1' }),
      ],
      change('cancel', { clientOrderId: 'a' }),
    ],
  }
  const state = async () => [
    store.publishedRevision,
    await orders.instruments(),
    await orders.depth('BTC'),
    await orders.active({ user: 'ann' }),
  ]
  const before = await state()
  for (const [code, commands] of Object.entries(cases)) {
    const results = await orders.execute(commands as Command[])
    assert.deepEqual(
      results.map(({ error }) => error?.code),
      commands.map(() => `orders.${code}`),
    )
  }
  assert.deepEqual(await state(), before)
  await assert.rejects(orders.execute(Array(10_001).fill(placement('x'))), { code: 'orders.bad_request' })
  await assert.rejects(orders.cancelAll({}), { code: 'orders.bad_request' })
})

test('amounts are exact', async (t) => {
  const { orders } = await Embedded.open(t, { instruments: { BTC: { tick: '0.00000001', lot: '0.1' } } })
  const price = '90071992.54740991'
  await orders.execute([placement('a', { price, quantity: '0.1' }), placement('b', { price, quantity: '0.20' })])
  assert.deepEqual((await orders.top('BTC')).bid, { price, quantity: '0.3', orders: 2 })
})

test('a store must take values of 64 KiB, which is enough for the largest orders', async (t) => {
  const refusal = { code: 'orders.bad_config', message: /valueBytesMax .* at least 65536, not 65535/ }
  await assert.rejects(Embedded.open(t, {}, { valueBytesMax: 65_535 }), refusal)
  const { orders } = await Embedded.open(t, { archive: memoryArchive() }, { valueBytesMax: 65_536 })
  const largest = Array.from({ length: 800 }, (_, i) =>
    placement(String(i).padEnd(36, 'x'), { user: 'u'.repeat(128), data: 'd'.repeat(128), price: '9'.repeat(30) }),
  )
  await orders.execute(largest)
  for (const count of [800, 800, 255, 545]) {
    const some = count === 800 ? largest : largest.splice(0, count)
    const quantity = count === 800 ? '0.5' : '1'
    const results = await orders.execute(
      some.map((order) => ({ ...order, type: 'fill', reportId: newReportId(), quantity })),
    )
    assert.ok(results.every(({ error }) => error === undefined))
  }
  await orders.archiveNow()
})

test('a batch that the store refuses leaves no order, event or instrument', async (t) => {
  const embedded = await Embedded.open(t, { instruments: { '*': { tick: '1', lot: '1' } } }, { storedBytesMax: MiB })
  const { orders } = embedded
  await orders.place(placement('kept'))
  const tooMany = Array.from({ length: 9999 }, (_, i) => placement(`${i}`.padEnd(36, 'n'), { instrument: 'NEW' }))
  const results = await orders.execute([{ type: 'cancel', ...BTC, id: 1 }, ...tooMany])
  assert.deepEqual(new Set(results.map(({ error }) => error?.code)), new Set(['engine.store_full']))
  assert.deepEqual(await orders.instruments(), [{ name: 'BTC', sequence: 1, openOrders: 1, archiveBacklog: 0 }])
  assert.equal((await orders.place(tooMany[0]!)).id, 1)
  assert.equal((await orders.cancel({ ...BTC, id: 1 })).sequence, 2)
})

test('orders expire, rates refill and old events are trimmed as time passes', async (t) => {
  const clock = new SimulatedClock()
  const instruments = { BTC: { tick: '1', lot: '1', ordersPerSecondMax: 2 }, ETH: { tick: '1', lot: '1' } }
  const { orders } = await Embedded.open(t, { instruments, clock, eventsKept: 500 }, { clock, disk: new MemoryDisk() })
  const burst = await orders.execute([
    placement('a', { expiresAt: clock.now() + 250 }),
    placement('b'),
    placement('c'),
    placement('b'),
    placement('c', { user: 'bob' }),
  ])
  assert.deepEqual(
    burst.map(({ error }) => error?.code),
    [undefined, undefined, 'orders.rate_limit', undefined, undefined],
  )
  await orders.execute(Array.from({ length: 1000 }, (_, i) => placement(`e${i}`, { instrument: 'ETH' })))
  await orders.cancelAll({ instrument: 'ETH' })
  await clock.advanceAwaiting(1500)
  assert.equal((await orders.get({ ...BTC, id: 1 }))?.state, 'expired')
  assert.equal((await orders.place(placement('c'))).duplicate, false)
  await assert.rejects(orders.history({ instrument: 'ETH', after: 0 }), { code: 'orders.events_trimmed' })
  assert.equal((await orders.history({ instrument: 'ETH', after: 1500 })).events.length, 500)
  assert.equal((await orders.get({ instrument: 'ETH', id: 1 }))?.state, 'cancelled')
})

test('a stream delivers stored and then new events, and ends with its signal', async (t) => {
  const { orders } = await Embedded.open(t)
  await orders.execute([placement('a'), placement('b', { user: 'bob' })])
  const stop = new AbortController()
  const stream = orders.events({ ...BTC, after: 0, user: 'ann' }, { signal: stop.signal })
  assert.equal((await stream.next()).value.type, 'placed')
  const next = stream.next()
  await orders.fill({ version: 1, ...BTC, id: 1, quantity: '0.5', price: '99.5' })
  const { order, ...event } = (await next).value
  assert.deepEqual([event, order.remaining], [{ sequence: 3, type: 'filled', price: '99.5', quantity: '0.5' }, '1.5'])
  const last = stream.next()
  stop.abort()
  assert.equal((await last).done, true)
  await assert.rejects(orders.history({ ...BTC, after: 4 }), { code: 'orders.bad_request' })
})

test('a mass cancel handles more orders than one batch holds', async (t) => {
  const { orders } = await Embedded.open(t)
  for (const prefix of 'ab')
    await orders.execute(Array.from({ length: 6000 }, (_, i) => placement(prefix + i, { price: `${1 + (i % 700)}` })))
  assert.equal(await orders.cancelAll(BTC), 12_000)
  assert.deepEqual(await orders.depth('BTC'), { sequence: 24_000, bids: [], asks: [] })
})

test('configured rules can be changed or removed, and a store without any valid ones is refused', async (t) => {
  const embedded = await Embedded.open(t)
  await embedded.orders.place(placement('a', { price: '100.01' }))
  await assert.rejects(openOrders(embedded.store, { instruments: { X: { tick: '1', lot: '1' } } }), {
    code: 'orders.already_open',
  })
  for (const rules of [
    { tick: 0.01, lot: '1' },
    { tick: '0', lot: '1' },
    { tick: '1' },
    { tick: '1', lot: '1', pricemax: '1' },
    { tick: '1', lot: '1', priceMin: '3', priceMax: '2' },
  ]) {
    await assert.rejects(embedded.reopen({ instruments: { BTC: rules as never } }), { code: 'orders.bad_config' })
  }
  const { orders } = await embedded.reopen({ instruments: { ETH: { tick: '1', lot: '1' } } })
  await assert.rejects(orders.place(placement('b')), { code: 'orders.unknown_instrument' })
  assert.equal((await orders.place(placement('a', { price: '100.01' }))).duplicate, true)
  assert.equal((await orders.cancel({ ...BTC, id: 1 })).state, 'cancelled')
  await orders.close()
  await assert.rejects(orders.depth('BTC'), { code: 'orders.closed' })
})
