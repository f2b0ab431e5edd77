/** The memory of a file that is read once and in order. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { FileBytes, OpenFiles } from './file-bytes.ts'

test('a file without a cache frees each piece at the next read, unless it holds a large block', () => {
  const disk = new SimulatedDisk()
  disk.open('/file', 'create').write(new Uint8Array(16 * KiB).fill(7), 0, 16 * KiB, 0)
  const file = new FileBytes('/file', 16 * KiB, new OpenFiles(disk, '/'), undefined)
  const small = file.read(0, 4 * KiB)
  const large = file.read(4 * KiB, 8 * KiB)
  const last = file.read(12 * KiB, 4 * KiB)
  assert.deepEqual([small.length, large.length, last.length], [0, 8 * KiB, 4 * KiB])
})

test('a tree keeps a thousand files open if descriptors are plentiful, and closes some otherwise', () => {
  for (const [left, reopens] of [
    [20_000, false],
    [4096, true],
  ] as const) {
    const disk = new SimulatedDisk()
    const paths = Array.from({ length: 1000 }, (_, number) => `/${number}`)
    for (const path of paths) disk.open(path, 'create').close()
    let opened = 0
    const open = disk.open.bind(disk)
    const counting = (path: string) => {
      opened++
      return open(path, 'read')
    }
    const openFiles = new OpenFiles(Object.assign(disk, { open: counting, openFilesLeft: () => left }), '/')
    const files = paths.map((path) => new FileBytes(path, 0, openFiles, undefined))
    for (const file of [...files, ...files]) file.read(0, 0)
    assert.equal(opened > paths.length, reopens)
  }
})
