// @ts-check
/** The tests that `npm run check` runs for every change. They find the most faults for their CPU time, and need no server installed. */

/** The starts of their paths, by what they check. @type {Readonly<Record<string, readonly string[]>>} */
export const coreTests = {
  simulations: [
    'cluster/simulation/',
    'cluster/regions/',
    'cluster/restore/',
    'tests/cluster/simulation.',
    'tests/actors/simulation.',
    'tests/life/',
  ],
  canaries: ['tests/cluster/canaries.', 'tests/cluster/recovery-guards.'],
  'power cuts and damage': [
    'apps/orbitkv/src/crash.fault.',
    'apps/orbitkv/src/store.direct.fault.',
    'apps/orbitkv/src/store.failed-sync.fault.',
    'apps/orbitkv/src/store.failures.fault.',
    'storage/engine-log/src/log/',
    'storage/engine-log/src/recovery/damage',
    'storage/engine-log/src/replication/',
    'storage/engine-log/src/sorted/deletes.',
    'storage/log/',
    'foundation/runtime/src/durable-file.',
    'tests/crash/system-calls.',
  ],
  contracts: [
    'storage/engine-log/src/engine-log.',
    'storage/engine-table/src/engine-table.',
    'tests/backends/contract.',
    'tests/upgrade/surface.',
    'cluster/replication/',
    'cluster/shard/',
    'cluster/transactions/',
  ],
  backups: [
    'storage/backup/src/backup.',
    'storage/backup/src/sets.',
    'storage/backup/src/restore-points.',
    'tests/cli/restore-cut.',
  ],
  runs: ['products/actors/src/run', 'products/actors/src/generated-runs.', 'products/actors/src/once.'],
  access: [
    'serve/access/',
    'serve/redis/src/access/',
    'serve/etcd/src/auth/',
    'products/actors/src/access.',
    'tests/http/access.',
    'tests/hosts/access.',
  ],
  tidy: ['tools/tidy/'],
}

/** @param {string} path */
export function isCore(path) {
  return Object.values(coreTests).some((starts) => starts.some((start) => path.startsWith(start)))
}
