/** The simulation passes on the real code, replays exactly, and catches every broken rule. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { test } from 'node:test'
import { randomRun } from '@orbitkv/simulation'
import { brokenRules } from './broken-rules.ts'

function simulate(...args: string[]): string {
  const command = ['--conditions=orbit-source', join(import.meta.dirname, 'simulate.ts'), '--seeds=100', ...args]
  const { stdout, stderr } = spawnSync(process.execPath, command, { encoding: 'utf8' })
  return stdout + stderr
}

test('the drills and 100 seeds pass', () => assert.match(simulate(), /^seeds 1 to 100 passed/m))

test('a seed replays exactly', async () => assert.deepEqual(await randomRun(2), await randomRun(2)))

for (const rule of Object.keys(brokenRules)) {
  test(`canary: ${rule} is caught`, () => assert.match(simulate('--break', rule), /^(seed|drill) .* failed: /m))
}
