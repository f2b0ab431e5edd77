/** A program without a volume restores the newest backup at each start, and backs up before it ends. */

import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { test } from 'node:test'
import { open, restore } from 'orbitkv'

test('each start has the data of the one before', async (t) => {
  const folder = mkdtempSync(`${tmpdir()}/orbit-`)
  t.after(() => rmSync(folder, { recursive: true }))
  for (let start = 0; start < 4; start++) {
    const path = `${folder}/${start}`
    if (start > 0) await restore(`${folder}/backups`, path, { takeOver: true })
    const store = await open(path)
    try {
      assert.equal([...store.range()].length, start)
      await store.put(`start:${start}`, 'done')
      await store.backup(`${folder}/backups`)
    } finally {
      await store.close()
    }
  }
})
