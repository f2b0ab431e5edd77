/**
 * The golden stores of formats 1 to 6 (docs/formats/actors-v4.md to actors-v6.md): every kind of record still means what it did.
 */

import assert from 'node:assert/strict'
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { day } from '@orbitkv/base'
import { copyValue, putChange } from '@orbitkv/engine'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { openActors, runsOf } from 'orbitkv/actors'
import { root, temporaryFolder } from '../support/files.ts'
import { eventually } from '../support/wait.ts'
import { Golden, goldenTime } from './golden.ts'
import { Lobby } from './golden-v2.ts'
import { Hall } from './golden-v3.ts'
import { outside, Purchase } from './golden-v4.ts'
import { Courier, Parcel } from './golden-v5.ts'
import { bank, Cart, Till } from './golden-v5-cancellations.ts'
import { Desk } from './golden-v5-queue.ts'
import { optionsByRules, workerOf } from './golden-v5-rules.ts'
import { Shipment } from './golden-v6.ts'
import { Counter, take } from './harness.ts'

function copyOfFixture(t: Parameters<typeof temporaryFolder>[0], name = 'actors-v1'): string {
  const path = join(temporaryFolder(t).path, 'store')
  cpSync(join(root, 'fixtures', name, 'store'), path, { recursive: true })
  return path
}

test('the golden store opens whole, and its pending message is delivered', async (t) => {
  const clock = new SimulatedClock(goldenTime + 1000)
  const actors = await openActors(copyOfFixture(t), { actors: [Counter, Golden], store: { clock } })
  t.after(() => actors.close())
  assert.equal(await actors.get(Golden, 'g', { idempotencyKey: 'k' }).fill(), 'filled')
  const { state, version, reminders, deadLetters } = await actors.inspect(Golden, 'g')
  assert.deepEqual([state, version, reminders[0].at], [{ fills: 1 }, 2, goldenTime + day])
  assert.deepEqual(
    [deadLetters[0].source, deadLetters[0].error.code],
    ['message from golden/g', 'actors.method_failed'],
  )
  assert.deepEqual((await actors.query(Golden, { view: 'stored' })).actors, [{ id: 'g', value: [1] }])
  assert.deepEqual((await take(actors.subscribe(Golden, 'g', { from: 'start' }), 1))[0].data, 'é')
  const counted = take(actors.subscribe(Counter, 'b', { from: 'start' }), 1)
  await clock.advanceAwaiting(100)
  assert.equal((await counted)[0].data, 1)
})

test('a state has the bytes that the format page shows, and a newer format is refused', async (t) => {
  const path = copyOfFixture(t)
  const key = Buffer.from('3c87636f756e746572006100', 'hex')
  const actors = await openActors(path, { actors: [Counter], store: { clock: new SimulatedClock(goldenTime) } })
  t.after(() => actors.close())
  const { owner } = actors.store
  assert.equal(Buffer.from(copyValue(owner.get(352, key, 0, key.length)!)).toString('hex'), '01310a7b226e223a327d')
  owner.write([putChange(352, key, Buffer.of(4))])
  await assert.rejects(actors.get(Counter, 'a').add(1), { code: 'engine.newer_format' })
})

test('the golden store of format 2 opens whole, and its interrupted attempts count', async (t) => {
  const clock = new SimulatedClock(goldenTime + 1000)
  const options = { actors: [Lobby], store: { clock }, onError: () => {} }
  const actors = await openActors(copyOfFixture(t, 'actors-v2'), options)
  t.after(() => actors.close())
  const firstBytes = (keyspace: number) =>
    Array.from(actors.store.owner.range(keyspace, {}), (record) =>
      Buffer.from(copyValue(record)).toString('latin1', 0, 1),
    )
  // The key of the codec, and the events: one for a connection, and one of a deleted actor.
  assert.deepEqual([firstBytes(353), firstBytes(358).sort()], [['\x02'], ['\x01', '\x02']])
  const heard = async () => (await actors.query(Lobby)).actors.map(({ id, value }) => `${id} ${value.heard}`)
  await eventually(async () => {
    await clock.advanceAwaiting(0)
    return (await heard()).filter((line) => line.includes('actors.')).length === 3
  })
  assert.deepEqual(await heard(), ['failed actors.method_failed', 'hung actors.interrupted', 'l actors.interrupted'])
  assert.equal((await actors.inspect(Lobby, 'failed')).deadLetters[0].error.stack, 'at fail (lobby.ts:1:1)')
  assert.deepEqual(await actors.get(Lobby, 'l').read(), ['2026-01-01T00:00:00.000Z', 'bigint', 'ann'])
  assert.equal((await take(actors.subscribe(Lobby, 'gone', { from: '0' }), 1))[0].name, 'closed')
})

test('the golden store of format 3 opens whole, and its dismissed connection and its erasure end', async (t) => {
  const clock = new SimulatedClock(goldenTime + 1000)
  const actors = await openActors(copyOfFixture(t, 'actors-v3'), { actors: [Hall], store: { clock } })
  t.after(() => actors.close())
  const [event] = Array.from(actors.store.owner.range(358, {}), (record) => Buffer.from(copyValue(record)).toString())
  assert.equal(event[0], '\x03')
  assert.match(event, /"name":"\\u0000disconnect".*\n"closing time"$/)
  assert.equal(await actors.get(Hall, 'h').online(), 0)
  assert.deepEqual(await actors.get(Hall, 'h').read(), [{ key: 'data', value: Uint8Array.of(0, 255, 10) }])
  await clock.advanceAwaiting(1000)
  assert.deepEqual((await actors.inspect(Hall, 'h')).state, { left: 1 })
  assert.equal((await actors.inspect(Hall, 'large')).keys, 0)
})

test('the golden store of format 4 opens whole, and its sleeping and its failed run go on', async (t) => {
  const clock = new SimulatedClock(goldenTime + 2 * day)
  const actors = await openActors(copyOfFixture(t, 'actors-v4'), { actors: [Purchase, Counter], store: { clock } })
  t.after(() => actors.close())
  const [step] = Array.from(actors.store.owner.range(364, {}), (record) => Buffer.from(copyValue(record)).toString())
  assert.match(step.slice(1), /^\{"kind":"step","name":"pay","status":"done",.*\}\n"charge 1"$/)
  assert.equal(step[0], '\x04')
  let result: unknown
  void actors
    .get(Purchase, 'asleep', { idempotencyKey: 'k' })
    .buy()
    .then((value) => (result = value))
  await eventually(() => clock.advanceAwaiting(0).then(() => result !== undefined))
  assert.deepEqual([result, outside.charges], [[0, 1, 'charge 1', 'yes'], 0])
  outside.isUp = true
  const [failed] = (await runsOf(actors).list({ status: 'failed' })).runs
  await assert.rejects(actors.runs.retry(failed), { code: 'actors.stale_retry' })
  assert.equal(await actors.runs.retry(failed, { force: true }), true)
  await eventually(() => clock.advanceAwaiting(0).then(() => outside.charges === 1))
})

test('the runs of the golden store of format 4 are listed', async (t) => {
  const clock = new SimulatedClock(goldenTime + 1000)
  const actors = await openActors(copyOfFixture(t, 'actors-v4'), { actors: [Purchase, Counter], store: { clock } })
  t.after(() => actors.close())
  assert.deepEqual(await runsOf(actors).count(), { running: 0, waiting: 1, failed: 1, done: 0, cancelled: 0 })
})

test('the golden store of format 5 opens whole, and its parent run gets the result of its child', async (t) => {
  const clock = new SimulatedClock(goldenTime + day / 2)
  const actors = await openActors(copyOfFixture(t, 'actors-v5'), { actors: [Parcel, Courier], store: { clock } })
  t.after(() => actors.close())
  const runs = runsOf(actors)
  await eventually(() => clock.advanceAwaiting(0).then(async () => (await runs.count()).done === 3))
  const run = await runs.find({ type: 'parcel', actor: 'a', id: 'ship' })
  assert.deepEqual(run?.result, [true, ['slow', 'quick'], goldenTime, 0])
})

test('the runs of format 5 keep their stored rules', async (t) => {
  const clock = new SimulatedClock(goldenTime + day)
  const options = { actors: Object.keys(optionsByRules).map((name) => workerOf(name)), store: { clock }, onError() {} }
  const actors = await openActors(copyOfFixture(t, 'actors-v5-rules'), options)
  t.after(() => actors.close())
  const headers = Array.from(actors.store.owner.range(363, {}), (record) => Buffer.from(copyValue(record)).toString())
  assert.deepEqual(headers.map((text) => /"rules":"(\w+)"/.exec(text)?.[1]).sort(), Object.keys(optionsByRules))
  const runs = runsOf(actors)
  for (const type of ['strict', 'wait']) await runs.cancel({ type, actor: 'a', id: 'work' })
  // The strict run may not sleep. The default one ignores the cancellation that came during its sleep, and waits again.
  await eventually(() => clock.advanceAwaiting(0).then(async () => (await runs.count()).failed === 1))
  const lastStep = async () => (await runs.get({ type: 'default', actor: 'a', id: 'work' }))?.steps[2]
  await eventually(() => clock.advanceAwaiting(0).then(async () => (await lastStep())?.status === 'waiting'))
  assert.notEqual(await runs.get({ type: 'wait', actor: 'a', id: 'work' }), undefined)
})

test('the queued runs of format 5 keep their order', async (t) => {
  const clock = new SimulatedClock(goldenTime + 1000)
  const actors = await openActors(copyOfFixture(t, 'actors-v5-queue'), { actors: [Desk], store: { clock } })
  t.after(() => actors.close())
  await actors.runs.signal({ type: 'desk', actor: 'a', id: 'c' }, 'go')
  await eventually(() => clock.advanceAwaiting(0).then(async () => (await runsOf(actors).count()).done === 3))
  assert.deepEqual((await actors.inspect(Desk, 'a')).state, { served: 'cba' })
})

test('the queued children and the failed runs of format 5 heed cancellations and refuse a stale retry', async (t) => {
  const clock = new SimulatedClock(goldenTime + day)
  const options = { actors: [Till, Cart], store: { clock }, onError() {} }
  const actors = await openActors(copyOfFixture(t, 'actors-v5-cancellations'), options)
  t.after(() => actors.close())
  const headers = Array.from(actors.store.owner.range(363, {}), (record) => Buffer.from(copyValue(record))).join()
  for (const field of ['callsBeforeCancel', 'readsAtFailure', 'parentSequence']) assert.match(headers, RegExp(field))
  const runs = runsOf(actors)
  const jobOf = (actor: string) => ({ type: 'cart', actor, id: 'job' })
  bank.isUp = true
  await runs.cancel(jobOf('withdrawn'))
  await assert.rejects(runs.retry(jobOf('edited')), { code: 'actors.stale_retry' })
  for (const actor of ['edited', 'cancelled']) await runs.retry(jobOf(actor), { force: actor === 'edited' })
  await runs.signal({ type: 'till', actor: 'a', id: 'hold' }, 'go')
  const counts = () => clock.advanceAwaiting(0).then(() => runs.count())
  await eventually(() => counts().then(({ running, waiting }) => running + waiting === 0))
  const found = await Promise.all(['queued', 'withdrawn', 'edited', 'cancelled'].map((id) => runs.find(jobOf(id))))
  assert.deepEqual(
    found.map((run) => run?.status),
    ['done', 'cancelled', 'done', 'cancelled'],
  )
  assert.deepEqual((await actors.inspect(Till, 'a')).state, { charged: ['queued'] })
})

test('the golden store of format 6 opens whole, with its successor, its stand-in and the message of a child', async (t) => {
  const clock = new SimulatedClock(goldenTime + 1000)
  const actors = await openActors(copyOfFixture(t, 'actors-v6'), { actors: [Shipment], store: { clock } })
  t.after(() => actors.close())
  await eventually(async () => {
    clock.stepWall(day / 24)
    await clock.advanceAwaiting(1000)
    const { running, waiting } = await runsOf(actors).count()
    return running + waiting === 0
  })
  const log = [1, 2].map((time) => [7, time])
  assert.deepEqual(await actors.call('shipment', 'a', 'read'), { log })
  assert.deepEqual(await actors.call('shipment', 'parent', 'read'), {
    log: ['shipped', 'delivered'],
    coupon: 'WELCOME',
  })
})
