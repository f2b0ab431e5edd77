/** Frames and packed bodies against docs/formats/client-wire-v1.md, in a writer that grows and is reused. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import {
  ByteReader,
  ByteWriter,
  readFrame,
  readOperations,
  readResults,
  writeFrame,
  writeOperation,
  writeResult,
} from './index.ts'

const integer = (bytes: number, value: number) => Buffer.from(value.toString(16).padStart(2 * bytes, '0'), 'hex')
const blob = (value: Uint8Array | string) => Buffer.concat([integer(4, Buffer.byteLength(value)), Buffer.from(value)])

for (const seed of seedsFor('wire bytes', { kept: [], fresh: 2 })) {
  test(`what is written has the documented bytes and reads back, seed ${seed}`, () => {
    const random = new Random(seed)
    const size = () => random.below(2 ** random.between(1, 16))
    const large = () => random.below(2 ** 21) * 2 ** 32 + random.uint32()
    const kinds = [
      (writer: ByteWriter) => {
        const [id, head, text] = [random.uint32(), ['é'.repeat(size() >> 6)], 'a€😀'.repeat(size() >> 3)]
        writeFrame(writer, 3, id, head, text)
        const bytes = Buffer.concat([integer(1, 3), integer(4, id), blob(JSON.stringify(head)), blob(text)])
        assert.deepEqual(readFrame(new ByteReader(bytes)), { type: 3, id, head, body: new TextEncoder().encode(text) })
        return bytes
      },
      (writer: ByteWriter) => {
        const put = {
          op: 'put',
          key: random.bytes(size()),
          value: random.bytes(size()),
          ttl: large(),
          ifRevision: large(),
        } as const
        writeOperation(writer, 255, put)
        const bytes = Buffer.concat([
          Buffer.of(2, 255, 2 | 8),
          blob(put.key),
          blob(put.value),
          integer(8, put.ttl),
          integer(8, put.ifRevision),
        ])
        const fields = readOperations(bytes).map((one) =>
          Object.entries(one).filter(([, value]) => value !== undefined),
        )
        assert.deepEqual(fields.map(Object.fromEntries), [{ ...put, index: 255 }])
        return bytes
      },
      (writer: ByteWriter) => {
        const entry = { revision: large(), expiresAt: large(), value: random.bytes(size()) }
        writeResult(writer, entry)
        const bytes = Buffer.concat([
          Buffer.of(2),
          integer(8, entry.revision),
          integer(8, entry.expiresAt),
          blob(entry.value),
        ])
        assert.deepEqual(readResults(bytes), [entry])
        return bytes
      },
    ]
    for (let round = 0; round < 8; round++) {
      const writer = new ByteWriter(size())
      for (const count of [random.below(10), random.below(100)]) {
        writer.clear()
        const expected = Array.from({ length: count }, () => random.pick(kinds)(writer))
        assert.ok(Buffer.concat(expected).equals(writer.written()))
      }
    }
  })
}
