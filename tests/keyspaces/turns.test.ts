/** A short transaction commits within its default attempts beside loops of increments and merges, and loses none of them. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { realClock } from '@orbitkv/runtime'
import { u64, utf8 } from 'orbitkv'
import { openPlace, placeNames } from './places.ts'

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
