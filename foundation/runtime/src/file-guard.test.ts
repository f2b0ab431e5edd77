/** Tests the copy that a guard keeps of a small file. */

import assert from 'node:assert/strict'
import fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { FileGuard } from './file-guard.ts'
import { realDisk } from './index.ts'

test('a failed read does not make the guard replace a sound file', async (t) => {
  const folder = fs.mkdtempSync(join(tmpdir(), 'orbit-'))
  t.after(() => fs.rmSync(folder, { recursive: true }))
  const path = join(folder, 'manifest')
  const store = { neededFiles: () => [{ path, isSmall: true }], stopWrites: async () => {} }
  const guard = new FileGuard(realDisk(), store, () => {})
  fs.writeFileSync(path, 'contents')
  const writeOnly = fs.openSync(path, 'a')
  t.mock.method(fs, 'openSync', () => writeOnly, { times: 1 })
  await guard.test()
  fs.utimesSync(path, 1, 1)
  await guard.check()
  await guard.close()
  assert.deepEqual([fs.readFileSync(path, 'utf8'), guard.problem], ['contents', undefined])
})
