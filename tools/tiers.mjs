// @ts-check
/**
 * Divides the test files between two tiers. The quick tier, `npm test`, needs only npm's packages and a compiler. The system
 * tier, `npm run test:system`, has all other files and the further variants of `dividedTests`. It installs the real servers and
 * the browser.
 */

/** @typedef {'quick' | 'system'} Tier */

/** The starts of the paths in tests/ that belong to the quick tier. @type {Readonly<Record<string, readonly string[]>>} */
export const quickTests = {
  simulations: [
    'tests/actors/simulation.',
    'tests/cluster/canaries.',
    'tests/cluster/recovery-guards.',
    'tests/cluster/simulation.',
    'tests/keyspaces/cluster.',
    'tests/life/',
  ],
  'journeys through real processes': [
    'tests/redis/process.',
    'tests/http/clients.',
    'tests/etcd/workers.',
    'tests/actors/served.',
    'tests/orders/serve.',
    'tests/cluster/journey.',
  ],
  'released names': ['tests/upgrade/surface.'],
}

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
  'apps/orbitkv/src/store.direct.fault.test.ts',
  'apps/orbitkv/src/store.directory.test.ts',
  'apps/orbitkv/src/store.expiry.fault.test.ts',
  'apps/orbitkv/src/store.failed-sync.fault.test.ts',
  'apps/orbitkv/src/store.histories.test.ts',
  'apps/orbitkv/src/store.indexes.model.test.ts',
  'apps/orbitkv/src/store.surroundings.test.ts',
  'apps/orbitkv/src/store.transactions.history.test.ts',
  'apps/orbitkv/src/store.unreadable.fault.test.ts',
  'apps/orbitkv/src/store.watch.model.test.ts',
  'apps/planner/src/simulation/simulation.test.ts',
  'cluster/regions/src/failover.test.ts',
  'cluster/simulation/src/guards.test.ts',
  'foundation/runtime/src/real-network.test.ts',
  'products/actors/src/generated-runs.test.ts',
  'products/actors/src/timed-runs.test.ts',
  'products/orders/src/orders.model.test.ts',
  'products/orders/src/split.test.ts',
  'products/orders/src/upkeep/retirement.test.ts',
  'serve/etcd/src/api/ranges.test.ts',
  'serve/redis/src/collections/crash.fault.test.ts',
  'serve/redis/src/server/every-miss.test.ts',
  'serve/redis/src/server/random-commands.test.ts',
  'serve/redis/src/workers/workers.model.test.ts',
  'storage/backup/src/backup.model.test.ts',
  'storage/backup/src/damage-matrix.test.ts',
  'storage/backup/src/schedule.test.ts',
  'storage/engine-log/src/checkpoint/checkpoint.model.test.ts',
  'storage/engine-log/src/memory/index-cap.model.test.ts',
  'storage/engine-log/src/ordered/learned-index.test.ts',
  'storage/engine-log/src/ordered/older-states.model.test.ts',
  'storage/engine-log/src/readers/reader.model.test.ts',
  'storage/engine-log/src/sorted/compaction.model.test.ts',
  'storage/engine-lsm/src/tree.test.ts',
  'storage/engine-table/src/engine.fault.test.ts',
  'tests/actors/simulation.test.ts',
  'tests/cluster/canaries.test.ts',
  'tests/cluster/recovery-guards.test.ts',
  'tests/cluster/simulation.test.ts',
  'tests/life/disasters.test.ts',
  'tests/life/life.test.ts',
  'tests/life/recovery-cut.test.ts',
  'tests/life/replaced-replica.test.ts',
  'tests/life/sequences.test.ts',
  'tests/life/young-shard.test.ts',
]

/** @param {string} path @returns {Tier} */
export function tierOf(path) {
  const isIn = (/** @type {readonly string[]} */ starts) => starts.some((start) => path.startsWith(start))
  const isQuick = path.startsWith('tests/') ? Object.values(quickTests).some(isIn) : !isIn(systemTests)
  return isQuick ? 'quick' : 'system'
}
