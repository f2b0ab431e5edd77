/** What a replica keeps and reports of its shard's archive. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { BackupConfig } from '@orbitkv/backup'
import { day, minute } from '@orbitkv/base'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import type { Shard } from '@orbitkv/shard'
import { openLogStore } from '@orbitkv/simulation'
import { ArchiveProgress, UnarchivedLog } from './unarchived-log.ts'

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

test('a leader that awaits the archives of all shards asks again only the one that is behind', async (t) => {
  const { clock, store, progress } = await setUp(t)
  const times = [0, 50, 50, 10, 50]
  const call = t.mock.fn(async (shard: number) => ({ value: { time: times[shard] } }))
  const router = { slots: { shards: [...times.keys()] }, call }
  const shard = { id: 0, role: 'leader', epoch: 0, clock, store, router }
  const log = new UnarchivedLog(shard as unknown as Shard, {} as BackupConfig)
  progress.awaitedTime = 30
  for (; progress.awaitedTime > 0; times[3] += 10) {
    log.tick()
    await new Promise(setImmediate)
    clock.advance(1000)
  }
  assert.deepEqual(
    call.mock.calls.map(({ arguments: [id] }) => id),
    [1, 2, 3, 3, 3, 4],
  )
})
