/** `npm run check` finds every changed file, and selects the tests that the change can affect. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { temporaryFolder } from '../tests/support/files.ts'
import { affectedFolders, affectedTests, changedFiles } from './changes.mjs'
import { findTests } from './suite.mjs'
import { workspacePackages } from './toolchain.mjs'

const tests = findTests({ slow: false })
const foldersOf = (paths: string[]) => [...new Set(paths.map((path) => path.split('/', 2).join('/')))]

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

test('a change to a package selects all of its tests and those of its direct dependants', () => {
  const selected = affectedTests(tests, ['serve/grpc/src/index.ts'])
  const wanted = tests.filter((path) => /^(serve\/(grpc|etcd|orders)|tools\/tidy)\//.test(path))
  assert.deepEqual(selected, wanted)
})

test('a package that needs another only for its tests is a dependant', () => {
  assert.ok(affectedFolders(['cluster/simulation/src/index.ts']).includes('cluster/regions'))
})

test('a change to tests or a README alone selects no dependant, and no package with a longer name', () => {
  assert.deepEqual(affectedFolders(['storage/engine/src/some.test.ts', 'storage/engine/README.md']), ['storage/engine'])
})

test('a change to the lockfile selects everything', () => {
  assert.equal(affectedFolders(['package-lock.json']).length, workspacePackages().length + 2)
  assert.deepEqual(affectedTests(tests, ['package-lock.json']), tests)
})

test('a changed page or fixture selects the tests that read it, and the tidy rules always run', () => {
  assert.ok(foldersOf(affectedTests(tests, ['docs/redis-compatibility.md'])).includes('serve/redis'))
  assert.ok(affectedTests(tests, ['fixtures/log-v1/some.bin']).some((path) => /^storage.*golden/.test(path)))
  assert.deepEqual(foldersOf(affectedTests(tests, [])), ['tools/tidy'])
})
