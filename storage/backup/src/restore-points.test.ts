/** Restore points at the edges: a millisecond that two archives share, and a newest manifest that cannot be read. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { Random } from '@orbitkv/base'
import { backUp } from './backup.ts'
import { Fixture } from './fixture-suite.ts'
import { type Manifest, manifestKey } from './manifest.ts'
import { endOf, type Moment, planRestore } from './plan.ts'

/** A full backup of revision 1 and an archive of revision 2, which were written in the same millisecond. */
async function backedUpTwice(t: TestContext) {
  const fixture = new Fixture({ random: new Random(1) })
  await fixture.open()
  const { store, vault, disk, clock } = fixture
  t.after(() => store.close())
  const manifests: Manifest[] = []
  for (const kind of ['full', 'archive'] as const) {
    await store.put('key', kind)
    manifests.push((await backUp(store, { vault, disk, clock, kind, bytesPerSecond: 0 })).manifest!)
  }
  const [, archive] = manifests
  const revisionAt = async (moment: Moment): Promise<number> =>
    endOf(planRestore(await vault.history(archive.storeId), moment, 'the target')).revision
  return { vault, archive, revisionAt }
}

test('a restore to a time has every write of that millisecond', async (t) => {
  const { archive, revisionAt } = await backedUpTwice(t)
  assert.equal(await revisionAt({ time: archive.end.time }), 2)
})

test('an older state is not passed off as the newest if the newest manifest cannot be read', async (t) => {
  const { vault, archive, revisionAt } = await backedUpTwice(t)
  await vault.objects.put(manifestKey(archive.storeId, archive.sequence + 1), Buffer.from('not a manifest'))
  await assert.rejects(revisionAt(undefined), { code: 'backup.damaged' })
  assert.equal(await revisionAt({ revision: 2 }), 2)
})
