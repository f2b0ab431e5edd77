/** The readable form restores every stored key and value, and reads what people type. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { codecsOf, fromReadable, fromTyped, structured, toReadable, toTyped } from './index.ts'

const names = ['utf8', 'bytes', 'tuple', 'u32', 'i32', 'u64', 'u64Big', 'float64', 'json', 'structured', 'msgpack']
const codecOf = (keyCodec: string) => codecsOf({ keyCodec }).key!
const stored = (name: string, value: unknown) => new Uint8Array(Buffer.from(codecOf(name).encode(value)))

test('any bytes come back under any codec', () => {
  const texts = fc.oneof(
    fc.json(),
    fc.constantFrom(' 1', '1\n', '\ufeff1', '{"$encoded":"AA=="}', '{"$bytes":1}', '!1'),
  )
  const inputs = fc.oneof(
    fc.uint8Array({ maxLength: 9 }),
    texts.map((text) => new TextEncoder().encode(text)),
  )
  const property = fc.property(fc.constantFrom(...names), inputs, (name, bytes) => {
    const codec = codecOf(name)
    assert.deepEqual(new Uint8Array(fromReadable(codec, toReadable(codec, bytes))), bytes)
    assert.deepEqual(new Uint8Array(fromTyped(codec, toTyped(codec, bytes))), bytes)
  })
  fc.assert(property, { seed: 1, numRuns: 3000 })
})

test('every structured value is shown without its encoding, and comes back', () => {
  const key = fc.constantFrom('a', '$date', '$object', '$encoded', '__proto__', 'constructor')
  const leaves = [fc.string(), fc.double(), fc.bigInt(), fc.date(), fc.uint8Array(), fc.constantFrom(null, undefined)]
  const values = fc.anything({ key, values: leaves, withMap: true, withSet: true, maxDepth: 3 })
  const property = fc.property(values, (value) => {
    const bytes = stored('structured', [value, Buffer.from('x')])
    const text = toReadable(structured(), bytes)
    assert.equal(text[0], '[')
    assert.deepEqual(new Uint8Array(fromReadable(structured(), text)), bytes)
  })
  fc.assert(property, { seed: 1, numRuns: 500 })
})

test('keys and values have the documented forms', () => {
  const value = { at: new Date(0), n: 5n, tags: new Set(['x']), by: new Map([[1, Uint8Array.of(1)]]) }
  assert.equal(
    toReadable(structured(), stored('structured', value)),
    '{"at":{"$date":"1970-01-01T00:00:00.000Z"},"n":{"$bigint":"5"},"tags":{"$set":["x"]},"by":{"$map":[[1,{"$bytes":"AQ=="}]]}}',
  )
  assert.equal(toReadable(codecOf('json'), Buffer.from('[12345678901234567890]')), '[12345678901234567890]')
  for (const [name, typed, meant] of [
    ['tuple', '["acme", 7]', ['acme', 7]],
    ['tuple', 'acme', ['acme']],
    ['tuple', '7', [7]],
    ['tuple', '"7"', ['7']],
    ['tuple', '007', ['007']],
    ['utf8', '"a"', '"a"'],
    ['u32', '7', 7],
    ['u64Big', '18446744073709551615', 2n ** 64n - 1n],
  ] as const)
    assert.deepEqual(new Uint8Array(fromTyped(codecOf(name), typed)), stored(name, meant))
  for (const [name, typed] of [
    ['u32', ''],
    ['u32', '-1'],
    ['tuple', '[acme]'],
    ['structured', 'Netherlands'],
    ['structured', '{"$date":"5 May"}'],
    ['json', '{"$bigint":"1"}'],
    ['msgpack', '1'],
  ])
    assert.throws(() => fromTyped(codecOf(name), typed), { code: 'codecs.cannot_encode' })
})

test('a date must be in the calendar, and a refused tag names its form', () => {
  const typed = (json: object) => new Uint8Array(fromReadable(structured(), JSON.stringify(json)))
  for (const $date of ['2028-02-29', '2027-01-31T23:30:00-05:00', '2027-03-01 00:30Z', '-000001-12-31T00:00:00.000Z'])
    assert.deepEqual(typed({ $date }), stored('structured', new Date($date)))
  for (const $date of ['2027-02-29', '2027-04-31T10:00:00Z', '2027-02-30 10:00+01:00', '2027-01-05 10:00:00'])
    assert.throws(() => typed({ $date }), /\$date with a day of the calendar.*"2027-01-05T10:00:00Z"/, $date)
  assert.throws(() => typed({ $bigint: 7 }), /\$bigint with digits in quotes/)
})
