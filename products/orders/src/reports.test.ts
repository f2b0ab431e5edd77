/** Report ids and late fills: before and after archiving, across restarts, and at their limits. */

import assert from 'node:assert/strict'
import { cpSync } from 'node:fs'
import { type TestContext, test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { hostStore } from '@orbitkv/shard'
import { memoryArchive } from './churn-suite.ts'
import { type EmbeddedOptions, openOrders } from './embedded.ts'
import { keyspaces, viewOf } from './format/schema.ts'
import { Orders } from './orders.ts'
import { Embedded, instruments, newReportId, openStore, placement, temporaryFolder } from './orders-suite.ts'
import { ordersService } from './service.ts'
import type { Ack, Command, OrderChange, Result } from './types.ts'

const first = { instrument: 'BTC', id: 1 }
const late = { type: 'fill', ...first, allowLate: true } as const
const code = (name: string) => ({ code: `orders.${name}` })
const outcomeOf = (result: Result) => result.error?.code ?? (result as Ack).state

/** An archive that is never written by the timer, and order 1, which buys 10. */
async function setUp(t: TestContext, more: Partial<EmbeddedOptions> = {}) {
  const archive = memoryArchive()
  const options = { archive, archiveIntervalMs: 3_600_000, ...more }
  const embedded = await Embedded.open(t, options, more.clock && { clock: more.clock })
  await embedded.orders.place(placement('a', { quantity: '10', data: 'day' }))
  return { embedded, archive, options }
}

test('a report id counts once, in one batch, after a restart and after archiving', async (t) => {
  const { embedded, options } = await setUp(t)
  const reports: Command[] = [
    { type: 'fill', ...first, quantity: '2', price: '99', reportId: 'é1' },
    { type: 'reduce', ...first, quantity: '3', reportId: 'r2' },
    { type: 'reduce', instrument: 'BTC', user: 'ann', clientOrderId: 'a', quantity: '5', reportId: 'r3', version: 3 },
  ]
  const acks = (await embedded.orders.execute(reports.flatMap((one) => [one, one]))) as Ack[]
  assert.deepEqual(
    acks.map(({ sequence, duplicate }) => `${sequence} ${duplicate}`),
    ['2 false', '2 true', '3 false', '3 true', '4 false', '4 true'],
  )
  const { events } = await embedded.orders.history({ instrument: 'BTC', after: 1 })
  assert.deepEqual(
    events.map(({ type, reportId, tradeId }) => [type, reportId, tradeId]),
    [
      ['filled', 'é1', undefined],
      ['reduced', 'r2', undefined],
      ['cancelled', 'r3', undefined],
    ],
  )
  for (const archives of [false, true]) {
    if (archives) await embedded.orders.archiveNow()
    const { orders } = await embedded.reopen(options)
    assert.deepEqual(
      await orders.execute(reports),
      [2, 3, 4].map((sequence) => ({ id: 1, state: 'cancelled', version: 4, sequence, duplicate: true })),
    )
    for (const change of [{ quantity: '1' }, { price: '98' }, { type: 'reduce', price: undefined }])
      await assert.rejects(orders.executeOne({ ...reports[0], ...change } as Command), code('report_id_reused'))
    assert.partialDeepStrictEqual(await orders.get(first), { quantity: '7', filled: '2' })
    assert.partialDeepStrictEqual(await orders.executions(first), [{ quantity: '2', reportId: 'é1' }])
  }
})

test('a value that no report field can have is refused', async (t) => {
  const { orders } = await Embedded.open(t)
  await orders.place(placement('a', { quantity: '100' }))
  const ids = [7, null, '', 'é'.repeat(33), 'a\0', '\ud800', { day: 1 }].map((reportId) => ({ reportId }))
  for (const own of [...ids, { allowLate: 'yes' }, { allowLate: null }]) {
    const fill = { type: 'fill', ...first, quantity: '1', ...(own as object) } as const
    await assert.rejects(orders.fill(fill), code('bad_request'))
  }
  assert.equal((await orders.get(first))?.filled, '0')
})

test('a fill or reduction needs a report id or a version', async (t) => {
  const { orders } = await Embedded.open(t)
  await orders.place(placement('a'))
  const refusal = { code: 'orders.bad_request', message: /reportId or version/ }
  for (const type of ['fill', 'reduce'] as const)
    await assert.rejects(orders.executeOne({ type, ...first, quantity: '1' }), refusal)
  await orders.cancel(first)
  await assert.rejects(orders.executeOne({ ...late, quantity: '1' }), refusal)
  assert.partialDeepStrictEqual(await orders.get(first), { filled: '0', version: 2 })
})

test('a report id belongs to its order, and means nothing to other commands', async (t) => {
  const { orders } = (await setUp(t)).embedded
  const own = { reportId: 7, allowLate: 'no' }
  await assert.rejects(orders.place({ ...placement('b'), ...own }), code('bad_request'))
  await orders.place(placement('b', { side: 'sell' }))
  await orders.trade({ instrument: 'BTC', tradeId: 'x', buyId: 1, sellId: 2, price: '100', quantity: '1' })
  for (const id of [1, 2])
    assert.equal((await orders.fill({ ...first, id, quantity: '0.5', reportId: 'x' })).duplicate, false)
  await assert.rejects(orders.fill({ ...first, quantity: '99', reportId: 'y' }), code('overfill'))
  const similar = { report: 'close', reportIds: [] }
  assert.equal((await orders.fill({ ...first, quantity: '1', reportId: 'y', ...similar })).duplicate, false)
  assert.equal((await orders.cancel({ ...first, ...own })).state, 'cancelled')
})

for (const [end, state] of [
  ['cancel', 'cancelled'],
  ['expire', 'expired'],
] as const) {
  for (const archives of [false, true]) {
    test(`late fills of an order that is ${state}${archives ? ' and archived' : ''}`, async (t) => {
      const changes: OrderChange[] = []
      const { embedded, archive, options } = await setUp(t, { settle: (_, some) => changes.push(...some) })
      await embedded.orders.amend({ ...first, price: '101', quantity: '8' })
      await embedded.orders[end](first)
      const finished = (await embedded.orders.get(first))!
      if (archives) await embedded.orders.archiveNow()
      await assert.rejects(embedded.orders.fill({ ...first, quantity: '1' }), code('illegal_transition'))
      const terms = [
        { quantity: '9' },
        { quantity: '1', price: '102' },
        { quantity: '1', version: 1 },
        { quantity: '3', version: 3 },
        { quantity: '6' },
      ]
      const results = await embedded.orders.execute(terms.map((one) => ({ ...late, ...one })))
      assert.deepEqual(results.map(outcomeOf), [
        'orders.overfill',
        'orders.fill_price',
        'orders.stale_version',
        state,
        'orders.overfill',
      ])
      const after = { ...finished, filled: '3', version: 4, updatedAt: changes.at(-1)!.after.updatedAt }
      assert.deepEqual(changes.slice(3), [
        { sequence: 4, type: 'filled', price: '101', quantity: '3', before: finished, after },
      ])

      if (archives) await embedded.orders.archiveNow()
      const { orders } = await embedded.reopen(options)
      assert.deepEqual(await orders.get(first), after)
      assert.deepEqual((await orders.depth('BTC')).bids, [])
      assert.equal((await orders.executeOne({ ...late, quantity: '5', version: 4 })).state, 'filled')
      await orders.archiveNow()
      await assert.rejects(orders.executeOne({ ...late, quantity: '1' }), code('overfill'))
      assert.partialDeepStrictEqual(await orders.place(placement('a', { quantity: '10', data: 'day' })), {
        state: 'filled',
        duplicate: true,
      })
      const last = (await orders.get(first))!
      assert.deepEqual([last.filled, last.remaining], ['8', '0'])
      assert.deepEqual([...archive.batches.values()].at(-1), [last])
      assert.deepEqual(
        [...archive.executions.values()].flat().map(({ quantity }) => quantity),
        ['3', '5'],
      )
      assert.deepEqual((await orders.listFinished({ user: 'ann' })).orders, [last])
      assert.deepEqual((await orders.orderHistory({ instrument: 'BTC', user: 'ann' })).orders, [last])
      assert.partialDeepStrictEqual(await orders.instruments(), [{ name: 'BTC', openOrders: 0, archiveBacklog: 0 }])
    })
  }
}

test('a halt stops only the fills that do not allow for it', async (t) => {
  const { orders } = (await setUp(t)).embedded
  await orders.halt('BTC')
  await assert.rejects(orders.fill({ ...first, quantity: '1' }), code('halted'))
  assert.equal((await orders.executeOne({ ...late, quantity: '1', version: 1 })).state, 'partially_filled')
  await orders.cancel(first)
  await orders.executeOne({ ...late, quantity: '1', reportId: 'r' })
  await orders.retire('BTC')
  assert.equal((await orders.executeOne({ ...late, quantity: '1', reportId: 'r' })).duplicate, true)
  await assert.rejects(orders.executeOne({ ...late, quantity: '1' }), { ...code('too_late'), message: /retired/ })
})

test('a refused late fill changes nothing, and an atomic batch waits for the archive as a whole', async (t) => {
  const { orders } = (await setUp(t)).embedded
  const fill = { ...late, quantity: '6', reportId: 'r' }
  const failing = [fill, placement('b'), { ...fill, reportId: 's' }]
  const overfill = (index: number) => (error: { code: string; details: { index: number } }) =>
    error.code === 'orders.overfill' && error.details.index === index
  await assert.rejects(orders.execute([{ type: 'cancel', ...first }, ...failing], { atomic: true }), overfill(3))
  await orders.cancel(first)
  await orders.archiveNow()
  await assert.rejects(orders.execute(failing, { atomic: true }), overfill(2))
  let calls = 0
  const acks = await orders.transact([fill, placement('b'), { ...late, quantity: '4', version: 3 }], () => calls++)
  assert.deepEqual(
    [calls, ...acks.map(({ state, sequence }) => `${state} ${sequence}`)],
    [1, 'cancelled 3', 'open 4', 'filled 5'],
  )
})

test('only a late fill waits for the archive, and it says why it fails', async (t) => {
  const { embedded, archive } = await setUp(t)
  const { orders } = embedded
  await orders.cancel(first)
  await orders.archiveNow()
  const { find } = archive
  const answer = Promise.withResolvers<undefined>()
  archive.find = () => answer.promise
  const batch = orders.execute([placement('b'), { ...late, quantity: '1', reportId: 'q' }, placement('c')])
  assert.equal((await orders.cancel({ ...first, id: 4 })).state, 'cancelled')
  answer.reject(new Error('down'))
  assert.deepEqual((await batch).map(outcomeOf), ['open', 'orders.archive_unavailable', 'open'])
  archive.find = async () => undefined
  await assert.rejects(orders.executeOne({ ...late, quantity: '1' }), { ...code('too_late'), message: /archive/ })
  archive.find = find
  const rivals = ['r', 'r', 's'].map((reportId) => orders.execute([{ ...late, quantity: '6', reportId }]))
  const results = (await Promise.all(rivals)).flat()
  assert.deepEqual(
    results.map((one) => one.error?.code ?? (one as Ack).duplicate),
    [false, true, 'orders.overfill'],
  )
})

test('commands that overtake a late fill neither exceed the quantity nor count a report twice', async (t) => {
  for (const atomic of [false, true]) {
    const settled: string[] = []
    const { embedded, archive } = await setUp(t, {
      settle: (_, changes) => settled.push(...changes.flatMap(({ reportId }) => reportId ?? [])),
    })
    const { orders } = embedded
    await orders.cancel(first)
    await orders.archiveNow()
    const { find } = archive
    const gate = Promise.withResolvers<void>()
    const report = (reportId: string, quantity: string) => ({ ...late, reportId, quantity })
    let heldCount = 0
    archive.find = async (...args) => {
      const row = await find(...args)
      heldCount++
      await gate.promise
      return row
    }
    const slow = [report('r', '6'), report('s', '5'), report('t', '4')].map((one) =>
      orders.execute([one], { atomic }).then(
        ([result]) => result!.error?.code ?? (result as Ack).duplicate,
        (error) => error.code,
      ),
    )
    while (heldCount < 3) await nextTurn()
    archive.find = find
    // The rows that the three have read are out of date once this one is archived.
    await orders.executeOne(report('r', '6'))
    await orders.archiveNow()
    gate.resolve()
    assert.deepEqual(await Promise.all(slow), [true, 'orders.overfill', false])
    assert.deepEqual(settled, ['r', 't'])
    assert.partialDeepStrictEqual(await orders.get(first), { state: 'filled', filled: '10' })
  }
})

test('a fill is too late once the receipt of its order is deleted', async (t) => {
  const clock = new SimulatedClock()
  const { orders } = (await setUp(t, { clock, receiptsKeptMs: 5000 })).embedded
  await assert.rejects(orders.executeOne({ ...late, id: 9, quantity: '1' }), code('not_found'))
  await orders.cancel(first)
  await orders.archiveNow()
  await clock.advanceAwaiting(10_000)
  for (const ref of [{}, { id: undefined, user: 'ann', clientOrderId: 'a' }])
    await assert.rejects(orders.executeOne({ ...late, ...ref, quantity: '1' }), {
      ...code('too_late'),
      message: /receiptsKeptMs/,
    })
  await assert.rejects(orders.executeOne({ ...late, id: 9, quantity: '1' }), code('not_found'))
})

test('reports keep wide amounts, and follow a change of the scales', async (t) => {
  const { orders } = (await setUp(t)).embedded
  const quantity = `1${'0'.repeat(25)}`
  const { id } = await orders.place(placement('wide', { quantity }))
  await orders.cancel({ ...first, id })
  await orders.archiveNow()
  await orders.configure('BTC', { tick: '0.0001', lot: '0.00001' })
  const reports: Command[] = [
    { ...late, id, quantity: quantity.slice(0, -1), price: '99.0001', reportId: 'r' },
    { type: 'reduce', ...first, quantity: '10', reportId: 'r' },
  ]
  for (const duplicate of [false, true])
    assert.partialDeepStrictEqual(await orders.execute(reports), [{ duplicate }, { duplicate }])
  assert.partialDeepStrictEqual(await orders.get({ ...first, id }), {
    quantity,
    filled: quantity.slice(0, -1),
    price: '100',
  })
})

test('an instrument keeps its earlier format until it uses an option', async (t) => {
  const clock = new SimulatedClock()
  const store = await openStore(temporaryFolder(t), { clock })
  const host = hostStore(store, clock, assert.ifError)
  host.register(ordersService({ instruments }))
  const orders = new Orders(host.router)
  const formats = () =>
    Array.from(store.owner.range(keyspaces.instruments, {}), (record) => viewOf(record).getUint16(4, true))
  await orders.execute([placement('a'), { type: 'fill', ...first, quantity: '0.5', version: 1 }])
  await orders.reduce({ ...first, quantity: '0.5', version: 2 })
  assert.deepEqual(formats(), [2])
  await orders.fill({ ...first, quantity: '0.5', reportId: 'r' })
  await orders.cancel(first)
  assert.deepEqual(formats(), [6])
  host.stop()
  await store.close()
})

test('the golden store of version 6 opens whole', async (t) => {
  const path = temporaryFolder(t)
  cpSync(new URL('../../../fixtures/orders-v6/store', import.meta.url), path, { recursive: true })
  const store = await openStore(path, {})
  const unsettled = await openOrders(store, { instruments })
  await assert.rejects(unsettled.place(placement('b')), code('settle_missing'))
  await unsettled.close()
  const orders = await openOrders(store, { instruments, settle() {} })
  // The first two are receipts, and the third is a late fill.
  const results = await orders.execute([
    { type: 'fill', ...first, quantity: '2', reportId: 'r1' },
    { type: 'reduce', ...first, quantity: '1', reportId: 'r2' },
    { ...late, quantity: '3', price: '99', reportId: 'r3' },
  ])
  assert.deepEqual(
    results,
    [2, 3, 5].map((sequence) => ({ id: 1, state: 'cancelled', version: 5, sequence, duplicate: true })),
  )
  const finished = (await orders.listFinished({ user: 'ann' })).orders
  assert.deepEqual(
    finished.map(({ quantity, filled }) => [quantity, filled]),
    [['9', '5']],
  )
  await orders.close()
  await store.close()
})

for (const [side, better] of [
  ['buy', -1],
  ['sell', 1],
] as const) {
  for (const end of ['open', 'cancelled', 'archived']) {
    test(`a late fill may have any price that an earlier limit allowed: ${side}, ${end}`, async (t) => {
      const { orders } = (await setUp(t)).embedded
      const priceAt = (ticks: number) => `${100 + better * ticks}`
      // The limits after the first, and the worst price that is recorded, as ticks that are better than the first limit.
      for (const [limits, worst] of [
        [[], 0],
        [[2], 0],
        [[-2], -2],
        [[-5, 2], -5],
        [[-5, 0], -5],
        [[-1, -3, 4, 0], -3],
      ] as const) {
        const { id } = await orders.place(placement(`${limits}.`, { side, price: '100', quantity: '10' }))
        const order = { ...first, id }
        await orders.fill({ ...order, quantity: '1', reportId: 'first' })
        for (const ticks of limits) await orders.amend({ ...order, price: priceAt(ticks) })
        // Changes of the quantity alone allow no further price.
        if (limits.length === 0) for (const quantity of ['12', '9']) await orders.amend({ ...order, quantity })
        if (end !== 'open') await orders.cancel(order)
        if (end === 'archived') await orders.archiveNow()
        const fill = { ...order, quantity: '2', price: priceAt(worst), reportId: 'late' }
        if (end === 'open' && limits.at(-1) === 2) await assert.rejects(orders.fill(fill), code('fill_price'))
        await orders.fill({ ...fill, allowLate: true })
        assert.equal((await orders.executions(order)).at(-1)?.price, fill.price)
        assert.partialDeepStrictEqual(await orders.get(order), { filled: '3', price: priceAt(limits.at(-1) ?? 0) })
        await assert.rejects(
          orders.fill({ ...fill, price: priceAt(worst - 1), reportId: 'worse', allowLate: true }),
          code('fill_price'),
        )
      }
    })
  }
}

test('a limit in between counts in its own batch and after a restart, but only while its event is near enough', async (t) => {
  const { embedded, options } = await setUp(t)
  const amend = (price: string): Command => ({ type: 'amend', ...first, price })
  const fill = (price: string): Command => ({ ...late, quantity: '1', price, reportId: newReportId() })
  const outcomes = async (commands: Command[]) => (await embedded.orders.execute(commands)).map(outcomeOf)
  const others = async (name: string) => {
    for (const half of [1, 2])
      await outcomes(Array.from({ length: 10_000 }, (_, n) => placement(`${name} ${half} ${n}`, { price: '200' })))
  }
  const results = await outcomes([amend('107'), amend('100'), fill('107'), fill('108')])
  assert.deepEqual(results.slice(2), ['partially_filled', 'orders.fill_price'])
  await outcomes([amend('105')])
  await others('before')
  await outcomes([amend('103'), amend('100')])
  await others('after')
  await embedded.orders.cancel(first)
  for (const _ of [1, 2]) {
    await embedded.orders.archiveNow()
    await embedded.reopen(options)
    assert.deepEqual(await outcomes([fill('104'), fill('103')]), ['orders.fill_price', 'cancelled'])
  }
})
