/** Part of `npm run test:upgrade`: programs of the last release compile and behave as they did. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { test } from 'node:test'
import { root, temporaryFolder } from '../support/files.ts'
import { correctedTests } from './differences.ts'
import { release, releaseName } from './release.ts'
import { graftRelease, runReleasedTests, writeTypeProject } from './released-tests.ts'

test("the release's tests, examples and type samples compile", (context) => {
  const { path } = temporaryFolder(context)
  const project = writeTypeProject(path, graftRelease(release, path))
  const compiler = join(root, 'node_modules/typescript/bin/tsc')
  const { status, stdout } = spawnSync(process.execPath, [compiler, '-p', project], { encoding: 'utf8' })
  assert.equal(status, 0, stdout)
})

test("the release's tests pass, except those that expect a wrong result", async (context) => {
  const { path } = temporaryFolder(context)
  const files = graftRelease(release, path).filter((file) => file.includes(process.env.TEST_FILTER ?? ''))
  const { passed, failed } = await runReleasedTests(path, files)
  context.diagnostic(`${passed.length} tests of ${files.length} files passed, and ${failed.size} failed`)
  assert.ok(passed.length > 0)
  const corrected = correctedTests[releaseName.slice(0, 8)] ?? {}
  assert.deepEqual(
    [...failed].filter(([name]) => !(name in corrected)),
    [],
  )
  assert.deepEqual(
    passed.filter((name) => name in corrected),
    [],
    'these pass, so remove them from differences.ts',
  )
})
