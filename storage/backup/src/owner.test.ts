/** Who may write to a target, and whose backups a restore takes. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { day, hour, Random } from '@orbitkv/base'
import { objectsErrors } from '@orbitkv/objects'
import { Fixture } from './fixture-suite.ts'
import { Ownership } from './owner.ts'

const [a, b, c] = ['a', 'b', 'c'].map((digit) => digit.repeat(32))

function ownershipOf({ vault, clock }: Fixture): Ownership {
  return new Ownership(vault, clock)
}

async function opened(t: TestContext, seed: number, target?: Fixture): Promise<Fixture> {
  const fixture = new Fixture({ random: new Random(seed), ...(target && { targetDisk: target.targetDisk }) })
  await fixture.open()
  t.after(() => fixture.store.close())
  await fixture.writes(3)
  return fixture
}

test('of several stores that claim an empty target together, one becomes its owner', async () => {
  const fixture = new Fixture({ random: new Random(1) })
  const results = await Promise.allSettled([a, b, c].map((id) => ownershipOf(fixture).claim(id)))
  const outcomes = results.map((one) => (one.status === 'fulfilled' ? 'owner' : one.reason.code))
  assert.deepEqual(outcomes.sort(), ['backup.not_owner', 'backup.not_owner', 'owner'])
  assert.deepEqual(await fixture.vault.keys(''), ['owner/000000000001'])
})

test('the key belongs to the target, whoever owns it', async () => {
  const fixture = new Fixture({ random: new Random(1) })
  const withKey = (byte: number) =>
    new Ownership(fixture.repositoryAt('/target', Buffer.alloc(32, byte)), fixture.clock)
  await withKey(1).claim(a)
  for (const other of [withKey(2), ownershipOf(fixture)]) {
    await assert.rejects(other.claim(a), { code: 'backup.other_key' })
    await assert.rejects(other.transfer(b), { code: 'backup.other_key' })
  }
})

test('a target without a record goes to the store with its newest backup, and only with its key', async (t) => {
  const older = await opened(t, 1)
  const newer = await opened(t, 2, older)
  newer.clock.advance(hour)
  const [first, second] = [(await older.backUp('full')).chain.storeId, (await newer.backUp('full')).chain.storeId]
  for (const id of [first, a]) await assert.rejects(ownershipOf(older).claim(id), { code: 'backup.not_owner' })
  const locked = new Ownership(older.repositoryAt('/target', Buffer.alloc(32)), older.clock)
  await assert.rejects(locked.claim(second), { code: 'backup.not_encrypted' })
  await assert.rejects(locked.transfer(a), { code: 'backup.not_encrypted' })
  assert.deepEqual((await ownershipOf(newer).claim(second)).predecessors, [])
  assert.deepEqual((await ownershipOf(newer).transfer(second)).predecessors, [first])
})

test('a restore means the owner of its time, or the predecessor of an owner without backups', async () => {
  const fixture = new Fixture({ random: new Random(1) })
  const ownership = ownershipOf(fixture)
  const start = fixture.clock.now()
  await ownership.claim(a)
  fixture.clock.advance(day)
  await ownership.transfer(b, a)
  await assert.rejects(ownership.claim(a), { code: 'backup.not_owner' })
  const chosen = [undefined, start + hour, start - hour].map((time) => ownership.choose([a, b, c], time))
  assert.deepEqual([...(await Promise.all(chosen)), await ownership.choose([a, c])], [b, a, a, a])
})

test('a policy is recorded once, and outlasts claims without one and a change of the owner', async () => {
  const fixture = new Fixture({ random: new Random(1) })
  const nodes = [day, 2 * day].map((keep) => ({ ownership: ownershipOf(fixture), keep }))
  for (let round = 0; round < 3; round++) {
    for (const { ownership, keep } of nodes) await ownership.claim(a, { keep })
    fixture.clock.advance(hour)
  }
  await ownershipOf(fixture).claim(a)
  const { number, keep } = await ownershipOf(fixture).transfer(b)
  assert.deepEqual([number, keep], [3, 2 * day])
})

test('a damaged record admits only the store with the newest backup, which replaces it', async (t) => {
  const fixture = await opened(t, 1)
  const claim = (id: string) => ownershipOf(fixture).claim(id)
  const { storeId } = (await fixture.backUp('full', { claim })).chain
  for (const text of ['', 'null', '[]', '{"format":1}', '{"format":1,"checksum":1}']) {
    await fixture.vault.objects.put((await fixture.vault.keys('owner/')).at(-1)!, Buffer.from(text))
    await assert.rejects(claim(a), { code: 'backup.not_owner' })
    assert.equal((await claim(storeId)).owner, storeId)
  }
})

async function damageRecord({ vault }: Fixture): Promise<void> {
  await vault.objects.put((await vault.keys('owner/')).at(-1)!, Buffer.from('damaged'))
}

test('the replacement of a damaged record keeps the predecessors, and takes no default for its retention', async (t) => {
  const fixture = await opened(t, 1)
  const { storeId } = (await fixture.backUp('full')).chain
  await ownershipOf(fixture).transfer(a, b)
  await ownershipOf(fixture).claim(a, { keep: day })
  await ownershipOf(fixture).transfer(storeId, a)
  await ownershipOf(fixture).claim(storeId, { keep: 365 * day })
  const claim = (keep?: number) => ownershipOf(fixture).claim(storeId, { keep, fullEvery: day }, 30 * day)
  for (const replace of [() => claim(), () => ownershipOf(fixture).transfer(storeId)]) {
    await damageRecord(fixture)
    for (const { keep, predecessors } of [await replace(), await claim()])
      assert.deepEqual([keep, predecessors], [undefined, [a, b]])
    assert.equal((await claim(365 * day)).keep, 365 * day)
    assert.equal((await claim()).keep, 365 * day)
  }
})

test('a running server restores the retention that it has read, or that its settings name', async (t) => {
  const fixture = await opened(t, 1)
  const { storeId } = (await fixture.backUp('full')).chain
  const [configured, plain] = [ownershipOf(fixture), ownershipOf(fixture)]
  await configured.claim(storeId, { keep: 365 * day })
  await plain.claim(storeId, {}, 30 * day)
  await damageRecord(fixture)
  fixture.clock.advance(hour)
  assert.equal((await plain.claim(storeId, {}, 30 * day)).keep, 365 * day)
  for (const key of await fixture.vault.keys('owner/')) await fixture.vault.objects.delete(key)
  fixture.clock.advance(hour)
  assert.equal((await plain.claim(storeId, {}, 30 * day)).keep, 365 * day)
  await damageRecord(fixture)
  assert.equal((await ownershipOf(fixture).claim(storeId)).keep, undefined)
  assert.equal((await configured.claim(storeId, { keep: 365 * day })).keep, 365 * day)
})

test('the record costs an incremental backup two requests', async (t) => {
  const fixture = await opened(t, 1)
  const claim = (id: string) => ownershipOf(fixture).claim(id)
  await fixture.backUp('full', { claim })
  const mocks = (['get', 'head', 'list', 'put'] as const).map((name) => t.mock.method(fixture.vault.objects, name).mock)
  await fixture.backUp('incremental', { claim })
  const keys = mocks.flatMap(({ calls }) => calls.map((call) => String(call.arguments[0])))
  assert.deepEqual(keys.filter((key) => key.startsWith('owner/')).sort(), ['owner/', 'owner/000000000001'])
})

test('a record is renewed each week, and keeps the time at which its owner took over', async () => {
  const fixture = new Fixture({ random: new Random(1) })
  const first = await ownershipOf(fixture).claim(a)
  const numbers: number[] = []
  for (let count = 0; count < 4; count++) {
    fixture.clock.advance(4 * day)
    const { number, time } = await ownershipOf(fixture).claim(a)
    assert.equal(time, first.time)
    numbers.push(number)
  }
  assert.deepEqual(numbers, [1, 2, 2, 3])
})

test('backups go on after a lifecycle rule has archived the record, a predecessor or the newest chain', async (t) => {
  const former = await opened(t, 1)
  const fixture = await opened(t, 2, former)
  const { objects } = fixture.vault
  const claim = (id: string) => ownershipOf(fixture).claim(id)
  const formerId = (await former.backUp('full')).chain.storeId
  const { storeId } = (await fixture.backUp('full')).chain
  await ownershipOf(fixture).transfer(storeId, formerId)
  const archived = new Set(await fixture.vault.keys(''))
  const { sequence } = (await fixture.backUp('incremental', { claim })).manifest!
  const get = objects.get.bind(objects)
  t.mock.method(objects, 'get', async (key: string) => {
    if (!archived.has(key)) return get(key)
    throw objectsErrors.denied({ operation: 'reading', key, where: '', reason: '' }, { name: 'InvalidObjectState' })
  })
  await assert.rejects(claim(formerId), { code: 'backup.not_owner' })
  const { manifest } = await fixture.backUp('incremental', { claim })
  assert.deepEqual([manifest!.kind, manifest!.sequence > sequence], ['full', true])
})
