/** A disk's size, where the best size of a transfer is not the size of a block. */

import assert from 'node:assert/strict'
import { statfsSync } from 'node:fs'
import { test } from 'node:test'
import { diskSpace } from './disk-space.ts'

const own = statfsSync(import.meta.dirname)
const virtiofs = { ...own, bsize: 2 ** 20, blocks: 10, bfree: 4, bavail: 3 }

test('blocks are counted in f_frsize', () => {
  assert.deepEqual(diskSpace('.', { ...virtiofs, frsize: 512 }), { usedBytes: 3072, freeBytes: 1536 })
})

test('a Node that leaves f_frsize out gets the same size', {
  skip: (process.platform !== 'linux' || own.bsize !== 4096) && 'it needs a file system of Linux with blocks of 4 KiB',
}, () => {
  const stats = { ...virtiofs, frsize: 0 }
  assert.deepEqual(diskSpace(import.meta.dirname, stats), { usedBytes: 6 * 4096, freeBytes: 3 * 4096 })
})
