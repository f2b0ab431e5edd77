/** Frames against a reader written from docs/formats/peer-v1.md, at sizes past the send and receive buffers. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { isDeepStrictEqual } from 'node:util'
import { crc32 } from 'node:zlib'
import { MiB, Random, seedsFor } from '@orbitkv/base'
import type { Connection } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { Link } from './link.ts'

function readFrame(frame: Buffer): unknown {
  const payload = frame.subarray(8)
  const valueEnd = payload.readUInt32LE(0)
  assert.deepEqual(
    [frame.readUInt32LE(0), frame.readUInt32LE(4)],
    [payload.length, crc32(payload.subarray(0, valueEnd))],
  )
  let at = 4
  const take = (bytes: number) => {
    at += bytes
    return payload.subarray(at - bytes, at)
  }
  const count = () => take(4).readUInt32LE()
  const list = () => Array.from({ length: count() }, value)
  const readers: Record<number, () => unknown> = {
    1: () => undefined,
    2: () => null,
    3: () => false,
    4: () => true,
    5: () => take(8).readDoubleLE(),
    6: () => BigInt(take(count()).toString()),
    7: () => take(count()).toString(),
    8: () => take(count()),
    9: list,
    10: () => Object.fromEntries(Array.from({ length: count() }, () => [value(), value()])),
    11: () => new Map(list() as [unknown, unknown][]),
    12: () => new Set(list()),
    13: () => new Date(take(8).readDoubleLE()),
  }
  const value = (): unknown => readers[take(1)[0]!]!()
  const message = value()
  assert.deepEqual([at, valueEnd], [payload.length, payload.length])
  return message
}

function randomValue(random: Random, noise: Buffer, depth: number): unknown {
  const size = random.below(2 ** random.between(1, 19))
  const bytes = noise.subarray(size % 99, size)
  const some = () => Array.from({ length: random.below(6) }, () => randomValue(random, noise, depth + 1))
  if (depth === 2 || random.chance(3))
    return random.pick([
      undefined,
      null,
      true,
      false,
      size / 7,
      -BigInt(size),
      new Date(size),
      'é😀'.repeat(size >> 4),
      bytes,
      bytes,
      bytes,
    ])
  return random.pick([some, () => ({ ...some() }), () => new Map(some().entries()), () => new Set([some()])])()
}

for (const seed of seedsFor('peer frames', { kept: [], fresh: 1 })) {
  test(`frames have the documented bytes and arrive whole, seed ${seed}`, () => {
    const random = new Random(seed)
    const noise = Buffer.alloc(5 * MiB, random.bytes(4099))
    const frames: Buffer[] = []
    // A connection that cannot send at once keeps the sender's bytes. Otherwise the sender may reuse them.
    const send = (bytes: Buffer, start: number, end: number) => {
      const isOut = random.chance(2)
      frames.push(isOut ? Buffer.from(bytes.subarray(start, end)) : bytes.subarray(start, end))
      connection.pendingBytes = isOut ? 0 : end - start
      return isOut
    }
    const connection = { pendingBytes: 0, send, destroy() {} } as unknown as Connection & { pendingBytes: number }
    const link = Object.assign(new Link(connection, new SimulatedClock(), 1000), { isAuthenticated: true })
    const messages = Array.from({ length: 150 }, (_, index) => [randomValue(random, noise, 0), index === 99 && noise])
    for (const message of messages) link.send(message)

    let received = 0
    link.onMessage = (message) => assert.ok(isDeepStrictEqual(message, messages[received++]))
    for (const [index, frame] of frames.entries()) assert.ok(isDeepStrictEqual(readFrame(frame), messages[index]))
    const stream = Buffer.concat(frames)
    for (let start = 0, end = 0; start < stream.length; start = end) {
      end = Math.min(stream.length, start + random.between(1, 2 ** random.between(1, 20)))
      connection.onData(stream, start, end)
    }
    assert.deepEqual([received, link.isClosed], [messages.length, false])
  })
}
