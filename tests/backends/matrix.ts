/**
 * `npm run test:backends [-- contract|store|crash [BACKEND]]`: the contract, store and crash suites on every table backend.
 * `npm test` runs them on `mmap`, and a selection on the others.
 */

import { spawnSync } from 'node:child_process'
import { globSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { mmapOnlyFiles, mmapOnlyTests } from './mmap-only.ts'

const root = fileURLToPath(new URL('../../', import.meta.url))
const allBackends = ['lsm_tree', 'rocksdb', 'btree']
const [suite, backend] = process.argv.slice(2)
const backends = allBackends.filter((name) => (backend ?? name) === name)
if (![undefined, 'contract', 'store', 'crash'].includes(suite) || backends.length === 0) {
  console.error(`usage: npm run test:backends -- [contract|store|crash [${allBackends.join('|')}]]`)
  process.exit(2)
}

function run(title: string, args: readonly string[], env: Record<string, string> = {}): void {
  console.log(`\n== ${title}`)
  const { status } = spawnSync(process.execPath, [...process.execArgv, '--test', '--test-reporter=spec', ...args], {
    cwd: root,
    env: { ...process.env, TEST_MATRIX: '1', ...env },
    stdio: 'inherit',
  })
  if (status !== 0) process.exitCode = 1
}

/** Runs tests that were written for the default backend. */
function runOn(name: string, title: string, files: readonly string[]): void {
  const skips = mmapOnlyTests.map((test) => `--test-skip-pattern=${test}`)
  const preload = `--import=${new URL('use-backend.ts', import.meta.url)}`
  run(`${title}: ${name}`, [preload, ...skips, ...files], { ORBIT_PERSISTENCE_BACKEND: name })
}

for (const name of backends) {
  const only = `--test-name-pattern=${name}`
  if ((suite ?? 'contract') === 'contract') run(`contract: ${name}`, [only, 'tests/backends/contract.test.ts'])
  if ((suite ?? 'store') === 'store') {
    const files = globSync('apps/orbitkv/src/store.*.test.ts', { cwd: root })
    runOn(
      name,
      'store',
      files.filter((file) => !mmapOnlyFiles.some((part) => file.includes(part))),
    )
  }
  if ((suite ?? 'crash') === 'crash') {
    run(`kills: ${name}`, [only, 'tests/crash/kill.test.ts'])
    runOn(name, 'kills of a server and during upkeep', ['tests/crash/server.test.ts', 'tests/crash/upkeep.test.ts'])
  }
}
