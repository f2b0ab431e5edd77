/** Ten times the churn leaves a deployment as small and as quiet as before, and each fix of growth is missed when undone. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { seedsFor } from '@orbitkv/base'
import { type Edit, prepareGuards } from '../cluster/broken-rules.ts'

/** Each undoes one kind of removal as the source loads, and names the measure that must then grow. */
const revertedFixes: readonly (readonly [measure: string, ...Edit])[] = [
  ['files: sorted', 'sorted/compaction-policy.ts', 'small.length < smallCountMin', 'true'],
  ['keys: actors.inbox', 'runtime/acknowledgements.ts', 'inbox?.sequence !== sequence', 'true'],
  ['keys: orders.retired', 'upkeep/retirement.ts', 'owner.now() - this.#keptMs', '0'],
  ['objects: archive', 'archive/parquet-merge.ts', 'keys.length < (keys.some(isMerged) ? 2 : filesMin)', 'true'],
]

// They share one name, so that one run undoes them all.
const [revert] = revertedFixes.map((all) => prepareGuards({ all }))
const { age } = await import('./age.ts')
const { growthOf } = await import('./census.ts')
const { alone, clustered } = await import('./deployments.ts')
const server = { deploy: alone, roundsPerPeriod: 8, overwritesPerPeriod: 16 }
/** A cluster's rounds and heartbeats take far more CPU time. */
const cluster = { deploy: clustered, roundsPerPeriod: 4, overwritesPerPeriod: 0 }

for (const seed of seedsFor('ageing', { kept: [], fresh: 1 })) {
  for (const backend of ['mmap', 'lsm_tree'] as const) {
    test(`a server stays level on ${backend}, seed ${seed}`, async () => {
      assert.deepEqual(growthOf(...(await age({ seed, backend, ...server }))), [])
    })

    test(`a cluster stays level on ${backend} while its nodes are replaced and a shard splits, seed ${seed}`, async () => {
      assert.deepEqual(growthOf(...(await age({ seed, backend, ...cluster }))), [])
    })
  }
}

test('canary: each reverted fix makes its own measure grow', async (t) => {
  revert('all')
  t.after(() => revert(undefined))
  const growth = growthOf(...(await age({ seed: 1, backend: 'mmap', ...server }))).join('\n')
  t.diagnostic(growth)
  for (const [measure] of revertedFixes) assert.ok(growth.includes(`${measure} from`), `${measure} is level`)
})
