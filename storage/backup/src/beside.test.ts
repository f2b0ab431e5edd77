/** Log archives that are made while a slow backup is being copied. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random } from '@orbitkv/base'
import { backUp } from './backup.ts'
import { assertSameState, Fixture, stateOf } from './fixture-suite.ts'
import { pruneBackups } from './prune.ts'
import { restore } from './restore.ts'
import { verifyBackups } from './verify.ts'

for (const kind of ['full', 'incremental'] as const) {
  test(`every point verifies and restores around a slow ${kind} backup`, async () => {
    const fixture = new Fixture({ random: new Random(1), historyMs: 0 })
    const { vault, disk, clock, random } = fixture
    await fixture.open()
    await fixture.writes(2)
    const { chain } = await fixture.backUp('full')
    const options = { vault, disk, clock, chain }
    const archive = (): Promise<unknown> =>
      fixture.writes(3).then(() => backUp(fixture.store, { ...options, kind: 'archive' }))
    await archive()
    await fixture.store.compact()
    await backUp(fixture.store, { ...options, kind, exclusive: (end) => archive().then(end) })
    await fixture.store.close()

    assert.deepEqual((await verifyBackups(vault, chain.storeId)).faults, [])
    for (const moment of [undefined, ...fixture.history.slice(2).map(({ revision }) => ({ revision }))]) {
      const path = `/restored-${moment?.revision}`
      await restore({ vault, disk, clock, randomUint32: () => random.uint32(), path, moment })
      const store = await fixture.openAt(path)
      assertSameState(stateOf(store), fixture.stateAt((moment ?? fixture.newest).revision), path)
      await store.close()
    }

    await pruneBackups({ vault, clock, storeId: chain.storeId, keepMs: 0 })
    await restore({ vault, disk, clock, randomUint32: () => random.uint32(), path: '/pruned' })
    const pruned = await fixture.openAt('/pruned')
    assertSameState(stateOf(pruned), fixture.stateAt(fixture.newest.revision), 'after pruning')
    await pruned.close()
  })
}
