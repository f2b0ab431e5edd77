/** Absent values in look-ups, bounds, cursors and unique indexes, and the options of a merge. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type OrbitError, tuple } from 'orbitkv'
import * as v from 'valibot'
import { all } from '../database/places.ts'
import { openDatabases, placeNames } from './places.ts'

const keysOf = (entries: readonly { key: unknown }[]) => entries.map(({ key }) => key)

for (const place of placeNames) {
  test(`${place}: a look-up of null is refused, and a range lists those records`, async (t) => {
    const { db } = await openDatabases(t, place)
    type User = { token: string | null; team: string | null }
    const users = db.keyspace<User, [string, string]>('users', {
      key: tuple(),
      partitioned: true,
      indexes: {
        byToken: { fields: ['token'], global: true },
        byBoth: { fields: ['team', 'token'] },
        byFunction: { by: (user) => user.token, global: true },
      },
    })
    await users.put(['o', 'ann'], { token: null, team: 'red' })
    for (const [name, by] of Object.entries({ byToken: null, byBoth: ['o', null, null], byFunction: [null] }))
      await assert.rejects(users.index(name).get(by), { code: 'store.bad_range', message: /null/ })
    assert.deepEqual((await users.index('byBoth').get(['o', 'red', null]))?.key, ['o', 'ann'])
    assert.deepEqual(keysOf(await all(users.index('byToken').range({ prefix: [null] }))), [['o', 'ann']])
  })

  test(`${place}: a read with a prefix takes undefined bounds and an empty cursor, and clear does not`, async (t) => {
    const { db } = await openDatabases(t, place)
    const invoices = db.keyspace<{ user: string; day: number }, [string, number]>('invoices', {
      key: tuple(),
      indexes: { byDay: { fields: ['user', 'day'] } },
    })
    for (const user of ['ann', 'bob']) await invoices.put([user, 1], { user, day: 1 })
    const range = { prefix: ['ann'] as [string], gte: undefined, lt: undefined }
    for (const list of [invoices, invoices.index('byDay')]) {
      assert.deepEqual(keysOf(await all(list.range(range))), [['ann', 1]])
      assert.equal(await list.count(range), 1)
      for (const cursor of [null, ''])
        assert.deepEqual(keysOf((await list.page({ ...range, cursor })).entries), [['ann', 1]])
      await assert.rejects(list.page({ ...range, prefix: undefined as never }), { code: 'store.undefined_option' })
    }
    assert.equal(await db.transact((tx) => invoices.in(tx).count(range)), 1)
    await assert.rejects(invoices.clear(range), { code: 'store.undefined_option' })
    assert.equal(await invoices.count(), 2)
  })

  test(`${place}: skipNull lets an optional value be unique`, async (t) => {
    const { db } = await openDatabases(t, place)
    type User = { phone: string | null }
    const kinds = { function: { by: (user: User) => user.phone }, fields: { fields: ['phone'] as ['phone'] } }
    for (const [kind, index] of Object.entries(kinds)) {
      const strict = db.keyspace<User>(`strict ${kind}`, { indexes: { byPhone: { ...index, unique: true } } })
      await strict.batch().put('a', { phone: null }).put('b', { phone: '1' }).commit()
      await assert.rejects(strict.put('c', { phone: null }), { code: 'store.not_unique', message: /skipNull/ })
      await assert.rejects(strict.put('c', { phone: '1' }), { code: 'store.not_unique', message: /byPhone$/ })
      const users = db.keyspace<User>(kind, { indexes: { byPhone: { ...index, unique: true, skipNull: true } } })
      for (const key of ['a', 'b', 'c']) await users.put(key, { phone: null })
      await users.put('b', { phone: '1' })
      await assert.rejects(users.put('c', { phone: '1' }), { code: 'store.not_unique' })
      assert.deepEqual(keysOf(await all(users.index('byPhone').range())), ['b'])
    }
  })

  test(`${place}: an invalid value lists all its issues with their paths`, async (t) => {
    const { db } = await openDatabases(t, place)
    const forms = db.keyspace('forms', { schema: v.object({ ages: v.array(v.number('a number, please')) }) })
    const error: OrbitError = await forms.put('a', { ages: [...'abcd'] as never }).catch((error) => error)
    const issues = [0, 1, 2, 3].map((at) => ({ path: ['ages', at], message: 'a number, please' }))
    assert.deepEqual(error.details.issues, issues)
  })

  test(`${place}: a merge takes ifRevision, and ttl: null removes the expiry`, async (t) => {
    const { db } = await openDatabases(t, place)
    const counts = db.keyspace<number>('counts')
    const add = (count = 0) => count + 1
    const lease = await db.leases.grant(60_000)
    const ifRevision = await counts.put('a', 1, { ttl: 60_000, lease })
    const results = await Promise.allSettled([1, 2].map(() => counts.merge('a', add, { ifRevision })))
    assert.deepEqual(
      results.map((one) => (one.status === 'fulfilled' ? one.value : one.reason.code)),
      [2, 'store.conflict'],
    )
    await assert.rejects(counts.merge('a', add, { ifRevision: undefined as never }), { code: 'store.undefined_option' })
    assert.equal(await counts.merge('b', add, { ifRevision: 0, ttl: 60_000 }), 1)
    assert.ok((await counts.getEntry('a'))?.expiresAt)
    await counts.merge('a', add, { ttl: null })
    await db.transact((tx) => counts.in(tx).merge('b', add, { ttl: null }))
    await db.leases.revoke(lease)
    for (const key of ['a', 'b'])
      assert.deepEqual(Object.keys((await counts.getEntry(key))!).sort(), ['key', 'revision', 'value'])
  })
}
