/** What `orbit export`, `scan` and `backup` read from a program's directory, and what they leave there. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { createReadStream } from 'node:fs'
import { test } from 'node:test'
import { hour } from '@orbitkv/base'
import { engineErrors } from '@orbitkv/engine'
import { type Clock, realClock } from '@orbitkv/runtime'
import { open } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'
import { orbit, orbitOk, preferThisProcess } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'

preferThisProcess()

for (const backend of ['mmap', 'lsm_tree'] as const) {
  test(`an export reads one state while its owner writes and compacts (${backend})`, async (t) => {
    const folder = temporaryFolder(t).path
    const store = await open(`${folder}/data`, { backend, share: true, durability: 'none' })
    t.after(() => store.close())
    const batch = store.batch()
    for (let key = 0; key < 1500; key++) batch.put(`k${key}`, 'v'.repeat(400))
    await batch.commit()
    // The first page does not fit into the pipe, so the export waits for the test.
    execFileSync('mkfifo', [`${folder}/all.csv`])
    const pipe = createReadStream(`${folder}/all.csv`)
    const exported = orbitOk(['export', 'all.csv', '--force'], { folder })
    let csv = ''
    for await (const chunk of pipe) {
      csv += chunk
      if (!csv.includes('k0,') || store.has('z')) continue
      await store.batch().delete('k999').put('z', 'late').commit()
      // A reader follows its writer every 25 ms.
      await realClock.sleep(50)
      await store.compact()
    }
    await exported
    const keys = csv
      .trim()
      .split('\n')
      .slice(1)
      .map((row) => row.split(',')[0])
    assert.deepEqual([keys.length, keys.at(-1), store.has('z')], [1500, 'k999', true])
    await eventually(() => store.stats().snapshotsOpen === 0)
  })
}

test('a scan omits a key that has expired since the last write', async (t) => {
  const folder = temporaryFolder(t).path
  const store = await open(`${folder}/data`, { clock: earlierClock() })
  await store.batch().put('expired', '1', { ttl: 60_000 }).put('kept', '1').commit()
  await store.close()
  assert.equal((await orbitOk(['scan', '--keys-only'], { folder })).stdout, 'kept\n')
})

/** The real clock, a day late. */
function earlierClock(): Clock {
  return { ...realClock, now: () => realClock.now() - 24 * hour }
}

test('a backup keeps more history than the default settings of the command cover', async (t) => {
  const folder = temporaryFolder(t).path
  const options = { backend: 'lsm_tree', historyMs: 48 * hour } as const
  const store = await open(`${folder}/data`, { ...options, clock: earlierClock() })
  const at = await store.put('key', 'v'.repeat(100_000))
  await store.put('key', 'v')
  await store.close()
  // History is trimmed once a second, so the backup must take longer than that.
  await orbitOk(['backup', '--to', 'backups', '--rate', '80KiB'], { folder })
  const reopened = await open(store.path, options)
  t.after(() => reopened.close())
  assert.equal(reopened.get('key', { at })?.length, 100_000)
})

test('an export fails if its owner cannot pin a snapshot', async (t) => {
  const folder = temporaryFolder(t).path
  const store = await open(`${folder}/data`, { backend: 'lsm_tree', share: true, durability: 'none' })
  t.after(() => store.close())
  await store.put('key', 'value')
  const failure = engineErrors.corrupt({ file: 'table', offset: 0, problem: 'wrong checksum' })
  const snapshot = store.snapshot.bind(store)
  t.mock.method(store, 'snapshot', (options?: { name?: string }) => {
    if (options?.name === 'command') throw failure
    return snapshot(options)
  })
  const args = ['export', '-', '--format', 'csv']
  const { code, stderr } = await orbit(args, { folder })
  assert.notEqual(code, 0)
  assert.ok(stderr.includes(failure.message), stderr)
})
