/** NDJSON: one object per line, error positions, and preserving the original text. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { NdjsonParser } from './ndjson.ts'
import { isProblem, Window } from './window.ts'

function parse(input: string | Uint8Array, blockBytes = 5): string[] {
  const bytes = typeof input === 'string' ? Buffer.from(input) : input
  const parser = new NdjsonParser()
  const window = new Window()
  const found: string[] = []
  for (let position = 0; ; position += blockBytes) {
    for (let parsed = parser.next(window); parsed !== undefined; parsed = parser.next(window)) {
      found.push(
        isProblem(parsed)
          ? `${parsed.line}:${parsed.column} ${parsed.problem}`
          : `${parsed.line} ${parsed.record.text}`,
      )
    }
    if (window.final) break
    if (position >= bytes.length) window.final = true
    else window.add(bytes.subarray(position, position + blockBytes))
  }
  assert.equal(window.offset, bytes.length)
  return found
}

test('objects are read with blank lines, CRLF and an unterminated last line', () => {
  assert.deepEqual(parse('{"a":1}\r\n\n  \n {"b": 12345678901234567890} \n{"c":2}'), [
    '1 {"a":1}',
    '4 {"b": 12345678901234567890}',
    '5 {"c":2}',
  ])
})

test('invalid JSON, non-objects and invalid UTF-8 are reported with their position', () => {
  const bytes = Buffer.concat([
    Buffer.from('{"a":}\n[1]\n "x"\nnull\n{"a":1\n'),
    Buffer.from([0xff, 0x0a]),
    Buffer.from('{}'),
  ])
  const found = parse(bytes)
  assert.match(found[0], /^1:6 is not JSON \(Unexpected token '}'/)
  assert.equal(found[1], '2:1 is JSON but not an object')
  assert.equal(found[2], '3:2 is JSON but not an object')
  assert.equal(found[3], '4:1 is JSON but not an object')
  assert.match(found[4], /^5:7 is not JSON/)
  assert.equal(found[5], '6:1 is not UTF-8')
  assert.equal(found[6], '7 {}')
})

test('the error column is that of the first invalid character', () => {
  const columns = {
    '{"a":1,}': 8,
    '{"a" 1}': 6,
    '{"abc": "x", "d": [1, 2,, 3], "long": "tail that goes on and on and on"}': 25,
    "{'a':1}": 2,
    '{"a":1} x': 9,
    '{"a":01}': 7,
  }
  for (const [text, column] of Object.entries(columns))
    assert.match(parse(text)[0], new RegExp(`^1:${column} is not JSON`), text)
})
