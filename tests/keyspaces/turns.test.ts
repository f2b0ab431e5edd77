/** A short transaction commits within its default attempts beside loops of increments and merges, and loses none of them. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { realClock } from '@orbitkv/runtime'
import { ContestedKeys } from '@orbitkv/store'
import { u64, utf8 } from 'orbitkv'
import { interceptRequests, openPlace, placeNames } from './places.ts'

const definition = { key: utf8, value: u64 }

for (const place of placeNames) {
  for (const looper of place === 'Embedded' ? (['db'] as const) : (['db', 'other'] as const)) {
    test(`${place}: transactions get their turns beside loops of ${looper === 'db' ? 'the same' : 'another'} caller`, async (t) => {
      const opened = await openPlace(t, place)
      const stock = opened.db.keyspace('stock', definition)
      const looped = opened[looper].keyspace('stock', definition)
      // These keys are on different shards, if there are several.
      const added = { a: 0, b: 0 }
      let isRunning = true
      const loops = (['a', 'a', 'b'] as const).map(async (key, loop) => {
        for (; isRunning; added[key]++) await (loop === 0 ? looped.increment(key) : looped.merge(key, (n = 0) => n + 1))
      })
      try {
        for (const options of [{}, { keepExpiry: true }]) {
          for (const keys of [['a'], ['a', 'b'], ['b'], ['b', 'a']]) {
            await opened.db.transact(async (tx) => {
              for (const key of keys) stock.in(tx).put(key, ((await stock.in(tx).get(key)) ?? 0) + 1000, options)
              await realClock.sleep(5)
            })
          }
        }
      } finally {
        isRunning = false
        await Promise.all(loops)
      }
      assert.deepEqual(await stock.getMany(['a', 'b']), [added.a + 6000, added.b + 6000])
    })
  }
}

for (const how of ['increment', 'merge'] as const) {
  test(`a transaction gets its turn beside calls of ${how} that do not await each other`, async (t) => {
    const { db, other } = await openPlace(t, 'One shard')
    const stock = db.keyspace('stock', definition)
    const looped = other.keyspace('stock', definition)
    await looped.put('a', 0)
    const calls: Promise<unknown>[] = []
    const add = () => (how === 'merge' ? looped.merge('a', (n = 0) => n + 1) : looped.increment('a'))
    const timer = setInterval(() => calls.push(add()), 10)
    try {
      await db.transact(async (tx) => {
        stock.in(tx).put('a', (await stock.in(tx).get('a'))! + 1_000_000)
        await realClock.sleep(40)
      })
    } finally {
      clearInterval(timer)
      await Promise.all(calls)
    }
    assert.equal(await stock.get('a'), calls.length + 1_000_000)
  })
}

test("a distant client's merge gets its turn beside a loop of increments", async (t) => {
  const { db, other } = await openPlace(t, 'One shard')
  interceptRequests(t, db, (send) => realClock.sleep(20).then(send))
  const looped = other.keyspace('stock', definition)
  let added = 0
  let isRunning = true
  const loop = (async () => {
    for (; isRunning; added++) await looped.increment('a')
  })()
  try {
    await db.keyspace('stock', definition).merge('a', (n = 0) => n + 1_000_000)
  } finally {
    isRunning = false
    await loop
  }
  assert.equal(await looped.get('a'), added + 1_000_000)
})

const indexed = { ...definition, indexes: { byCount: { by: (count: number) => count } } }
// On several shards, a write of a new unique value is a transaction across all of them.
const unique = { ...definition, indexes: { byCount: { ...indexed.indexes.byCount, unique: true } } }

for (const place of ['One shard', 'Several shards'] as const) {
  test(`${place}: a failed conditional write of an indexed record pauses no merge`, async (t) => {
    const stock = (await openPlace(t, place)).db.keyspace('stock', indexed)
    const giveWay = t.mock.method(ContestedKeys.prototype, 'giveWay')
    const first = await stock.put('a', 0)
    for (let round = 0; round < 3; round++) {
      const replaced = await stock.put('a', 1)
      await stock.put('a', 2)
      for (const ifRevision of [replaced, first, first]) {
        await assert.rejects(stock.put('a', 3, { ifRevision }), { code: 'store.conflict' })
        await assert.rejects(stock.delete('a', { ifRevision }), { code: 'store.conflict' })
        await stock.merge('a', (n = 0) => n + 1)
      }
    }
    assert.equal(giveWay.mock.calls.filter(({ result }) => result !== undefined).length, 0)
  })

  for (const [kind, withIndex] of [
    ['an ordinary', indexed],
    ['a unique', unique],
  ] as const) {
    test(`${place}: a transaction on one record with ${kind} index gets its turn beside a loop of merges`, async (t) => {
      const { db, other } = await openPlace(t, place)
      const stock = db.keyspace('stock', withIndex)
      const looped = other.keyspace('stock', withIndex)
      await looped.put('a', 0)
      let added = 0
      let isRunning = true
      const loop = (async () => {
        for (; isRunning; added++) await looped.merge('a', (n = 0) => n + 1)
      })()
      try {
        await db.transact(async (tx) => {
          stock.in(tx).put('a', (await stock.in(tx).get('a'))! + 1000)
          await realClock.sleep(40)
        })
      } finally {
        isRunning = false
        await loop
      }
      assert.equal(await stock.get('a'), added + 1000)
    })
  }
}
