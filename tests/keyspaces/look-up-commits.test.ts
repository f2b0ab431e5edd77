/** The commit of a transaction that has found a record by a unique value needs only that record's shard to validate the look-up. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { collect, openShards, serve } from '@orbitkv/http/suite'
import type { Call } from '@orbitkv/routing'
import { realClock } from '@orbitkv/runtime'
import { type OrbitTransaction, openDatabase, structured } from 'orbitkv'

interface User {
  readonly mail: string
  readonly team: string
  readonly visits: number
}

const indexes = {
  byMail: { fields: ['mail'], unique: true },
  byBoth: { fields: ['team', 'mail'], unique: true },
  byTeam: { fields: ['team'] },
} as const
const ids = Array.from({ length: 8 }, (_, at) => `u${at}`)
const userOf = (mail: string): User => ({ mail, team: 'red', visits: 0 })

async function start(t: TestContext) {
  const shards = await openShards(t, 4)
  const db = await openDatabase((await serve(t, shards)).url)
  t.after(() => db.close())
  const users = db.keyspace('users', { value: structured<User>(), indexes })
  for (const name of ['byMail', 'byBoth', 'byTeam'] as const) await users.index(name).ready()
  return { ...shards, db, users }
}

test('a transaction that changes the record that it has looked up commits on one shard', async (t) => {
  const { stores, db, users } = await start(t)
  for (const id of ids) await users.put(id, userOf(`${id}\0@`))
  const ranges = stores.map(({ owner }) => t.mock.method(owner, 'range'))
  for (const [at, id] of ids.entries()) {
    await db.transact(async (tx) => {
      const own = users.in(tx)
      const found = await (at % 2 ? own.index('byMail').get(`${id}\0@`) : own.index('byBoth').get(['red', `${id}\0@`]))
      own.put(found!.key, { ...found!.value, visits: 1 })
      for (const { mock } of ranges) mock.resetCalls()
    })
    assert.equal(ranges.filter(({ mock }) => mock.callCount() > 0).length, 1, 'the shards that have read an index')
    assert.equal((await users.get(id))?.visits, 1)
  }
})

test('a transaction runs again if its look-up would find something else, wherever the records are', async (t) => {
  const { db, users } = await start(t)
  const notes = db.keyspace<string>('notes')
  const byMail = async (tx: OrbitTransaction) => (await users.in(tx).index('byMail').get('m'))?.key
  const byTeam = async (tx: OrbitTransaction) => (await users.in(tx).index('byTeam').get('red'))?.key
  const firstOf = (name: 'byMail' | 'byBoth', gte: string) => async (tx: OrbitTransaction) =>
    (await collect(users.in(tx).index(name).range({ gte, limit: 1 })))[0].key
  const cases: [(tx: OrbitTransaction) => Promise<string | undefined>, (id: string) => Promise<unknown>][] = [
    [byMail, (id) => users.batch().put('z', userOf('other')).put(id, userOf('m')).commit()],
    [byMail, (id) => users.batch().delete('z').put(id, userOf('m')).commit()],
    [byTeam, (id) => users.put(id, userOf('other'))],
    [firstOf('byMail', 'm'), (id) => users.batch().delete('z').put(id, userOf('m')).commit()],
    [firstOf('byBoth', 'red'), (id) => users.put(id, userOf('a'))],
  ]
  for (const [find, disturb] of cases)
    for (const id of ids.slice(0, 4)) {
      await users.clear()
      await users.put('z', userOf('m'))
      const seen: (string | undefined)[] = []
      await db.transact(async (tx) => {
        if (seen.push(await find(tx)) === 1) await disturb(id)
        notes.in(tx).put(id, 'seen')
      })
      assert.deepEqual(seen, ['z', id])
    }
})

test('no write takes the value of a record that expires while the transaction that has looked it up commits', async (t) => {
  const { router, host, db, users } = await start(t)
  const notes = db.keyspace<string>('notes')
  const shardOf = (key: string): number => router.slots.shardOfKey(Buffer.from(key))
  const [note, ...others] = ids.filter((id) => shardOf(id) !== shardOf('z'))
  let nowMs = Date.now()
  t.mock.method(realClock, 'now', () => nowMs)
  let onPrepared: (() => Promise<unknown>) | undefined
  async function call(given: Call) {
    const reply = await host.call(given)
    if (Object(given.request).kind === 'prepare' && given.shard === shardOf('z')) await onPrepared?.()
    return reply
  }
  router.locator = { slots: router.slots, locate: () => ({ call }) }
  const { locks } = host.shard(shardOf('z'))!
  const { acquire } = locks
  let onWait = () => {}
  t.mock.method(locks, 'acquire', (...request: Parameters<typeof acquire>) => {
    if (!locks.isFree(...request)) onWait()
    return acquire.apply(locks, request)
  })
  for (const rival of [...others, '{z}']) {
    await users.clear()
    await users.put('z', userOf('m'), { ttl: 100 })
    let taking: Promise<unknown> | undefined
    let outcome: unknown
    onPrepared = async () => {
      onPrepared = undefined
      nowMs += 100
      const waiting = new Promise((resolve) => {
        onWait = () => resolve('waits')
      })
      taking = users.put(rival, userOf('m')).then(() => 'has the value')
      outcome = await Promise.race([waiting, taking])
    }
    await db.transact(async (tx) => {
      assert.equal((await users.in(tx).index('byMail').get('m'))?.key, 'z')
      notes.in(tx).put(note, 'seen')
    })
    assert.deepEqual([rival, outcome, await taking], [rival, 'waits', 'has the value'])
  }
})
