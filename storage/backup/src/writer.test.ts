/** A copy of a store that writes to the store's target, wrong clocks in a schedule, and a target that was copied while it grew. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { day, hour, minute, Random } from '@orbitkv/base'
import { objectsErrors } from '@orbitkv/objects'
import { backupConfig } from './config.ts'
import { assertSameState, Fixture, stateOf } from './fixture-suite.ts'
import { Ownership } from './owner.ts'
import type { Moment } from './plan.ts'
import { pruneBackups } from './prune.ts'
import { pickStore, restore } from './restore.ts'
import { BackupSchedule, type ScheduleEvent, type ScheduleOptions } from './schedule.ts'

type Claim = ScheduleOptions['claim']

async function opened(t: TestContext): Promise<Fixture> {
  const fixture = new Fixture({ random: new Random(1) })
  await fixture.open()
  t.after(() => fixture.store.close())
  await fixture.writes(5)
  return fixture
}

function scheduleOf({ store, disk, clock, vault: own }: Fixture, vault = own, settings = {}, claim?: Claim) {
  const events: ScheduleEvent[] = []
  const config = backupConfig.parse({ bytesPerSecond: 0, ...settings })
  const tell = (event: ScheduleEvent): number => events.push(event)
  return {
    events,
    schedule: new BackupSchedule({ source: store, vault, disk, clock, config, tell, claim, isStandalone: true }),
  }
}

async function restored(fixture: Fixture, point: { moment?: Moment; sequence?: number } = {}) {
  const { vault, disk, clock, random } = fixture
  const path = `/restored-${random.uint32()}`
  const warnings: string[] = []
  const onWarning = (warning: string): number => warnings.push(warning)
  await restore({ vault, disk, clock, randomUint32: () => random.uint32(), path, onWarning, ...point })
  const store = await fixture.openAt(path)
  const state = stateOf(store)
  await store.close()
  return { state, warnings }
}

test('of two exact copies, the first to write keeps the target, and the other is refused', async (t) => {
  // Equal seeds give the two the same id and the same first writes.
  const [live, copy] = [await opened(t), await opened(t)]
  const { signal } = new AbortController()
  const [own, other] = [scheduleOf(live), scheduleOf(copy, live.vault)]
  await own.schedule.request('full')
  await other.schedule.archiveRest(signal)
  for (let count = 0; count < 2; count++) {
    await live.writes(5)
    await own.schedule.archiveRest(signal)
    await assert.rejects(other.schedule.archiveRest(signal), { code: 'backup.behind' })
    await assert.rejects(other.schedule.request('full'), { code: 'backup.behind' })
    await copy.store.put('trial', String(count))
  }
  assert.equal(other.schedule.lastError?.code, 'backup.behind')
  assertSameState((await restored(live)).state, live.newest.state, 'the newest state')
})

test('a target that refuses the search for another writer still gets its archives', async (t) => {
  const fixture = await opened(t)
  const { objects } = fixture.vault
  const { schedule } = scheduleOf(fixture)
  const { signal } = new AbortController()
  await schedule.request('full')
  t.mock.method(objects, 'head', async (key: string) => {
    throw objectsErrors.denied({ operation: 'checking', key, where: objects.where, reason: 'AccessDenied' })
  })
  await schedule.archiveRest(signal)
  t.mock.restoreAll()
  await fixture.writes(3)
  await schedule.archiveRest(signal)
  assertSameState((await restored(fixture)).state, fixture.newest.state, 'the newest state')
})

test('the search for another writer takes two requests, which a stop can abort', async (t) => {
  const fixture = await opened(t)
  const { schedule } = scheduleOf(fixture)
  await schedule.request('full')
  const head = t.mock.method(fixture.vault.objects, 'head')
  const { signal } = new AbortController()
  await schedule.archiveRest(signal)
  assert.deepEqual(
    head.mock.calls.map((call) => call.arguments[1]?.signal),
    [signal, signal],
  )
})

test('a server that makes fewer full backups than its settings say keeps them no longer than the retention period', async (t) => {
  const fixture = await opened(t)
  const { schedule } = scheduleOf(fixture, fixture.vault, { fullEvery: hour, keep: 8 * hour })
  for (let count = 0; count < 8; count++) {
    fixture.clock.advance(3 * hour)
    await schedule.request('full')
  }
  const kept = await fixture.vault.manifests(await pickStore(fixture.vault, undefined))
  assert.deepEqual(
    kept.map(({ chainNumber }) => chainNumber),
    [5, 6, 7, 8],
  )
})

test('a schedule whose clock jumps ahead by a year prunes by the count of its full backups', async (t) => {
  const fixture = await opened(t)
  const { schedule } = scheduleOf(fixture, fixture.vault, { fullEvery: hour, keep: 4 * hour })
  for (const stepMs of [0, hour, hour, hour, 365 * day]) {
    fixture.clock.stepWall(stepMs)
    await schedule.request('full')
  }
  const kept = await fixture.vault.manifests(await pickStore(fixture.vault, undefined))
  assert.deepEqual(
    kept.map(({ chainNumber }) => chainNumber),
    [2, 3, 4, 5],
  )
})

test('under such a clock, the count follows the retention period that the target has recorded', async (t) => {
  const fixture = await opened(t)
  const claim: Claim = (storeId) => new Ownership(fixture.vault, fixture.clock).claim(storeId, { keep: 4 * hour })
  const { schedule } = scheduleOf(fixture, fixture.vault, { fullEvery: hour, keep: 2 * hour }, claim)
  for (const stepMs of [0, hour, hour, hour, 365 * day]) {
    fixture.clock.stepWall(stepMs)
    await schedule.request('full')
  }
  assert.equal((await fixture.vault.manifests(await pickStore(fixture.vault, undefined))).length, 4)
})

test('a schedule deletes nothing by its default once the recorded retention is lost, and says so', async (t) => {
  const fixture = await opened(t)
  const { vault, clock } = fixture
  const { storeId } = (await fixture.backUp('full')).chain
  await new Ownership(vault, clock).claim(storeId, { keep: 365 * day })
  await vault.objects.put('owner/000000000001', Buffer.from('damaged'))
  const claim: Claim = () => new Ownership(vault, clock).claim(storeId, {}, hour)
  const { schedule, events } = scheduleOf(fixture, vault, { fullEvery: hour, keep: hour }, claim)
  for (let count = 0; count < 3; count++) {
    clock.stepWall(day)
    await schedule.request('full')
  }
  assert.equal((await vault.manifests(storeId)).length, 4)
  const codes = events.flatMap((event) => (event.kind === 'failed' ? Object(event.error).code : []))
  assert.deepEqual(codes, Array(3).fill('backup.keep_lost'))
})

test('an incremental backup reads each manifest of its chain once, also if it was given the chain', async (t) => {
  const fixture = await opened(t)
  await fixture.backUp('full')
  const { chain } = await fixture.backUp('incremental')
  const [get, has] = [t.mock.method(fixture.vault.objects, 'get'), t.mock.method(fixture.vault, 'has')]
  await fixture.backUp('incremental', { chain })
  assert.deepEqual([get.mock.callCount(), has.mock.callCount()], [2, 0])
  await fixture.backUp('incremental')
  assert.deepEqual([get.mock.callCount(), has.mock.callCount()], [2 + 3, 0])
})

test('a backup whose clock was behind expires no earlier one', async (t) => {
  const fixture = await opened(t)
  const { vault, clock } = fixture
  const { storeId } = (await fixture.backUp('full')).manifest!
  clock.stepWall(-365 * day)
  await fixture.backUp('full')
  clock.stepWall(365 * day + hour)
  assert.equal((await pruneBackups({ vault, clock, storeId, keepMs: day })).backupsRemoved, 0)
  assert.equal((await pruneBackups({ vault, clock, storeId, keepMs: minute })).backupsRemoved, 1)
})

test('a restore to a time fails if the time of the store was ahead', async (t) => {
  const fixture = await opened(t)
  await fixture.backUp('full')
  fixture.clock.stepWall(hour)
  await fixture.write()
  fixture.clock.stepWall(minute - hour)
  const { finishedAt } = (await fixture.backUp('incremental')).manifest!
  const listed = await restored(fixture, { moment: { time: finishedAt } })
  assertSameState(listed.state, fixture.newest.state, 'the listed time')
  assert.deepEqual(listed.warnings, [])
  const remedy = new RegExp(`backup 10000 .* --at ${new Date(finishedAt).toISOString()}`)
  await assert.rejects(restored(fixture, { moment: { time: finishedAt + 1 } }), {
    code: 'backup.time_ahead',
    message: remedy,
  })
})

test('a restore to a time after the backups fails, and names the time that they reach', async (t) => {
  const fixture = await opened(t)
  fixture.clock.advance(minute)
  const { finishedAt: time } = (await fixture.backUp('full')).manifest!
  const message = new RegExp(`end at ${new Date(time).toISOString()}`)
  await assert.rejects(restored(fixture, { moment: { time: time + 1 } }), { code: 'backup.not_reached', message })
  assertSameState((await restored(fixture, { moment: { time } })).state, fixture.newest.state, 'the named time')
})

test('the error of an incomplete backup names the newest complete one, which restores', async (t) => {
  const fixture = await opened(t)
  const { vault } = fixture
  await fixture.backUp('full')
  await fixture.writes(3)
  await fixture.backUp('archive')
  const { state } = fixture.newest
  for (let count = 0; count < 2; count++) {
    await fixture.writes(3)
    const { storeId, pieces } = (await fixture.backUp('archive')).manifest!
    await vault.objects.delete(vault.pieceKey(storeId, pieces[0]))
  }
  await assert.rejects(restored(fixture), { code: 'objects.not_found', message: /complete backup is 2, .* --backup 2/ })
  assertSameState((await restored(fixture, { sequence: 2 })).state, state, 'backup 2')
})
