/** The structured codec restores what it accepts, refuses the rest, and keeps its bytes. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { seedsFor } from '@orbitkv/base'
import fc from 'fast-check'
import { structured } from './index.ts'

const codec = structured<unknown>()
const decode = (text: string): unknown => codec.decode(Buffer.from(text), 0, Buffer.byteLength(text))

test('a value comes back whole', () => {
  const values = fc.anything({
    withBigInt: true,
    withMap: true,
    withSet: true,
    key: fc.constantFrom('a', '__proto__', 'toJSON'),
  })
  for (const seed of seedsFor('structured', { kept: [], fresh: 1 })) {
    fc.assert(
      fc.property(values, (value) => assert.deepEqual(decode(codec.encode([value]) as string), [value])),
      { seed },
    )
  }
})

test('the bytes are those of docs/formats/keyspaces-v2.md', () => {
  const examples: [unknown, string][] = [
    [{ a: ['Date', 1] }, '{"a":["Date",1]}'],
    [
      { at: new Date(5), tags: new Set(['x']), list: [1n] },
      '!{"at":["Date",5],"tags":["Set","x"],"list":["Array",["BigInt","1"]]}',
    ],
    [
      new Map([[Uint8Array.of(255), [undefined, -0]]]),
      '!["Map",["Array",["Uint8Array","/w=="],["Array",["Undefined"],["Number","-0"]]]]',
    ],
  ]
  for (const [value, text] of examples) assert.deepEqual([codec.encode(value), decode(text)], [text, value])
})

test('what cannot be restored is refused', () => {
  const cycle: unknown[] = []
  cycle.push(cycle)
  for (const value of [undefined, cycle, [() => {}], /x/, new (class User {})(), new Float32Array(1)]) {
    assert.throws(() => codec.encode(value), { code: 'codecs.cannot_encode' })
  }
  for (const text of ['', '!', '!["Class"]', '!["Map",1]'])
    assert.throws(() => decode(text), { code: 'codecs.cannot_decode' })
})
