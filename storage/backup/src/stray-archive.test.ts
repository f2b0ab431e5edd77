/** Plans from manifests that a failed request has left behind. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random } from '@orbitkv/base'
import { assertSameState, Fixture, stateOf } from './fixture-suite.ts'
import { manifestKey } from './manifest.ts'
import { planRestore } from './plan.ts'
import { stageRestore } from './restore.ts'

for (const laterWrites of [0, 3]) {
  test(`an archive that outlives the one before it hides no state, with ${laterWrites} later writes`, async () => {
    const fixture = new Fixture({ random: new Random(1) })
    const { vault, disk, clock, random } = fixture
    await fixture.open()
    await fixture.backUp('full')
    await fixture.writes(3)
    await fixture.backUp('archive')
    await fixture.writes(3)
    const { storeId, sequence } = (await fixture.backUp('archive')).manifest!
    const key = manifestKey(storeId, sequence)
    const stray = await vault.objects.get(key)
    await fixture.writes(laterWrites)
    await fixture.backUp('incremental')
    await vault.objects.put(key, stray)
    await fixture.store.close()
    assert.equal((await vault.manifestKeys(storeId)).length, 3)

    const history = await vault.history(storeId)
    // On a backend with tables, the incremental backup holds no state before its end.
    const manifests = history.manifests.map((one) => (one.kind === 'incremental' ? { ...one, oldest: one.end } : one))
    for (const { revision, state } of fixture.history) {
      const path = `/restored-${revision}`
      const options = { vault, disk, clock, randomUint32: () => random.uint32(), path, moment: { revision } }
      await (await stageRestore(planRestore({ ...history, manifests }, { revision }, vault.where), options)).finish()
      const store = await fixture.openAt(path)
      assertSameState(stateOf(store), state, `revision ${revision}`)
      await store.close()
    }
  })
}
