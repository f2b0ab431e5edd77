/** Random messages against protobufjs's compiled schema: whole, cached, and in pages. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { realClock, TimeSlice } from '@orbitkv/runtime'
import protobuf from 'protobufjs'
import { bytes, int53, repeated, string } from './fields.ts'
import { FrameReader, frame, frameParts } from './framing.ts'
import { message, nested } from './message.ts'

const Item = message({ id: int53(1), text: string(2), data: bytes(3) })
const List = message({ first: nested(1, Item), items: repeated(nested(2, Item)) })
const schema = `syntax = "proto3"; message Item { int64 id = 1; string text = 2; bytes data = 3; }
  message List { Item first = 1; repeated Item items = 2; }`
const Reference = protobuf.parse(schema).root.lookupType('List')

for (const seed of seedsFor('grpc frames', { kept: [], fresh: 1 })) {
  test(`every way to encode a message gives the same fields, seed ${seed}`, async () => {
    const random = new Random(seed)
    const item = (bytesMax: number) => ({
      id: random.pick([1, -1, 2 ** 21]) * random.between(1, 2 ** random.between(1, 31)),
      text: random.pick(['a', 'é', '😀']).repeat(random.below(2 ** random.below(8))),
      data: Buffer.alloc(random.below(bytesMax), random.bytes(7)),
    })
    // The lengths of the first items take one to four bytes, and the longer lists take several pages.
    const lists = [0, 1, 128, 129, 1025, 3000].map((length, index) => ({
      first: { ...item(1), data: Buffer.alloc(2 ** (4 * index + 1), index) },
      items: Array.from({ length }, () => item(200)),
    }))
    const reader = new FrameReader(List, 2 ** 23)
    for (const list of lists) {
      for (const one of list.items) if (random.chance(3)) Item.cacheEncoding(one)
      const paged = await List.toPages(list, new TimeSlice(realClock))
      for (const framed of [frame(List, list), Buffer.concat(frameParts(List, paged.message))]) {
        assert.deepEqual([framed[0], framed.readUInt32BE(1)], [0, framed.length - 5])
        assert.deepEqual(
          Reference.toObject(Reference.decode(framed.subarray(5)), { longs: Number, defaults: true }),
          list,
        )
        const cut = random.below(framed.length)
        const [read] = [...reader.push(framed.subarray(0, cut)), ...reader.push(framed.subarray(cut))]
        assert.deepEqual(List.toJson(read!), List.toJson(list))
      }
    }
  })
}
