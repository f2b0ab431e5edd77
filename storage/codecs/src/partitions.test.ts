/** The partitioned form of tuples, compared with the plain one. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { partitionBytesOf } from './partitions.ts'
import { encodeTuple, partitionedTuple, type TupleElement } from './tuple.ts'

const texts = ['', 'a', 'a\0', 'a\0b', '{', '|', '}', '~', '|0', '|1', '{}', 'a}', 'é']
const elements: TupleElement[] = [
  null,
  true,
  -1,
  0,
  1.8e302,
  125n,
  ...texts,
  Uint8Array.of(0x7d, 0, 0xff),
  [],
  ['}'],
  ['}', 1],
]
const tuples = [[], ...elements.flatMap((first) => [[first], ...elements.map((second) => [first, second])])]
const encode = (tuple: readonly TupleElement[]): Uint8Array => partitionedTuple.encode(tuple) as Uint8Array

test('partitioned tuples sort as plain ones, and decode to themselves', () => {
  const sortedBy = (form: typeof encode) => tuples.toSorted((a, b) => Buffer.compare(form(a), form(b)))
  assert.deepEqual(sortedBy(encode), sortedBy(encodeTuple))
  for (const tuple of tuples) {
    const padded = Buffer.concat([Buffer.from('{'), encode(tuple), Buffer.from('}')])
    assert.deepEqual(partitionedTuple.decode(new Uint8Array(padded), 1, padded.length - 2), tuple)
  }
})

test('the hash tag of a key is its whole first element, and nothing else', () => {
  for (const tuple of tuples.slice(1)) {
    const bytes = encode(tuple)
    assert.deepEqual(bytes.subarray(0, partitionBytesOf(bytes)), encode([tuple[0]]))
    assert.equal(partitionBytesOf(encodeTuple(tuple)), 0)
  }
  assert.equal(Buffer.from(encode(['a}|', true])).toString('latin1'), '{@a|1|0\0}\x12')
})

test('bytes without one partition are refused', () => {
  for (const text of ['@a\0', '{@a\0', '{}', '{@a\0@b\0}', '{@a}'])
    assert.throws(() => partitionedTuple.decode(Buffer.from(text), 0, text.length), { code: 'codecs.cannot_decode' })
})
