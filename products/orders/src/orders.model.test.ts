/** Compares the order store with a reference model under random batches, rule changes, archiving and reopening. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { MemoryDisk } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { memoryArchive } from './churn-suite.ts'
import type { Command, Orders } from './index.ts'
import { inText, isOpen, Model, names, rulesOf, users } from './model-suite.ts'
import { Embedded } from './orders-suite.ts'

const fields = ['instrument', 'id', 'clientOrderId', 'state', 'version', 'price', 'quantity', 'filled', 'data']
const summary = (order: object | undefined) => fields.map((field) => Reflect.get(order!, field)).join()
const expectedSummary = (plain: object) => summary(inText(plain))
const outcomeOf = ({ code }: { code?: string }) => code!.slice(7).replace(/not_found|illegal_transition/, 'not open')

async function runBatch(orders: Orders, model: Model, random: Random, count: number, atomic: boolean) {
  const before = atomic && structuredClone({ ...model })
  const commands: Command[] = []
  const expected: unknown[] = []
  while (commands.length < count) {
    const command = model.randomCommand(random)
    const outcome = model.run(command)
    // Most rejected commands are left out of an atomic batch, so that it fails late if at all.
    if (atomic && typeof outcome === 'string' && !random.chance(count)) continue
    commands.push(inText(command) as Command)
    expected.push(outcome)
  }
  const index = atomic ? expected.findIndex((outcome) => typeof outcome === 'string') : -1
  if (index < 0) {
    const results = await orders.execute(commands, { atomic })
    return assert.deepEqual(
      results.map((result) => (result.error ? outcomeOf(result.error) : result.id)),
      expected,
    )
  }
  const error = await orders.execute(commands, { atomic }).then(
    () => assert.fail('it is rejected'),
    (thrown) => thrown,
  )
  assert.deepEqual([outcomeOf(error), error.details.index], [expected[index], index])
  Object.assign(model, before)
}

async function compareQueries(orders: Orders, model: Model, random: Random) {
  const [instrument, user] = [random.pick(names), random.pick(users)]
  const { bids, asks } = await orders.depth(instrument, 100)
  assert.deepEqual([bids, asks], [model.levels(instrument, 'buy'), model.levels(instrument, 'sell')])

  const own = model.orders.filter((one) => one.user === user)
  const firstPage = await orders.active({ user, limit: 9 })
  const active = [...firstPage, ...(await orders.active({ user, after: firstPage.at(-1) }))]
  const open = names.flatMap((name) => own.filter((one) => isOpen(one) && one.instrument === name))
  assert.deepEqual(active.map(summary), open.map(expectedSummary))

  const limit = random.between(10, 60)
  const book = []
  for (let cursor: string | undefined, isFirst = true; isFirst || cursor; isFirst = false) {
    const page = await orders.snapshot({ instrument, cursor, limit })
    book.push(...page.orders)
    cursor = page.next
  }
  assert.deepEqual(
    book.map(summary),
    ['buy', 'sell'].flatMap((side) => model.queue(instrument, side)).map(expectedSummary),
  )

  const history = []
  for (let before: number | undefined, isFirst = true; isFirst || before; isFirst = false) {
    const page = await orders.orderHistory({ instrument, user, before, limit })
    history.push(...page.orders)
    before = page.next
  }
  const finished = own.filter((one) => !isOpen(one) && one.instrument === instrument)
  assert.deepEqual(history.map(summary), finished.sort((a, b) => b.sequence - a.sequence).map(expectedSummary))

  for (let i = 0; i < 3 && model.orders.length > 0; i++) {
    const one = random.pick(model.orders)
    const ref = { instrument: one.instrument, id: one.id }
    assert.equal(summary(await orders.get(ref)), expectedSummary(one))
    assert.equal(
      (await orders.get({ ...ref, id: undefined, user: one.user, clientOrderId: one.clientOrderId }))?.id,
      one.id,
    )
    assert.equal(await orders.get({ ...ref, user: 'nobody' }), undefined)
    const first = await orders.executions({ ...ref, limit: 1 })
    const executions = [...first, ...(await orders.executions({ ...ref, after: first[0]?.sequence }))]
    assert.deepEqual(
      executions.map(({ sequence, price, quantity, tradeId }) => [sequence, price, quantity, tradeId].join()),
      one.executions,
    )
  }
}

for (const seed of seedsFor('orders', { kept: [1], fresh: 1 })) {
  test(`orders agree with a plain model, seed ${seed}`, async (t) => {
    const random = new Random(seed)
    const clock = new SimulatedClock()
    const archive = memoryArchive()
    const instruments = Object.fromEntries(names.map((name) => [name, rulesOf(name)]))
    const options = { instruments, archive, clock, archiveIntervalMs: 3_600_000, onError: assert.ifError }
    const embedded = await Embedded.open(t, options, { clock, disk: new MemoryDisk() })
    const model = new Model()
    for (let round = 0; round < 100; round++) {
      const { orders } = embedded
      const atomic = random.chance(4)
      await runBatch(orders, model, random, random.below(atomic ? 30 : 120), atomic)
      const [instrument, user] = [random.pick(names), random.pick(users)]
      if (random.chance(15)) {
        const side = random.pick(['buy', 'sell'] as const)
        const cancelled = model.orders.filter((one) => isOpen(one) && one.user === user && one.side === side)
        assert.equal(await orders.cancelAll({ user, side }), cancelled.length)
        for (const order of cancelled) model.record(Object.assign(order, { state: 'cancelled' }))
      }
      if (random.chance(10)) await orders.configure(instrument, rulesOf(instrument, random.pick(['1', '0.5', '0.001'])))
      if (model.halted.delete(instrument)) await orders.resume(instrument)
      else if (random.chance(20) && model.halted.add(instrument)) await orders.halt(instrument)
      // With so few orders, the index is flushed only after time has passed.
      if (random.chance(10)) await clock.advanceAwaiting(11_000)
      if (random.chance(15)) await orders.archiveNow()
      if (random.chance(15)) await embedded.reopen(options)
      await compareQueries(embedded.orders, model, random)
    }
    await embedded.orders.archiveNow()
    for (const { name, sequence, openOrders, archiveBacklog } of await embedded.orders.instruments()) {
      const events = []
      for await (const event of embedded.orders.events({ instrument: name, after: 0 })) {
        assert.equal(events.push([event.order.id, event.order.version]), event.sequence)
        if (event.sequence === sequence) break
      }
      assert.deepEqual(events, model.events.get(name))
      assert.deepEqual(
        [openOrders, archiveBacklog],
        [model.orders.filter((one) => one.instrument === name && isOpen(one)).length, 0],
      )
    }
    assert.equal([...archive.executions.values()].flat().length, model.orders.flatMap((one) => one.executions).length)
  })
}
