/**
 * `npm run test:backends [-- contract|store|crash [BACKEND [FILES]]]`: the contract, store and crash suites on every table
 * backend. FILES is a regular expression for the test files to run. `test:system` runs the suites on `mmap`, and a selection
 * on the others.
 */

import { spawnSync } from 'node:child_process'
import { globSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { mmapOnlyFiles, mmapOnlyTests, simulatedDiskTests } from './mmap-only.ts'

const root = fileURLToPath(new URL('../../', import.meta.url))
const allBackends = ['lsm_tree', 'rocksdb', 'btree']
const [suite, backend, pattern = ''] = process.argv.slice(2)
const backends = allBackends.filter((name) => (backend ?? name) === name)
if (![undefined, 'contract', 'store', 'crash'].includes(suite) || backends.length === 0) {
  console.error(`usage: npm run test:backends -- [contract|store|crash [${allBackends.join('|')} [FILES]]]`)
  process.exit(2)
}

function run(title: string, flags: readonly string[], files: readonly string[], env: NodeJS.ProcessEnv = {}): void {
  const chosen = files.filter((file) => new RegExp(pattern).test(file))
  if (chosen.length === 0) return
  console.log(`\n== ${title}`)
  const args = [...process.execArgv, '--test', '--test-reporter=spec', ...flags, ...chosen]
  const { status } = spawnSync(process.execPath, args, {
    cwd: root,
    env: { ...process.env, TEST_MATRIX: '1', TEST_SEEDS: 'new', ...env },
    stdio: 'inherit',
  })
  if (status !== 0) process.exitCode = 1
}

/** Runs tests that were written for the default backend. */
function runOn(name: string, title: string, files: readonly string[]): void {
  const preload = `--import=${new URL('use-backend.ts', import.meta.url)}`
  const skipped = name === 'lsm_tree' ? mmapOnlyTests : [...mmapOnlyTests, ...simulatedDiskTests]
  const flags = [preload, ...skipped.map((test) => `--test-skip-pattern=${test}`)]
  run(`${title}: ${name}`, flags, files, { ORBIT_PERSISTENCE_BACKEND: name })
}

const storeFiles = globSync('apps/orbitkv/src/store.*.test.ts', { cwd: root }).filter(
  (file) => !mmapOnlyFiles.some((part) => file.includes(part)),
)

if ((suite ?? 'store') === 'store') {
  run('damage', [`--test-name-pattern=damage on ${backend ?? ''}`], ['tests/backends/damage-matrix.test.ts'])
}

for (const name of backends) {
  const only = [`--test-name-pattern=${name}`]
  if ((suite ?? 'contract') === 'contract') run(`contract: ${name}`, only, ['tests/backends/contract.test.ts'])
  if ((suite ?? 'store') === 'store') {
    runOn(name, 'store', storeFiles)
    run(`cold data: ${name}`, only, ['tests/cold/services.test.ts', 'tests/cold/redis.test.ts'])
    run(`a full disk: ${name}`, only, ['tests/backends/full-disk.test.ts'])
    if (name === 'lsm_tree') run('a memory cap', [], ['tests/backends/memory-cap.test.ts'])
  }
  if ((suite ?? 'crash') === 'crash') {
    run(`kills: ${name}`, only, ['tests/crash/kill.test.ts', 'tests/backends/cluster.test.ts'])
    runOn(name, 'kills of a server and during maintenance', [
      'tests/crash/server.test.ts',
      'tests/crash/maintenance.test.ts',
    ])
  }
}
