/** `npm run check` finds every changed file, and selects the tests that the change can affect. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { temporaryFolder } from '../tests/support/files.ts'
import { affectedFolders, affectedTests, changedFiles } from './changes.mjs'
import { coreTests, isCore } from './core-tests.mjs'
import { findTests, isSlow } from './suite.mjs'
import { workspacePackages } from './toolchain.mjs'

const tests = findTests({ slow: true })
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

test('every entry of the core tests names a test, and they run without a change', () => {
  for (const start of Object.values(coreTests).flat())
    assert.ok(
      tests.some((path) => path.startsWith(start)),
      start,
    )
  assert.deepEqual(affectedTests(tests, []), tests.filter(isCore))
})

test('a change to a package adds all of its tests', () => {
  const wanted = tests.filter((path) => isCore(path) || path.startsWith('serve/grpc/'))
  assert.deepEqual(affectedTests(tests, ['serve/grpc/src/index.ts']), wanted)
})

test('a change selects no package with a longer name', () => {
  assert.deepEqual(affectedFolders(['storage/engine/src/some.test.ts', 'storage/engine/README.md']), ['storage/engine'])
})

test('a change to the lockfile selects every package', () => {
  assert.equal(affectedFolders(['package-lock.json']).length, workspacePackages().length + 2)
  assert.deepEqual(
    affectedTests(tests, ['package-lock.json']),
    tests.filter((path) => isCore(path) || !isSlow(path)),
  )
})

test('a changed page or fixture selects the tests that read it', () => {
  assert.ok(
    foldersOf(affectedTests(tests, ['docs/redis-compatibility.md']).filter((path) => !isCore(path))).includes(
      'serve/redis',
    ),
  )
  assert.ok(affectedTests(tests, ['fixtures/log-v1/some.bin']).some((path) => /^storage.*golden/.test(path)))
})
