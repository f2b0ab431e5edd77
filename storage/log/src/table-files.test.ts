/** The pinned files of a table are released by the concurrent copies of a backup. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { FilesHold } from '@orbitkv/engine'
import { holdTableFiles } from './table-files.ts'

test('a checkpoint is released once, also if the release of a log segment is still under way', async () => {
  const removal = Promise.withResolvers<void>()
  const segment = { kind: 'log', number: 1, seed: 1, path: '/log', bytes: 1 }
  const log = { files: [segment], release: (files: unknown[]) => files.includes(segment) && removal.promise }
  let releases = 0
  const files = [{ name: '000008.sst', path: '/table', bytes: 1, immutable: true }]
  const release = async () => void releases++
  const hold = holdTableFiles(log as unknown as FilesHold, 'rocksdb', { files, release }, () => 1)
  const slow = hold.release([hold.files[1]])
  await hold.release([hold.files[0]])
  removal.resolve()
  await slow
  assert.equal(releases, 1)
})
