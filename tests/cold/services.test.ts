/** Every kind of operation, on every backend, finds its data on disk and makes the event loop read none of it. */

import assert from 'node:assert/strict'
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { AccessRegistry, Catalogue } from '@orbitkv/access'
import { ActorGateway, actorService, Registry } from '@orbitkv/actors'
import { KiB } from '@orbitkv/base'
import { etcdService, listenEtcd, prefixRange, rpc } from '@orbitkv/etcd'
import { GrpcClient } from '@orbitkv/grpc'
import { serve } from '@orbitkv/http/suite'
import { kvService } from '@orbitkv/kv'
import { Orders, ordersService } from '@orbitkv/orders'
import { etcdShard, Router, SlotMap } from '@orbitkv/routing'
import { realClock as clock, realRandomUint32 } from '@orbitkv/runtime'
import { ShardHost } from '@orbitkv/shard'
import { transactionService } from '@orbitkv/transactions'
import type { Backend } from 'orbitkv'
import { defineActor } from 'orbitkv/actors'
import { connect } from 'orbitkv/client'
import { take } from '../actors/harness.ts'
import { temporaryFolder } from '../support/files.ts'
import {
  assertCount,
  assertLoadsOffLoop,
  backends,
  cannotCount,
  closeFilled,
  countReads,
  despiteStrayReads,
  evictFiles,
  isMatrix,
  noise,
  openStore,
} from './support.ts'

const count = 24
const value = noise(8 * KiB)
const numbers = Array.from({ length: count }, (_, number) => number)
const all = <Result>(run: (number: number) => Promise<Result>): Promise<Result[]> => Promise.all(numbers.map(run))
const bytes = (text: string): Buffer => Buffer.from(text)

const Note = defineActor({
  name: 'note',
  state: () => ({ text: '', edits: 0 }),
  methods: {
    write(ctx, text: string) {
      ctx.state.text = text
      ctx.emit('written', text)
    },
    edit: (ctx) => ++ctx.state.edits,
  },
})
const instrument = 'BTC'
const placement = (id: number) =>
  ({ type: 'place', instrument, user: 'ann', clientOrderId: `${id}`, side: 'buy', price: '1', quantity: '1' }) as const

/** Two shards and the etcd shard, with every service and its protocol, in this thread. */
async function startNode(t: TestContext, folder: string, backend: Backend) {
  const ids = [0, 1, etcdShard]
  const stores = await Promise.all(ids.map((id) => openStore(join(folder, `${id}`), backend)))
  const router = new Router({ slots: SlotMap.even(2), locate: () => host }, clock)
  const host: ShardHost = new ShardHost({ clock, router, onError: assert.ifError })
  const [types, registry] = [new Registry([Note]), new AccessRegistry(new Catalogue([]))]
  const orders = ordersService({ instruments: { [instrument]: { tick: '1', lot: '1' } } })
  const actors = actorService({ registry: types })
  const transactions = transactionService({ randomUint32: realRandomUint32 })
  for (const service of [transactions, kvService(), actors, orders, etcdService({ registry })]) host.register(service)
  for (const [index, id] of ids.entries()) host.attach(id, stores[index])
  await Promise.all([0, 1].map((id) => host.service(id, orders)?.loaded()))
  const http = await serve(t, { router, host, stores })
  const address = { host: '127.0.0.1', port: 0 }
  const grpc = await listenEtcd({ ...address, clock, router, registry, log: () => {}, clientUrls: () => [] })
  const [db, etcd] = [await connect(http.url), new GrpcClient(`http://127.0.0.1:${grpc.port}`)]
  async function stop(): Promise<void> {
    etcd.close()
    await Promise.all([db.close(), grpc.close()])
    host.stop()
  }
  const stats = () => [0, 1].map((id) => [host.service(id, actors)?.stats(), host.service(id, orders)?.stats()])
  return { stores, http, db, etcd, actors: new ActorGateway(router, types), orders: new Orders(router), stats, stop }
}

type Node = Awaited<ReturnType<typeof startNode>>

async function fill({ db, etcd, actors, orders }: Node): Promise<{ token: string }> {
  const { token } = await db.snapshot()
  for (const number of numbers) await db.put('versions', number + noise(8 * KiB))
  await all((number) => db.put(`key${number}`, value + noise(8 * KiB)))
  await etcd.call(rpc.leaseGrant, { ID: 1n, TTL: 600 })
  for (const lease of [0n, 1n])
    await all((number) => etcd.call(rpc.put, { key: bytes(`key${number}`), value: bytes(noise(16 * KiB)), lease }))
  await all((number) => actors.get(Note, `${number}`).write(noise(16 * KiB)))
  await orders.execute(Array.from({ length: 4200 }, (_, id) => ({ ...placement(id), data: noise(40) })))
  // The second call first writes the index and a checkpoint, so that a start reads none of these orders.
  for (const _ of [1, 2]) await orders.cancelAll({ instrument })
  return { token }
}

const etcdKeys = prefixRange(bytes('key'))
type Operations = Record<string, (node: Node, filled: { token: string }) => Promise<unknown>>

const onKeys: Operations = {
  'gets over HTTP': ({ http }) => all((number) => http.send(`GET /v1/kv/key${number}`)),
  'a batch of gets': ({ db }) => all((number) => db.get(`key${number}`)),
  'a group of writes': ({ db }) =>
    all<unknown>((number) => (number % 2 ? db.put(`key${number}`, '') : db.delete(`key${number}`))),
  'a batch of writes': ({ http }) =>
    http.send('POST /v1/batch', { operations: numbers.map((number) => ({ op: 'delete', key: `key${number}` })) }),
  'a scan': ({ db }) => take(db.range({ prefix: 'key' }), count),
  'a history': ({ db }) => take(db.history('versions'), count),
  'a watch that catches up': ({ db }, { token }) => take(db.watch({ prefix: 'key', from: token }), count),
  'an atomic write across shards': ({ db }) =>
    numbers.reduce((batch, number) => batch.delete(`key${number}`), db.batch()).commit(),
}
const onEtcd: Operations = {
  'an etcd range': ({ etcd }) => etcd.call(rpc.range, etcdKeys),
  'an etcd transaction': ({ etcd }) =>
    etcd.call(rpc.txn, {
      success: numbers.map((number) => ({ request_put: { key: bytes(`key${number}`), prev_kv: true } })),
    }),
  'an etcd hash': ({ etcd }) => etcd.call(rpc.hashKv, {}),
  'an etcd delete': ({ etcd }) => etcd.call(rpc.deleteRange, etcdKeys),
  'an etcd lease revocation': ({ etcd }) => etcd.call(rpc.leaseRevoke, { ID: 1n }),
  async 'an etcd watch that catches up'({ etcd }) {
    const stream = etcd.stream(rpc.watch)
    stream.send({ create_request: { ...etcdKeys, start_revision: 2, prev_kv: true } })
    for (let events = 0; events < 2 * count; ) events += (await stream.responses.next()).value.events.length
  },
}
const onProducts: Operations = {
  'actor activations': ({ actors }) => all((number) => actors.get(Note, `${number}`).edit()),
  'actor inspections': ({ actors }) => all((number) => actors.inspect(Note, `${number}`)),
  'repeated orders': ({ orders }) => orders.execute(numbers.map((number) => placement(170 * number))),
  'finished orders': ({ orders }) => all((number) => orders.get({ instrument, id: 1 + 170 * number })),
  'order events': ({ orders }) => take(orders.events({ instrument, after: 0 }), 2000),
}
/** The operations of one round use different data, so they share a cold start. */
const rounds = Object.keys(onKeys).map((_, index) =>
  [onKeys, onEtcd, onProducts].flatMap((operations) => Object.entries(operations).slice(index, index + 1)),
)

async function assertReadsLittle({ http, etcd, stats }: Node): Promise<void> {
  const { loopBytes, otherBytes } = await countReads(async () => {
    assert.equal((await http.send('GET /v1/stats')).status, 200)
    await etcd.call(rpc.status, {})
    stats()
  })
  assertCount(loopBytes + otherBytes <= 32 * KiB, `the loop read ${loopBytes} bytes, and other threads ${otherBytes}`)
}

/** Each round reopens the stores, so `test:system` runs only these on the table backends, and `test:backends` runs the rest. */
const tableRounds = [rounds[0], rounds[2], rounds[6]]

for (const backend of backends) {
  test(`${backend}: the event loop reads no cold data`, { skip: cannotCount }, async (t) => {
    const original = temporaryFolder(t).path
    const first = await startNode(t, original, backend)
    const filled = await fill(first)
    await first.stop()
    await Promise.all(first.stores.map(closeFilled))

    async function checkRound(round: (typeof rounds)[number]): Promise<void> {
      const folder = temporaryFolder(t).path
      cpSync(original, folder, { recursive: true })
      // Opening maps the cached pages around those that it reads, and LMDB's mapped pages cannot be evicted.
      if (backend === 'btree') await evictFiles(folder)
      const node = await startNode(t, folder, backend)
      // The stores stay open, so that all rounds share RocksDB's reader threads.
      t.after(() => Promise.all(node.stores.map((store) => store.close())))
      try {
        await evictFiles(folder)
        if (round === rounds[0]) await assertReadsLittle(node)
        for (const [name, operation] of round) await assertLoadsOffLoop(name, () => operation(node, filled))
      } finally {
        await node.stop()
      }
    }

    for (const round of backend === 'mmap' || isMatrix ? rounds : tableRounds)
      await t.test(round.map(([name]) => name).join(', '), () => despiteStrayReads(() => checkRound(round)))
  })
}
