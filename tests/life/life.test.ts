/** Some lives pass, a life replays exactly, and each fix of recovery is missed when it is undone. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { seedsFor } from '@orbitkv/base'
import { prepareGuards } from '../cluster/broken-rules.ts'
import { revertedFixes } from './reverted-fixes.ts'

// Faults raise many errors, whose stacks are a good part of the run time. `run.ts --trace` shows them.
Error.stackTraceLimit = 0
const revert = prepareGuards(revertedFixes)
const { simulateLife } = await import('./simulate.ts')
const { drills } = await import('./drills.ts')

for (const seed of seedsFor('life', {
  kept: [
    11, 27, 562, 4252, 4492, 4689, 6328, 6483, 6519, 6522, 6613, 7386, 7430, 7904, 7992, 12066, 12150, 12674, 13373,
    15120, 15204, 17158, 18583, 19084, 19518, 910050,
  ],
  fresh: 2,
})) {
  test(`the operator keeps the data through ten steps, seed ${seed}`, async () => {
    const { failure, story } = await simulateLife(seed)
    if (failure !== undefined) assert.fail(`${story.join('\n')}\n${failure.message}`)
  })
}

test('a time in a history that old copies have abandoned restores', async () => {
  assert.ifError((await simulateLife(2_000_013, ['put back copies'])).failure)
})

test('a time between the new starts of a parent and of the shard that was split off it restores', async () => {
  assert.ifError((await simulateLife(3_000_021, ['put back copies'])).failure)
})

test('a life replays exactly', async () => {
  const script = ['lose a shard', 'restore']
  assert.deepEqual(await simulateLife(1, script), await simulateLife(1, script))
})

for (const [fix, [{ violation }]] of Object.entries(revertedFixes)) {
  test(`canary: ${fix} is caught`, async (t) => {
    revert(fix)
    t.after(() => revert(undefined))
    const { failure } = await simulateLife(1, [], drills[fix])
    assert.match(failure?.message ?? 'nothing failed', violation)
  })
}

for (const [fix, drill] of Object.entries(drills)) {
  test(`with every fix in place, the drill of ${fix} passes`, async () => {
    assert.ifError((await simulateLife(1, [], drill)).failure)
  })
}
