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

/** The format as docs/formats/keyspaces-v2.md gives it, built from copies as the first release of the codec did. */
function specified(whole: unknown): string {
  let isJson = true
  function pack(value: unknown): unknown {
    if (Array.isArray(value)) return ['Array', ...value.map(pack)]
    if (value === null || typeof value === 'string' || typeof value === 'boolean') return value
    if (Number.isFinite(value) && !Object.is(value, -0)) return value
    if (value !== undefined && Object.getPrototypeOf(value) === Object.prototype)
      return Object.fromEntries(Object.entries(value).map(([name, member]) => [name, pack(member)]))
    isJson = false
    if (value instanceof Set) return ['Set', ...[...value].map(pack)]
    if (value instanceof Map) return ['Map', ...[...value].map(pack)]
    if (value instanceof Date) return ['Date', value.getTime()]
    if (value instanceof Uint8Array) return ['Uint8Array', Buffer.from(value).toString('base64')]
    if (typeof value === 'bigint') return ['BigInt', String(value)]
    return value === undefined ? ['Undefined'] : ['Number', Object.is(value, -0) ? '-0' : String(value)]
  }
  const packed = pack(whole)
  return isJson ? JSON.stringify(whole) : `!${JSON.stringify(packed)}`
}

test('large and varied values have the specified bytes, and neither they nor any prototype change', () => {
  const leaves = [fc.string({ unit: 'binary' }), fc.double(), fc.bigInt(), fc.date({ noInvalidDate: true })]
  const values = fc.anything({
    withMap: true,
    withSet: true,
    maxDepth: 4,
    maxKeys: 6,
    key: fc.oneof(fc.constantFrom('__proto__', 'constructor', 'toJSON', 'length', '0', '7', ''), fc.string()),
    values: [...leaves, fc.uint8Array(), fc.constantFrom(null, undefined, true, 'Date', '!')],
  })
  for (const seed of seedsFor('structured bytes', { kept: [], fresh: 1 })) {
    const value = fc.sample(values, { seed, numRuns: 1000 })
    const before = structuredClone(value)
    for (const one of [value, ...value.map((item) => ({ item }))]) {
      const text = codec.encode(one) as string
      assert.equal(text, specified(one))
      assert.deepEqual(decode(text), one)
    }
    assert.deepEqual(value, before)
  }
  assert.deepEqual(Object.keys(Object.prototype), [])
})
