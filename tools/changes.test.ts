/** `npm run check` finds every changed file, and selects the tests that the change can affect. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { temporaryFolder } from '../tests/support/files.ts'
import { affectedFolders, affectedTests, changedFiles, describeLeft } from './changes.mjs'
import { recordedSeconds } from './shards.mjs'
import { findTests, isSlow } from './suite.mjs'
import { workspacePackages } from './toolchain.mjs'

const tests = findTests({ slow: true })
const tidy = tests.filter((path) => path.startsWith('tools/tidy/'))
const addedBy = (...changed: string[]) => affectedTests(tests, changed).selected.filter((path) => !tidy.includes(path))
const secondsOf = (paths: string[]) => paths.reduce((sum, path) => sum + recordedSeconds(path), 0)

test('committed, uncommitted, untracked and moved files have changed; ignored files and newer commits of main have not', (t) => {
  const { path } = temporaryFolder(t)
  const identity = ['-c', 'user.name=test', '-c', 'user.email=test@localhost', '-c', 'commit.gpgSign=false']
  const git = (...args: string[]) => execFileSync('git', [...identity, ...args], { cwd: path, stdio: 'pipe' })
  const commit = (...names: string[]) => {
    for (const name of names) writeFileSync(join(path, name), `${name}\nignored\n`)
    git('add', '.')
    git('commit', '-m', 'change')
  }
  assert.throws(() => changedFiles(undefined, path), /git cannot compare with main/)
  git('init', '--initial-branch=main')
  commit('.gitignore', 'same', 'edited', 'old')
  assert.deepEqual(changedFiles(undefined, path), [])
  git('branch', 'work')
  commit('newer')
  git('checkout', 'work')
  renameSync(join(path, 'old'), join(path, 'moved'))
  commit('committed')
  for (const name of ['edited', 'não tracked', 'ignored']) writeFileSync(join(path, name), 'text')
  assert.deepEqual(changedFiles(undefined, path), ['committed', 'edited', 'moved', 'old', 'não tracked'])
  assert.deepEqual(changedFiles('HEAD', path), ['edited', 'não tracked'])
  assert.throws(() => changedFiles('missing', path), /git cannot compare with missing/)
})

test('the tidy rules always run, and a changed test adds only itself', () => {
  assert.deepEqual(affectedTests(tests, []), { selected: tidy, left: [] })
  for (const path of ['tests/cluster/wide.test.ts', 'tests/life/life.test.ts', 'cluster/shard/src/locks.test.ts'])
    assert.deepEqual(addedBy(path), [path])
})

test('a source file selects its package and its nearest users, and the others are reported', () => {
  const changed = 'cluster/transactions/src/coordinator.ts'
  const selected = addedBy(changed)
  const { left } = affectedTests(tests, [changed])
  for (const path of tests.filter((path) => path.startsWith('cluster/transactions/')))
    assert.ok(selected.includes(path), path)
  assert.ok(selected.includes('tests/cluster/wide.test.ts'))
  assert.ok(secondsOf(selected) <= 800)
  assert.ok(![...selected, ...left].some((path) => /^(foundation|storage)\//.test(path)))
  assert.match(describeLeft(left), /\d+ files that the change can affect: .*tests\/cli \(\d+\)/)
})

test('a file selects the tests that are nearest to it', () => {
  for (const [changed, wanted] of [
    ['cluster/member/src/supervisor.ts', 'cluster/simulation/src/fleet.test.ts'],
    ['storage/engine-log/src/recovery/new-keys.ts', 'storage/engine-log/src/recovery/key-run.test.ts'],
    ['products/actors/src/runtime/run-states.ts', 'products/actors/src/run-control.test.ts'],
    ['tests/hosts/recipes.ts', 'tests/actors/guide.test.ts'],
    ['fixtures/log-v1/some.bin', 'storage/engine-log/src/golden.test.ts'],
    ['docs/api/orders.md', 'tools/api/pages.test.ts'],
  ])
    assert.ok(addedBy(changed).includes(wanted), changed)
})

test('a change selects no package with a longer name', () => {
  assert.deepEqual(affectedFolders(['storage/engine/src/some.test.ts', 'storage/engine/README.md']), ['storage/engine'])
})

test('a change to the lockfile affects every package', () => {
  assert.equal(affectedFolders(['package-lock.json']).length, workspacePackages().length + 2)
  const affected = Object.values(affectedTests(tests, ['package-lock.json'])).flat()
  for (const path of tests) assert.ok(isSlow(path) || affected.includes(path), path)
})

test('a page selects the tests that read it, in either tier, and little else', () => {
  const selected = addedBy('docs/actors.md')
  assert.ok(selected.includes('tests/actors/guide.test.ts'))
  assert.ok(selected.length < 10, selected.join())
  assert.ok(addedBy('docs/redis-compatibility.md').some((path) => path.startsWith('serve/redis/')))
})
