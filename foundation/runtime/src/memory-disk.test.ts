/** Runs the contract suite on the in-memory disk, and checks that its buffers are reused only when that is safe. */

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { MiB } from '@orbitkv/base'
import { diskSuite } from './disk-suite.ts'
import { MemoryDisk } from './memory-disk.ts'

diskSuite('memory', () => ({ disk: new MemoryDisk(), root: '/', remove: () => {} }))

describe('memory of files', () => {
  const bytes = 2 * MiB

  test('a mapping from offset 0 borrows the buffer of the file until it is released', () => {
    const file = new MemoryDisk().open('/a', 'create')
    file.write(new Uint8Array(bytes).fill(1), 0, bytes, 0)
    const mapping = file.map(0, bytes)
    file.write(Uint8Array.of(2), 0, 1, 7)
    assert.equal(mapping.bytes[7], 2)
    mapping.release()
    assert.equal(mapping.bytes.length, 0)
    const target = new Uint8Array(9)
    assert.equal(file.read(target, 0, 9, 0), 9)
    assert.deepEqual(target, Uint8Array.of(1, 1, 1, 1, 1, 1, 1, 2, 1))
  })

  test('a file that outgrows a mapped buffer leaves the mapping unchanged', () => {
    const file = new MemoryDisk().open('/a', 'create')
    file.write(Uint8Array.of(1, 2, 3), 0, 3, 0)
    const mapping = file.map(0, 3)
    file.write(new Uint8Array(bytes).fill(9), 0, bytes, 0)
    assert.deepEqual(mapping.bytes, Uint8Array.of(1, 2, 3))
    mapping.release()
    const again = file.map(0, bytes)
    assert.equal(again.bytes[0], 9)
  })

  test('the buffer of a removed file is reused only once it is neither open nor mapped', () => {
    const disk = new MemoryDisk()
    const fill = (path: string, value: number) => {
      const file = disk.open(path, 'create')
      file.write(new Uint8Array(bytes).fill(value), 0, bytes, 0)
      return file
    }
    const first = fill('/first', 1)
    const mapping = first.map(0, bytes)
    disk.remove('/first')
    fill('/second', 2)
    assert.equal(mapping.bytes[5], 1)
    first.close()
    fill('/third', 3)
    assert.equal(mapping.bytes[5], 1)
    mapping.release()

    // A read past the end must not affect what is later written there.
    const short = disk.open('/short', 'create')
    assert.equal(short.read(new Uint8Array(9), 0, 9, bytes), 0)

    // The buffer is reused here, and none of its old contents is visible.
    const fourth = disk.open('/fourth', 'create')
    fourth.truncate(bytes)
    fourth.write(Uint8Array.of(4), 0, 1, bytes + 100)
    const target = new Uint8Array(bytes + 101).fill(7)
    assert.equal(fourth.read(target, 0, target.length, 0), target.length)
    assert.equal(
      target.findIndex((value) => value !== 0),
      bytes + 100,
    )
  })
})
