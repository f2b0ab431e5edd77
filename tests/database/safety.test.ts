/** The situations in which a database without options once lost data, showed it to others or stopped working. */

import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { test } from 'node:test'
import { openShards, serve } from '@orbitkv/http/suite'
import { type OrbitTransaction, open, openDatabase, tuple } from 'orbitkv'
import { connect } from 'orbitkv/client'
import { temporaryFolder } from '../support/files.ts'
import { all, places, quick } from './places.ts'

const small = { durability: 'none', reserveBytes: 0 } as const

for (const place of ['embedded', 'on three shards'] as const) {
  test(place, async (t) => {
    const db = await places[place](t)
    t.after(() => db.close())

    await t.test('a transaction with a forgotten await commits all of its writes or none', async () => {
      const balances = db.keyspace<number>('balances', { indexes: { all: { by: () => 0 } } })
      const reads = [
        (tx: OrbitTransaction) => balances.in(tx).get('checking'),
        (tx: OrbitTransaction) => balances.in(tx).count(),
        (tx: OrbitTransaction) => all(balances.in(tx).range()),
        (tx: OrbitTransaction) => balances.in(tx).index('all').get(0),
      ]
      for (const read of reads) {
        await balances.batch().put('checking', 100).put('savings', 0).commit()
        const transfer = db.transact((tx) => {
          balances.in(tx).put('checking', 30)
          void (async () => {
            for (let times = 0; times < 4; times++) await read(tx)
            balances.in(tx).put('savings', 70)
          })()
        })
        await assert.rejects(transfer, { code: 'store.transaction_not_awaited' })
        assert.deepEqual(await balances.getMany(['checking', 'savings']), [100, 0])
      }
    })

    await t.test('a helper that is not awaited fails its transaction, also if its read needs no wait', async () => {
      const balances = db.keyspace<number>('deposits')
      const deposits = db.transact(async (tx) => {
        for (const amount of [5, 7])
          void balances
            .in(tx)
            .get('a')
            .then((balance = 0) => balances.in(tx).put('a', balance + amount))
      })
      await assert.rejects(deposits, { code: 'store.transaction_not_awaited' })
      assert.equal(await balances.get('a'), undefined)
    })

    await t.test('a merge that returns the member which it has assigned keeps the record', async () => {
      const people = db.keyspace<unknown>('people')
      await people.put('ada', { name: 'Ada' })
      for (const member of [['x'], new Date(), null, 1])
        await assert.rejects(
          people.merge('ada', () => member),
          { code: 'store.bad_argument' },
        )
      assert.deepEqual(await people.get('ada'), { name: 'Ada' })
    })

    await t.test('a cursor belongs to its keyspace, index, prefix and direction, but not to its bounds', async () => {
      const by = (status: string): string => status
      const [issues, others] = ['issues', 'others'].map((name) =>
        db.keyspace<string>(name, { indexes: { a: { by }, b: { by } } }),
      )
      await issues.batch().put('1', 'open').put('2', 'open').put('3', 'done').commit()
      const { cursor } = await issues.index('a').page({ prefix: 'open', limit: 1 })
      for (const page of [
        issues.index('a').page({ prefix: 'done', cursor }),
        issues.index('a').page({ prefix: 'open', reverse: true, cursor }),
        issues.index('b').page({ prefix: 'open', cursor }),
        others.index('a').page({ prefix: 'open', cursor }),
        issues.page({ cursor }),
      ].map((page) => page.catch((error) => error.code)))
        assert.equal(await page, 'store.bad_range')
      assert.equal((await issues.index('a').page({ prefix: 'open', cursor })).entries[0].key, '2')
      const first = await issues.page({ gte: '0', limit: 1 })
      assert.equal((await issues.page({ gte: '1', cursor: first.cursor })).entries[0].key, '2')
    })

    await t.test('an element that has only an upper bound is not null', async () => {
      const by = (at: number | null) => ['ann', at]
      const deadlines = db.keyspace<number | null>('deadlines', { indexes: { ofUser: { by } } })
      await deadlines.batch().put('never', null).put('soon', 1).commit()
      const ranges = [{ gte: ['ann'], lt: ['ann', 5] }, { gte: ['ann', null], lt: ['ann', 5] }, { lte: ['ann'] }]
      assert.deepEqual(await Promise.all(ranges.map((range) => deadlines.index('ofUser').count(range))), [1, 2, 2])
    })

    await t.test('a text is no tuple, and a member is no record', async () => {
      const lines = db.keyspace<{ n: number }, string[]>('lines', { key: tuple() })
      await lines.put(['4', '2'], { n: 1 })
      await assert.rejects(lines.clear({ prefix: '42' as never }), { code: 'codecs.cannot_encode' })
      await assert.rejects(
        lines.merge(['4', '2'], (line) => line!.n++ as never),
        { code: 'store.bad_argument' },
      )
      assert.deepEqual(await lines.get(['4', '2']), { n: 1 })
    })
  })
}

test('each key and value that a store or a client returns has a buffer of its own', async (t) => {
  const store = await open(temporaryFolder(t).path, { ...small, share: true })
  const client = await connect(store.path)
  t.after(() => client.close().then(() => store.close()))
  for (const db of [store, client]) {
    const watch = db.watch()
    await db.put('key', 'value '.repeat(20))
    const entries = [(await watch.next()).value, ...(await all(db.rangeAsync()))] as Record<string, Uint8Array>[]
    watch.close()
    const read = [
      await db.get('key'),
      ...(await db.getManyAsync(['key'])),
      ...entries.flatMap((one) => [one.key, one.value]),
    ]
    for (const bytes of read) assert.equal(bytes!.buffer.byteLength, bytes!.length)
    await assert.rejects(db.put('\ud800', ''), { code: 'store.bad_argument' })
  }
})

test('an address or a special name never becomes a directory', async () => {
  const names = [
    '127.0.0.1:1,127.0.0.1:2',
    '127.0.0.1:1/',
    '[::1]:1',
    'file:data',
    'localhost',
    '127.0.0.1',
    'undefined/data',
  ]
  for (const name of names) await assert.rejects(openDatabase(name), { code: 'store.bad_argument' }, name)
  await assert.rejects(open('http://127.0.0.1:1'), { code: 'store.bad_argument' })
  for (let times = 0; times < 2; times++) {
    const db = await openDatabase(':memory:')
    assert.equal(await db.keyspace<number>('visits').increment('home'), 1)
    await db.close()
  }
  assert.deepEqual([...names, 'http:', ':memory:'].filter(existsSync), [])
})

test('one of the processes that share a directory takes it over when its owner ends', async (t) => {
  const { path } = temporaryFolder(t)
  const start = () => openDatabase(path, { ...quick, share: true })
  const running = [await start(), await start(), await start()]
  for (let visits = 0; running.length > 0; await running.shift()!.close())
    for (const db of running) assert.equal(await db.keyspace<number>('visits').increment('home'), ++visits)
  await (await open(path, small)).close()
})

test('sixteen clients draw numbers from one counter, and none runs out of attempts', async (t) => {
  const { url } = await serve(t, await openShards(t, 1))
  const drawn = await Promise.all(
    Array.from({ length: 16 }, async () => {
      const db = await openDatabase(url, quick)
      const counters = db.keyspace<number>('counters')
      const numbers: number[] = []
      while (numbers.length < 20) {
        const number = await db.transact(async (tx) => {
          const next = ((await counters.in(tx).get('issues')) ?? 0) + 1
          counters.in(tx).put('issues', next)
          return next
        })
        numbers.push(number)
      }
      await db.close()
      return numbers
    }),
  )
  assert.equal(new Set(drawn.flat()).size, 320)
})
