/** A unique index stays unique while it is rebuilt under a new version. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { asDatabase, type Database, open, u64, utf8 } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'
import { openPlace, placeNames } from './places.ts'

const userCount = 600
/** Its index key differs between the versions, and the rebuild reaches it last. */
const taken = `User${userCount - 1}`
const notUnique = { code: 'store.not_unique' }

function usersOf(db: Database, version: number) {
  const by = (name: string): string => (version % 2 === 0 ? name.toLowerCase() : name)
  return db.keyspace('users', { key: u64, value: utf8, indexes: { byName: { by, unique: true, version } } })
}

async function fill(db: Database): Promise<void> {
  const batch = usersOf(db, 1).batch()
  for (let id = 0; id < userCount; id++) batch.put(id, `User${id}`)
  await batch.commit()
  await usersOf(db, 1).index('byName').ready()
}

for (const place of placeNames) {
  test(`${place}: every kind of write refuses a taken value, and accepts a free one`, async (t) => {
    const { db } = await openPlace(t, place)
    await fill(db)
    const writes: ((users: ReturnType<typeof usersOf>, id: number, name: string) => Promise<unknown>)[] = [
      (users, id, name) => users.put(id, name),
      (users, id, name) => users.batch().put(id, name).commit(),
      (users, id, name) => users.merge(id, () => name),
      (users, id, name) => db.transact((tx) => users.in(tx).put(id, name)),
      (users, id, name) => db.transact(async (tx) => users.in(tx).put(id, name)),
    ]
    for (const [round, write] of writes.entries()) {
      const users = usersOf(db, round + 2)
      await Promise.all([assert.rejects(write(users, userCount, taken), notUnique), write(users, 0, `free${round}`)])
      await users.index('byName').ready()
      assert.equal((await users.index('byName').get(`free${round}`))?.key, 0)
      assert.equal(await users.index('byName').count(), userCount)
    }
  })

  test(`${place}: a write can correct the duplicate at which a rebuild fails`, async (t) => {
    const { db } = await openPlace(t, place)
    await fill(db)
    await usersOf(db, 1).put(userCount, taken.toUpperCase())
    const users = usersOf(db, 2)
    await users.put(userCount, 'renamed')
    await users.index('byName').ready()
    assert.equal(await users.index('byName').count(), userCount + 1)
  })
}

test('a write that keeps its value does not wait, and a rebuild that resumes after a restart is still guarded', async (t) => {
  const { path } = temporaryFolder(t)
  const options = { durability: 'none', reserveBytes: 0 } as const
  const first = asDatabase(await open(path, options))
  await fill(first)
  const kept = usersOf(first, 2).put(1, 'USER1')
  assert.throws(() => usersOf(first, 2).index('byName').get('user1'), { code: 'store.index_building' })
  await Promise.all([kept, first.close()])
  const second = asDatabase(await open(path, options))
  t.after(() => second.close())
  const users = usersOf(second, 2)
  assert.throws(() => users.index('byName').get('user1'), { code: 'store.index_building' })
  await assert.rejects(users.put(userCount, taken), notUnique)
  await users.index('byName').ready()
})

test('an embedded put waits for the rebuild off the event loop, and keeps its place among the writes', async (t) => {
  const { db } = await openPlace(t, 'Embedded')
  await fill(db)
  const by = t.mock.fn((name: string) => name)
  const users = db.keyspace('users', { key: u64, value: utf8, indexes: { byName: { by, unique: true, version: 2 } } })
  const writes = Promise.all([users.put(userCount, 'new'), users.delete(userCount)])
  assert.ok(by.mock.callCount() < 10)
  assert.equal((await writes)[1], true)
})
