/** A replica that is filled from the log of a restored store, and not from a snapshot of it. */

import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { test } from 'node:test'
import { open, restore } from './index.ts'

const small = { segmentBytes: 65_536, zeroAheadBytes: 4096, reserveBytes: 0 }

test('it refuses the revisions that the restore has abandoned, also after a restart', async (t) => {
  const folder = mkdtempSync(`${tmpdir()}/orbit-restored-log-`)
  t.after(() => rmSync(folder, { recursive: true }))
  const original = await open(`${folder}/original`, small)
  await original.put('kept', '1')
  await original.backup(`${folder}/backups`)
  const abandoned = await original.put('lost', '2')
  await original.close()
  await restore(`${folder}/backups`, `${folder}/restored`)
  const leader = await open(`${folder}/restored`, { ...small, replica: true })
  for (const _ of ['filled', 'restarted']) {
    const follower = await open(`${folder}/follower`, { ...small, replica: true })
    const { log } = follower
    while (log.head < leader.log.head) log.append(leader.log.read(log.head, 65_536)!.bytes)
    await log.sync()
    log.commit(log.head)
    assert.throws(() => follower.snapshot({ revision: abandoned }), { code: 'engine.compacted' })
    assert.equal(follower.stats().keysLive, leader.stats().keysLive)
    await follower.close()
  }
  await leader.close()
})
