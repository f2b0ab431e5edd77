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
