/** Which history a time selects after an old copy was backed up, also in manifests as release 0.8.0 wrote them. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { hour, Random } from '@orbitkv/base'
import { assertSameState, Fixture, type State, stateOf } from './fixture-suite.ts'
import { type Manifest, manifestKey } from './manifest.ts'
import { restore } from './restore.ts'

/** Two fixtures with the same seed make the same store, so one that has written less is an old copy of the other. */
async function storeWith(writes: number, target?: Fixture): Promise<Fixture> {
  const fixture = new Fixture({ random: new Random(1) })
  if (target !== undefined) Object.assign(fixture, { vault: target.vault })
  await fixture.open()
  await fixture.writes(writes)
  return fixture
}

async function restoredAt(fixture: Fixture, time: number): Promise<State> {
  const { vault, disk, clock, random } = fixture
  const path = `/restored-${time}`
  await restore({ vault, disk, clock, path, moment: { time }, randomUint32: () => random.uint32() })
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
      const manifest = (await copy.backUp('incremental')).manifest!
      assert.deepEqual(manifest.divergence, {
        sharedUntil: copy.history[30].time,
        time: copy.history[31]?.time ?? putBackAt,
      })
      if (!isRecorded) await replaceManifest(copy, { ...manifest, divergence: undefined })
      const before = [original.history[10].time, original.history[60].time, finishedAt]
      if (isRecorded || writes === 0) before.push(putBackAt - 1)
      for (const time of before) assertSameState(await restoredAt(copy, time), original.stateAtTime(time), `at ${time}`)
      for (const time of [putBackAt + 60, putBackAt + hour])
        assertSameState(await restoredAt(copy, time), copy.stateAtTime(time), `at ${time}`)
    })
  }
}

test('an incremental backup that lists a repaired segment, without having copied it, restores', async () => {
  const fixture = await storeWith(80)
  await fixture.backUp('full')
  await fixture.writes(5)
  const manifest = (await fixture.backUp('incremental')).manifest!
  const [first, ...others] = manifest.files
  await replaceManifest(fixture, { ...manifest, files: [{ ...first, bytes: first.bytes - 1000 }, ...others] })
  assertSameState(await restoredAt(fixture, manifest.finishedAt), fixture.newest.state, 'the newest state')
})
