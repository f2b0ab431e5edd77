/**
 * Tests `Versions`, the queue that links each overwrite or delete to the record that it replaced. The tests cover
 * removal from both ends, the boundaries between the queue's fixed-size chunks, and lookup by record location.
 */

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { deadBit, newLink, segmentMask, type VersionLink, Versions } from './versions.ts'

/** Links per chunk, as in versions.ts. The tests cross several chunk boundaries. */
const chunkLinks = 4096

/** Builds a test link from a number. Higher numbers give later log locations, with 1000 links per segment. */
function link(number: number): VersionLink {
  return {
    keyspace: number % 5 === 0 ? 2 ** 32 - 1 : number % 5,
    segment: 1 + Math.floor(number / 1000),
    offset8: 8 + (number % 1000) * 3,
    isDelete: number % 3 === 0,
    olderSegment: number % 2 === 0 ? number + 1 : (number + 1) | deadBit,
    olderOffset8: (number * 31) % 2 ** 29,
    revision: number + 2 ** 40,
    alias: 0,
  }
}

function filled(count: number): Versions {
  const versions = new Versions()
  for (let i = 0; i < count; i++) versions.push(link(i))
  return versions
}

describe('version links', () => {
  test('an empty queue has no first or last link', () => {
    const versions = new Versions()
    const into = newLink()
    assert.equal(versions.first(into), false)
    assert.equal(versions.last(into), false)
    assert.deepEqual(into, newLink(), 'nothing is loaded')
    assert.equal(versions.find(1, 8), false)
    assert.equal(versions.holds(1, 8, 0), false)
    assert.throws(() => versions.shift(), { code: 'base.assertion' })
    assert.throws(() => versions.pop(), { code: 'base.assertion' })
    assert.deepEqual([versions.count, versions.bytes], [0, 0])
  })

  test('are shifted in insertion order across many chunks', () => {
    const most = 3 * chunkLinks + 7
    const versions = filled(most)
    const into = newLink()
    for (let i = 0; i < most; i++) {
      assert.equal(versions.count, most - i)
      assert.equal(versions.first(into), true)
      assert.deepEqual(into, link(i))
      versions.shift()
    }
    assert.equal(versions.first(into), false)
  })

  test('are popped in reverse order', () => {
    const most = 3 * chunkLinks
    const versions = filled(most)
    const into = newLink()
    for (let i = most - 1; i >= 0; i--) {
      assert.equal(versions.last(into), true)
      assert.deepEqual(into, link(i))
      versions.pop()
    }
    assert.equal(versions.last(into), false)
  })

  test('a short queue uses at most two chunks, however many links pass through it', () => {
    const versions = new Versions()
    let bytesMax = 0
    for (let i = 0; i < 10 * chunkLinks; i++) {
      versions.push(link(i))
      if (i >= 10) versions.shift()
      bytesMax = Math.max(bytesMax, versions.bytes)
    }
    assert.ok(bytesMax <= 2 * chunkLinks * 32, `${bytesMax} bytes`)
  })

  for (const count of [chunkLinks - 1, chunkLinks, chunkLinks + 1]) {
    for (const front of [0, 1, chunkLinks - 1, chunkLinks]) {
      test(`push ${count}, shift ${front}, pop the rest, and push again`, () => {
        const versions = new Versions()
        const into = newLink()
        for (let round = 0; round < 3; round++) {
          const out = Math.min(front, count)
          for (let i = 0; i < count; i++) versions.push(link(i))
          for (let i = 0; i < out; i++) {
            assert.equal(versions.first(into), true)
            assert.deepEqual(into, link(i))
            versions.shift()
          }
          for (let i = count - 1; i >= out; i--) {
            assert.equal(versions.last(into), true)
            assert.deepEqual(into, link(i))
            versions.pop()
          }
          assert.equal(versions.first(into), false)
          assert.equal(versions.last(into), false)
          assert.equal(versions.count, 0)
        }
      })
    }
  }

  test('the older location is found only by the location of the newer record', () => {
    const most = 2 * chunkLinks + 100
    const versions = filled(most)
    for (let i = 0; i < most; i++) {
      const { segment, offset8, olderSegment, olderOffset8 } = link(i)
      assert.equal(versions.find(segment, offset8), true)
      assert.deepEqual([versions.olderSegment, versions.olderOffset8], [olderSegment, olderOffset8])
      assert.equal(versions.find(segment, offset8 + 1), false)
      assert.equal(versions.find(segment + 100_000, offset8), false)
    }
    assert.equal(versions.find(0, 8), false)
    assert.equal(versions.find(1, 7), false)
  })

  test('a record without a predecessor has a link but no older location', () => {
    const versions = new Versions()
    versions.push({ ...newLink(), segment: 1, offset8: 8, isDelete: true })
    versions.push({ ...newLink(), segment: 1, offset8: 16, olderSegment: 0, olderOffset8: 5 })
    assert.equal(versions.find(1, 8), false)
    assert.equal(versions.holds(1, 8, 0), true)
    assert.equal(versions.find(1, 16), true, 'an alias is an older location')
    assert.deepEqual([versions.olderSegment, versions.olderOffset8], [0, 5])
  })

  test('the links of one range delete are distinguished by their aliases', () => {
    const versions = new Versions()
    versions.push({ ...newLink(), segment: 1, offset8: 8, olderSegment: 1 })
    for (let alias = 1; alias <= 200; alias++) {
      versions.push({
        ...newLink(),
        segment: 2,
        offset8: 8,
        isDelete: true,
        olderSegment: 1,
        olderOffset8: alias,
        alias,
      })
    }
    versions.push({ ...newLink(), segment: 2, offset8: 16, olderSegment: 1 })
    for (let alias = 1; alias <= 200; alias++) assert.equal(versions.holds(2, 8, alias), true)
    assert.equal(versions.holds(2, 8, 201), false)
    assert.equal(versions.holds(2, 8, 0), false)
    assert.equal(versions.holds(2, 16, 1), false)
    // Drop the oldest links, as the engine does when it discards old revisions.
    for (let i = 0; i < 50; i++) versions.shift()
    assert.equal(versions.holds(1, 8, 0), false)
    assert.equal(versions.holds(2, 8, 49), false)
    assert.equal(versions.holds(2, 8, 50), true)
  })

  for (const seed of seedsFor('versions', { kept: [1], fresh: 3 })) {
    test(`match an array under changes at both ends, seed ${seed}`, () => {
      const random = new Random(seed)
      const versions = new Versions()
      const model: number[] = []
      const into = newLink()
      for (let phase = 0; phase < 40; phase++) {
        const operation = random.pick(['push', 'push', 'push', 'shift', 'shift', 'pop'] as const)
        for (let left = random.below(chunkLinks * 2); left > 0; left--) {
          if (operation === 'push') {
            const next = (model.at(-1) ?? 0) + random.between(1, 3)
            versions.push(link(next))
            model.push(next)
          } else if (model.length > 0 && operation === 'shift') {
            versions.shift()
            model.shift()
          } else if (model.length > 0) {
            versions.pop()
            model.pop()
          }
        }
        assert.equal(versions.count, model.length)
        assert.equal(versions.first(into), model.length > 0)
        if (model.length > 0) assert.deepEqual(into, link(model[0]))
        assert.equal(versions.last(into), model.length > 0)
        if (model.length > 0) assert.deepEqual(into, link(model.at(-1) as number))
        const present = new Set(model)
        for (let tries = 0; tries < 200; tries++) {
          const number = random.below((model.at(-1) ?? 0) + 5)
          const { segment, offset8, olderSegment } = link(number)
          assert.equal(versions.holds(segment, offset8, 0), present.has(number))
          assert.equal(versions.find(segment, offset8), present.has(number))
          if (present.has(number)) assert.equal(versions.olderSegment & segmentMask, olderSegment & segmentMask)
        }
      }
    })
  }
})
