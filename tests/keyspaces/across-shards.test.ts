/** What the calls that need several shards cost: the commits that writes share, and the values that a page fetches. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { collect, openShards, serve } from '@orbitkv/http/suite'
import { type Call, Intake } from '@orbitkv/routing'
import { connect, structured, tuple, utf8 } from 'orbitkv/client'
import { interceptRequests } from './places.ts'

interface User {
  readonly email: string
  readonly bio?: string
}

async function start(t: TestContext, count: number) {
  const shards = await openShards(t, count)
  const db = await connect((await serve(t, shards)).url, { timeout: 60_000, attemptTimeout: 30_000 })
  t.after(() => db.close())
  const { router, host } = shards
  const seen = { kinds: [] as string[], valueBytes: 0, before: async (_: Call): Promise<unknown> => undefined }
  async function call(given: Call) {
    seen.kinds.push(Object(given.request).kind)
    await seen.before(given)
    const reply = await host.call(given)
    JSON.stringify(reply.value, (name, value) => {
      if (name === 'value' && value instanceof Uint8Array) seen.valueBytes += value.length
      return value
    })
    return reply
  }
  router.locator = { slots: router.slots, locate: () => ({ call }) }
  const users = db.keyspace<User>('users', { indexes: { byEmail: { fields: ['email'], unique: true } } })
  await users.index('byEmail').ready()
  await users.put('first', { email: 'first' })
  const countOf = (kind: string): number => seen.kinds.splice(0).filter((one) => one === kind).length
  return { ...shards, db, users, seen, countOf }
}

const keysOf = (entries: readonly { key: unknown }[]): unknown[] => entries.map(({ key }) => key)

/** More callers would resume in two halves. */
const numbers = Array.from({ length: 12 }, (_, at) => at)

test('the writes of one turn share a commit, and take effect once although their request is repeated', async (t) => {
  const { db, users, countOf } = await start(t, 2)
  const sums = db.keyspace<number>('sums')
  await sums.put('first', 0)
  interceptRequests(t, db, async (send) => (await send()) && send())
  const add = (at: number) =>
    db.transact(async (tx) => {
      for (const tag of ['{a}', '{b}']) await sums.in(tx).increment(tag + at)
    })
  await Promise.all(numbers.map(add))
  assert.equal(countOf('prepare'), 1)
  assert.deepEqual(new Set(await sums.getMany(numbers.flatMap((at) => [`{a}${at}`, `{b}${at}`]))), new Set([1]))
  await Promise.all(numbers.map((at) => users.put(`{a}${at}`, { email: `${at}` }, { ifAbsent: true })))
  assert.equal(countOf('check'), 1)
})

test('writes that share a request take more places than one write, where it arrives and at its coordinator', async (t) => {
  const { db } = await start(t, 2)
  const { mock } = t.mock.method(Intake.prototype, 'enter')
  const write = (_: unknown, at: number) => db.batch().put(`{a}${at}`, 'value').put(`{b}${at}`, 'value').commit()
  async function placesOf(length: number): Promise<number[]> {
    await Promise.all(Array.from({ length }, write))
    return mock.calls.slice(-2).map(({ arguments: [{ weight = 1 }] }) => weight)
  }
  await placesOf(1)
  assert.deepEqual(await placesOf(1), [1, 3])
  const [ofRequest, ofCommit] = await placesOf(60)
  assert.ok(ofRequest >= 4 && ofCommit >= 16, `${ofRequest} and ${ofCommit} places`)
})

test('a write that is refused leaves the others of its turn alone', async (t) => {
  const { users } = await start(t, 2)
  const both = (at: number, email: string, lease = 0) =>
    users
      .batch()
      .put(`{a}${at}`, { email })
      .put(`{b}${at}`, { email: `other${at}` }, lease ? { lease } : {})
      .commit()
  const results = await Promise.allSettled([
    both(0, 'twice'),
    both(1, 'first'),
    both(2, 'free'),
    both(3, 'leased', 12_345),
    both(4, 'twice'),
    both(5, {} as never),
  ])
  assert.deepEqual(
    results.map((result) => (result.status === 'rejected' ? result.reason.code : 'written')),
    ['written', 'store.not_unique', 'written', 'store.no_such_lease', 'store.not_unique', 'store.index_failed'],
  )
  assert.deepEqual(
    (await users.page()).entries.map(({ key }) => key),
    ['first', '{a}0', '{a}2', '{b}0', '{b}2'],
  )
})

test('a write of a shared commit takes only a unique value that it or an earlier write has freed', async (t) => {
  const { db, users, countOf } = await start(t, 2)
  const ofFunction = db.keyspace<User>('others', { indexes: { byEmail: { by: (user) => user.email, unique: true } } })
  const outcomesOf = async (writes: Promise<unknown>[]) =>
    (await Promise.allSettled(writes)).map((result) => (result.status === 'rejected' ? result.reason.code : 'written'))
  for (const keyspace of [users, ofFunction]) {
    const set = (at: number, email: string) =>
      keyspace
        .batch()
        .put(`{a}${at}`, { email: `own${at}` })
        .put(`{b}${at}`, { email })
        .commit()
    for (const [at, email] of ['ann', 'bob', 'ann2'].entries()) await set(at % 2, email)
    // In either order, the first of these writes finds its value taken, and then so does the second.
    assert.deepEqual(await outcomesOf([set(0, 'bob'), set(1, 'ann2')]), ['store.not_unique', 'store.not_unique'])
    countOf('prepare')
    assert.deepEqual(await outcomesOf([set(0, 'cy'), set(1, 'ann2')]), ['written', 'written'])
    assert.equal(countOf('prepare'), 1)
  }
  const swap = [users.put('{b}0', { email: 'ann2' }), users.put('{b}1', { email: 'cy' })]
  assert.deepEqual(await outcomesOf(swap), ['store.not_unique', 'store.not_unique'])
})

test('a page over several shards fetches only the values that it returns', async (t) => {
  const { users, seen } = await start(t, 8)
  const bio = 'x'.repeat(1000)
  const emails = Array.from({ length: 200 }, (_, at) => `${1000 + at}`)
  await Promise.all(emails.map((email) => users.put(email, { email, bio })))
  for (const source of [users, users.index('byEmail')]) {
    for (const pageCount of [1, 2]) {
      seen.valueBytes = 0
      const pages = await Promise.all(Array.from({ length: pageCount }, () => source.page({ limit: 10 })))
      for (const { entries } of pages)
        assert.deepEqual(
          entries.map(({ value }) => value),
          emails.slice(0, 10).map((email) => ({ email, bio })),
        )
      // One more record shows that there is a next page.
      assert.equal(Math.floor(seen.valueBytes / bio.length), 11 * pageCount)
    }
  }
  let moving: Promise<unknown> | undefined
  seen.before = async ({ request }) => {
    if (Object(request).kind !== 'batch') return
    moving ??= users.put('1001', { email: 'moved' })
    await moving
  }
  const { entries } = await users.index('byEmail').page({ limit: 3 })
  assert.deepEqual(
    entries.map(({ value }) => value.email),
    ['1000', '1002', '1003'],
  )
})

test('a long range asks each shard for its share, and has every record however they are spread', async (t) => {
  const { db, seen } = await start(t, 16)
  const recordCount = 3000
  for (const tenantSize of [1, 150, 1500]) {
    const notes = db.keyspace(`notes-${tenantSize}`, { key: tuple<[number, number]>(), value: utf8, partitioned: true })
    const keys = Array.from({ length: recordCount }, (_, at): [number, number] => [Math.floor(at / tenantSize), at])
    await Promise.all(keys.map((key) => notes.put(key, 'x')))
    for (const reverse of [false, true]) {
      const expected = reverse ? keys.toReversed() : keys
      const { entries } = await notes.page({ limit: 999, reverse })
      assert.deepEqual(keysOf(entries), expected.slice(0, 999))
      seen.valueBytes = 0
      assert.deepEqual(keysOf(await collect(notes.range({ reverse }))), expected)
      if (tenantSize === 1) assert.ok(seen.valueBytes < 2 * recordCount, `${seen.valueBytes} values were read`)
    }
  }
})

test('the reads of one turn share a request to a standalone server, whatever their shards', async (t) => {
  const { db } = await start(t, 8)
  const members = db.keyspace('members', {
    key: tuple<[number, string]>(),
    value: structured<User>(),
    partitioned: true,
    indexes: { byEmail: { fields: ['email'], unique: true } },
  })
  await Promise.all(numbers.map((at) => members.put([at, 'owner'], { email: `${at}` })))
  await members.index('byEmail').get([0, '0'])
  let requestCount = 0
  interceptRequests(t, db, (send) => {
    requestCount++
    return send()
  })
  const gets = await Promise.all(numbers.map((at) => members.get([at, 'owner'])))
  const lookUps = await Promise.all(numbers.map((at) => members.index('byEmail').get([at, `${at}`])))
  const expected = numbers.map((at) => ({ email: `${at}` }))
  assert.deepEqual([gets, lookUps.map((entry) => entry?.value), requestCount], [expected, expected, 2])
})
