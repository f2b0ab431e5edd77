/**
 * Compares the point index, the hash index from a key to its record's location, with a Map. The tests cover puts and
 * deletes, hash collisions, memory use during growth, and the removal of segments.
 */

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { hasCode, MiB, Random, seedsFor } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes'
import { deadBit } from '../versions/versions.ts'
import { PointIndex, type PointKeys } from './point-index.ts'

interface Entry {
  readonly keyspace: number
  readonly key: Uint8Array
}

/** Derives a record's offset, in 8-byte units, from its id. The offsets are spread over a 1 GiB segment. */
function offset8Of(id: number): number {
  return id + (id % 8) * 2 ** 24
}

/**
 * Derives a record's segment number from its id, so that the ids cover the three kinds of index entry: a put (a plain
 * segment number), a delete (the number with `deadBit` set), and a key removed by a range delete (`deadBit` alone).
 */
function segmentOf(id: number): number {
  if (id % 11 === 0) return deadBit
  return (1 + ((id * 7919) % 1000)) | (id % 5 === 0 ? deadBit : 0)
}

/**
 * An index and its reference model, a Map. `entries` acts as the log, and a record's id is its position there. The test
 * fails if the index reads a record that has been removed.
 */
class Pair implements PointKeys {
  readonly #random = new Random(1)
  readonly index = new PointIndex(this, () => this.#random.uint32())
  readonly model = new Map<string, number>()
  readonly entries: (Entry | undefined)[] = [undefined]
  /** Key comparisons so far. A lookup should compare only its own key and those with the same hash. */
  comparisons = 0

  equalsAt(segment: number, offset8: number, keyspace: number, key: Uint8Array, start: number, end: number): boolean {
    this.comparisons++
    const id = offset8 & 0xffffff
    assert.ok(segment === segmentOf(id) && offset8 === offset8Of(id), 'segment and offset belong together')
    const entry = this.entries[id]
    assert.ok(entry !== undefined, 'the record is still there')
    const isSame = entry.key.length === end - start && entry.key.every((byte, at) => byte === key[start + at])
    return entry.keyspace === keyspace && isSame
  }

  find(keyspace: number, key: Uint8Array): number | undefined {
    const expected = this.model.get(nameOf(keyspace, key))
    const wide = new Uint8Array(key.length + 3).fill(2)
    wide.set(key, 1)
    assert.equal(this.index.find(keyspace, wide, 1, 1 + key.length), expected !== undefined)
    if (expected === undefined) return undefined
    assert.equal(this.index.segment, segmentOf(expected))
    assert.equal(this.index.offset8, offset8Of(expected))
    this.#findAt(keyspace, wide, expected)
    return expected
  }

  /** Checks that `findAt` locates an entry by its record's location, without comparing any keys. */
  #findAt(keyspace: number, wide: Uint8Array, id: number): void {
    const { comparisons } = this
    const end = wide.length - 2
    assert.equal(this.index.findAt(keyspace, wide, 1, end, 1, offset8Of(id) + 1), false)
    assert.equal(this.index.findAt(keyspace, wide, 1, end, segmentOf(id), offset8Of(id)), true)
    assert.equal(this.comparisons, comparisons)
  }

  put(keyspace: number, key: Uint8Array): void {
    const before = this.find(keyspace, key)
    const id = this.entries.push({ keyspace, key }) - 1
    if (before === undefined) this.index.insert(segmentOf(id), offset8Of(id))
    else {
      this.index.replace(segmentOf(id), offset8Of(id))
      this.entries[before] = undefined
    }
    this.model.set(nameOf(keyspace, key), id)
    assert.equal(this.index.size, this.model.size)
  }

  remove(keyspace: number, key: Uint8Array): void {
    const before = this.find(keyspace, key)
    if (before === undefined) return
    this.index.remove()
    this.entries[before] = undefined
    this.model.delete(nameOf(keyspace, key))
    assert.equal(this.index.size, this.model.size)
  }

  /** Checks that every key of the model is found at its location. */
  check(): void {
    for (const id of this.model.values()) {
      const { keyspace, key } = this.entries[id] as Entry
      this.find(keyspace, key)
    }
    this.index.validate()
  }
}

function nameOf(keyspace: number, key: Uint8Array): string {
  return `${keyspace}:${Buffer.from(key).toString('hex')}`
}

/**
 * Returns a keyspace in which the 4-byte key `otherBlock` has the same hash as `block` in keyspace 0. One exists
 * because the hash XORs the keyspace with the mixed key.
 */
function collidingKeyspace(block: number, otherBlock: number): number {
  return (mixedBlock(block) ^ mixedBlock(otherBlock)) >>> 0
}

// Repeat the random draws that a Pair's index makes for its hash function: a seed (unused here), then two multipliers.
const drawn = new Random(1)
drawn.uint32()
const spread = drawn.uint32() | 1
const stir = drawn.uint32() | 1

function mixedBlock(block: number): number {
  let mixed = Math.imul(block, spread)
  mixed = (mixed << 15) | (mixed >>> 17)
  return Math.imul(mixed, stir)
}

function block4(block: number): Uint8Array {
  const key = new Uint8Array(4)
  new DataView(key.buffer).setUint32(0, block, true)
  return key
}

describe('point index', () => {
  test('an empty index finds nothing and uses no memory', () => {
    const pair = new Pair()
    assert.equal(pair.find(0, encodeText('a')), undefined)
    assert.equal(pair.index.size, 0)
    assert.equal(pair.index.bytes, 0)
  })

  test('keyspaces are independent, and the empty key is valid', () => {
    const pair = new Pair()
    for (const keyspace of [0, 1, 0xffffffff]) {
      pair.put(keyspace, encodeText('k'))
      pair.put(keyspace, new Uint8Array(0))
    }
    pair.remove(1, encodeText('k'))
    pair.check()
    assert.equal(pair.index.size, 5)
  })

  test('keys that differ in one byte are distinguished at every length up to a few dozen', () => {
    const pair = new Pair()
    for (let length = 1; length <= 40; length++) {
      for (let at = 0; at < length; at++) {
        const key = new Uint8Array(length)
        key[at] = 1
        pair.put(0, key)
      }
      pair.put(0, new Uint8Array(length))
    }
    pair.check()
  })

  test('keys with the same hash are distinguished by their records', () => {
    const pair = new Pair()
    // These keys all have the same hash, so they compete for the same slot of the same table.
    const same = Array.from({ length: 200 }, (_, i) => ({
      keyspace: collidingKeyspace(0, i * 7919),
      key: block4(i * 7919),
    }))
    for (const { keyspace, key } of same) pair.put(keyspace, key)
    pair.comparisons = 0
    pair.check()
    assert.equal(pair.comparisons, (200 * 201) / 2, 'the first is found at once, the last after all others')
    // Remove keys from the front, back and middle of the colliding group. The rest must still be found each time.
    const random = new Random(5)
    while (same.length > 0) {
      const [gone] = same.splice(random.pick([0, same.length - 1, same.length >>> 1]), 1)
      pair.remove((gone as Entry).keyspace, (gone as Entry).key)
      pair.check()
    }
    assert.equal(pair.index.size, 0)
  })

  test('a lookup compares few keys besides its own', () => {
    const pair = new Pair()
    for (let i = 0; i < 50_000; i++) pair.put(0, encodeText(`user:${i}`))
    pair.comparisons = 0
    pair.check()
    assert.ok(pair.comparisons < 50_100, `${pair.comparisons} comparisons for 50,000 keys`)
    pair.comparisons = 0
    for (let i = 0; i < 10_000; i++) pair.find(0, encodeText(`absent:${i}`))
    assert.ok(pair.comparisons < 20, `${pair.comparisons} comparisons for 10,000 absent keys`)
  })

  for (const seed of seedsFor('point-index', { kept: [1], fresh: 3 })) {
    test(`matches a Map under inserts and removals, seed ${seed}`, () => {
      const random = new Random(seed)
      const pair = new Pair()
      const someKey = (): [number, Uint8Array] => {
        const key = random.bytes(random.below(4)).map((byte) => byte & 31)
        // One key in three is made to collide with the all-zero key.
        if (key.length === 0 || !random.chance(3)) return [random.below(3), key]
        const block = random.below(100)
        return [collidingKeyspace(0, block), block4(block)]
      }
      for (let phase = 0; phase < 6; phase++) {
        for (let step = 0; step < 4000; step++) {
          if (random.below(100) < (phase % 2 === 0 ? 70 : 25)) pair.put(...someKey())
          else pair.remove(...someKey())
        }
        pair.check()
      }
    })

    test(`40,000 keys are inserted, and half are removed and reinserted, seed ${seed}`, () => {
      const random = new Random(seed)
      const pair = new Pair()
      const keys = Array.from({ length: 40_000 }, (_, i) => encodeText(`${i}`))
      for (const key of keys) pair.put(7, key)
      const gone = keys.filter(() => random.chance(2))
      for (const key of gone) pair.remove(7, key)
      pair.check()
      for (const key of gone) assert.equal(pair.find(7, key), undefined)
      const bytes = pair.index.bytes
      for (const key of gone) pair.put(7, key)
      pair.check()
      assert.equal(pair.index.bytes, bytes, 'the slots of removed keys are reused')
    })
  }

  test('memory stays between 9.5 and 16 bytes per key, also while tables grow', () => {
    const random = new Random(11)
    const index = new PointIndex(numbers, () => random.uint32())
    let most = 0
    let least = Number.POSITIVE_INFINITY
    for (let id = 1; id <= 400_000; id++) {
      insertNumber(index, id, 1)
      if (id < 50_000 || id % 100 !== 0) continue
      most = Math.max(most, index.bytes / id)
      least = Math.min(least, index.bytes / id)
    }
    assert.ok(most < 16, `${most} bytes a key`)
    assert.ok(least > 9.5, `${least} bytes a key: two tables grow at the same time`)
  })

  test('segment numbers can grow without bound if old segments are released', () => {
    const index = new PointIndex(numbers, () => 7, 3)
    for (let segment = 1; segment < 1000; segment++) {
      index.admit(segment * 1_000_000, 64 * MiB)
      insertNumber(index, segment, segment * 1_000_000)
      if (segment < 3) continue
      for (const present of [segment - 2, segment - 1, segment]) {
        assert.equal(findNumber(index, present), true)
        assert.equal(index.segment, present * 1_000_000)
      }
      findNumber(index, segment - 2)
      index.remove()
      index.release((segment - 2) * 1_000_000)
    }
  })

  test('a segment beyond the window limit is rejected without affecting the others', () => {
    const index = new PointIndex(numbers, () => 7, 3)
    index.admit(1, 64 * MiB)
    index.admit(2, 64 * MiB)
    insertNumber(index, 5, 1)
    insertNumber(index, 6, 2)
    const tooLarge = (error: unknown) => hasCode(error, 'engine.log_too_large')
    assert.throws(() => index.admit(3, 64 * MiB + 1), tooLarge, 'it needs two windows, and one is left')
    index.admit(3, 64 * MiB)
    insertNumber(index, 7, 3)
    index.admit(2, 64 * MiB)
    assert.throws(() => index.admit(4, 1), tooLarge)
    for (const [id, segment] of [5, 6, 7].entries()) {
      assert.equal(findNumber(index, segment), true)
      assert.equal(index.segment, id + 1)
    }
  })
})

/** A fake log in which each record's key is its own offset. */
const numbers: PointKeys = {
  equalsAt: (_segment, offset8, _keyspace, key) => new DataView(key.buffer).getUint32(0, true) === offset8,
}

function findNumber(index: PointIndex, id: number): boolean {
  return index.find(0, block4(id), 0, 4)
}

function insertNumber(index: PointIndex, id: number, segment: number): void {
  assert.equal(findNumber(index, id), false)
  index.insert(segment, id)
}
