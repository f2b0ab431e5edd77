/** The rule that judges a disk without peers. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { DiskProgress } from './disk-monitor.ts'
import { diskProblem } from './disk-verdict.ts'

const idle: DiskProgress = { pendingMs: 0, syncMs: undefined, recentSyncs: 0, errors: 0, lastError: undefined }
const kindOf = (change: Partial<DiskProgress>) => diskProblem({ ...idle, ...change })?.kind

test('an idle disk, an old error, one long sync and a sync of some seconds are no problem', () => {
  assert.equal(kindOf({}), undefined)
  assert.equal(kindOf({ errors: 1, lastError: { ageMs: 60_000, message: 'EIO' } }), undefined)
  assert.equal(kindOf({ syncMs: 3000, recentSyncs: 1 }), undefined)
  assert.equal(kindOf({ pendingMs: 10_000 }), undefined)
})

test('the worst problem is named', () => {
  const slow = { syncMs: 1200, recentSyncs: 4 }
  assert.equal(kindOf(slow), 'disk-slow')
  assert.equal(kindOf({ ...slow, pendingMs: 31_000 }), 'disk-hung')
  const failed = diskProblem({ ...idle, pendingMs: 31_000, errors: 1, lastError: { ageMs: 10, message: 'EIO' } })
  assert.deepEqual(failed, { kind: 'disk-failed', text: 'its disk fails: EIO' })
})
