/** Part of `npm run test:upgrade`: programs of the last release compile and behave as they did. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { test } from 'node:test'
import { inspect } from 'node:util'
import { root, temporaryFolder } from '../support/files.ts'
import { continuedTests, corrections, growth } from './differences.ts'
import { release, releaseName } from './release.ts'
import { copyRelease, graftRelease, runReleasedTests, writeTypeProject } from './released-tests.ts'

const corrected = corrections[releaseName.slice(0, 8)] ?? []

test("the release's tests, examples and type samples compile", (context) => {
  const { path } = temporaryFolder(context)
  const project = writeTypeProject(path, graftRelease(release, path))
  const compiler = join(root, 'node_modules/typescript/bin/tsc')
  const { status, stdout } = spawnSync(process.execPath, [compiler, '-p', project], { encoding: 'utf8' })
  assert.equal(status, 0, stdout)
})

test("the release's tests pass, except those that expect a wrong result", async (context) => {
  const { path } = temporaryFolder(context)
  const files = graftRelease(release, path).filter((file) => file.match(process.env.TEST_FILTER ?? ''))
  const { passed, failed } = await runReleasedTests(path, files)
  context.diagnostic(`${passed.length} tests of ${files.length} files passed, and ${failed.size} failed`)
  assert.ok(passed.length + failed.size > 0)
  const excused = corrected.flatMap(({ tests }) => tests)
  const unexplained = [...failed].filter(([name, error]) => {
    const grown = growth.find(({ explains }) => explains(name, Object(error)))
    if (grown !== undefined) context.diagnostic(`${name}: ${grown.what} (${String(error).split('\n')[0]})`)
    return grown === undefined && !excused.includes(name) && !failed.has(continuedTests[name])
  })
  assert.deepEqual(unexplained, [])
  assert.deepEqual(
    passed.filter((name) => excused.includes(name)),
    [],
    'these pass, so remove them from differences.ts',
  )
})

for (const { program, wrongResult } of corrected) {
  test(`${program} shows a wrong result on the release, and passes now`, async (context) => {
    const files = [`tests/upgrade/programs/${program}`]
    const { path } = temporaryFolder(context)
    copyRelease(release, path, release)
    const before = await runReleasedTests(path, files)
    assert.ok(
      [...before.failed.values()].some((error) => wrongResult.test(String(error))),
      inspect(before),
    )
    const now = await runReleasedTests(root, files)
    assert.deepEqual([...now.failed], [])
    assert.ok(now.passed.length > 0)
  })
}
