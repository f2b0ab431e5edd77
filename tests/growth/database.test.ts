/**
 * Each call of `Database` at growing sizes, embedded and through the client on two shards. Both give the answers that
 * arithmetic gives, and their work, bytes and requests grow no faster than the job.
 */

import assert from 'node:assert/strict'
import { subscribe } from 'node:diagnostics_channel'
import type { Socket } from 'node:net'
import { type TestContext, test } from 'node:test'
import { collect, hostShards, serve } from '@orbitkv/http/suite'
import { asDatabase, type Database, type DatabaseKeyspace, jsonOf, u64 } from 'orbitkv'
import { connect } from 'orbitkv/client'
import { assertLinear, type Costs, sizes, upTo } from './sizes.ts'
import { openCounted, workOf } from './work.ts'

interface User {
  readonly email: string
  readonly group: number
}
type Users = DatabaseKeyspace<number, User, 'email' | 'group'>
/** A job resolves to the number of items that it found as expected. */
type Job = (ids: number[], users: Users, db: Database) => Promise<number>

let decodes = 0
const json = jsonOf<User>()
const value: typeof json = {
  ...json,
  decode(bytes, start, length) {
    decodes++
    return json.decode(bytes, start, length)
  },
}
const indexes = { email: { by: (user: User) => user.email, unique: true }, group: { by: (user: User) => user.group } }
const definition = { key: u64, value, indexes }
const userOf = (id: number): User => ({ email: `${id}@example.org`, group: 0 })
const inOrder = (entries: readonly { key: number }[]): number => entries.filter(({ key }, at) => key === at).length
const sockets: Socket[] = []
subscribe('net.client.socket', (message) => void sockets.push((message as { socket: Socket }).socket))

async function countTrue(ids: readonly number[], holds: (id: number) => unknown): Promise<number> {
  let count = 0
  for (let at = 0; at < ids.length; at += 50)
    count += (await Promise.all(ids.slice(at, at + 50).map(holds))).filter(Boolean).length
  return count
}

async function pages(listing: Users | ReturnType<Users['index']>, from?: string): Promise<{ key: number }[]> {
  const { entries, cursor } = await listing.page({ cursor: from })
  return cursor === undefined ? entries : [...entries, ...(await pages(listing, cursor))]
}

const jobs: Record<string, Job> = {
  'a transaction that looks up each row before it puts it': (ids, users, db) =>
    db.transact((tx) =>
      countTrue(ids, async (id) => {
        const taken = await users.in(tx).index('email').get(userOf(id).email)
        users.in(tx).put(id, userOf(id))
        return taken === undefined
      }),
    ),
  'a transaction that finds its own writes': (ids, { name }, db) =>
    db.transact(async (tx) => {
      const own = db.keyspace(`own ${name}`, definition).in(tx)
      return countTrue(ids, async (id) => {
        own.put(id, userOf(id))
        if (id % 2 === 0) return (await own.index('group').get(0))?.key === 0
        return (await collect(own.rangeAsync({ lte: id, reverse: true, limit: 1 })))[0].key === id
      })
    }),
  'get and has': (ids, users) => countTrue(ids, async (id) => (await users.has(id)) && users.get(id)),
  getMany: async (ids, users) => (await users.getMany(ids)).filter((one, id) => one?.email === userOf(id).email).length,
  range: async (_, users) => inOrder(await collect(users.rangeAsync())),
  page: async (_, users) => inOrder(await pages(users)),
  count: (_, users) => users.count(),
  'index.get': (ids, users) =>
    countTrue(ids, async (id) => (await users.index('email').get(userOf(id).email))?.key === id),
  'index.range': async (_, users) => inOrder(await collect(users.index('group').rangeAsync())),
  'index.page': async (_, users) => inOrder(await pages(users.index('group'))),
  'index.count': (_, users) => users.index('group').count({ prefix: 0 }),
  async 'batch, watch and snapshot'(ids, users, db) {
    const [snapshot, watch, batch] = [await db.snapshot(), users.watch(), users.batch()]
    await watch.ready
    for (const id of ids) batch.put(id, { ...userOf(id), group: 1 })
    const [changes] = await Promise.all([collect(watch, ids.length), batch.commit()])
    assert.deepEqual(new Set(changes.map(({ key }) => key)), new Set(ids))
    const before = await collect(users.at(snapshot).index('group').rangeAsync({ prefix: 0 }))
    snapshot.close()
    return inOrder(before)
  },
  'a transaction that takes the first entry again and again': (ids, users, db) =>
    db.transact(async (tx) => {
      for (const id of ids) {
        if ((await users.in(tx).index('group').get(1))?.key !== id) return id
        users.in(tx).put(id, userOf(id))
      }
      return ids.length
    }),
  async 'dropIndex and ready'(_, users, db) {
    await users.dropIndex('email')
    const index = db.keyspace(users.name, definition).index('email')
    await index.ready()
    return index.count()
  },
  'put and merge': (ids, users) =>
    countTrue(ids, (id) => (id % 2 ? users.put(id, userOf(id)) : users.merge(id, (user) => user && userOf(id)))),
  'increment and delete'(ids, { name }, db) {
    const counters = db.keyspace(`counters ${name}`, { key: u64, value: u64 })
    return countTrue(ids, async (id) => (await counters.increment(id, id)) === id && counters.delete(id))
  },
  clear: (_, users) => users.clear(),
  async 'the calls on raw keys'(ids, _, db) {
    await countTrue(ids, (id) => db.put(`${id}`, 'put'))
    await ids.reduce((batch, id) => batch.put(`${id}`, `${id}`), db.batch()).commit()
    await db.transact(async (tx) => {
      for (const key of await tx.getMany(ids.map(String))) tx.put(key!, 'seen')
    })
    const entries = await collect(db.rangeAsync())
    return countTrue(ids, (id) => Buffer.from(entries[id].value).toString() === 'seen' && db.delete(`${id}`))
  },
}

const places: Record<string, (t: TestContext) => Promise<{ db: Database; replies: readonly string[] }>> = {
  embedded: async () => ({ db: asDatabase(await openCounted('mmap')), replies: [] }),
  async 'through the client'(t) {
    const { url, replies } = await serve(t, hostShards(t, [await openCounted('mmap'), await openCounted('mmap')]))
    return { db: asDatabase(await connect(url, { timeout: 120_000, attemptTimeout: 120_000 })), replies }
  },
}

for (const [place, start] of Object.entries(places)) {
  test(place, async (t) => {
    const { db, replies } = await start(t)
    t.after(() => db.close())
    const bytes = (): number => sockets.reduce((sum, socket) => sum + socket.bytesRead + socket.bytesWritten, 0)
    for (const [name, job] of Object.entries(jobs)) {
      await t.test(name, async (t) => {
        const costs: Costs[] = []
        for (const size of sizes) {
          const users = db.keyspace(`users ${size}`, definition)
          const [requestsBefore, bytesBefore] = [replies.length, bytes()]
          decodes = 0
          const work = await workOf(async () => assert.equal(await job(upTo(size), users, db), size))
          costs.push({ work, decodes, requests: replies.length - requestsBefore, bytes: bytes() - bytesBefore })
          if (name.endsWith('count')) assert.equal(decodes, 0)
        }
        assertLinear(t, costs)
      })
    }

    await t.test('a duplicate is reported with both keys', async () => {
      const users = db.keyspace('twins', definition)
      await users.put(1, userOf(1))
      const conflict = (key: number, other: number): object => ({
        code: 'store.not_unique',
        message: `${key} in twins conflicts with ${other} in the unique index email`,
      })
      await assert.rejects(users.put(2, userOf(1)), conflict(2, 1))
      await assert.rejects(users.batch().put(3, userOf(3)).put(4, userOf(3)).commit(), conflict(4, 3))
    })
  })
}

test('the limits of the client are reported as numbers of writes and reads', async (t) => {
  const { db } = await places['through the client'](t)
  t.after(() => db.close())
  const keys = upTo(10_001).map(String)
  const batch = keys.reduce((all, key) => all.put(key, ''), db.batch())
  await assert.rejects(batch.commit(), /has 10001 writes; the limit is 10000; split it/)
  await assert.rejects(
    db.transact((tx) => tx.getMany(keys)),
    /has 10001 reads of keys or ranges; the limit is 10000; split it/,
  )
})
