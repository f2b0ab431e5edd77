/** The one reader of operators' files. */

import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { gzipSync } from 'node:zlib'
import { readOperatorFile } from './operator-file.ts'

const folder = mkdtempSync(join(tmpdir(), 'orbit-operator-file-'))
after(() => rmSync(folder, { recursive: true }))

function read(contents: string | Buffer, bytesMax?: number): Buffer {
  writeFileSync(join(folder, 'file'), contents)
  return readOperatorFile(join(folder, 'file'), bytesMax)
}

test('every encoding and line ending gives the same text', () => {
  const text = 'user zoë on\nuser ada off\n'.repeat(5000)
  const utf16 = (source: string) => Buffer.from(source, 'utf16le')
  const saved = [`\ufeff${text}`, text.replaceAll('\n', '\r\n'), text.replaceAll('\n', '\r')]
  for (const contents of [...saved, utf16(saved[0]), utf16(saved[0]).swap16()])
    assert.ok(read(contents).toString() === text)
})

test('bytes that are not UTF-8 stay as they are', () => {
  assert.deepEqual(read(Buffer.from('user \xff\xe9', 'latin1')), Buffer.from('user \xff\xe9', 'latin1'))
})

test('a compressed or oversized file is refused', () => {
  assert.throws(() => read(gzipSync('user ada')), /compressed with gzip/)
  assert.throws(() => read(Buffer.from('user ada', 'utf16le')), /UTF-16 without a byte order mark/)
  assert.equal(read('1234', 4).length, 4)
  assert.throws(() => read('12345', 4), /larger than/)
})
