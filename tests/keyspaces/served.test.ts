/** What only a server has to get right about indexes: rights, costs, outdated writers and stale entries. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { openShards, serve } from '@orbitkv/http/suite'
import { asDatabase, type ConnectOptions, connect, u64, utf8 } from 'orbitkv/client'
import { eventually } from '../support/wait.ts'

const by = (value: string): string => value
const definitionOf = (index: object = {}) => ({ key: utf8, value: utf8, indexes: { all: { by, ...index } } })
const indexId = 1025

async function start(t: TestContext) {
  const shards = await openShards(t, 3)
  const server = await serve(t, shards, { access: { password: 'secret' } })
  async function client(options: ConnectOptions = { password: 'secret' }) {
    const db = asDatabase(await connect(server.url, options))
    t.after(() => db.close())
    return db
  }
  const storedEntries = (): number => shards.stores.reduce((sum, { owner }) => sum + owner.count(indexId), 0)
  return { ...shards, server, client, storedEntries, db: await client() }
}

test('a user with some keys writes their entries, and sees and changes no others', async (t) => {
  const { db, client } = await start(t)
  const definition = definitionOf({ unique: true })
  await db.keyspace('names', definition).put('hidden', 'taken')
  const visitor = await client({ token: await db.tokens.issue(['~keyspace:names:own*', '+@all']) })
  const names = visitor.keyspace('names', definition)
  await names.put('own', 'free')
  await assert.rejects(names.put('own', 'taken'), { code: 'store.not_unique', message: /with another key/ })
  const forbidden = { code: 'http.forbidden' }
  await assert.rejects(names.index('all').get('taken'), forbidden)
  await assert.rejects(names.dropIndex('all'), forbidden)
  const keyspace = { name: 'names', keyCodec: 'utf8' }
  const send = (body: object) => visitor.api.write({ method: 'POST', path: '/v1/txn', body })
  const index = { name: 'all', version: 1 }
  await assert.rejects(
    send({ conditions: [{ keyspace, index, range: { prefix: 'own' }, count: 0, revisionMax: 9 }], operations: [] }),
    forbidden,
  )
  const putWith = (update: object) =>
    send({
      operations: [
        {
          op: 'put',
          keyspace,
          key: 'own2',
          value: 'taken',
          indexed: { replaces: 0, updates: [{ ...index, before: [], ...update }] },
        },
      ],
    })
  await assert.rejects(putWith({ unique: true, after: ['@taken\0\0other'] }), /encoded tuple/)
  await assert.rejects(putWith({ unique: false, after: ['@taken\0'] }), { code: 'store.index_outdated' })

  const reader = (await client({ token: await db.tokens.issue(['%R~keyspace:names:*', '+@all']) })).keyspace(
    'names',
    definition,
  )
  await reader.index('all').ready()
  assert.equal((await reader.index('all').get('free'))?.key, 'own')
  await assert.rejects(reader.dropIndex('all'), forbidden)
})

test('an overwrite takes two requests, and a look-up takes one that reads a few records on each shard', async (t) => {
  const { db, server, stores } = await start(t)
  const names = db.keyspace('names', definitionOf())
  const batch = names.batch()
  for (let i = 0; i < 600; i++) batch.put(`k${i}`, 'same')
  await batch.commit()
  await names.index('all').ready()
  server.replies.length = 0
  await names.put('k1', 'other')
  const gets = stores.map(({ owner }) => t.mock.method(owner, 'get').mock)
  assert.equal((await names.index('all').get('same'))?.key, 'k0')
  assert.deepEqual(
    server.replies.filter((name) => name !== 'cluster'),
    ['packedWrite', 'packedWrite', 'packedScan'],
  )
  for (const calls of gets) assert.ok(calls.callCount() <= 4, `${calls.callCount()} reads`)
})

test('an outdated writer is refused, and does not bring its index back', async (t) => {
  const { db, client } = await start(t)
  const old = db.keyspace('names', definitionOf())
  await old.put('a', '1')
  const current = (await client()).keyspace('names', definitionOf({ version: 2 }))
  await current.index('all').ready()
  await assert.rejects(old.put('b', '2'), { code: 'store.index_outdated' })
  await assert.rejects((await client()).keyspace('names', definitionOf()).put('b', '2'), {
    code: 'store.index_outdated',
  })
  await current.dropIndex('all')
  await assert.rejects(old.put('b', '2'), { code: 'kv.index_missing' })
  await old.index('all').ready()
  await old.put('b', '2')
  assert.equal(await old.index('all').count(), 2)
})

test('a repeated write returns its first result', async (t) => {
  const names = (await start(t)).db.keyspace('names', definitionOf({ unique: true }))
  const put = () => names.put('a', '1', { ifAbsent: true, idempotencyKey: 'once' })
  assert.equal(await put(), await put())
})

test('the entries of expired keys and of an ended lease are deleted', async (t) => {
  const { db, storedEntries } = await start(t)
  const lease = await db.leases.grant(60_000)
  const batch = db.keyspace('names', definitionOf()).batch()
  for (let i = 0; i < 300; i++) batch.put(`k${i}`, 'gone', i % 2 ? { ttl: 1 } : { lease })
  await batch.put('kept', 'here').commit()
  await db.leases.revoke(lease)
  await eventually(() => storedEntries() === 1)
})

test('the transactions of several clients on one counter all commit', async (t) => {
  const clients = await Promise.all(Array.from({ length: 4 }, (await start(t)).client))
  const numbers = clients.flatMap((db) => {
    const counters = db.keyspace('counters', { key: utf8, value: u64 })
    return Array.from({ length: 40 }, () =>
      db.transact(async (tx) => {
        const next = ((await counters.in(tx).get('n')) ?? 0) + 1
        counters.in(tx).put('n', next)
        return next
      }),
    )
  })
  assert.equal(new Set(await Promise.all(numbers)).size, 160)
})

test('an index that a reader has added stays dropped, and later readers warn of it', async (t) => {
  const { db, client } = await start(t)
  const names = db.keyspace('names', definitionOf())
  await names.put('a', '1')
  const newer = { ...definitionOf(), indexes: { all: { by }, added: { by } } }
  await (await client()).keyspace('names', newer).index('all').ready()
  await assert.rejects(names.put('b', '2'), /added of names.*dropIndex/)
  await names.dropIndex('added')
  const warn = t.mock.method(process, 'emitWarning', () => {})
  const report = (await client()).keyspace('names', newer)
  await report.index('all').ready()
  assert.match(String(warn.mock.calls[0]?.arguments[0]), /added of names was dropped.*ready/)
  await names.put('b', '2')
  assert.equal(await report.index('all').count(), 2)
})
