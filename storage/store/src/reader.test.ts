/** Tests that a returned value is an independent copy, whichever way it was copied. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { align8 } from '@orbitkv/bytes'
import { copyOut, copySpan, toBytes } from './reader.ts'

test('a value is copied correctly at any alignment, and is unaffected by its source and later copies', () => {
  const lengths = [...Array(300).keys(), 4095, 4096, 4097]
  const copies: { copy: Uint8Array; expected: Uint8Array }[] = []
  for (let valueStart = 0; valueStart <= 8; valueStart++) {
    for (const valueBytes of lengths) {
      const bytes = Uint8Array.from({ length: align8(valueStart + valueBytes) }, (_, i) => 1 + ((i + valueBytes) % 255))
      const expected = bytes.slice(valueStart, valueStart + valueBytes)
      const record = { bytes, valueStart, valueBytes }
      copies.push({ copy: copyOut(record), expected })
      copies.push({ copy: copySpan(bytes, valueStart, valueBytes, new Uint32Array(bytes.buffer)), expected })
      bytes.fill(0)
    }
  }
  for (const { copy, expected } of copies) assert.deepEqual(copy, expected)
})

test('a string of any length is encoded as UTF-8, and is unaffected by later strings', () => {
  const texts = ['a', 'é', '€', '😀', '\ud800'].flatMap((char) =>
    Array.from({ length: 70 }, (_, count) => [char.repeat(count), 'k'.repeat(count) + char]).flat(),
  )
  const encoded = texts.map((text) => toBytes(text, 'a value'))
  for (const [index, text] of texts.entries()) assert.deepEqual(encoded[index], new TextEncoder().encode(text))
})
