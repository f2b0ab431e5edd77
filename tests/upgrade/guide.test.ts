/**
 * Follows the example of docs/operating/upgrading.md. This code stands in for both releases, unless TEST_OLD_LAUNCHER
 * names the `bin/orbit.js` of an earlier one.
 */

import assert from 'node:assert/strict'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { Walkthrough } from '../packages/walkthrough.ts'
import { root, temporaryFolder } from '../support/files.ts'
import { launcher } from '../support/orbit.ts'
import { cleanEnvironment, nodeFlags } from '../support/process.ts'

/** Takes the place of `npm install --global --prefix`. */
function install(prefix: string, nodeArguments: readonly string[]): void {
  const command = [process.execPath, ...nodeArguments].map((word) => `'${word.replaceAll("'", "'\\''")}'`).join(' ')
  mkdirSync(join(prefix, 'bin'), { recursive: true })
  writeFileSync(join(prefix, 'bin', 'orbit'), `#!/bin/sh\nexec ${command} "$@"\n`, { mode: 0o755 })
}

test('the example of the upgrading guide keeps its key, and leaves a way back', async (t) => {
  const page = readFileSync(join(root, 'docs', 'operating', 'upgrading.md'), 'utf8')
  const [, beforeStop, afterStop] = /^npm install .*?^```$(.*?)^(Press Ctrl-C.*?)^## /ms.exec(page) ?? []
  assert.match(afterStop, /^It prints:$/m)
  const folder = temporaryFolder(t).path

  // A subtest, so that its servers have ended before the folder is removed.
  await t.test('as written', async (t) => {
    const reader = await Walkthrough.begin(t, { folder, env: cleanEnvironment() })
    const current = [...nodeFlags, launcher]
    const oldLauncher = process.env.TEST_OLD_LAUNCHER
    install(join(reader.directory, 'old'), oldLauncher === undefined ? current : [oldLauncher])
    install(join(reader.directory, 'new'), current)

    await reader.follow(beforeStop)
    await reader.interrupt()
    const stoppedAt = new Date().toISOString()
    await reader.follow(afterStop)

    await reader.run(reader.localize('new/bin/orbit put customer:1 Grace --url redis://127.0.0.1:7379'))
    await reader.interrupt()
    await reader.run(`mv data upgraded; old/bin/orbit restore --at ${stoppedAt}`)
    assert.equal(await reader.run('old/bin/orbit get customer:1'), 'Ada')
  })
})
