/** What a replica keeps and reports of its shard's archive. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { day, minute } from '@orbitkv/base'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { openLogStore } from '@orbitkv/simulation'
import { ArchiveProgress } from './unarchived-log.ts'

async function setUp(t: TestContext) {
  const clock = new SimulatedClock()
  const disk = new SimulatedDisk({ seed: 1 })
  const store = await openLogStore('/data', {
    disk,
    clock,
    randomUint32: () => 4,
    createIfMissing: true,
    replica: false,
  })
  t.after(() => store.close())
  return { clock, store, progress: ArchiveProgress.of({ store, clock }) }
}

test('a clock that ran ahead does not make the archive look current afterwards', async (t) => {
  const { clock, progress } = await setUp(t)
  clock.stepWall(day)
  progress.advance(1, clock.now())
  clock.stepWall(-day)
  assert.equal(progress.time, 0)

  const archivedAt = clock.now()
  progress.advance(2, archivedAt)
  progress.advance(1, archivedAt + day)
  clock.stepWall(2 * day)
  assert.equal(progress.time, archivedAt)
})

test('the log is kept until it is archived, or for the allowed lag', async (t) => {
  const { clock, store, progress } = await setUp(t)
  const oldestPinned = (): number => store.stats().pins[0].revision
  for (let revision = 1; revision <= 20; revision++) {
    await store.put('key', 'value')
    progress.pin(revision * minute, 5 * minute)
  }
  assert.equal(oldestPinned(), 14)
  progress.advance(18, clock.now())
  assert.equal(oldestPinned(), 18)
})
