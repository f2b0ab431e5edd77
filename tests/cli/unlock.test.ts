/** `orbit unlock`, and the errors that suggest it. */

import assert from 'node:assert/strict'
import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { realDisk } from '@orbitkv/runtime'
import { open } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'
import { orbit, orbitOk, preferThisProcess } from '../support/orbit.ts'

preferThisProcess()

const skip = process.platform !== 'linux' && 'needs /proc'

test('unlock removes the lock of another container, but not that of a running holder', { skip }, async (context) => {
  const { path } = temporaryFolder(context)
  await (await open(path)).close()
  const lock = realDisk({ native: false }).lock(join(path, 'lock'))
  assert.match((await orbit(['unlock', '--data', path])).stderr, /disk\.locked/)
  const entry = readdirSync(path).find((name) => name.startsWith('lock.held-')) as string
  lock.release()

  const pidNamespaceField = 4
  writeFileSync(join(path, entry.split('-').with(pidNamespaceField, '1').join('-')), '')
  await assert.rejects(open(path), { code: 'disk.locked', message: /orbit unlock/ })
  assert.match((await orbit(['put', 'k', 'v', '--data', path])).stderr, /orbit unlock/)
  assert.deepEqual(JSON.parse((await orbitOk(['unlock', '--data', path, '--json'])).stdout), { path, removed: 1 })
  await (await open(path)).close()
})
