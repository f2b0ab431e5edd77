/** The messages between threads, against `structuredClone`. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB, Random, seedsFor } from '@orbitkv/base'
import { decode, decodeFromThread, encode, encodeForThread } from './codec.ts'

// The first two have the same hash, and the next two differ only in their high bits.
const texts = [
  'Aa',
  'BB',
  'i',
  'é',
  '',
  'key',
  '__proto__',
  '\uFEFFa',
  '\uFFFD',
  '🙂',
  'x'.repeat(24),
  `${'x'.repeat(24)}é`,
]

function valueOf(random: Random, depth: number): unknown {
  const items = (): unknown[] => Array.from({ length: random.pick([0, 1, 2, 6]) }, () => valueOf(random, depth + 1))
  const leaves = [
    () => random.pick([undefined, null, true, false, -0, 1.5, Number.NaN, 2 ** 53, -(10n ** 30n), new Date(7)]),
    () => random.pick(texts),
    () => Buffer.alloc(random.pick([1, 2, 50, 100 * KiB]), random.pick([1, 255])).subarray(1),
  ]
  const branches = [
    items,
    () => new Set(items()),
    () => new Map(items().entries()),
    () => Object.fromEntries(items().map((item) => [random.pick(texts), item])),
  ]
  return random.pick(depth < 3 ? [...leaves, ...branches] : leaves)()
}

for (const seed of seedsFor('thread messages', { kept: [], fresh: 2 })) {
  test(`a message arrives as if it were cloned, and has the bytes of one between nodes (seed ${seed})`, () => {
    const random = new Random(seed)
    for (let round = 0; round < 100; round++) {
      const value = valueOf(random, 0)
      const message = encodeForThread(value)!
      assert.deepEqual(decodeFromThread(message), structuredClone(value))
      assert.ok(encode(value).equals(new Uint8Array(message)))
      assert.deepEqual(structuredClone(decode(encode(value))), structuredClone(value))
    }
  })
}

test('a message that only cloning preserves is not encoded', () => {
  const cycle: unknown[] = []
  cycle.push(cycle, cycle)
  for (const value of ['\uD800', { '\uDC00': 1 }, new Error('failed'), new Float64Array(1), /a/, cycle, () => {}])
    assert.equal(encodeForThread([value]), undefined)
})
