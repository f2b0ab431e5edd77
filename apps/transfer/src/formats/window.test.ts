/** The parse window: offsets, the hash of consumed bytes, and byte order marks. */

import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { test } from 'node:test'
import { skipByteOrderMark, Window } from './window.ts'

const sha256 = (text: string) => createHash('sha256').update(text).digest('hex')

test('the digest covers the file up to an offset, regardless of block and record boundaries', () => {
  const window = new Window()
  window.add(Buffer.from('abcdef'))
  window.consume(window.start + 2)
  assert.equal(window.digest(2), sha256('ab'))
  window.consume(window.start + 2)
  window.add(Buffer.from('ghi'))
  assert.equal(window.offset, 4)
  assert.equal(window.digest(4), sha256('abcd'))
  window.consume(window.start + 1)
  window.consume(window.end)
  assert.equal(window.digest(5), sha256('abcde'), 'slightly before the consumed offset')
  assert.equal(window.digest(9), sha256('abcdefghi'))
})

test('a resumed window continues the earlier hash', () => {
  const window = new Window(3, createHash('sha256').update('abc'))
  window.add(Buffer.from('def'))
  window.consume(window.end)
  assert.equal(window.offset, 6)
  assert.equal(window.digest(6), sha256('abcdef'))
})

test('a byte order mark is skipped', () => {
  for (const [text, offset] of Object.entries({ '\ufeffa': 3, a: 0 })) {
    const window = new Window()
    window.add(Buffer.from(text))
    skipByteOrderMark(window)
    assert.equal(window.offset, offset)
  }
})
