/** The golden record of a save. tests/cluster/saved-users.test.ts covers real nodes. */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { savesInCluster } from './saved-users.ts'

test('the golden record names one text as saved', () => {
  const path = join(import.meta.dirname, '../../../../../fixtures/users-saved-v1/document')
  const shared = { read: () => ({ text: readFileSync(path, 'utf8'), version: 1 }) }
  const saves = savesInCluster({ shared } as never, {} as never)
  assert.equal(saves.isOutdated(path, 'user ada on\n'), false)
  assert.equal(saves.isOutdated(path, 'user ada off\n'), true)
})
