/** `WriteOrder` against a sorted array, with scans that stay open across later writes. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { WriteOrder } from './write-order.ts'

for (const seed of seedsFor('write order', { kept: [], fresh: 3 })) {
  test(`a scan sees the writes before it, and each write is placed once, seed ${seed}`, () => {
    const random = new Random(seed)
    const model = new Map<number, string[]>()
    const written: number[] = []
    let placed = 0
    const order = new WriteOrder(written, (key) => {
      placed++
      return model.get(key)!
    })
    const scans = Array.from({ length: 500 }, () => {
      const key = random.below(100)
      written.push(key)
      model.set(
        key,
        Array.from({ length: random.below(3) }, (_, i) => `${random.below(50)} ${i} ${key}`),
      )
      const all = [...model.values()].flat().sort()
      const [gte, lt, reverse] = [random.pick(['', ...all]), random.pick(['z', ...all]), random.chance(2)]
      const expected = all.filter((position) => position >= gte && position < lt)
      return [order.scan({ gte, lt, reverse }), reverse ? expected.reverse() : expected] as const
    })
    for (const [scan, expected] of scans)
      assert.deepEqual(
        Array.from(scan, ([position]) => position),
        expected,
      )
    assert.equal(placed, written.length)
  })
}
