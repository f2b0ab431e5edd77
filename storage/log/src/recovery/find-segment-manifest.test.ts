/** A reader looks for the segment manifest while the writer removes the segments that a compaction has replaced. */

import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { realDisk } from '@orbitkv/runtime'
import { segmentFileName } from '../layout.ts'
import { findSegmentManifest } from './find-segment-manifest.ts'

test('a segment that is removed after the listing is left out, but a dangling link is an error', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'orbit-manifest-'))
  t.after(() => rmSync(directory, { recursive: true }))
  const segment = join(directory, segmentFileName(9, 'sorted'))
  const disk = realDisk()
  const open = disk.open.bind(disk)
  const removing = t.mock.method(disk, 'open', (...[path, mode]: Parameters<typeof open>) => {
    if (path.endsWith('.sorted')) rmSync(path)
    return open(path, mode)
  })
  const options = { disk, directory, logDirectory: directory, storeId: 'store' }
  writeFileSync(segment, '')
  assert.deepEqual(findSegmentManifest(options).faults, [])
  removing.mock.restore()
  if (process.platform === 'win32') return
  symlinkSync(join(directory, 'unmounted'), segment)
  assert.throws(() => findSegmentManifest(options), { code: 'disk.not_found' })
})
