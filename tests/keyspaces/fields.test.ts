/** Indexes of fields under concurrent writers, deploys and bad values. sqlite.model.test.ts compares their results. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { keyspacesOf } from '@orbitkv/store'
import { deleteRecord, open, u64 } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'
import { eventually } from '../support/wait.ts'
import { interceptRequests, openDatabases, openPlace, placeNames } from './places.ts'

interface User {
  email?: unknown
  age?: number
  tags?: Set<string>
}

const byEmail = { fields: ['email'], unique: true, ignoreCase: true } as const
const byAge = { fields: ['age'] } as const
const numbers = (count: number): number[] => Array.from({ length: count }, (_, at) => at)

for (const place of placeNames) {
  test(`${place}: one of many writers gets a unique value, whether they declare the index or not`, async (t) => {
    const { db, other } = await openDatabases(t, place)
    const users = db.keyspace<User>('users', { indexes: { byEmail } })
    const unaware = other.keyspace<User>('users')
    await users.index('byEmail').ready()
    const writers = [
      (key: string, user: User) => users.put(key, user),
      (key: string, user: User) => unaware.put(key, user),
      (key: string, user: User) => unaware.merge(key, () => user),
      (key: string, user: User) => unaware.batch().put(key, user).put(`${key}+`, {}).commit(),
      (key: string, user: User) => other.transact((tx) => unaware.in(tx).put(key, user, { ifAbsent: true })),
    ]
    const results = await Promise.allSettled(
      numbers(30).map((at) => writers[at % 5](`u${at}`, { email: `${at % 2 ? 'A' : 'a'}${at % 3}` })),
    )
    const refusals = results.flatMap((result) => (result.status === 'rejected' ? result.reason.code : []))
    assert.deepEqual(refusals, new Array(27).fill('store.not_unique'))
    assert.equal(await users.index('byEmail').count(), 3)

    // The writes of one key keep their order, and a value is free once its holder has given it up.
    await Promise.all(numbers(12).map((at) => unaware.put('k', { email: `k${at >> 1}`, age: at })))
    await Promise.all(numbers(5).map(() => unaware.merge('k', (user) => ({ ...user, age: user!.age! + 1 }))))
    assert.deepEqual((await users.index('byEmail').get('K5'))?.value, { email: 'k5', age: 16 })
    await unaware.batch().put('k', { email: 'k0' }).put('l', { email: 'k5' }).commit()
    await assert.rejects(unaware.put('m', { email: 'K0' }), { message: /^"m" in users .* index byEmail$/ })
    await assert.rejects(unaware.put('k', { email: 'k5' }, { ifAbsent: true }), { code: 'store.conflict' })
    assert.equal(await unaware.increment('a number'), 1)
  })

  test(`${place}: a value that cannot be indexed is refused with its key and field`, async (t) => {
    const { db, other } = await openDatabases(t, place)
    const unaware = other.keyspace<User>('users')
    await unaware.put('old', { age: Number.NaN })
    const users = db.keyspace<User>('users', { indexes: { byAge, byTag: { fields: ['tags'], multiEntry: true } } })
    await assert.rejects(users.index('byAge').ready(), { code: 'store.index_failed', message: /"old".*byAge.*age/ })
    await unaware.put('old', { age: 1, tags: new Set(['x', 'y']) })
    await Promise.all([users.index('byAge').ready(), users.index('byTag').ready()])
    const batch = numbers(8).reduce((all, at) => all.put(`u${at}`, { age: at }), unaware.batch())
    await assert.rejects(batch.put('bad', { age: {} as never }).commit(), {
      code: 'store.index_failed',
      message: /"bad"/,
    })
    await assert.rejects(unaware.put('wide', { tags: new Set(numbers(1001).map(String)) }), {
      code: 'store.index_failed',
    })
    assert.deepEqual([await users.count(), await users.index('byTag').count()], [1, 2])
    for (const options of [{ indexes: { none: { fields: [] } } }, { value: u64, indexes: { byAge } }]) {
      const write = async () => db.keyspace(`bad ${Object.keys(options)}`, options as object).put('a', 1)
      await assert.rejects(write, { code: 'store.bad_argument' })
    }
  })

  test(`${place}: a path goes through arrays, a final sigma is a sigma, and a long bound is refused`, async (t) => {
    const { db } = await openDatabases(t, place)
    const byName = { fields: ['org', 'people.name'], multiEntry: true, ignoreCase: true } as const
    const teams = db.keyspace<unknown>('teams', { indexes: { byName } })
    await teams.put('a', { org: 'acme', people: [{ name: 'ΚΩΣΤΑΣ' }, {}, { name: ['ann', 'bob'] }] })
    const index = teams.index('byName')
    await index.ready()
    assert.equal(await index.count(), 3)
    assert.equal(await index.count({ prefix: ['acme'], gte: ['ΚΩΣ'], lt: ['ΚΩΣ\u{10ffff}'] }), 1)
    await assert.rejects(index.count({ prefix: ['acme'], lt: ['acme', 'b'] }), { code: 'store.bad_range' })
    const single = db.keyspace<{ people: { name: string }[] }>('single', {
      indexes: { byName: { fields: ['people.name'] } },
    })
    await assert.rejects(single.put('a', { people: [{ name: 'ann' }] }), {
      code: 'store.index_failed',
      message: /multiEntry/,
    })
  })

  test(`${place}: a second handle never changes what the look-ups of the first return`, async (t) => {
    const { db } = await openDatabases(t, place)
    const indexOf = (field: 'age' | 'email') =>
      db.keyspace<User>('users', { indexes: { i: { fields: [field] } } }).index('i')
    await db.keyspace<User>('users').put('a', { age: 1, email: 2 })
    const first = indexOf('age')
    await indexOf('age').ready()
    assert.equal((await first.get(1))?.key, 'a')
    const second = indexOf('email')
    await second.ready()
    assert.equal((await second.get(2))?.key, 'a')
    if (place === 'Embedded') assert.equal((await first.get(1))?.key, 'a')
    else await assert.rejects(first.get(1), { code: 'store.bad_argument', message: /latest handle/ })
  })

  test(`${place}: an old instance writes and reads while the store builds a changed index`, async (t) => {
    const { db, other } = await openDatabases(t, place)
    const old = other.keyspace<User>('users', { indexes: { byAge } })
    await numbers(900)
      .reduce((all, at) => all.put(`u${at}`, { age: at % 9, email: `e${at}` }), old.batch())
      .commit()
    const users = db.keyspace<User>('users', { indexes: { byAge: { fields: ['age', 'email'] }, byEmail } })
    const progress: number[] = []
    await Promise.all([
      users.index('byAge').ready({ onProgress: ({ records }) => progress.push(records) }),
      users.index('byEmail').ready(),
      ...numbers(20).map((at) => old.merge(`u${at * 45}`, (user) => (at % 2 ? deleteRecord : { ...user, age: 10 }))),
    ])
    assert.ok(progress.at(-1)! >= 890, `${progress}`)
    const counts = async (handle: typeof users) =>
      Promise.all([0, 10].map((prefix) => handle.index('byAge').count({ prefix })))
    assert.deepEqual(
      [await counts(old), await counts(users)],
      [
        [80, 10],
        [80, 10],
      ],
    )
    await users.dropIndex('byAge')
    await old.put('late', { age: 10, email: 'late' })
    assert.deepEqual(await counts(users), [80, 11])
    await assert.rejects(counts(old), { message: /byAge\b[^#]/ })
  })

  test(`${place}: the refusal of an old unique definition names its fields and dropIndex`, async (t) => {
    const { db, other } = await openDatabases(t, place)
    const old = other.keyspace<User>('users', { indexes: { byEmail } })
    await old.put('a', { email: 'a', age: 1 })
    const users = db.keyspace<User>('users', { indexes: { byEmail: { fields: ['email', 'age'], unique: true } } })
    await users.index('byEmail').ready()
    const refusal = await users.put('b', { email: 'a', age: 2 }).catch((error) => error)
    assert.deepEqual([refusal.code, refusal.details.index], ['store.not_unique', 'byEmail'])
    assert.match(refusal.message, /byEmail with the fields email; .* dropIndex/)
    await users.dropIndex('byEmail')
    await users.put('b', { email: 'a', age: 2 })
    await assert.rejects(users.put('c', { email: 'a', age: 2 }), { message: /index byEmail$/ })
  })

  test(`${place}: entries end with their record's lifetime, and transactions see and guard them`, async (t) => {
    const { db, other } = await openDatabases(t, place)
    const users = db.keyspace<User>('users', { indexes: { byEmail, byAge } })
    const lease = await db.leases.grant(3_600_000)
    await users.put('a', { email: 'a', age: 1 }, { lease })
    await users.put('b', { email: 'b', age: 1 }, { ttl: 1 })
    await db.leases.revoke(lease)
    await eventually(async () => (await users.index('byAge').count()) === 0)
    await users.batch().put('c', { email: 'a' }).put('d', { email: 'b' }).commit()
    // At most three users have this age.
    const joins = numbers(6).map((at) => {
      const own = at % 2 ? db : other
      const handle = own.keyspace<User>('users', { indexes: { byAge } })
      return own.transact(async (tx) => {
        handle.in(tx).put(`j${at}`, { age: 5 })
        if ((await handle.in(tx).index('byAge').count({ prefix: 5 })) > 3) handle.in(tx).delete(`j${at}`)
      })
    })
    await Promise.all(joins)
    assert.equal(await users.index('byAge').count({ prefix: 5 }), 3)
  })

  test(`${place}: a transaction merges, increments and puts if absent`, async (t) => {
    const { db } = await openDatabases(t, place)
    const counters = db.keyspace<number>('counters')
    await counters.put('a', 1, { ttl: 3_600_000 })
    const sums = await db.transact((tx) =>
      Promise.all([counters.in(tx).increment('a'), counters.in(tx).merge('a', (n) => n! * 10)]),
    )
    assert.deepEqual([sums, await counters.get('a')], [[2, 20], 20])
    assert.ok((await counters.getEntry('a'))?.expiresAt)
    const taken = db.transact((tx) => {
      counters.in(tx).put('b', 1, { ifAbsent: true })
      counters.in(tx).put('a', 1, { ifAbsent: true })
    })
    await assert.rejects(taken, { code: 'store.conflict' })
    await db.transact(async (tx) => {
      await counters.in(tx).merge('a', () => deleteRecord)
      counters.in(tx).put('a', 7, { ifAbsent: true })
    })
    assert.deepEqual(await counters.getMany(['a', 'b']), [7, undefined])
  })
}

test('an overwrite takes one request', async (t) => {
  const { db } = await openPlace(t, 'One shard')
  const users = db.keyspace<User>('users', { indexes: { byEmail, byAge } })
  for (const age of [1, 2]) await users.put('a', { email: 'a', age })
  let requests = 0
  interceptRequests(t, db, (send) => {
    requests++
    return send()
  })
  await users.put('a', { email: 'b', age: 3 })
  assert.equal(requests, 1)
})

test('a store resumes a build that no program declares, and a filter reads 10,000 records', async (t) => {
  const { path } = temporaryFolder(t)
  const first = await open(path, { reserveBytes: 0 })
  await numbers(10_010)
    .reduce((all, age) => all.put(`u${age}`, { age }), first.keyspace<User>('users').batch())
    .commit()
  await first.keyspace<User>('users', { indexes: { byAge } }).delete('u0')
  await first.close()
  const store = await open(path, { reserveBytes: 0 })
  t.after(() => store.close())
  await eventually(() => keyspacesOf(store.owner).named('users')?.indexes[0].record.builtAt)
  const index = store.keyspace<User>('users', { indexes: { byAge } }).index('byAge')
  const filter = (user: User) => user.age! % 10_005 === 1
  const page = await index.page({ filter })
  const next = await index.page({ filter, cursor: page.cursor })
  assert.deepEqual(
    [page, next].map(({ entries }) => entries.map(({ key }) => key)),
    [['u1'], ['u10006']],
  )
  assert.equal(next.cursor, undefined)
  await assert.rejects(index.page({ filter: async () => false }), { code: 'store.bad_argument' })
})
