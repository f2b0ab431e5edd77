/** NDJSON: one object per line, error positions, and preserving the original text. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { NdjsonParser } from './ndjson.ts'
import { parseAll } from './parser-suite.ts'
import { isProblem } from './window.ts'

async function parse(input: string | Uint8Array): Promise<string[]> {
  const found = await parseAll(new NdjsonParser(), Buffer.from(input), 5)
  return found.map((one) =>
    isProblem(one) ? `${one.line}:${one.column} ${one.problem}` : `${one.line} ${one.record.text}`,
  )
}

test('objects are read with blank lines, CRLF and an unterminated last line', async () => {
  assert.deepEqual(await parse('{"a":1}\r\n\n  \n {"b": 12345678901234567890} \n{"c":2}'), [
    '1 {"a":1}',
    '4 {"b": 12345678901234567890}',
    '5 {"c":2}',
  ])
})

test('invalid JSON, non-objects and invalid UTF-8 are reported with their position', async () => {
  const bytes = Buffer.concat([
    Buffer.from('{"a":}\n[1]\n "x"\nnull\n{"a":1\n'),
    Buffer.from([0xff, 0x0a]),
    Buffer.from('{}'),
  ])
  const found = await parse(bytes)
  assert.match(found[0], /^1:\d is not JSON \(Unexpected token '}'/)
  assert.equal(found[1], '2:1 is JSON but not an object')
  assert.equal(found[2], '3:2 is JSON but not an object')
  assert.equal(found[3], '4:1 is JSON but not an object')
  assert.match(found[4], /^5:7 is not JSON/)
  assert.equal(found[5], '6:1 is not UTF-8')
  assert.equal(found[6], '7 {}')
})
