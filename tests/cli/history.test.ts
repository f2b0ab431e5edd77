/** What becomes of a program's history when a command writes to its closed store. */

import assert from 'node:assert/strict'
import { rmSync, writeFileSync } from 'node:fs'
import { test } from 'node:test'
import { hour, MiB } from '@orbitkv/base'
import { realClock } from '@orbitkv/runtime'
import { open } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'
import { orbitOk, preferThisProcess } from '../support/orbit.ts'

preferThisProcess()

test('a command keeps the history that is configured, and warns if the default drops some of a store without a record', async (t) => {
  const folder = temporaryFolder(t).path
  const options = { historyMs: 48 * hour, segmentBytes: MiB }
  const clock = { ...realClock, now: () => realClock.now() - 24 * hour }
  const store = await open(`${folder}/data`, { ...options, clock })
  const at = await store.put('key', 'first')
  for (let i = 0; i < 8; i++) await store.put('key', new Uint8Array(MiB / 2))
  await store.close()
  writeFileSync(`${folder}/rows.csv`, 'key,value\nb,2\n')

  async function isKeptBy(line: string, settings = {}): Promise<boolean> {
    // With this much garbage, a process trims the history at its first write.
    await orbitOk(line.split(' '), { folder, env: { ORBIT_STORE_GARBAGE_BYTES_MIN: '1MiB', ...settings } })
    const reopened = await open(store.path, options)
    const { oldestRevision } = reopened.stats()
    await reopened.close()
    return oldestRevision <= at
  }
  const warn = t.mock.method(process, 'emitWarning', () => {})
  for (const line of ['put a 1', 'del a', 'import rows.csv']) {
    assert.equal(await isKeptBy(line, { ORBIT_STORE_HISTORY_MS: '48h' }), true, line)
  }
  assert.equal(warn.mock.callCount(), 0)
  rmSync(`${folder}/data/orbit-settings.json`)
  assert.equal(await isKeptBy('put a 1'), false)
  assert.match(String(warn.mock.calls[0]?.arguments[0]), /set store.history_ms/)
})
