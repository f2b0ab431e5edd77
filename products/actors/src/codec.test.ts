/** Tests the encoding of states and keys: which values each codec preserves exactly, and which it rejects. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { decodeStored, encodeResult, encodeStored, storedAsJson } from './api/codec.ts'

const extended = {
  at: new Date(1_700_000_000_000),
  scores: new Map<unknown, unknown>([['a.b', new Set([1n, new Date(0)])]]),
  bytes: new Uint8Array([0, 1, 2, 255]).subarray(1),
  buffer: Buffer.from('hi'),
}
const stored =
  '~{"json":{"at":"2023-11-14T22:13:20.000Z","scores":[["a.b",["1","1970-01-01T00:00:00.000Z"]]],"bytes":"AQL/","buffer":"aGk="},' +
  '"meta":{"values":{"at":["Date"],"scores":["map",{"0.1":["set",{"0":["bigint"],"1":["Date"]}]}],' +
  '"bytes":[["custom","Uint8Array"]],"buffer":[["custom","Buffer"]]},"v":1}}'

test('superjson keeps Date, Map, Set, bigint and bytes, in the documented format', () => {
  assert.equal(encodeStored(extended, 'the state', 'superjson'), stored)
  assert.deepEqual(decodeStored(stored), extended)
  assert.equal(encodeStored(decodeStored(stored), 'the state', 'superjson'), stored, 'reading is no change')
  assert.equal(JSON.parse(storedAsJson(stored)).at, '2023-11-14T22:13:20.000Z')
  assert.equal(decodeStored(encodeStored(5n, 'the state', 'superjson')), 5n)
})

test('plain JSON has one text with either codec, so opting in needs no migration', () => {
  for (const value of [{ json: 1, meta: { values: ['Date'] } }, '~text', [], null, undefined]) {
    const text = encodeStored(value, 'the state', undefined)
    assert.equal(encodeStored(value, 'the state', 'superjson'), text)
    assert.deepEqual(decodeStored(text), value)
  }
})

test('what would come back changed is refused', () => {
  const cycle = new Map()
  cycle.set('self', cycle)
  const refused = [
    new Date(Number.NaN),
    new Set([new (class Point {})()]),
    new (class Cache extends Map {})(),
    new Float32Array(1),
    new Map([['a', () => {}]]),
    { constructor: 1n },
    cycle,
  ]
  for (const value of refused) {
    assert.throws(() => encodeStored({ value }, 'the state', 'superjson'), { code: 'actors.not_json' })
  }
  assert.throws(() => encodeStored(extended, 'the state', 'json'), /at is an instance of Date/)
  assert.throws(() => encodeStored(new Uint8Array(800_000), 'the state', 'superjson'), { code: 'actors.too_large' })
})

test("a step's result may have JSON under the names constructor and prototype, beside other values", () => {
  const team = { name: ',"constructor_":', prototype: true }
  const car = { constructor: team, constructor_: 2, at: new Date(5), team }
  const result = { car, cars: new Map([[1n, new Set([[car]])]]), bytes: Buffer.from('hi') }
  const decoded = decodeStored(encodeResult(result, 'the result')) as typeof result
  assert.deepEqual(Object.entries(decoded.car), Object.entries(car))
  assert.equal([...decoded.cars.get(1n)!][0][0], decoded.car)
  assert.deepEqual(decoded.bytes, result.bytes)
  assert.throws(() => encodeResult({ constructor: new Date(5) }, 'the result'), { code: 'actors.not_json' })
})
