// @ts-check
/**
 * Divides the test files between two tiers. The quick tier, `npm test`, needs only npm's packages and a compiler. The system
 * tier, `npm run test:system`, has all other files, and installs the real servers and the browser.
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

/** @param {string} path @returns {Tier} */
export function tierOf(path) {
  const isIn = (/** @type {readonly string[]} */ starts) => starts.some((start) => path.startsWith(start))
  const isQuick = path.startsWith('tests/') ? Object.values(quickTests).some(isIn) : !isIn(systemTests)
  return isQuick ? 'quick' : 'system'
}
