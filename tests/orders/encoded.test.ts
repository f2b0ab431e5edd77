/** Batches that stay protobuf: they do what the same commands do as objects, and a stream of them keeps its order. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { requestSplit } from '@orbitkv/cluster'
import { type Command, EncodedCommands, EncodedOrders, Orders, ordersService } from '@orbitkv/orders'
import { ordersMethods } from '@orbitkv/orders-api'
import { realClock } from '@orbitkv/runtime'
import { hostStore } from '@orbitkv/shard'
import { SimulatedCluster } from '@orbitkv/simulation'
import { open } from 'orbitkv'
import { placement } from './harness.ts'

const { request, response } = ordersMethods.execute
const instruments = { '*': { tick: '0.01', lot: '0.000000000000000001', priceMin: '-1000' } }
const names = [...'ABCDEF']
const operator = { user: Buffer.from('ann'), isOperator: true }
const encode = (commands: readonly Command[]) => new EncodedCommands(request.encode({ commands }), operator)

async function host(t: TestContext) {
  const store = await open(`encoded-${realClock.monotonic()}`, { backend: 'memory' })
  const shards = hostStore(store, realClock)
  shards.register(ordersService({ instruments }))
  t.after(() => {
    shards.stop()
    return store.close()
  })
  return shards.router
}

function randomCommand(random: Random): Command {
  const instrument = random.pick(['A', 'A', 'BTC-USD', 'a b'])
  const id = () => random.between(1, 60)
  const price = random.pick(['100', '99.5', '-3.25', '1.001', '1e3', ''])
  const quantity = random.pick(['1', '1', '0.5', '12345678901234567890.000000000000000001', '0'])
  const clientOrderId = random.pick([`c${id()}`, `é${id()}`, 'x'.repeat(200)])
  const user = random.pick(['ann', `0x${'ab'.repeat(30)}`])
  const side = random.pick(['buy', 'sell'] as const)
  const version = random.pick([undefined, 1, 2])
  const data = random.pick([undefined, 'IOC'])
  return random.pick<Command>([
    { type: 'place', instrument, user, clientOrderId, side, price, quantity, data },
    { type: 'place', instrument, user, clientOrderId, side, price: '100', quantity: '9', expiresAt: 2 ** 44 },
    { type: 'amend', instrument, id: id(), price, ...(version && { version }) },
    { type: 'reduce', instrument, user, clientOrderId, quantity, ...(version && { version }) },
    { type: 'fill', instrument, id: id(), user, quantity, reportId: `r${id()}` },
    {
      type: 'trade',
      instrument,
      tradeId: `t${id()}`,
      buyId: id(),
      sellId: id(),
      price: '100',
      quantity: '1',
      ...(version && { sellVersion: version }),
    },
    { type: random.pick(['cancel', 'expire'] as const), instrument, id: id(), ...(version && { version }) },
  ])
}

for (const seed of seedsFor('encoded orders', { kept: [], fresh: 2 })) {
  test(`bytes and objects give the same results, seed ${seed}`, async (t) => {
    const random = new Random(seed)
    const [objects, encoded] = [new Orders(await host(t)), new EncodedOrders(await host(t))]
    for (let round = 0; round < 10; round++) {
      const commands = Array.from({ length: 300 }, () => randomCommand(random))
      const expected = response.create({ results: await objects.execute(commands) })
      assert.deepEqual(response.decode(await encoded.execute(encode(commands))), expected)
    }
  })
}

test('a field that the server does not know is refused, and so is a damaged request', async (t) => {
  const encoded = new EncodedOrders(await host(t))
  const valid = request.encode({ commands: [placement('a')] })
  const extended = Buffer.from([valid[0]!, valid[1]! + 3, ...valid.subarray(2), 0xa0, 0x06, 1])
  const { results } = response.decode(
    await encoded.execute(new EncodedCommands(Buffer.concat([extended, valid]), operator)),
  )
  assert.match(results[0]!.error!.message, /field 100 of Command/)
  assert.equal(results[1]!.id, 1)
  const refused = { code: 'orders.bad_request' }
  assert.throws(() => new EncodedCommands(Buffer.from([...valid, 0x18, 1]), operator), refused)
  for (let length = 1; length < valid.length; length++)
    assert.throws(() => new EncodedCommands(valid.subarray(0, length), operator), refused)
})

for (const seed of seedsFor('order stream', { kept: [1251497034], fresh: 0 })) {
  test(`a stream keeps its order through failovers and a split, seed ${seed}`, async () => {
    const cluster = new SimulatedCluster({ seed, services: [ordersService({ instruments })], missShare: 0.2 })
    const { machines, clock } = cluster
    await cluster.run(async () => {
      await cluster.untilHealthy()
      const gateway = machines.find((machine) => machine !== cluster.leaderOf(0))!
      let isSending = true
      // Every command carries its place in the stream as its price.
      const stream = gateway.request(async (router) => {
        const encoded = new EncodedOrders(router)
        const pipeline = encoded.pipeline()
        const replies: Promise<Uint8Array>[] = []
        for (let step = 1; isSending; step++) {
          const price = String(step)
          const commands = names.map(
            (instrument): Command =>
              step % 3 ? placement(price, { instrument, price }) : { type: 'amend', instrument, id: 1, price },
          )
          replies.push(encoded.execute(encode(commands), pipeline))
          await replies.at(-16)
          await clock.sleep(step % 8 ? 0 : 40)
        }
        return (await Promise.all(replies)).map((bytes) => response.decode(bytes).results)
      })
      for (const action of ['crash', 'split', 'crash']) {
        await clock.sleep(300)
        if (action === 'split') await requestSplit(cluster.admin, { parent: 0, first: 8192 })
        else
          [0, 1]
            .map((shard) => cluster.leaderOf(shard))
            .find((one) => one && one !== gateway)
            ?.crash()
        await clock.sleep(2500)
        cluster.heal()
        await cluster.untilHealthy()
      }
      isSending = false
      const batches = await stream
      assert.ok(batches.at(-1)!.every(({ error }) => error === undefined))
      await gateway.request(async (router) => {
        for (const [index, instrument] of names.entries()) {
          const steps: number[] = []
          for (let page = { sequence: 0 }, before = -1; page.sequence > before; ) {
            before = page.sequence
            const { events, sequence } = await new Orders(router).history({ instrument, after: before })
            steps.push(...events.map(({ order }) => Number(order.price)))
            page = { sequence }
          }
          assert.deepEqual(
            steps,
            steps.toSorted((a, b) => a - b),
          )
          for (const [step, results] of batches.entries()) {
            const { error, sequence } = results[index]!
            if (error === undefined) assert.equal(steps[sequence - 1], step + 1)
            else assert.match(error.code, /^routing\./)
          }
        }
      })
    })
  })
}
