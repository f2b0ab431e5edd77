/** Large bodies reach the folder's thread in shared buffers, which are used again and emptied when they are idle. */

import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { MiB, second } from '@orbitkv/base'
import { realClock, UpkeepJob } from '@orbitkv/runtime'
import { ThreadedFolder } from './threaded-folder.ts'

async function openFolder(t: TestContext): Promise<ThreadedFolder> {
  const path = mkdtempSync(join(tmpdir(), 'orbit-folder-'))
  t.after(() => rmSync(path, { recursive: true }))
  const folder = await ThreadedFolder.open(path)
  assert.ok(folder)
  t.after(() => folder.close())
  return folder
}

test('concurrent puts of every size store their own bytes, also after a refused one', async (t) => {
  const folder = await openFolder(t)
  const bytes = randomBytes(18 * MiB)
  const sizes = [17 * MiB + 1, 17 * MiB, MiB - 1, MiB, 3 * MiB, 2 * MiB]
  const bodies = sizes.map((size, index) => bytes.subarray(index, index + size))
  await Promise.all(
    bodies.map(async (body, index) => {
      await folder.put(`first/${index}`, body)
      await assert.rejects(folder.put(`first/${index}`, new Uint8Array(MiB), { ifAbsent: true }))
      await folder.put(`second/${index}`, body.subarray(-MiB))
    }),
  )
  for (const [index, body] of bodies.entries()) {
    assert.ok(body.equals(await folder.get(`first/${index}`)), `first/${index}`)
    assert.ok(body.subarray(-MiB).equals(await folder.get(`second/${index}`)), `second/${index}`)
  }
})

test('a buffer that a slow put has taken is not emptied with the idle ones', async (t) => {
  const folder = await openFolder(t)
  const body = randomBytes(2 * MiB)
  await folder.put('quick', body)
  const waitsMs = [2.1 * second]
  const limit = { waitMs: () => waitsMs.pop() ?? 0, take() {} }
  await folder.put('slow', body, { upkeep: new UpkeepJob(realClock, { limit }) })
  assert.ok(body.equals(await folder.get('slow')))
})
