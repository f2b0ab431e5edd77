/** Compares the masking of frames with the definition in RFC 6455, which works byte by byte. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { maskedFrame, Unmasker } from './masking.ts'

/** Builds a frame as RFC 6455 describes it. */
function frameOf(firstByte: number, payload: Uint8Array, key: Buffer | undefined): Buffer {
  const length = Buffer.alloc(8)
  length.writeBigUInt64BE(BigInt(payload.length))
  const [field, ...extended] =
    payload.length <= 125
      ? [payload.length]
      : payload.length <= 0xffff
        ? [126, ...length.subarray(6)]
        : [127, ...length]
  const header = Buffer.from([firstByte, field + (key ? 0x80 : 0), ...extended, ...(key ?? [])])
  return Buffer.concat([header, payload.map((byte, at) => byte ^ (key?.[at % 4] ?? 0))])
}

const lengths = [0, 1, 3, 63, 64, 65, 79, 125, 126, 127, 1000, 0xffff, 0x10000, 0x10003]
const bytesOf = (random: Random, length: number): Buffer => Buffer.alloc(length).map(() => random.below(256)) as Buffer

for (const seed of seedsFor('masking', { kept: [], fresh: 5 })) {
  test(`a frame is masked as specified, seed ${seed}`, () => {
    const random = new Random(seed)
    for (const length of lengths) {
      const [payload, key] = [bytesOf(random, length), bytesOf(random, 4)]
      const allocate = (bytes: number): Buffer => Buffer.alloc(bytes + 7, 0xff).subarray(7)
      assert.deepEqual(maskedFrame(payload, key.readUInt32LE(), allocate), frameOf(0x82, payload, key))
    }
  })

  test(`a stream in any chunks becomes the same frames with keys of zero, seed ${seed}`, () => {
    const random = new Random(seed)
    const frames = Array.from({ length: 40 }, () => ({
      firstByte: random.pick([0x82, 0x02, 0x00, 0x89]),
      payload: bytesOf(random, random.pick(lengths)),
      key: random.pick([undefined, Buffer.alloc(4), bytesOf(random, 4), bytesOf(random, 4)]),
    }))
    const stream = Buffer.concat(frames.map(({ firstByte, payload, key }) => frameOf(firstByte, payload, key)))
    const unmasker = new Unmasker()
    for (let at = 0, bytes = 0; at < stream.length; at += bytes) {
      bytes = random.pick([0, 1, 1, 2, 5, 67, 301])
      unmasker.unmask(stream.subarray(at, at + bytes))
    }
    const plain = frames.map(({ firstByte, payload, key }) => frameOf(firstByte, payload, key && Buffer.alloc(4)))
    assert.ok(stream.equals(Buffer.concat(plain)))
  })
}
