/** CSV: RFC 4180 syntax, error positions, and round trips with any block size. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { CsvParser, csvLine } from './csv.ts'
import { isProblem, lineFeed, recordBytesMax, Window } from './window.ts'

/** Parses a text in blocks of `blockBytes`. An error is shown as `line:column problem [raw]`. */
function parse(
  input: string | Uint8Array,
  blockBytes = 7,
  delimiter = ',',
  hasEscapes = false,
): (readonly string[] | string)[] {
  const bytes = typeof input === 'string' ? Buffer.from(input) : input
  const parser = new CsvParser(delimiter, 1, lineFeed, 'usual', hasEscapes)
  const window = new Window()
  const found: (readonly string[] | string)[] = []
  for (let position = 0; ; position += blockBytes) {
    for (let parsed = parser.next(window); parsed !== undefined; parsed = parser.next(window)) {
      if (isProblem(parsed))
        found.push(`${parsed.line}:${parsed.column} ${parsed.problem} [${Buffer.from(parsed.raw)}]`)
      else found.push(parsed.record)
    }
    if (window.final) break
    if (position >= bytes.length) window.final = true
    else window.add(bytes.subarray(position, position + blockBytes))
  }
  assert.equal(window.offset, bytes.length, 'everything is consumed')
  return found
}

test('plain records are read with LF or CRLF, with or without a final line ending', () => {
  assert.deepEqual(parse('a,b\nc,d\r\n,\r\ne,f'), [
    ['a', 'b'],
    ['c', 'd'],
    ['', ''],
    ['e', 'f'],
  ])
})

test('blank lines are skipped, but a quoted empty field is a record', () => {
  assert.deepEqual(parse('a\n\n\r\n""\nb\n'), [['a'], [''], ['b']])
})

test('quoted fields may contain doubled quotes, delimiters and line breaks', () => {
  assert.deepEqual(parse('"a,b","c ""d""","e\r\nf"\r\n"","x"\n'), [
    ['a,b', 'c "d"', 'e\r\nf'],
    ['', 'x'],
  ])
})

test('a quoted field may end the file with a bare carriage return', () => {
  assert.deepEqual(parse('a,"b"\r'), [['a', 'b']])
})

test('the delimiter is configurable', () => {
  assert.deepEqual(parse('a,b\t"c\td"\n', 3, '\t'), [['a,b', 'c\td']])
})

test('text after a closing quote is reported with line and column, and parsing continues', () => {
  assert.deepEqual(parse('a,b\n"x"y,z\nc,d\n'), [
    ['a', 'b'],
    '2:4 there is text after a closing quote; double a quote inside a field ["x"y,z]',
    ['c', 'd'],
  ])
})

test('a quote inside an unquoted field is text, unless only spaces precede it', () => {
  assert.deepEqual(parse('5" pipe,"a,b"\n1, "Ada"\nok\n'), [
    ['5" pipe', 'a,b'],
    '2:4 there is a quote inside an unquoted field; quote the field and double the quote [1, "Ada"]',
    ['ok'],
  ])
})

test('a field of TSV may begin with a quoted word, with any block size', () => {
  for (const blockBytes of [1, 2, 100]) {
    assert.deepEqual(parse('1\t"Hello" again\t"a ""b"" c"\r\n', blockBytes, '\t'), [['1', '"Hello" again', 'a "b" c']])
  }
})

test('error columns count characters, and line numbers include line breaks inside a record', () => {
  assert.deepEqual(
    parse('"ä\nöü"x\nb\n')[0],
    '2:4 there is text after a closing quote; double a quote inside a field ["ä\nöü"x]',
  )
})

test('an unclosed quote is reported where it opens', () => {
  assert.deepEqual(parse('a,b\nc,"d\ne,f\n'), [['a', 'b'], '2:3 a quote is opened and never closed [c,"d\ne,f\n]'])
})

test('invalid UTF-8 is reported and never replaced', () => {
  const bytes = Buffer.concat([
    Buffer.from('a,'),
    Buffer.from([0xff]),
    Buffer.from('\n"'),
    Buffer.from([0xc3]),
    Buffer.from('"\nb\n'),
  ])
  const found = parse(bytes)
  assert.match(String(found[0]), /^1:1 is not UTF-8/)
  assert.match(String(found[1]), /^2:1 is not UTF-8/)
  assert.deepEqual(found[2], ['b'])
})

test('text inside the quotes of a malformed record never becomes a record', () => {
  for (const bad of ['\xff,"a\n9,x\n"', '"a\xff\n9,x\n"', ' "pipe,"a\n9,x\n"', '"a"b,"a\n9,x\n"']) {
    const [problem, ...rest] = parse(Buffer.from(`${bad}\n2,b\n`, 'latin1'))
    assert.equal(typeof problem, 'string')
    assert.deepEqual(rest, [['2', 'b']])
  }
})

test('an oversized record is reported, and memory stays bounded', () => {
  const block = Buffer.alloc(1024 * 1024, 'x')
  const parser = new CsvParser()
  const window = new Window()
  window.add(Buffer.from('"'))
  let blocks = 0
  let parsed = parser.next(window)
  while (parsed === undefined) {
    window.add(block)
    blocks++
    parsed = parser.next(window)
  }
  assert.ok(isProblem(parsed))
  assert.match(parsed.problem, /larger than 32\.0 MiB/)
  assert.ok(parsed.isFatal)
  assert.ok(blocks * block.length <= recordBytesMax + block.length)
})

const field = fc.oneof(
  fc.string({ unit: 'grapheme' }),
  fc.constantFrom('', '"', ',', '\r\n', '\n', '\r', '""', 'a"b', ' '),
)
const records = fc.array(fc.array(field, { minLength: 1, maxLength: 4 }), { maxLength: 8 })
const seed = Number(process.env.ORBIT_SEED ?? 1)

test(`records round-trip with any block size, seed ${seed}`, () => {
  fc.assert(
    fc.property(records, fc.integer({ min: 1, max: 40 }), (wanted, blockBytes) => {
      assert.deepEqual(parse(wanted.map(csvLine).join(''), blockBytes), wanted)
    }),
    { seed, numRuns: 500 },
  )
})

test(`records with backslash escapes round-trip with any block size, seed ${seed}`, () => {
  const text = fc.string({ unit: fc.constantFrom('"', '\\', ',', '\n', 'a', ' '), minLength: 1 })
  const quoted = (cell: string) => `"${cell.replace(/["\\]/g, '\\$&')}"`
  const bare = (cell: string) => cell.replace(/["\\,\n]/g, '\\$&')
  const rows = fc.array(fc.array(text, { minLength: 1, maxLength: 3 }), { maxLength: 4 })
  fc.assert(
    fc.property(rows, fc.constantFrom(quoted, bare), fc.integer({ min: 1, max: 9 }), (wanted, write, blockBytes) => {
      const file = wanted.map((row) => `${row.map(write).join()}\r\n`).join('')
      assert.deepEqual(parse(file, blockBytes, ',', true), wanted)
    }),
    { seed, numRuns: 500 },
  )
})

test(`arbitrary bytes are fully consumed, with the same result for any block size, seed ${seed}`, () => {
  const bytes = fc.array(fc.constantFrom(0x22, 0x2c, 0x0a, 0x0d, 0x61, 0xc3, 0xa4), { maxLength: 60 })
  fc.assert(
    fc.property(bytes, fc.integer({ min: 1, max: 9 }), (given, blockBytes) => {
      assert.deepEqual(parse(Uint8Array.from(given), blockBytes), parse(Uint8Array.from(given), 1000))
    }),
    { seed, numRuns: 2000 },
  )
})
