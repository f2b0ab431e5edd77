/** Restores and pruning read few manifests, and act as if they had read all. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { day, hour, OrbitError, Random, seedsFor } from '@orbitkv/base'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { assertSameState, Fixture, stateOf } from './fixture-suite.ts'
import { StoreListing } from './listing.ts'
import { retryMisses } from './miss.ts'
import { type Moment, planRestore, type RestorePlan } from './plan.ts'
import { pruneBackups } from './prune.ts'
import { pickStore, restore } from './restore.ts'
import { verifyBackups } from './verify.ts'

const chainLength = 4

async function backUpFor(days: number, seed = 1): Promise<Fixture> {
  const fixture = new Fixture({ random: new Random(seed), historyMs: 0 })
  await fixture.open()
  for (let count = 0; count < days * chainLength; count++) {
    fixture.clock.stepWall(day / chainLength)
    await fixture.writes(2)
    if (count % chainLength === 0 || fixture.random.chance(2)) await fixture.backUp(count === 0 ? 'full' : 'archive')
    await fixture.store.compact()
    if (count > 0) await fixture.backUp(count % chainLength === 0 ? 'full' : 'incremental')
  }
  return fixture
}

for (const days of [1, 30]) {
  test(`after ${days} days a restore reads one chain, and pruning reads what has expired and two more`, async (t) => {
    const fixture = await backUpFor(days)
    const { vault, clock } = fixture
    const storeId = await pickStore(vault, undefined)
    const reads = t.mock.method(vault, 'readManifest').mock
    const assertReads = (most: number): void => {
      assert.ok(reads.callCount() <= most, `${reads.callCount()} manifests were read`)
      reads.resetCalls()
    }
    const disk = new SimulatedDisk()
    await restore({ vault, disk, clock, randomUint32: () => 1, path: '/restored' })
    assertReads(chainLength + 1)
    const store = await fixture.openAt('/restored', disk)
    assertSameState(stateOf(store), fixture.newest.state, 'restored')
    await store.close()
    const idle = await pruneBackups({ vault, clock, storeId, keepMs: 31 * day })
    assert.deepEqual([idle.backupsRemoved, idle.piecesRemoved], [0, 0])
    assertReads(2 * (chainLength + 1))
    const { backupsRemoved } = await pruneBackups({ vault, clock, storeId, keepMs: 28 * day + 7 * hour })
    assert.equal(backupsRemoved, days === 30 ? chainLength + 1 : 0)
    assertReads(4 * (chainLength + 1))
    assert.deepEqual((await verifyBackups(vault, storeId)).faults, [])
    await fixture.store.close()
  })
}

test('a restore that looks for other histories does not start over for each chain', async (t) => {
  const chainCount = 40
  const fixture = new Fixture({ random: new Random(1) })
  await fixture.open()
  for (let count = 0; count < chainCount; count++) {
    await fixture.write()
    await fixture.backUp('full')
  }
  await fixture.store.close()
  const { vault, clock, newest } = fixture
  const options = { vault, clock, randomUint32: () => 1, path: '/restored', onWarning: assert.fail }
  const reads = t.mock.method(vault, 'readManifest').mock
  const steps = t.mock.method(StoreListing.prototype, 'chainStart').mock
  await restore({ ...options, disk: new SimulatedDisk(), moment: { revision: newest.revision } })
  assert.ok(steps.callCount() <= 5 * chainCount, `${steps.callCount()} chains were looked up`)
  reads.resetCalls()
  await restore({ ...options, disk: new SimulatedDisk() })
  assert.ok(reads.callCount() <= 16, `${reads.callCount()} manifests were read for the newest state`)
})

function outcomeOf(plan: () => RestorePlan): unknown {
  try {
    const { base, last, files, revisionSeen } = plan()
    return { base: base.sequence, last: last.sequence, files, revisionSeen }
  } catch (error) {
    if (!(error instanceof OrbitError)) throw error
    return error.code
  }
}

for (const seed of seedsFor('listing', { kept: [], fresh: 3 })) {
  test(`every point has the plan that all manifests give, also after losses, seed ${seed}`, async () => {
    const { vault, history, random, store } = await backUpFor(5, seed)
    await store.close()
    const storeId = await pickStore(vault, undefined)
    const moments: Moment[] = [undefined, ...history.flatMap(({ revision, time }) => [{ revision }, { time }])]
    for (let losses = 0; losses < 5; losses++) {
      const whole = await vault.history(storeId)
      const listing = await StoreListing.read(vault, storeId)
      for (const moment of moments) {
        const found = await retryMisses(() => outcomeOf(() => planRestore(listing.newest(), moment, '')))
        assert.deepEqual(
          found,
          outcomeOf(() => planRestore(whole, moment, '')),
        )
      }
      await vault.objects.delete(random.pick(listing.keys))
    }
  })
}

test('a manifest that is replaced after the listing is no loss', async () => {
  const fixture = await backUpFor(1)
  await fixture.write()
  const { chain } = await fixture.backUp('archive')
  const listing = await StoreListing.read(fixture.vault, chain.storeId)
  await fixture.backUp('incremental')
  const { last } = await retryMisses(() => planRestore(listing.newest(), undefined, ''))
  assert.equal(last.end.revision, fixture.newest.revision)
  await fixture.store.close()
})
