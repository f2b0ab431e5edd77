/** The example matchers trade with balances through `kill -9` and failovers. They rebuild their book, and no money appears or goes. */

import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { open } from 'orbitkv'
import { connect } from 'orbitkv/client'
import { type EventPage, type Order, type OrderEvent, openOrders, type Result, type Top } from 'orbitkv/orders'
import { Book, instrument, numberIn, rules } from '../../examples/orders/book.ts'
import { missingEtcd, TestCluster } from '../cluster/harness.ts'
import { root, temporaryFolder } from '../support/files.ts'
import { nodeFlags, TestProcess } from '../support/process.ts'
import { eventually } from '../support/wait.ts'
import { Embedded, placement } from './harness.ts'

const examples = join(root, 'examples/orders')
const users = Array.from({ length: 5 }, (_, index) => `user-${index}`)
const keys = users.flatMap((user) => [`{ledger}cash:${user}`, `{ledger}shares:${user}`])
const run = (file: string, ...args: string[]) =>
  new TestProcess([process.execPath, ...nodeFlags, join(examples, file), ...args])
const trades = (count: number) => new RegExp(`(?:^.* buys .*\\n){${count}}`, 'm')

/** The balances that these events justify. On the way, it checks that each trade had both sides and the best prices. */
function audit(events: readonly OrderEvent[], isAlone: boolean): bigint[] {
  const balances = new Map(keys.map((key) => [key, 0n]))
  const add = (key: string, amount: bigint) => balances.set(key, balances.get(key)! + amount)
  const book = new Map<number, Order>()
  for (const [index, { type, order, price, quantity, tradeId }] of events.entries()) {
    if (type === 'filled') {
      const sign = order.side === 'buy' ? 1n : -1n
      const other = events[index + Number(sign)]!
      assert.deepEqual([other.tradeId, other.price, other.quantity], [tradeId, price, quantity])
      add(`{ledger}cash:${order.user}`, -sign * BigInt(price!) * BigInt(quantity!))
      add(`{ledger}shares:${order.user}`, sign * BigInt(quantity!))
      // A matcher that is not the only writer may not have seen the newer orders yet.
      const isAhead = (one: Order) =>
        one.side === order.side &&
        (isAlone || one.id < order.id) &&
        (Number(sign) * (Number(one.price) - Number(order.price)) || order.id - one.id) > 0
      assert.equal([...book.values()].find(isAhead), undefined)
    }
    if (order.remaining === '0') book.delete(order.id)
    else book.set(order.id, order)
  }
  const total = (kind: string) => keys.reduce((sum, key) => (key.includes(kind) ? sum + balances.get(key)! : sum), 0n)
  assert.deepEqual([total('cash'), total('shares')], [0n, 0n])
  return [...balances.values()]
}

test('the embedded example runs as it is', async () => {
  const { stdout, stderr } = await run('matcher.ts').finished
  assert.match(
    stdout,
    /^cem buys 5 from bob at 100\ncem buys 3 from ann at 101\n.*quantity: '7'.*cem has -803 /s,
    stderr,
  )
})

interface Resting {
  id: number
  side: 'buy' | 'sell'
  price: number
  remaining: number
}

/** A textbook book: a queue in order of arrival. An arriving order takes the best prices, oldest first, at their price. */
function arrive(queue: Resting[], order: Resting): string[] {
  const sign = order.side === 'buy' ? 1 : -1
  const crossing = queue.filter(({ side, price }) => side !== order.side && sign * (order.price - price) >= 0)
  const made: string[] = []
  for (const resting of crossing.sort((a, b) => sign * (a.price - b.price))) {
    const quantity = Math.min(order.remaining, resting.remaining)
    if (quantity === 0) break
    order.remaining -= quantity
    resting.remaining -= quantity
    made.push([...(sign > 0 ? [order.id, resting.id] : [resting.id, order.id]), resting.price, quantity].join())
  }
  queue.push(order)
  return made
}

for (const seed of seedsFor('matcher', { kept: [1], fresh: 1 })) {
  test(`the example trades as a price-time model does, under amendments and new rules, seed ${seed}`, async (t) => {
    const { orders } = await Embedded.open(t, { instruments: { [instrument]: rules } }, { backend: 'memory' })
    const load = () => Book.load((cursor) => orders.snapshot({ instrument, cursor, limit: 5 }))
    const random = new Random(seed)
    let [book, queue, tick, lot] = [await load(), [] as Resting[], 1, 1]
    for (let step = 0; step < 500; step++) {
      if (random.chance(40)) {
        ;[tick, lot] = [random.between(1, 2), random.between(1, 4)]
        await orders.configure(instrument, { tick: `${tick}`, lot: `${lot}` })
      }
      if (random.chance(50)) book = await load()
      queue = queue.filter(({ remaining }) => remaining > 0)
      let [price, quantity, expected] = [
        tick * Math.round(random.between(96, 104) / tick),
        lot * random.between(1, 6),
        [] as string[],
      ]
      if (queue.length === 0 || random.chance(2)) {
        const side = random.pick(['buy', 'sell'] as const)
        const { id } = await orders.place(
          placement(`${step}`, { instrument, side, price: `${price}`, quantity: `${quantity}` }),
        )
        expected = arrive(queue, { id, side, price, remaining: quantity })
      } else {
        const order = random.pick(queue)
        const { id } = order
        const filled = Number((await orders.get({ instrument, id }))!.filled)
        if (order.price % tick === 0 && random.chance(2)) price = order.price
        quantity += lot * Math.floor(filled / lot)
        await orders.amend({ instrument, id, price: `${price}`, quantity: `${quantity}` })
        const losesPlace = price !== order.price || quantity - filled > order.remaining
        Object.assign(order, { price, remaining: quantity - filled })
        if (losesPlace) expected = arrive(queue, queue.splice(queue.indexOf(order), 1)[0]!)
      }
      const made = []
      for await (const { trade } of book.trades(orders))
        made.push([trade.buyId, trade.sellId, trade.price, trade.quantity].join())
      assert.deepEqual(made, expected, `step ${step}`)
    }
  })
}

test('the embedded matcher is killed', async (t) => {
  const { path } = temporaryFolder(t)
  let openOrdersBefore = 0
  for (let kills = 0; kills < 3; kills++) {
    const matcher = run('matcher.ts', path)
    await matcher.says(trades(20))
    const { stdout } = await matcher.kill()
    assert.match(stdout, new RegExp(`^rebuilt a book of ${openOrdersBefore} orders`))
    const store = await open(path)
    const orders = await openOrders(store, { instruments: { [instrument]: rules } })
    const events: OrderEvent[] = []
    for (let page: EventPage | undefined; page?.events.length !== 0; events.push(...page.events))
      page = await orders.history({ instrument, after: events.length })
    assert.deepEqual(
      keys.map((key) => numberIn(store.get(key))),
      audit(events, true),
    )
    for (const user of users) {
      const bids = (await orders.active({ user })).filter(({ side }) => side === 'buy')
      const reserved = bids.reduce((sum, { price, remaining }) => sum + BigInt(price) * BigInt(remaining), 0n)
      assert.equal(numberIn(store.get(`{ledger}reserved:${user}`)), reserved)
    }
    openOrdersBefore = (await orders.instruments())[0]!.openOrders
    await orders.close()
    await store.close()
  }
})

test('the matcher of a cluster is killed, and so are leaders', { skip: missingEtcd }, async (t) => {
  const args = [`--orders=${join(examples, 'orders.toml')}`, '--orders-port=0']
  const cluster = await new TestCluster(t, { args, env: { ORBIT_CLUSTER_SHARDS: '1' } }).start()
  const urls = cluster.nodes.map(({ url }) => url)
  const client = await connect(urls)
  t.after(() => client.close())
  const path = `/v1/instruments/${instrument}`
  const random = new Random(1)
  let placed = 0
  /** Places orders of which some cross, and cancels one. Repeating the batch changes nothing. */
  async function trade() {
    const commands: object[] = Array.from({ length: 40 }, (_, index) => {
      const terms = { price: String(random.between(95, 105)), quantity: String(random.between(1, 20)) }
      return placement(`${++placed}`, {
        instrument,
        user: users[placed % 5]!,
        side: index % 2 ? 'buy' : 'sell',
        ...terms,
      })
    })
    commands.push({ type: 'cancel', instrument, user: users[(placed - 7) % 5], clientOrderId: `${placed - 7}` })
    await eventually(async () => {
      const body = { commands }
      const { results } = await client.api.call<{ results: Result[] }>({
        method: 'POST',
        path: '/v1/orders/batch',
        body,
      })
      return results.every(({ error }) => error === undefined || error.code === 'orders.illegal_transition')
    })
  }

  let matcher = run('cluster-matcher.ts', ...urls)
  t.after(() => matcher.kill())
  for (let round = 0; round < 2; round++) {
    await trade()
    await matcher.says(trades(1))
    const leader = await cluster.leaderOf(0)
    await trade()
    await leader.kill()
    await trade()
    await matcher.kill()
    matcher = run('cluster-matcher.ts', ...urls)
    await matcher.says(/^rebuilt a book of [1-9]/m)
    if (round > 0) break
    await leader.start()
    await cluster.untilHealthy()
  }
  await trade()

  const { sequence } = await eventually(async () => {
    const top = await client.api.call<Top>({ method: 'GET', path: `${path}/top` })
    return Number(top.bid?.price) >= Number(top.ask?.price) ? undefined : top
  })
  const events: OrderEvent[] = []
  const call = { method: 'GET', path: `${path}/events`, query: { after: 0 } } as const
  for await (const event of client.api.subscribe(call, (one: OrderEvent) => one))
    if (events.push(event) === sequence) break
  const lastTrade = events.findLast(({ type }) => type === 'filled')!.sequence
  await eventually(async () => numberIn(await client.get('{ledger}position')) === BigInt(lastTrade))
  assert.deepEqual(await Promise.all(keys.map(async (key) => numberIn(await client.get(key)))), audit(events, false))
})
