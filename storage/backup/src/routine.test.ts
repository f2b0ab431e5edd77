/** The manual's routine for a store without a server, over a simulated year. */

import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { day, hour, Random } from '@orbitkv/base'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { assertSameState, Fixture, stateOf } from './fixture-suite.ts'
import { findOverdue, pruneBackups } from './prune.ts'
import { pickStore, restore } from './restore.ts'

const keepMs = 14 * day

/** Each night has a backup and a prune. The day's compaction leaves a gap in the log between two backups. */
async function passNight(fixture: Fixture, isFull: boolean): Promise<string> {
  const { vault, clock } = fixture
  clock.stepWall(day - hour)
  await fixture.writes(2)
  await fixture.store.compact()
  clock.stepWall(hour)
  await fixture.backUp(isFull ? 'full' : 'incremental')
  const storeId = await pickStore(vault, undefined)
  await pruneBackups({ vault, clock, storeId, keepMs })
  return storeId
}

test('with a full backup each week the target stays bounded, and each backup restores by its own times', async () => {
  const fixture = new Fixture({ random: new Random(1), historyMs: 0 })
  const { vault, clock } = fixture
  await fixture.open()
  for (let night = 0; night < 365; night++) {
    const storeId = await passNight(fixture, night % 7 === 0)
    assert.ok((await vault.manifestKeys(storeId)).length <= 14 + 7 + 1)
    assert.ok((await Readable.from(vault.objects.list('')).toArray()).length <= 100)
    if (night % 182 !== 0) continue
    for (const { end, finishedAt } of await vault.manifests(storeId)) {
      for (const time of [end.time, finishedAt]) {
        const disk = new SimulatedDisk()
        await restore({ vault, disk, clock, randomUint32: () => 1, path: '/restored', moment: { time } })
        const store = await fixture.openAt('/restored', disk)
        assertSameState(stateOf(store), fixture.stateAt(end.revision), `night ${night}`)
        await store.close()
      }
    }
  }
  await fixture.store.close()
})

test('a prune tells why it keeps expired backups, and its remedy removes them', async () => {
  const fixture = new Fixture({ random: new Random(2), historyMs: 0 })
  const { vault, clock } = fixture
  await fixture.open()
  const reasons = new Set<string | undefined>()
  for (let night = 0; night <= 35; night++) {
    const storeId = await passNight(fixture, night === 20)
    const overdue = await findOverdue(vault, storeId, clock.now() - keepMs)
    reasons.add(overdue?.successor)
    if (night === 34) assert.equal(overdue, undefined)
  }
  assert.deepEqual([...reasons], [undefined, 'none', 'young'])
  const [first] = await vault.manifests(await pickStore(vault, undefined))
  const moment = { time: first.finishedAt + hour }
  const restored = restore({ vault, disk: new SimulatedDisk(), clock, randomUint32: () => 1, path: '/new', moment })
  await assert.rejects(restored, { code: 'backup.not_covered' }, 'a time between two backups is still refused')
  await fixture.store.close()
})
