/** Reuse of segment images. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { Images } from './images.ts'
import type { Segment } from './segment.ts'

test('the last returned image is reused, and no other is kept', () => {
  const images = new Images(64)
  const [first, last] = [images.take(64), images.take(8)]
  images.giveBack(first)
  images.giveBack(last)
  assert.equal(images.take(64), last)
  assert.notEqual(images.take(64), first)
})

test('one spare stays while the log grows fast, and is freed when it slows down', () => {
  const clock = new SimulatedClock()
  const images = new Images(64, 2 * 64, clock)
  let writtenBytes = 0
  images.writtenBytes = () => writtenBytes
  for (const image of [images.take(64), images.take(64)]) images.giveBack(image)
  const heldBytes = [4, 4, 3].map((bytes) => {
    writtenBytes += bytes
    clock.advance(2000)
    return images.heldBytes
  })
  assert.deepEqual(heldBytes, [64, 64, 0])
})

test('closing frees the spare image without waiting for a garbage collection', () => {
  const images = new Images(64)
  const image = images.take(64)
  images.giveBack(image)
  images.close()
  assert.deepEqual([image.length, images.heldBytes], [0, 0])
})

test('an oversized image is allocated on request and not kept', () => {
  const images = new Images(64)
  const large = images.take(72)
  assert.equal(large.length, 72)
  images.giveBack(large)
  assert.equal(images.take(8).length, 64)
})

test('the newest sealed segments keep their images while memory allows', () => {
  const images = new Images(64, 3 * 64 - 1)
  const segment = (): Segment => ({ capacity: 64, end: 64 }) as Segment
  const [first, second, third, fourth] = [segment(), segment(), segment(), segment()]
  assert.deepEqual([images.keep(first), images.keep(second), images.keep(third)], [undefined, undefined, first])
  images.forget(third)
  assert.equal(images.keep(fourth), undefined)
  const large = { capacity: 72 } as Segment
  assert.equal(images.keep(large), large)
})

test('without a memory allowance, a sealed segment releases its image', () => {
  const segment = { capacity: 64 } as Segment
  assert.equal(new Images(64, 63).keep(segment), segment)
})

test('the most overwritten segment releases its image first, and always when almost all of it is dead', () => {
  const images = new Images(64, 3 * 64)
  const segment = (number: number): Segment => ({ number, capacity: 64, end: 64 }) as Segment
  const deadBytes = [0, 10, 40, 20, 0]
  const deadBytesOf = (number: number): number => deadBytes[number]
  const [first, second, third, fourth] = [segment(1), segment(2), segment(3), segment(4)]
  for (const one of [first, second, third]) assert.equal(images.keep(one, deadBytesOf), undefined)
  assert.equal(images.keep(fourth, deadBytesOf), second)
  images.forget(third)
  deadBytes[1] = 62
  assert.equal(images.keep(segment(0), deadBytesOf), first)
})

test('a segment that is more than 1/32 live keeps its image', () => {
  const segment = { number: 1, capacity: 64, end: 64 } as Segment
  const given = new Images(64, 3 * 64).keep(segment, () => 61)
  assert.equal(given, undefined)
})
