/** The golden state file of version 1. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { realDisk } from '@orbitkv/runtime'
import { readStateFile } from './state-file.ts'

test('a version 1 file is read', () => {
  const fence = { epoch: 3, election: 'e3', members: ['n1/01'], forming: false }
  const path = `${import.meta.dirname}/../../../fixtures/cluster-v1/replica.json`
  assert.deepEqual(readStateFile(realDisk(), path), { id: 'n1/01', fence, store: 'store-02' })
})
