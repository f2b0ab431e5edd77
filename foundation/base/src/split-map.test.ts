/** `SplitMap` against a `Map`. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random } from './random.ts'
import { SplitMap } from './split-map.ts'

test('it agrees with a Map while it overflows, churns, empties and fills again', () => {
  const random = new Random(1)
  const map = new SplitMap<string | number, { key: string | number }>()
  const model = new Map<string | number, { key: string | number }>()
  for (const keyOf of [String, Number]) {
    for (let step = 0; step < 100_000; step++) {
      const key = keyOf(random.below(40_000))
      const value = { key }
      assert.equal(map.get(key), model.get(key))
      assert.equal(map.has(key), model.has(key))
      if (random.below(4) === 0) assert.equal(map.delete(key), model.delete(key))
      else assert.equal(map.set(key, value).size, model.set(key, value).size)
    }
    for (const { key } of map.values()) assert.ok(map.delete(key) && model.delete(key))
    assert.deepEqual([map.size, model.size], [0, 0])
  }
})
