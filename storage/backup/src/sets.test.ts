/** Removing the backups of a shard's former leaders. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { hour, Random } from '@orbitkv/base'
import { backUp } from './backup.ts'
import { Fixture } from './fixture-suite.ts'
import { manifestKey } from './manifest.ts'
import { removeSuperseded } from './sets.ts'

test('a former leader loses its backups only if all of them are readable and superseded', async () => {
  const fixture = new Fixture({ random: new Random(1) })
  const { vault, disk, clock } = fixture
  const members = []
  for (const path of ['/former', '/current']) {
    const store = await fixture.openAt(path)
    await store.put('key', 'value')
    const { manifest } = await backUp(store, { vault, disk, clock, kind: 'full', bytesPerSecond: 0 })
    members.push({ set: 'set', shard: 0, directory: 'shard-0', storeId: manifest!.storeId })
    clock.stepWall(hour)
    await store.close()
  }
  const [former, current] = members
  const damaged = manifestKey(former.storeId, 2)
  await vault.objects.put(damaged, Buffer.from('not a manifest'))
  assert.deepEqual(await removeSuperseded({ top: vault, vault }, members, clock.now()), members)
  assert.equal((await vault.manifestKeys(former.storeId)).length, 2)

  await vault.objects.delete(damaged)
  const [{ pieces }] = await vault.manifests(current.storeId)
  const piece = vault.pieceKey(current.storeId, pieces[0])
  const bytes = await vault.objects.get(piece)
  await vault.objects.delete(piece)
  assert.deepEqual(await removeSuperseded({ top: vault, vault }, members, clock.now()), members)

  await vault.objects.put(piece, bytes)
  assert.deepEqual(await removeSuperseded({ top: vault, vault }, members, clock.now()), [current])
  assert.deepEqual(await vault.manifestKeys(former.storeId), [])
})
