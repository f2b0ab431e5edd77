/** A few seeds of late copies in the simulated cluster. They need their own process, since they give the client the simulated clock. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { seedsFor } from '@orbitkv/base'
import { lateCopiesRun } from './late-copies-run.ts'
import { tenantsRun } from './tenants-run.ts'

// Without deadlines, the kept seeds count an increment twice: after a paused node, and after other faults.
for (const seed of seedsFor('late copies', { kept: [2, 3], fresh: 1 })) {
  test(`no write runs twice, seed ${seed}`, async () => {
    const { failure, answered } = await lateCopiesRun(seed)
    assert.ifError(failure)
    assert.ok(answered > 0)
  })
}

// In the kept seed, a request for two shards is repeated after a split.
for (const seed of seedsFor('tenants', { kept: [740114], fresh: 2 })) {
  test(`writes that share a commit keep their own outcomes, seed ${seed}`, async () => {
    const { failure, answered } = await tenantsRun(seed)
    assert.ifError(failure)
    assert.ok(answered > 0)
  })
}
