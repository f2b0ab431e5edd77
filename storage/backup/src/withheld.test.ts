/** A restore needs only the objects of its own chain, also if the service withholds the others. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { Random } from '@orbitkv/base'
import { objectsErrors } from '@orbitkv/objects'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { assertSameState, Fixture, stateOf } from './fixture-suite.ts'
import type { Moment } from './plan.ts'
import { pruneBackups } from './prune.ts'
import { BackupRepository } from './repository.ts'
import { pickStore, restore } from './restore.ts'
import { WithheldObjects } from './withheld.ts'

/** Makes two chains, and archives the first. S3 denies such a read, and Azure refuses it. */
async function withArchivedChain(t: TestContext, kind: 'denied' | 'refused') {
  const fixture = new Fixture({ random: new Random(1), historyMs: 0 })
  const { clock, vault } = fixture
  const { objects } = vault
  await fixture.open()
  t.after(() => fixture.store.close())
  const backUp = async (backupKind: 'full' | 'incremental') => {
    clock.stepWall(1000)
    await fixture.writes(3)
    await fixture.store.compact()
    await fixture.backUp(backupKind)
  }
  await backUp('full')
  await backUp('incremental')
  const old = fixture.newest
  const archived = new Set<string>()
  for await (const key of objects.list('')) archived.add(key)
  await backUp('full')
  await backUp('incremental')
  const get = objects.get.bind(objects)
  t.mock.method(objects, 'get', async (...args: Parameters<typeof get>) => {
    if (!archived.has(args[0])) return get(...args)
    throw objectsErrors[kind]({ operation: 'get', key: args[0], where: 'the bucket', reason: 'it is archived' })
  })
  const restoreTo = async (moment: Moment) => {
    const [withheld, disk] = [new WithheldObjects(), new SimulatedDisk()]
    const parts = { clock, randomUint32: () => 1 }
    const repository = new BackupRepository({ objects, ...parts, onWithheld: withheld.add })
    await restore({ vault: repository, disk, ...parts, path: '/restored', moment, onWarning: assert.fail })
    const store = await fixture.openAt('/restored', disk)
    const state = stateOf(store)
    await store.close()
    return { state, warnings: withheld.warnings }
  }
  return { fixture, old, archived, restoreTo }
}

for (const kind of ['denied', 'refused'] as const) {
  test(`the newest chain is restored if reads of an older one are ${kind}`, async (t) => {
    const { fixture, restoreTo } = await withArchivedChain(t, kind)
    const { revision, time, state } = fixture.newest
    for (const moment of [undefined, { revision }, { time }])
      assertSameState((await restoreTo(moment)).state, state, JSON.stringify(moment))
    assert.match((await restoreTo(undefined)).warnings.join(), /could not read.*manifests.*it is archived/)
  })
}

test('what needs an archived object fails with the error of the service', async (t) => {
  const { fixture, old, archived, restoreTo } = await withArchivedChain(t, 'denied')
  const { vault, clock } = fixture
  const denied = { code: 'objects.denied' }
  const storeId = await pickStore(vault, undefined)
  await assert.rejects(restoreTo({ revision: old.revision }), denied)
  await assert.rejects(restoreTo({ time: old.time }), denied)
  await assert.rejects(pruneBackups({ vault, clock, storeId, keepMs: 0 }), denied)
  const newest = (await vault.manifestKeys(storeId)).at(-1)!
  archived.add(newest)
  await assert.rejects(restoreTo(undefined), denied)
  for await (const key of vault.objects.list(`${storeId}/data/`)) archived.add(key)
  archived.delete(newest)
  await assert.rejects(restoreTo(undefined), denied)
})
