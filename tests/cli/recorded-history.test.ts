/** A program keeps two days of history, and its operator puts one key into the closed store. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { hour, MiB } from '@orbitkv/base'
import { realClock } from '@orbitkv/runtime'
import { open } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'
import { orbitOk } from '../support/orbit.ts'

test("a command keeps the history of the store's program", async (t) => {
  const folder = temporaryFolder(t).path
  const options = { historyMs: 48 * hour, segmentBytes: MiB }
  const clock = { ...realClock, now: () => realClock.now() - 24 * hour }
  const store = await open(`${folder}/data`, { ...options, clock })
  const at = await store.put('key', 'first')
  for (let i = 0; i < 8; i++) await store.put('key', new Uint8Array(MiB / 2))
  await store.close()
  await orbitOk(['put', 'a', '1'], { folder, env: { ORBIT_STORE_GARBAGE_BYTES_MIN: '1MiB' } })
  const reopened = await open(store.path, options)
  t.after(() => reopened.close())
  assert.ok(reopened.stats().oldestRevision <= at, 'the command has dropped the history')
})
