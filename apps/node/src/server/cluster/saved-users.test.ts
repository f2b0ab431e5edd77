/** The golden records of a save, and of what a node has seen. tests/cluster/users.model.test.ts covers their use. */

import assert from 'node:assert/strict'
import { cpSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { digestOf, readUsersSeen, SavedUsers } from './saved-users.ts'

const fixtures = join(import.meta.dirname, '../../../../../fixtures')

test('the golden records name one text as saved, and one as older', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'orbit-users-'))
  cpSync(join(fixtures, 'users-seen-v1'), folder, { recursive: true })
  const config = { get: () => folder } as never
  assert.equal(readUsersSeen(config)?.stored, digestOf('user ada on'))
  const shared = { read: () => ({ text: readFileSync(join(fixtures, 'users-saved-v1/document'), 'utf8'), version: 1 }) }
  const onStop = (release: () => Promise<void>) =>
    t.after(() => release().then(() => rmSync(folder, { recursive: true })))
  const saves = new SavedUsers({ shared } as never, { config, index: 0, onStop } as never, undefined)
  assert.equal(saves.isOutdated('', 'user ada off\n'), true)
  assert.equal(saves.isOutdated('', 'user ada on\n'), false)
})
