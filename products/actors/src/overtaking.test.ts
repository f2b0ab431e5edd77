/** A signal passes the messages of its sender that wait for the run which needs it. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { type ActorType, defineActor } from './api/index.ts'
import { World } from './world-suite.ts'

type Sent = readonly [method: string, argument?: unknown]

const receipts = (count: number, first = 0): Sent[] => Array.from({ length: count }, (_, n) => ['attach', first + n])
const numbers = (count: number): number[] => Array.from({ length: count }, (_, n) => n)

async function openOrder(t: TestContext) {
  const calls = { note: 0 }
  const Order: ActorType = defineActor({
    name: 'order',
    state: () => ({ log: [] as unknown[] }),
    exclusive: ['checkout', 'attach', 'place'],
    methods: {
      place: (ctx, id: string, parts = 1) => ctx.start(id, { method: 'checkout', args: [parts] }),
      async checkout(ctx, parts: number) {
        for (let part = 0; part < parts; part++) {
          const payment = await ctx.waitFor('paid')
          ctx.state.log.push(payment)
        }
      },
      attach: (ctx, receipt: number) => ctx.state.log.push(receipt),
      note: () => void calls.note++,
      paid: (ctx, [id, payment]: string[]) => ctx.notify(id, 'paid', payment),
      report(ctx, messages: Sent[]) {
        for (const [method, argument] of messages) Object(ctx.send(Order, 'a'))[method](argument)
      },
    },
  })
  const world = new World(t)
  const { actors, changeLeader } = await world.host([Order])
  const report = (...messages: Sent[]) => actors.call('order', 'payment', 'report', [messages])
  const log = async (ms: number): Promise<unknown> => {
    await world.pass(ms)
    return Object((await actors.inspect(Order, 'a')).state).log
  }
  return { actors, changeLeader, report, log, calls }
}

test('signals overtake any number of messages in their order, also through a failover', async (t) => {
  const { actors, changeLeader, report, log } = await openOrder(t)
  await actors.call('order', 'a', 'place', ['first', 3])
  await report(...receipts(150), ['paid', ['first', 'one']], ...receipts(200, 150), ['paid', ['first', 'two']])
  assert.deepEqual(await log(100), ['one', 'two'])
  changeLeader()
  await report(['paid', ['first', 'three']])
  assert.deepEqual(await log(5000), ['one', 'two', 'three', ...numbers(350)])
})

test('a signal that came too early for its run overtakes the next message that waits', async (t) => {
  const { actors, report, log } = await openOrder(t)
  await actors.call('order', 'a', 'place', ['first'])
  await report(['place', 'second'], ...receipts(150), ['paid', ['second', 'two']], ['paid', ['first', 'one']])
  assert.deepEqual(await log(5000), ['one', 'two', ...numbers(150)])
})

test('a message is tried once, however long the one before it waits', async (t) => {
  const { actors, report, log, calls } = await openOrder(t)
  await actors.call('order', 'a', 'place', ['first'])
  await report(...receipts(1), ...Array<Sent>(250).fill(['note']))
  assert.deepEqual([await log(30_000), calls.note], [[], 250])
})
