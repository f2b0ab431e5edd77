/** One backup is restored twice. A revision that the first store issued must not satisfy a condition on the second. */

import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { open, restore } from 'orbitkv'

test('two restores of one backup issue different revisions', async (context) => {
  const folder = mkdtempSync(join(tmpdir(), 'orbit-restores-'))
  context.after(() => rmSync(folder, { recursive: true }))
  const backups = join(folder, 'backups')
  const original = await open(join(folder, 'original'))
  await original.put('balance', '1')
  await original.backup(backups)
  await original.close()

  const revisions: number[] = []
  for (const name of ['first', 'second']) {
    await restore(backups, join(folder, name))
    const store = await open(join(folder, name))
    revisions.push(await store.put('balance', name))
    await store.close()
  }
  assert.notEqual(revisions[0], revisions[1], 'two values have one revision')
})
