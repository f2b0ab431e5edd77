/**
 * Tests `Superseded`, the bitmap that marks overwritten and deleted records. It has one bit per 64 bytes of a segment,
 * so it never misses a marked record, but may also report an unmarked one that starts in the same 64 bytes.
 */

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { KiB, MiB, Random, seedsFor } from '@orbitkv/base'
import { Superseded } from './superseded.ts'

describe('superseded marks', () => {
  test('start clear and use no memory', () => {
    const marks = new Superseded()
    assert.equal(marks.has(1, 8), false)
    assert.equal(marks.has(1000, 2 ** 29 - 1), false)
    assert.equal(marks.bytes, 0)
  })

  test('cover the records that start in the same 64 bytes of a segment', () => {
    const marks = new Superseded()
    marks.add(2, 16, 8, 64 * KiB)
    for (let offset8 = 16; offset8 < 24; offset8++) assert.equal(marks.has(2, offset8), true)
    assert.deepEqual(
      [marks.has(2, 15), marks.has(2, 24), marks.has(1, 16), marks.has(3, 16)],
      [false, false, false, false],
    )
  })

  test('cover the last offset of a segment, also after it grows', () => {
    const marks = new Superseded()
    marks.add(1, (16 * KiB) / 8 - 1, 8, 16 * KiB)
    marks.add(1, MiB / 8 - 1, 8, MiB)
    assert.equal(marks.has(1, (16 * KiB) / 8 - 1), true)
    assert.equal(marks.has(1, MiB / 8 - 1), true)
    assert.equal(marks.has(1, MiB / 8 - 9), false)
  })

  test('are exact unless a small or revived record may share them', () => {
    const marks = new Superseded()
    marks.add(1, 16, 64, 64 * KiB)
    assert.deepEqual([marks.isExact(1, 64), marks.isExact(1, 56)], [true, false])
    marks.markInexact(1)
    assert.deepEqual([marks.isExact(1, 64), marks.isExact(2, 64)], [false, true])
    marks.forget(1)
    assert.equal(marks.isExact(1, 64), true)
    marks.add(1, 16, 56, 64 * KiB)
    assert.equal(marks.isExact(1, 64), false, 'the small record may share its mark with the next one')
  })

  test('take 1/512 of the size of the segment', () => {
    const marks = new Superseded()
    for (let offset8 = 0; offset8 < (64 * MiB) / 8; offset8 += 1000) marks.add(1, offset8, 8, 64 * MiB)
    assert.ok(marks.bytes <= (64 * MiB) / 512 + 8)
  })

  for (const seed of seedsFor('superseded', { kept: [1], fresh: 2 })) {
    test(`match a set of 64-byte ranges, seed ${seed}`, () => {
      const random = new Random(seed)
      const marks = new Superseded()
      const model = new Set<string>()
      for (let step = 0; step < 20_000; step++) {
        const segment = random.between(1, 5)
        const offset8 = random.below((64 * KiB) / 8)
        const unit = `${segment}:${offset8 >>> 3}`
        assert.equal(marks.has(segment, offset8), model.has(unit))
        if (random.chance(4)) {
          marks.add(segment, offset8, 8, 64 * KiB)
          model.add(unit)
        }
      }
    })
  }
})
