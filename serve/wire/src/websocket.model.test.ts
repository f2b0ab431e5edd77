/** Compares the framing with the definition in RFC 6455, which works byte by byte. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import * as websocket from './websocket.ts'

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

/** What a reader makes of a stream in random chunks. */
function read(stream: Buffer, isMasked: boolean, random: Random, bytesMax = Infinity): string[] {
  const seen: string[] = []
  const events = {
    onFrame: (opcode: number, payload: Uint8Array) => seen.push(`${opcode} ${Buffer.from(payload).toString('hex')}`),
    onFault: (code: number) => seen.push(`fault ${code}`),
  }
  const reader = new websocket.WebSocketReader(events, isMasked, bytesMax)
  for (let at = 0, bytes = 0; at < stream.length; at += bytes) {
    bytes = random.pick([0, 1, 1, 2, 5, 67, 301, 100_000])
    const chunk = Buffer.from(stream.subarray(at, at + bytes))
    reader.read(chunk, 0, chunk.length)
    // A connection reuses its buffer.
    chunk.fill(0)
    assert.ok(reader.heldBytes <= at + bytes)
  }
  return seen
}

for (const seed of seedsFor('websocket', { kept: [], fresh: 5 })) {
  test(`a frame is written as specified, seed ${seed}`, () => {
    const random = new Random(seed)
    for (const length of lengths) {
      const [payload, key] = [bytesOf(random, length), bytesOf(random, 4)]
      assert.ok(frameOf(0x82, payload, key).equals(websocket.frameOf(2, payload, key.readUInt32LE())))
      const roomy = Buffer.concat([Buffer.alloc(10), payload])
      assert.ok(
        frameOf(0x82, payload, undefined).equals(roomy.subarray(websocket.frameInPlace(roomy, 10, roomy.length))),
      )
    }
  })

  test(`messages in any fragments and chunks arrive whole, with control frames between them, seed ${seed}`, () => {
    const random = new Random(seed)
    for (const isMasked of [true, false]) {
      const keyOf = () =>
        isMasked ? random.pick([Buffer.alloc(4), bytesOf(random, 4), bytesOf(random, 4)]) : undefined
      const [frames, expected]: [Buffer[], string[]] = [[], []]
      for (let count = 0; count < 15; count++) {
        const opcode = random.pick([1, 2])
        const parts = Array.from({ length: random.pick([1, 1, 2, 4]) }, () => bytesOf(random, random.pick(lengths)))
        for (const [at, part] of parts.entries()) {
          const [control, payload] = [random.pick([8, 9, 10]), bytesOf(random, random.pick([0, 2, 125]))]
          frames.push(frameOf(0x80 | control, payload, keyOf()))
          expected.push(`${control} ${payload.toString('hex')}`)
          frames.push(frameOf((at === 0 ? opcode : 0) | (at === parts.length - 1 ? 0x80 : 0), part, keyOf()))
        }
        expected.push(`${opcode} ${Buffer.concat(parts).toString('hex')}`)
      }
      assert.deepEqual(read(Buffer.concat(frames), isMasked, random), expected)
    }
  })
}

test('a frame that breaks a rule ends the stream', () => {
  const key = Buffer.from('abcd')
  const frame = (firstByte: number, length = 1) => frameOf(firstByte, Buffer.alloc(length), key)
  const cases: [string, number, ...Buffer[]][] = [
    ['no mask', 1002, frameOf(0x82, Buffer.alloc(1), undefined)],
    ['a reserved bit', 1002, frame(0xc2)],
    ['an unknown opcode', 1002, frame(0x83)],
    ['an unknown control frame', 1002, frame(0x8b)],
    ['a fragment of a ping', 1002, frame(0x09)],
    ['a long ping', 1002, frame(0x89, 126)],
    ['a continuation of nothing', 1002, frame(0x80)],
    ['a message inside another', 1002, frame(0x02), frame(0x82)],
    ['a long frame', 1009, frame(0x82, 201)],
    ['long fragments', 1009, frame(0x02, 150), frame(0x80, 51)],
    ['a length of 64 bits', 1009, Buffer.from('82ffffffffffffffffff00000000', 'hex')],
  ]
  for (const [what, code, ...frames] of cases)
    assert.deepEqual(read(Buffer.concat([...frames, frame(0x82)]), true, new Random(1), 200), [`fault ${code}`], what)
  assert.deepEqual(read(frame(0x82), false, new Random(1)), ['fault 1002'])
})
