// @ts-check
/**
 * Divides the test files between two tiers. The quick tier, `npm test`, needs only npm's packages and a compiler, and has a
 * budget of time. The system tier, `npm run test:system`, has all other files and the further variants of `dividedTests`. It
 * installs the real servers and the browser.
 */

import { recordedSeconds } from './shards.mjs'

/** @typedef {'quick' | 'system'} Tier */

/** The limit for the recorded times of the quick tier's files. */
export const quickSecondsMax = 800
/** A file with this recorded time or more belongs to the system tier, unless `longQuickTests` has it. */
const longSeconds = 4

/** The long files of the quick tier: crashes, simulations, a journey through real processes for each product, and the released names. */
export const longQuickTests = [
  'apps/orbitkv/src/crash.fault.test.ts',
  'tests/actors/served.test.ts',
  'tests/cluster/journey.test.ts',
  'tests/etcd/workers.test.ts',
  'tests/http/clients.test.ts',
  'tests/keyspaces/cluster.test.ts',
  'tests/life/sequences.test.ts',
  'tests/orders/serve.test.ts',
  'tests/redis/process.test.ts',
  'tests/upgrade/surface.test.ts',
]

/** The starts of the paths in tests/ that run in the simulator, and so need no installed program. */
export const simulatedTests = [
  'tests/actors/simulation.',
  'tests/cluster/canaries.',
  'tests/cluster/recovery-guards.',
  'tests/cluster/simulation.',
  'tests/life/',
]

/** The tests beside the code that need an installed program. */
export const systemTests = [
  'apps/node/src/cli/commands/import/foreign-stores.',
  'bench/redis/with-servers.',
  'foundation/runtime/src/queued-disk.',
]

/** The files of the quick tier that leave most of their seeds and variants to the system tier. See variants.mjs. */
export const dividedTests = [
  'apps/orbitkv/src/crash.fault.test.ts',
  'apps/orbitkv/src/store.cache.model.test.ts',
  'apps/orbitkv/src/store.failed-sync.fault.test.ts',
  'apps/orbitkv/src/store.histories.test.ts',
  'apps/orbitkv/src/store.transactions.history.test.ts',
  'apps/orbitkv/src/store.watch.model.test.ts',
  'cluster/simulation/src/guards.test.ts',
  'products/actors/src/timed-runs.test.ts',
  'storage/backup/src/damage-matrix.test.ts',
  'storage/engine-log/src/ordered/older-states.model.test.ts',
  'tests/life/sequences.test.ts',
  'tests/life/young-shard.test.ts',
]

/** Whether a test may need the real servers, the browser or the built packages. @param {string} path */
export function needsPrograms(path) {
  const isIn = (/** @type {readonly string[]} */ starts) => starts.some((start) => path.startsWith(start))
  return path.startsWith('tests/') ? !isIn(simulatedTests) && !isIn(longQuickTests) : isIn(systemTests)
}

/** @param {string} path @returns {Tier} */
export function tierOf(path) {
  const isShort = recordedSeconds(path) < longSeconds && !needsPrograms(path)
  return isShort || longQuickTests.includes(path) || dividedTests.includes(path) ? 'quick' : 'system'
}
