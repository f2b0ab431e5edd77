/** A program goes on writing, without syncs, while a unique index is rebuilt in the background. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { open, u64, utf8 } from 'orbitkv'
import { temporaryFolder } from '../../support/files.ts'

const userCount = 1000

for (const durability of ['none', 'interval'] as const) {
  test(`a write with durability ${durability} takes effect at once, and leaves the rebuild to the background`, async (t) => {
    const db = await open(temporaryFolder(t).path, { durability, reserveBytes: 0 })
    t.after(() => db.close())
    let calls = 0
    const by = (name: string): string => {
      calls++
      return name
    }
    const usersOf = (version: number) =>
      db.keyspace('users', { key: u64, value: utf8, indexes: { byName: { by, unique: true, version } } })
    const batch = usersOf(1).batch()
    for (let id = 0; id < userCount; id++) batch.put(id, `user${id}`)
    await batch.commit()
    const users = usersOf(2)
    calls = 0
    const writes = [
      users.put(userCount, 'put'),
      users
        .batch()
        .put(userCount + 1, 'batch')
        .commit(),
      users.merge(userCount + 2, () => 'merge'),
      db.transact((tx) => users.in(tx).put(userCount + 3, 'transaction')),
    ]
    await Promise.all(writes)
    assert.ok(calls < userCount / 2, `${calls} records were indexed`)
    await users.index('byName').ready()
    assert.equal([...users.index('byName').range()].length, userCount + writes.length)
  })
}
