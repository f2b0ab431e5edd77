/** Which store deletes a cold object, and when: after a restore, as backups expire, and when a replica is removed. */

import assert from 'node:assert/strict'
import { cpSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { day, hour, minute } from '@orbitkv/base'
import { keepMarkName, putChange } from '@orbitkv/engine'
import { realDisk } from '@orbitkv/runtime'
import { isCollectionKeyspace } from '@orbitkv/store'
import { requestRelease } from '@orbitkv/tiering'
import { repairStore, restore, type Store, tiersOf, verifyStore } from 'orbitkv'
import { root as repository } from '../support/files.ts'
import { eventually } from '../support/wait.ts'
import { adjustableClock, assertWhole, directories, fill, keyOf, openTiered, text } from './stores.ts'

async function setUp(t: TestContext) {
  const { root, data, coldTarget } = directories(t)
  const { clock, advance } = adjustableClock()
  const open = (path: string) => openTiered(path, { coldTarget }, { clock })
  const original = await open(data)
  await fill(original)
  const { coldBytes } = await tiersOf(original).move('cold')
  return {
    ...{ root, data, coldTarget, clock, advance, open, original, coldBytes },
    count: (folder = 'cold') => readdirSync(join(coldTarget, folder)).length,
    async restored(name: string) {
      await original.backup(join(root, 'backups'))
      await restore(join(root, 'backups'), join(root, name))
      const store = await open(join(root, name))
      await tiersOf(store).claim()
      return store
    },
    /** Two passes, further apart than the grace period. `running` stores renew their claims meanwhile. */
    async passes(pass: () => Promise<unknown>, ...running: Store[]) {
      for (let i = 0; i < 2; i++) {
        advance(hour)
        for (const store of running) await tiersOf(store).claim()
        await pass()
      }
    },
  }
}

async function empty(store: Store) {
  for await (const { key } of store.rangeAsync()) await store.delete(key)
  await store.compact()
}

test('a restored store takes over from an original that is gone, but not from one that runs', async (t) => {
  const { clock, original, coldBytes, count, restored, passes } = await setUp(t)
  const store = await restored('restored')
  assert.equal(tiersOf(store).status().coldBytes, coldBytes)
  await empty(store)
  const release = () => tiersOf(store).release(new Date(clock.now() + day))
  await passes(release, original)
  await assertWhole(original)
  await original.close()
  await passes(release)
  assert.deepEqual([count(), count('claims')], [0, 0])
  await store.close()
})

test('an original keeps what a running restored store needs, even after a release', async (t) => {
  const { clock, original, coldBytes, count, restored, passes } = await setUp(t)
  const store = await restored('restored')
  await empty(original)
  const release = () => tiersOf(original).release(new Date(clock.now()))
  await passes(release, store)
  assert.equal(tiersOf(original).status().retainedBytes, coldBytes)
  await assertWhole(store)
  await store.close()
  await passes(release)
  assert.equal(count(), 0)
  await original.close()
})

test('a release takes nothing from an unrelated store in the same bucket', async (t) => {
  const { root, data, clock, open, original, passes } = await setUp(t)
  await original.close()
  const other = await open(join(root, 'other'))
  await fill(other)
  await tiersOf(other).move('cold')
  await passes(() => tiersOf(other).release(new Date(clock.now())))
  await other.close()
  const reopened = await open(data)
  await assertWhole(reopened)
  await reopened.close()
})

for (const isOld of [false, true]) {
  test(`retention ${isOld ? 'keeps the objects of a manual backup by release 0.10.0' : 'frees the objects of a backup'}`, async (t) => {
    const { root, data, clock, advance, original, count, passes } = await setUp(t)
    const tiers = tiersOf(original)
    const copiedAt = clock.now()
    await original.backup(join(root, 'backups'))
    if (isOld) cpSync(join(data, 'tiers.copied'), join(data, keepMarkName))
    await empty(original)
    tiers.retain({ before: copiedAt })
    await passes(() => tiers.move())
    assert.notEqual(count(), 0)
    tiers.retain({ before: clock.now() })
    await passes(() => tiers.move())
    assert.equal(count() > 0, isOld)
    await requestRelease(realDisk(), data, clock.now())
    await eventually(() => {
      advance(5 * minute)
      return count() === 0
    })
    await original.close()
    await restore(join(root, 'backups'), join(root, 'restored'))
    const restored = await openTiered(join(root, 'restored'), undefined)
    await assertWhole(restored).finally(() => restored.close())
  })
}

test('a replica takes over from one that has left its shard, once no backup needs that one', async (t) => {
  const { root, clock, open, original, count, passes } = await setUp(t)
  const retention = (node: string, nodes: string[], before: number) => ({
    before,
    replica: { shard: 'c/0', node, nodes },
  })
  tiersOf(original).retain(retention('a', ['a', 'b'], 0))
  await tiersOf(original).claim()
  await original.close()
  const all = count()
  const heir = await open(join(root, 'heir'))
  const objectsLeft = async (nodes: string[], before: number) => {
    tiersOf(heir).retain(retention('b', nodes, before))
    await passes(() => tiersOf(heir).release(new Date(clock.now())))
    return count()
  }
  assert.equal(await objectsLeft(['a', 'b'], clock.now() + day), all, 'it is only down')
  assert.equal(await objectsLeft(['b', 'c'], 0), all, 'its backups remain')
  assert.equal(await objectsLeft(['b', 'c'], clock.now()), 0)
  await heir.close()
})

test('a damaged claim is reported, and blocks deletion until it is removed', async (t) => {
  const { coldTarget, original, count, passes } = await setUp(t)
  await empty(original)
  const claim = join(coldTarget, 'claims', `${'0'.repeat(16)}.object`)
  writeFileSync(claim, 'damaged')
  await passes(() => assert.rejects(tiersOf(original).move('cold'), { code: 'tier.bad_claim' }))
  assert.match(String(original.stats().details.tierFailure), /is damaged/)
  assert.notEqual(count(), 0)
  rmSync(claim)
  await tiersOf(original).move('cold')
  assert.deepEqual([count(), original.stats().details.tierFailure], [0, ''])
  await original.close()
})

test('repair leaves the lost elements of a collection, whose header counts them', async (t) => {
  const { coldTarget, original } = await setUp(t)
  const keyspace = Array.from({ length: 256 }, (_, i) => i).find(isCollectionKeyspace)!
  original.owner.beginTurn()
  original.owner.write([putChange(keyspace, Buffer.from('element'), Buffer.alloc(200))])
  await original.put('after', 'x')
  await original.compact()
  await tiersOf(original).move('cold')
  rmSync(join(coldTarget, 'cold'), { recursive: true })
  await tiersOf(original).repair({ deleteKeys: true })
  const { losses } = await tiersOf(original).repair()
  assert.deepEqual(
    losses.flatMap(({ keys }) => keys.map((key) => key.keyspace)),
    [keyspace],
  )
  await original.close()
})

test('repair deletes no key for a target without a trace of the store, unless the bucket is declared lost', async (t) => {
  const { root, data, open, original } = await setUp(t)
  await original.close()
  const openMistyped = () => openTiered(data, { coldTarget: join(root, 'mistyped') })
  // The first attempt must leave no trace for the second.
  for (let attempt = 0; attempt < 2; attempt++) {
    const store = await openMistyped()
    assert.notDeepEqual((await tiersOf(store).repair()).losses, [])
    await assert.rejects(tiersOf(store).repair({ deleteKeys: true }), { code: 'tier.no_trace' })
    await store.close()
  }
  const intact = await open(data)
  await assertWhole(intact)
  await intact.close()
  const store = await openMistyped()
  await tiersOf(store).repair({ deleteKeys: true, bucketLost: true })
  assert.equal(store.has(keyOf(1)), false)
  await store.close()
})

test('repair does not delete a lost key that is written again meanwhile', async (t) => {
  const { coldTarget, original } = await setUp(t)
  rmSync(join(coldTarget, 'cold'), { recursive: true })
  const deletion = t.mock.method(original.owner, 'beginTurn', () => {
    deletion.mock.restore()
    void original.put(keyOf(1), 'new')
    original.owner.beginTurn()
  })
  await tiersOf(original).repair({ deleteKeys: true })
  assert.deepEqual([text(original.get(keyOf(1))), original.has(keyOf(2))], ['new', false])
  await original.close()
})

test('a repair that fails on the bucket still keeps what a damaged mark protected', async (t) => {
  const { root, data, coldTarget, original, count, passes } = await setUp(t)
  const tiers = tiersOf(original)
  await original.backup(join(root, 'backups'))
  writeFileSync(join(data, keepMarkName), 'damaged')
  const claims = join(coldTarget, 'claims')
  renameSync(claims, `${claims}.away`)
  await assert.rejects(tiers.repair())
  renameSync(`${claims}.away`, claims)
  await tiers.repair()
  await empty(original)
  tiers.retain({ before: Number.POSITIVE_INFINITY })
  await passes(() => tiers.move())
  assert.notEqual(count(), 0)
  await original.close()
})

test('a repaired store is still tiered, and keeps the objects of its backups', async (t) => {
  const { root, data, clock, advance, open, original, coldBytes, count, passes } = await setUp(t)
  await original.close()
  advance(hour)
  const beforeBackup = new Date(clock.now())
  advance(hour)
  // As `orbit backup --data` does, it closes before it renews its claim.
  const stopped = await open(data)
  await stopped.backup(join(root, 'backups'))
  await stopped.close()
  rmSync(join(data, 'orbit.json'))
  const target = join(root, 'repaired')
  await repairStore(data, { target })
  assert.match(String((await verifyStore(target)).unchecked), /cold values/)
  const store = await open(target)
  assert.equal(tiersOf(store).status().coldBytes, coldBytes)
  await empty(store)
  await passes(() => tiersOf(store).release(beforeBackup))
  assert.notEqual(count(), 0)
  await passes(() => tiersOf(store).release(new Date(clock.now())))
  assert.deepEqual([count(), count('claims')], [0, 0])
  await store.close()
})

test('the objects of a store that never wrote a claim are never taken over', async (t) => {
  const { root, coldTarget } = directories(t)
  const { clock, advance } = adjustableClock()
  cpSync(join(repository, 'fixtures/tiers-v1/mmap'), root, { recursive: true })
  rmSync(join(root, 'data/tiers'))
  const store = await openTiered(join(root, 'data'), { coldTarget }, { clock })
  assert.equal((await tiersOf(store).claim()).coldObjects, 1)
  await empty(store)
  for (let i = 0; i < 3; i++, advance(hour)) await tiersOf(store).release(new Date(clock.now()))
  assert.equal(readdirSync(join(coldTarget, 'cold')).length, 1)
  await store.close()
})
