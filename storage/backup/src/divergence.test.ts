/** Which history a time selects after an old or a newer copy was backed up, also in manifests as release 0.8.0 wrote them. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { hour, Random } from '@orbitkv/base'
import { openLogEngine } from '@orbitkv/engine-log'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { EngineStore, storeConfig } from '@orbitkv/store'
import { backUp } from './backup.ts'
import { assertSameState, Fixture, type State, stateOf } from './fixture-suite.ts'
import { momentOfTime } from './history-choice.ts'
import { StoreListing } from './listing.ts'
import { type BackupKind, type Manifest, manifestKey } from './manifest.ts'
import { retryMisses } from './miss.ts'
import type { Moment } from './plan.ts'
import { pickStore, restore } from './restore.ts'

/** An old copy's backup is refused, but targets of release 0.10.0 have such backups, and a repair leaves the same. */
const unchecked = { isReplica: true }

/** Two fixtures with the same seed make the same store, so one that has written less is an old copy of the other. */
async function storeWith(writes: number, target?: Fixture): Promise<Fixture> {
  const fixture = new Fixture({ random: new Random(1) })
  if (target !== undefined) Object.assign(fixture, { vault: target.vault })
  await fixture.open()
  await fixture.writes(writes)
  return fixture
}

async function restoredAt(fixture: Fixture, time: number, moment: Moment = { time }): Promise<State> {
  const { vault, disk, clock, random } = fixture
  const path = `/restored-${time}`
  await restore({ vault, disk, clock, path, moment, randomUint32: () => random.uint32() })
  return stateOf(await fixture.openAt(path))
}

async function replaceManifest({ vault }: Fixture, manifest: Manifest): Promise<void> {
  await vault.objects.delete(manifestKey(manifest.storeId, manifest.sequence))
  await vault.writeManifest(manifest)
}

for (const isRecorded of [true, false]) {
  for (const writes of [0, 5, 100]) {
    test(`a copy with ${writes} writes of its own, whose divergence is ${isRecorded ? '' : 'not '}recorded`, async () => {
      const original = await storeWith(80)
      const { finishedAt } = (await original.backUp('full')).manifest!
      const copy = await storeWith(30, original)
      copy.clock.advance(hour / 2)
      const putBackAt = copy.clock.now()
      await copy.writes(writes)
      const manifest = (await copy.backUp('incremental', unchecked)).manifest!
      assert.deepEqual(manifest.divergence, {
        sharedUntil: copy.history[30].time,
        time: copy.history[31]?.time ?? putBackAt,
      })
      if (!isRecorded) await replaceManifest(copy, { ...manifest, divergence: undefined })
      const before = [original.history[10].time, original.history[60].time, finishedAt]
      if (isRecorded || writes === 0) before.push(putBackAt - 1)
      for (const time of before) assertSameState(await restoredAt(copy, time), original.stateAtTime(time), `at ${time}`)
      for (const time of new Set([Math.min(putBackAt + 60, manifest.finishedAt), manifest.finishedAt]))
        assertSameState(await restoredAt(copy, time), copy.stateAtTime(time), `at ${time}`)
    })
  }
}

for (const isRecorded of [true, false]) {
  test(`a revision finds its history behind many chains, whose first one is ${isRecorded ? '' : 'not '}recorded`, async (t) => {
    const chainCount = 20
    const original = await storeWith(80)
    await original.backUp('full')
    const copy = await storeWith(30, original)
    copy.clock.advance(hour)
    for (let count = 1; count <= chainCount; count++) {
      await copy.write()
      await copy.store.compact()
      if (count === chainCount) await copy.writes(60)
      const manifest = (await copy.backUp('full', unchecked)).manifest!
      if (!isRecorded) await replaceManifest(copy, { ...manifest, firstChain: undefined })
    }
    assertSameState(await restoredAt(copy, 0, { revision: 80 }), original.newest.state, 'the abandoned backup')
    assertSameState(await restoredAt(copy, 1, { revision: 79 }), copy.stateAt(79), 'no backup')
    const { vault, clock, newest } = copy
    const warnings: string[] = []
    const options = { vault, clock, randomUint32: () => 1, path: '/restored' }
    const reads = t.mock.method(vault, 'readManifest').mock
    for (const revision of isRecorded ? [newest.revision, newest.revision - 1] : [newest.revision]) {
      await restore({ ...options, disk: new SimulatedDisk(), moment: { revision } })
      assert.ok(reads.callCount() <= 5, `${reads.callCount()} manifests were read for revision ${revision}`)
      reads.resetCalls()
    }
    await restore({ ...options, disk: new SimulatedDisk(), onWarning: (warning) => warnings.push(warning) })
    assert.ok(reads.callCount() <= (isRecorded ? 5 : 16), `${reads.callCount()} manifests were read`)
    if (isRecorded) assert.match(warnings.join(), /lacks writes that backup 1 has/)
  })
}

test('a damaged backup does not give way to one of another history that has the same revision', async () => {
  const original = await storeWith(80)
  await original.backUp('full')
  const copy = await storeWith(30, original)
  copy.clock.advance(hour)
  await copy.store.put('other', 'history')
  const { storeId, sequence, end, pieces } = (await copy.backUp('full', unchecked)).manifest!
  const { vault, clock } = copy
  for (const piece of pieces) await vault.objects.delete(vault.pieceKey(storeId, piece))
  for (const choice of [{ sequence }, { moment: { revision: end.revision } }]) {
    const options = { vault, clock, randomUint32: () => 1, path: '/restored', disk: new SimulatedDisk() }
    await assert.rejects(restore({ ...options, ...choice }), { code: 'objects.not_found' })
  }
})

test('the warning reaches behind seven newer histories, however many chains each has', async () => {
  const original = await storeWith(80)
  await original.backUp('full')
  for (let count = 1; count <= 7; count++) {
    const copy = await storeWith(80 - 10 * count, original)
    copy.clock.advance(count * hour)
    for (let chain = 0; chain < 3; chain++) await copy.backUp('full', unchecked)
  }
  const { vault, clock } = original
  const warnings: string[] = []
  const options = { vault, clock, randomUint32: () => 1, path: '/restored', disk: new SimulatedDisk() }
  await restore({ ...options, onWarning: (warning) => warnings.push(warning) })
  assert.equal(warnings.length, 7)
  assert.match(warnings[6], /lacks writes that backup 1 has/)
})

/** An old copy with 30 writes that has been backed up, and a copy with 80 that is put back an hour later. */
async function oldAndNewer(): Promise<{ old: Fixture; newer: Fixture; manifest: Manifest }> {
  const old = await storeWith(30)
  const newer = await storeWith(80, old)
  old.clock.advance(hour)
  newer.clock.advance(2 * hour)
  return { old, newer, manifest: (await old.backUp('full')).manifest! }
}

for (const kinds of [['incremental'], ['full'], ['archive', 'incremental', 'full']] as const) {
  test(`the time of an old copy's backups restores that copy, after a newer one's backups: ${kinds}`, async () => {
    const { old, newer, manifest } = await oldAndNewer()
    old.clock.advance(1000)
    const again = (await old.backUp('full')).manifest!
    for (const kind of kinds) {
      await newer.writes(5)
      assert.equal((await newer.backUp(kind)).manifest!.kind, kind)
    }
    for (const { finishedAt } of [manifest, again])
      assertSameState(await restoredAt(newer, finishedAt), old.newest.state, `at ${finishedAt}`)
    for (const time of [newer.history[60].time, again.finishedAt + 1, newer.clock.now()])
      assertSameState(await restoredAt(newer, time), newer.stateAtTime(time), `at ${time}`)
  })
}

interface Run {
  readonly copy: Fixture
  readonly manifest: Manifest
}

/** Backs up a copy of a store with this many writes, at a number of milliseconds after the start of its life. */
async function backUpCopy(
  writes: number,
  afterMs: number,
  target: Fixture | undefined,
  kind: BackupKind,
): Promise<Run> {
  const copy = await storeWith(writes, target)
  copy.clock.advance(new SimulatedClock().now() + afterMs - copy.clock.now())
  const manifest = (await copy.backUp(kind)).manifest!
  await copy.store.close()
  return { copy, manifest }
}

for (const kind of ['incremental', 'full'] as const) {
  test(`the time of the first shard restores the same ${kind} backup of a later shard, whose copies get newer`, async () => {
    const first = new Fixture({ random: new Random(2) })
    await first.open()
    const runs: (Run & { time: number })[] = []
    for (const count of [1, 2, 3]) {
      first.clock.advance(hour)
      const time = (await first.backUp(kind)).manifest!.finishedAt
      runs.push({ time, ...(await backUpCopy(5 * count, count * hour + 10, runs[0]?.copy, kind)) })
    }
    const listings = await Promise.all(
      [first, runs[0].copy].map(async ({ vault }) => StoreListing.read(vault, await pickStore(vault, undefined))),
    )
    for (const { time, copy, manifest } of runs) {
      const states = [
        [time, copy.newest.state],
        [manifest.finishedAt, runs[2].copy.newest.state],
      ] as const
      for (const [at, state] of states) {
        const moment = await retryMisses(() => momentOfTime(listings, at))
        assertSameState(await restoredAt(copy, at, moment), state, `backup ${manifest.sequence}, at ${at}`)
      }
      const moment = await retryMisses(() => momentOfTime(listings, time))
      const { keys } = await StoreListing.read(copy.vault, manifest.storeId, moment)
      assert.equal(keys.at(-1), manifestKey(manifest.storeId, manifest.sequence))
    }
  })
}

test("the manifests of a live store's snapshots do not grow, and a time between them reads only its chains", async (t) => {
  const runs: Run[] = []
  for (let count = 1; count <= 10; count++)
    runs.push(await backUpCopy(count, count * hour, runs[0]?.copy, count <= 4 ? 'full' : 'incremental'))
  const sizes = runs.map(({ manifest }) => JSON.stringify(manifest).length)
  assert.ok(sizes[9] - sizes[5] < 40, `the manifests have ${sizes} bytes`)
  const { copy, manifest } = runs[6]
  const reads = t.mock.method(copy.vault, 'readManifest').mock
  assertSameState(await restoredAt(copy, manifest.finishedAt + 1), runs[9].copy.newest.state, 'between two backups')
  assert.ok(reads.callCount() <= 8, `${reads.callCount()} manifests were read`)
  for (const { copy, manifest } of [runs[0], runs[4], runs[8]])
    assertSameState(await restoredAt(copy, manifest.finishedAt), copy.newest.state, `backup ${manifest.sequence}`)
})

test('the time of a backup restores the writes that were made while it ran, once the next backup has them', async () => {
  const fixture = await storeWith(30)
  const { vault, disk, clock, store } = fixture
  async function holdFiles(): ReturnType<typeof store.holdFiles> {
    const hold = await store.holdFiles()
    await fixture.writes(5)
    clock.advance(10)
    return hold
  }
  const { finishedAt, end } = (await backUp({ holdFiles }, { vault, disk, clock, kind: 'full' })).manifest!
  assert.equal(end.revision, 30)
  clock.advance(hour)
  const { kind, lag } = (await fixture.backUp('incremental')).manifest!
  assert.deepEqual([kind, lag], ['incremental', undefined])
  assertSameState(await restoredAt(fixture, finishedAt), fixture.newest.state, 'the state at that time')
})

test('a replica, whose next batch may be uncommitted or have the time of another clock, records no current time', async () => {
  const { disk, clock } = new Fixture({ random: new Random(1) })
  const engine = await openLogEngine('/replica', { disk, clock, replica: true })
  const store = new EngineStore(engine, { path: '/replica', clock, config: storeConfig.parse({}) })
  store.lead(1)
  await store.put('key', 'value')
  assert.equal((await store.holdFiles()).currentAt, undefined)
  await store.close()
})

test('an incremental backup that lists a repaired segment, without having copied it, restores', async () => {
  const fixture = await storeWith(80)
  await fixture.backUp('full')
  await fixture.writes(5)
  const manifest = (await fixture.backUp('incremental')).manifest!
  const [first, ...others] = manifest.files
  await replaceManifest(fixture, { ...manifest, files: [{ ...first, bytes: first.bytes - 1000 }, ...others] })
  assertSameState(await restoredAt(fixture, manifest.finishedAt), fixture.newest.state, 'the newest state')
})

test('a manifest whose record of a divergence or a lag is malformed counts as damaged', async () => {
  const fixture = await storeWith(1)
  const manifest = (await fixture.backUp('full')).manifest!
  const key = manifestKey(manifest.storeId, manifest.sequence)
  const changes: object[] = [{ divergence: null }, { divergence: { time: 1 } }, { lag: {} }, { lag: null }]
  for (const change of [...changes, { lag: { from: '1', until: 2 } }, { currentAt: null }, { firstChain: '1' }]) {
    await replaceManifest(fixture, { ...manifest, ...change })
    await assert.rejects(fixture.vault.readManifest(key), { code: 'backup.damaged' }, JSON.stringify(change))
  }
})
