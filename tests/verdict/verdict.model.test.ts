/** The verdict agrees with starting the server, and with connecting to each of its ports. compare.ts does the work. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { test } from 'node:test'
import { seedsFor } from '@orbitkv/base'
import { missingOpenssl } from '@orbitkv/runtime/certificates'
import { nodeFlags, TestProcess } from '../support/process.ts'

const noNamespace =
  spawnSync('unshare', ['-rn', 'ip', 'link']).status !== 0 &&
  'this system makes no network namespace with unshare and ip'

test('the verdict on generated setups is right', { skip: noNamespace || missingOpenssl() }, async (t) => {
  const seeds = seedsFor('verdict', { kept: [95], fresh: 8 }).map(String)
  const script = join(import.meta.dirname, 'compare.ts')
  const { code, stdout, stderr } = await new TestProcess([
    'unshare',
    '-rn',
    process.execPath,
    ...nodeFlags,
    script,
    ...seeds,
  ]).finished
  assert.equal(code, 0, stderr)
  assert.equal(JSON.parse(stdout).setups, seeds.length)
  t.diagnostic(stdout.trim())
})
