/** With random misses, each service gives the replies that it gives without them, and keeps the order of its calls. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ActorGateway, actorService, Registry } from '@orbitkv/actors'
import { Random, seedsFor } from '@orbitkv/base'
import { compareEveryMiss, injectMisses, smallSegments } from '@orbitkv/engine/suite'
import { allKeys, rpc } from '@orbitkv/etcd'
import { startHarness, watch } from '@orbitkv/etcd/suite'
import { openShards } from '@orbitkv/http/suite'
import { KvSession } from '@orbitkv/kv'
import { EncodedCommands, EncodedOrders, Orders, ordersService } from '@orbitkv/orders'
import { ordersMethods } from '@orbitkv/orders-api'
import { realClock as clock } from '@orbitkv/runtime'
import { defineActor } from 'orbitkv/actors'
import { Generator, leaseIds } from '../etcd/generator.ts'
import { eventually } from '../support/wait.ts'

const numbers = (length: number): number[] => Array.from({ length }, (_, number) => number)

for (const seed of seedsFor('misses', { kept: [1], fresh: 1 })) {
  const misses = { seed, clock, delayMsMax: 2 }

  test(`etcd replies, sends events and expires leases as it does from memory, seed ${seed}`, async (t) => {
    const pair = [await startHarness(t), await startHarness(t)]
    const injected = injectMisses(pair[1].store, { seed })
    const random = new Random(seed)
    const generate = new Generator(random)
    async function compare(method: keyof typeof rpc, request: object): Promise<void> {
      const replies = pair.map(({ client }) =>
        client.call(rpc[method] as typeof rpc.put, request).then(
          ({ header, ...body }) => ({ ...body, revision: header!.revision }),
          ({ message }: Error) => ({ message, revision: generate.revision }),
        ),
      )
      const [expected, found] = await Promise.all(replies)
      assert.deepEqual(found, expected)
      generate.revision = expected.revision
    }
    for (let step = 0; step < 300; step++) {
      const kind = random.pick(['put', 'put', 'txn', 'txn', 'range', 'deleteRange'] as const)
      await compare(kind, generate[kind]())
      if (random.chance(8)) await compare('leaseGrant', { ID: random.pick(leaseIds), TTL: 60 })
      if (random.chance(16)) await compare('leaseRevoke', { ID: random.pick(leaseIds) })
    }
    const events = pair.map(async ({ client }) =>
      (await watch(client, { ...allKeys, start_revision: 2, prev_kv: true })).eventsThrough(generate.revision),
    )
    assert.deepEqual(await events[1], await events[0])
    await compare('leaseGrant', { ID: 99n, TTL: 60 })
    await compare('put', { key: Buffer.from('leased'), lease: 99n })
    await pair[1].skip(61_000)
    await eventually(async () => (await pair[1].client.call(rpc.leaseLeases, {})).leases.length === 0)
    assert.equal((await pair[1].client.call(rpc.range, { key: Buffer.from('leased') })).count, 0)
    assert.ok(injected.count > 100)
  })

  test(`a client's groups of writes take effect once each, in order, seed ${seed}`, async (t) => {
    const { router, stores } = await openShards(t)
    injectMisses(stores[0], misses)
    const [key, session] = [Buffer.from('key'), new KvSession(router)]
    const groups = numbers(50).map((number) =>
      session.writeGroup(
        [0, 1].map((index) => ({ op: 'put', key, value: Buffer.from(`${number}`), index })),
        { key: `ann client.${number}`, sequence: 1, retainMs: 60_000 },
      ),
    )
    const revisions = (await Promise.all(groups)).flat().map((outcome) => 'value' in outcome && outcome.value?.revision)
    assert.deepEqual(revisions, numbers(101).slice(1))
  })

  test(`actor methods run once each, calls and reminders in order, seed ${seed}`, async (t) => {
    const { host, router, stores } = await openShards(t)
    injectMisses(stores[0], misses)
    const ran: number[] = []
    const Log = defineActor({
      name: 'log',
      state: () => ({ count: 0 }),
      methods: {
        add(ctx, number: number) {
          ran.push(number)
          ctx.emit('added', number)
          if (number < 30) ctx.remind(`r${100 + number}`, { method: 'add', after: 200, args: [30 + number] })
          return ctx.state.count++
        },
      },
    })
    const registry = new Registry([Log])
    host.register(actorService({ registry }))
    const log = new ActorGateway(router, registry).get(Log, 'a')
    const counts = await Promise.all(numbers(30).map((number) => log.add(number)))
    await eventually(() => ran.length >= 60)
    assert.deepEqual(
      counts.map((count) => ran[count]),
      numbers(30),
    )
    assert.deepEqual([...ran.filter((number) => number < 30), ...ran.filter((number) => number >= 30)], numbers(60))
  })

  test(`order batches run in order, and use their rate and count their rejections once, seed ${seed}`, async (t) => {
    const { host, router, stores } = await openShards(t)
    const definition = ordersService({ instruments: { BTC: { tick: '1', lot: '1', ordersPerSecondMax: 40 } } })
    host.register(definition)
    const injected = injectMisses(stores[0], misses)
    const orders = new Orders(router)
    const terms = { type: 'place', instrument: 'BTC', user: 'ann', side: 'buy', quantity: '1' } as const
    const batches = numbers(40).map((number) =>
      orders.execute(['1', '0.5'].map((price) => ({ ...terms, price, clientOrderId: `${number} at ${price}` }))),
    )
    const ids = (await Promise.all(batches)).map(([placed]) => ('id' in placed ? placed.id : placed.error.code))
    assert.deepEqual(ids, numbers(41).slice(1))
    assert.equal(host.service(0, definition)?.stats()?.rejected, 40)
    assert.ok(injected.count > 0)
  })
}

test('the encoded batches of a stream are sent once and run in order, whichever of their reads misses', async (t) => {
  const terms = { type: 'place', instrument: 'BTC', user: 'ann', side: 'buy', price: '1', quantity: '1' } as const
  const sender = { user: Buffer.from('ann'), isOperator: true }
  const misses = await compareEveryMiss(async () => {
    const { host, router, stores } = await openShards(t, 1, { log: smallSegments })
    host.register(ordersService({ instruments: { BTC: { tick: '1', lot: '1' } } }))
    const orders = new EncodedOrders(router)
    const pipeline = orders.pipeline()
    const place = (clientOrderId: string): Promise<Uint8Array> => {
      const bytes = ordersMethods.execute.request.encode({ commands: [{ ...terms, clientOrderId }] })
      return orders.execute(new EncodedCommands(bytes, sender), pipeline)
    }
    await place('a')
    const { mock: calls } = t.mock.method(host, 'call')
    return { stores, act: () => Promise.all([...'bcad'].map(place)), observe: async () => calls.callCount() }
  })
  assert.ok(misses > 2)
})
