/** Scheduled backups over days of simulated time: when each kind is made, what is pruned, and what a disaster loses. */

import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { hour, minute, Random, second } from '@orbitkv/base'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { backupConfig } from './config.ts'
import { assertSameState, Fixture, stateOf } from './fixture-suite.ts'
import { pickStore, restore } from './restore.ts'
import { BackupSchedule, type ScheduleEvent } from './schedule.ts'
import { verifyBackups } from './verify.ts'

interface Scheduled {
  readonly fixture: Fixture
  readonly events: ScheduleEvent[]
  schedule: BackupSchedule
  /** Advances the time in steps, with a write in each. */
  pass(ms: number, stepMs: number): Promise<void>
}

async function start(
  random: Random,
  settings: Record<string, unknown>,
  targetDisk?: SimulatedDisk,
): Promise<Scheduled> {
  // The store's background timers are irrelevant here.
  const fixture = new Fixture({ random, historyMs: 0, ...(targetDisk === undefined ? {} : { targetDisk }) })
  await fixture.open()
  const { vault, disk, clock } = fixture
  const events: ScheduleEvent[] = []
  const config = backupConfig.parse(settings)
  const make = (): BackupSchedule => {
    const tell = (event: ScheduleEvent): void => void events.push(event)
    const schedule = new BackupSchedule({ source: fixture.store, vault, disk, clock, config, tell })
    schedule.start()
    return schedule
  }
  const scheduled: Scheduled = {
    fixture,
    events,
    schedule: make(),
    async pass(ms, stepMs) {
      for (let passed = 0; passed < ms; passed += stepMs) {
        await clock.advanceAwaiting(stepMs)
        await settle()
        await fixture.write()
      }
      await clock.advanceAwaiting(0)
      await settle()
    },
  }
  return scheduled
}

/** Enough turns of the event loop for a backup of a small store to finish. */
async function settle(): Promise<void> {
  for (let i = 0; i < 60; i++) await new Promise((resolve) => void setImmediate(resolve))
}

function kindsOf(events: readonly ScheduleEvent[]): Record<string, number> {
  const counts: Record<string, number> = {}
  for (const event of events) {
    const kind = event.kind === 'made' ? (event.report.manifest?.kind ?? 'none') : event.kind
    counts[kind] = (counts[kind] ?? 0) + 1
  }
  return counts
}

test('full, incremental and archive backups run on schedule, and expired ones are pruned', async () => {
  const settings = { archiveEvery: 5 * minute, incrementalEvery: 30 * minute, fullEvery: 6 * hour, keep: 12 * hour }
  const { fixture, events, schedule, pass } = await start(new Random(1), settings)
  await pass(30 * hour + 10 * minute, 5 * minute)
  const counts = kindsOf(events)
  assert.equal(counts.failed, undefined, JSON.stringify(events.filter(({ kind }) => kind === 'failed')))
  assert.equal(counts.full, 6)
  assert.ok((counts.incremental ?? 0) >= 50 && (counts.incremental ?? 0) <= 56, JSON.stringify(counts))
  assert.ok((counts.archive ?? 0) >= 280, JSON.stringify(counts))
  assert.ok((counts.pruned ?? 0) >= 2)
  const storeId = await pickStore(fixture.vault, undefined)
  const manifests = await fixture.vault.manifests(storeId)
  assert.equal(manifests[0]?.kind, 'full')
  assert.ok(manifests.filter(({ kind }) => kind === 'full').length <= 4)
  assert.deepEqual((await verifyBackups(fixture.vault, storeId)).faults, [])
  const keptFrom = fixture.clock.now() - 12 * hour
  const copiedTo = manifests.at(-1)?.end.time ?? 0
  const kept = fixture.history.filter(({ time }) => time >= keptFrom && time <= copiedTo)
  for (const { time, state } of kept.filter(() => fixture.random.chance(10))) {
    const { vault, disk, clock, random } = fixture
    const path = `/restored-${time}`
    await restore({ vault, disk, clock, randomUint32: () => random.uint32(), path, moment: { time } })
    const store = await fixture.openAt(path)
    assertSameState(stateOf(store), state, `as it was at ${time}`)
    await store.close()
  }
  await schedule.stop()
  await fixture.store.close()
})

test('a disaster loses at most the writes after the last archive', async () => {
  const { fixture, schedule, pass } = await start(new Random(2), {})
  await pass(10 * minute, 10 * second)
  const before = fixture.clock.now()
  const { vault, clock, random, history } = fixture
  const disk = new SimulatedDisk()
  const report = await restore({ vault, disk, clock, randomUint32: () => random.uint32(), path: '/new' })
  assert.ok(before - report.time <= minute + 10 * second, `${before - report.time} ms are lost`)
  const store = await fixture.openAt('/new', disk)
  assertSameState(stateOf(store), fixture.stateAt(report.revision), 'restored')
  assert.ok(report.revisionNext > (history.at(-1)?.revision ?? 0), 'revisions continue above the lost ones too')
  await store.close()
  await schedule.stop()
  await fixture.store.close()
})

test('after a restart, nothing is copied again', async () => {
  const scheduled = await start(new Random(3), {})
  const { fixture, events, pass } = scheduled
  await pass(3 * minute, minute)
  await scheduled.schedule.stop()
  await fixture.store.close()
  await fixture.open()
  const made = events.length
  const { vault, disk, clock } = fixture
  const config = backupConfig.defaults
  const tell = (event: ScheduleEvent): void => void events.push(event)
  scheduled.schedule = new BackupSchedule({ source: fixture.store, vault, disk, clock, config, tell })
  scheduled.schedule.start()
  await pass(3 * minute, minute)
  assert.ok(events.length > made)
  assert.deepEqual(Object.keys(kindsOf(events.slice(made))), ['archive'])
  await scheduled.schedule.stop()
  await fixture.store.close()
})

test('a full target is reported and retried, the log is released after archiveLag, and backups resume', async () => {
  const targetDisk = new SimulatedDisk()
  const { fixture, events, schedule, pass } = await start(new Random(4), { archiveLag: 10 * minute }, targetDisk)
  await pass(3 * minute, minute)
  targetDisk.fail({ operation: 'write', error: 'full', lasting: true })
  await pass(5 * minute, minute)
  assert.equal(kindsOf(events).failed, 5)
  assert.match(schedule.failure, /no space left/)
  await fixture.store.compact()
  const held = await fixture.store.holdFiles()
  assert.ok(held.contents.base.position <= fixture.history[5]!.revision + 5, 'the log is kept until it is archived')
  await held.release()
  await pass(10 * minute, minute)
  await fixture.store.compact()
  const later = await fixture.store.holdFiles()
  assert.ok(later.contents.base.revision > 10, 'but only for archiveLag')
  await later.release()
  targetDisk.clearFaults()
  await pass(2 * minute, minute)
  assert.equal(schedule.failure, '')
  const storeId = await pickStore(fixture.vault, undefined)
  assert.deepEqual((await verifyBackups(fixture.vault, storeId)).faults, [])
  await schedule.stop()
  await fixture.store.close()
})

for (const archiveLag of [5 * hour, 10 * minute]) {
  test(`the log is archived during a slow full backup and pinned for ${archiveLag / minute} minutes, and every point can be restored`, async () => {
    const random = new Random(5)
    const targetDisk = new SimulatedDisk()
    const settings = { archiveEvery: minute, incrementalEvery: hour, fullEvery: hour, bytesPerSecond: 20, archiveLag }
    const { fixture, events, schedule, pass } = await start(random, settings, targetDisk)
    // The rate limit sleeps on the simulated clock. It slows only the full backup, since the archives are small.
    await pass(59 * minute, minute)
    await fixture.writes(200)
    const before = events.length
    await pass(20 * minute, minute)
    const during = kindsOf(events.slice(before))
    assert.equal(during.failed, undefined, JSON.stringify(events.filter(({ kind }) => kind === 'failed')))
    assert.ok((during.archive ?? 0) >= 10, JSON.stringify(during))
    const begunWith = fixture.newest.revision
    let isFreed = false
    for (let i = 0; i < 40 && kindsOf(events).full !== 2; i++) {
      await fixture.store.compact()
      const { contents, release } = await fixture.store.holdFiles()
      await release()
      isFreed ||= contents.base.revision >= begunWith
      await pass(5 * minute, minute)
    }
    assert.equal(isFreed, archiveLag < hour, 'the log is released to compaction after that time, and not before')
    assert.equal(kindsOf(events).full, 2)
    await pass(3 * minute, minute)
    const storeId = await pickStore(fixture.vault, undefined)
    const manifests = await fixture.vault.manifests(storeId)
    assert.deepEqual((await verifyBackups(fixture.vault, storeId)).faults, [])
    const copiedTo = Math.max(...manifests.map(({ end }) => end.revision))
    for (const { revision, state } of fixture.history.filter((one) => one.revision <= copiedTo && random.chance(8))) {
      const { vault, disk, clock } = fixture
      const path = `/restored-${revision}`
      await restore({ vault, disk, clock, randomUint32: () => random.uint32(), path, moment: { revision } })
      const store = await fixture.openAt(path)
      assertSameState(stateOf(store), state, `revision ${revision}`)
      await store.close()
    }
    await schedule.stop()
    await fixture.store.close()
  })
}

test('after the target was emptied, nothing is added to the lost chain, and the new backups verify', async () => {
  const { fixture, events, schedule, pass } = await start(new Random(6), {})
  const { vault } = fixture
  await pass(4 * minute, minute)
  for (const key of await Readable.from(vault.objects.list('')).toArray()) await vault.objects.delete(key)
  await pass(4 * minute, minute)
  assert.equal(kindsOf(events).full, 2)
  const storeId = await pickStore(vault, undefined)
  assert.deepEqual((await verifyBackups(vault, storeId)).faults, [])
  assert.ok((await vault.manifests(storeId)).length > 1, 'the log is archived again')
  await schedule.stop()
  await fixture.store.close()
})
