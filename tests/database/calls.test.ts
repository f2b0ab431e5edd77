/**
 * Every method and option of `openDatabase`'s types, in every place and state. Each table is typed by the members that it
 * covers, so this file stops compiling when a type gains a member without a check.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { KiB, MiB } from '@orbitkv/base'
import {
  bytes,
  deleteRecord,
  type IndexKeyRange,
  type KeyspaceWatchOptions,
  type OrbitDatabase,
  type OrbitIndexReads,
  type OrbitKeyspace,
  type OrbitKeyspaceOptions,
  type OrbitKeyspaceReads,
  type OrbitLeases,
  type OrbitTransactOptions,
  tuple,
  u32,
  u64,
} from 'orbitkv'
import * as v from 'valibot'
import { all, places } from './places.ts'

type Members<Type> = Exclude<keyof Type, '~sealed' | symbol>
type Checks<Names extends PropertyKey, Subject> = Record<Names, (subject: Subject) => Promise<void>>
interface User {
  readonly city: string
  readonly joined: Date
}
type Users = OrbitKeyspace<User, string, 'byCity'>
type Reads = OrbitKeyspaceReads<User, string, 'byCity'>
type Counters = OrbitKeyspace<number>

const hour = 3_600_000
const user = (city: string): User => ({ city, joined: new Date(7) })
const keysOf = (entries: readonly { readonly key: unknown }[]): string => entries.map(({ key }) => key).join()
let keyspaces = 0
const unique = (): string => `keyspace ${++keyspaces}`

/** The records are a1, a2, b1 and c1, and their cities sort in the same order. */
const ranges: Record<keyof IndexKeyRange, [byKey: object, byCity: IndexKeyRange, expected: string]> = {
  gt: [{ gt: 'a2' }, { gt: 'Ayr' }, 'b1,c1'],
  gte: [{ gte: 'b1' }, { gte: 'Bonn' }, 'b1,c1'],
  lt: [{ lt: 'b1' }, { lt: 'Bonn' }, 'a1,a2'],
  lte: [{ lte: 'b1' }, { lte: 'Bonn' }, 'a1,a2,b1'],
  prefix: [{ prefix: 'a' }, { prefix: 'Ayr' }, 'a1,a2'],
  reverse: [{ reverse: true }, { reverse: true }, 'c1,b1,a2,a1'],
  limit: [{ limit: 3 }, { limit: 3 }, 'a1,a2,b1'],
}

function listingChecks(
  column: 0 | 1,
): Checks<'range' | 'count' | 'page', Pick<OrbitIndexReads<User>, 'range' | 'count' | 'page'>> {
  return {
    async range(reads) {
      assert.equal(keysOf(await all(reads.range())), 'a1,a2,b1,c1')
      for (const row of Object.values(ranges)) assert.equal(keysOf(await all(reads.range(row[column]))), row[2])
      await assert.rejects(async () => all(reads.range({ limit: -1 })), { code: 'store.bad_range' })
      await assert.rejects(async () => all(reads.range({ gt: undefined as never })), { code: 'store.undefined_option' })
    },
    async count(reads) {
      assert.equal(await reads.count(), 4)
      for (const row of Object.values(ranges)) assert.equal(await reads.count(row[column]), row[2].split(',').length)
      await assert.rejects(reads.count({ start: 'a' } as object), { code: 'store.unknown_option' })
    },
    async page(reads) {
      assert.equal(keysOf((await reads.page()).entries), 'a1,a2,b1,c1')
      for (const row of Object.values(ranges)) {
        assert.equal(keysOf((await reads.page(row[column])).entries), row[2])
        if (row === ranges.limit) continue
        const keys: string[] = []
        for (let cursor: string | undefined; keys.length === 0 || (cursor !== undefined && keys.length < 9); ) {
          const page = await reads.page({ ...row[column], limit: 1, cursor })
          keys.push(keysOf(page.entries))
          cursor = page.cursor
        }
        assert.equal(keys.join(), row[2])
      }
      await assert.rejects(reads.page({ cursor: 'x' }), { code: 'store.bad_range' })
    },
  }
}

const indexChecks: Checks<Members<OrbitIndexReads<User>>, OrbitIndexReads<User>> = {
  ...listingChecks(1),
  async get(index) {
    assert.deepEqual({ ...(await index.get('Ayr')), revision: 0 }, { key: 'a1', value: user('Ayr'), revision: 0 })
    assert.equal(await index.get('Zug'), undefined)
  },
}

const readChecks: Checks<Members<Reads>, Reads> = {
  ...(listingChecks(0) as unknown as Checks<'range' | 'count' | 'page', Reads>),
  async get(reads) {
    assert.deepEqual(await Promise.all(['a1', 'z'].map((key) => reads.get(key))), [user('Ayr'), undefined])
    await assert.rejects(reads.get(1 as never), { code: 'codecs.cannot_encode' })
  },
  async getEntry(reads) {
    const { revision, expiresAt = 0, ...rest } = (await reads.getEntry('b1'))!
    assert.deepEqual(rest, { key: 'b1', value: user('Bonn') })
    assert.ok(revision > 0 && expiresAt > Date.now())
    assert.equal(await reads.getEntry('z'), undefined)
  },
  async getMany(reads) {
    assert.deepEqual(await reads.getMany(['c1', 'z', 'a1']), [user('Cork'), undefined, user('Ayr')])
    await assert.rejects(reads.getMany(undefined as never), { code: /bad_argument$/ })
  },
  async has(reads) {
    assert.deepEqual([await reads.has('a2'), await reads.has('z')], [true, false])
  },
  async index(reads) {
    for (const check of Object.values(indexChecks)) await check(reads.index('byCity'))
    assert.throws(() => reads.index('byName' as never), { code: 'store.no_such_index' })
  },
}

async function checkReads(reads: Reads): Promise<void> {
  for (const check of Object.values(readChecks)) await check(reads)
}

async function usersIn(db: OrbitDatabase): Promise<Users> {
  const users = db.keyspace<User, string, 'byCity'>(unique(), { indexes: { byCity: { by: ({ city }) => city } } })
  const batch = users.batch().put('a1', user('Ayr')).put('a2', user('Ayr')).put('c1', user('Cork'))
  await batch.put('b1', user('Bonn'), { ttl: hour }).commit()
  await users.index('byCity').ready()
  return users
}

/** Checks `ttl` and `lease` on a way to write the number 1, and `keepExpiry` if that is a put. */
async function checkLifetimes(
  db: OrbitDatabase,
  write: (counters: Counters, key: string, options: object) => Promise<unknown>,
  isPut = true,
): Promise<void> {
  const counters = db.keyspace<number>(unique())
  const expires = async (): Promise<boolean> => (await counters.getEntry('a'))?.expiresAt !== undefined
  await write(counters, 'a', { ttl: hour })
  assert.deepEqual([await counters.get('a'), await expires()], [1, true])
  await write(counters, 'a', isPut ? { keepExpiry: true } : {})
  assert.equal(await expires(), true)
  await write(counters, 'a', {})
  assert.equal(await expires(), !isPut)
  const lease = await db.leases.grant(hour)
  await write(counters, 'b', { lease })
  await db.leases.revoke(lease)
  assert.equal(await counters.has('b'), false)
  await assert.rejects(async () => write(counters, 'a', { expires: 1 }), { code: 'store.unknown_option' })
}

const watches: Record<Exclude<keyof KeyspaceWatchOptions<string>, 'from' | 'signal'>, KeyspaceWatchOptions<string>> = {
  key: { key: 'b1' },
  prefix: { prefix: 'b' },
  range: { range: { gt: 'a1', lte: 'b1' } },
}

const keyspaceChecks: Checks<Exclude<Members<Users>, Members<Reads>>, OrbitDatabase> = {
  name: async (db) => assert.equal(db.keyspace('named').name, 'named'),
  async put(db) {
    const users = await usersIn(db)
    await checkReads(users)
    const revision = await users.put('d', user('Delft'), { ifAbsent: true })
    await assert.rejects(users.put('d', user('Delft'), { ifAbsent: true }), { code: 'store.conflict' })
    await users.put('d', user('Derby'), { ifRevision: revision })
    await assert.rejects(users.put('d', user('Delft'), { ifRevision: revision }), { code: 'store.conflict' })
    await checkLifetimes(db, (counters, key, options) => counters.put(key, 1, options))
  },
  async delete(db) {
    const users = await usersIn(db)
    const { revision } = (await users.getEntry('a1'))!
    await assert.rejects(users.delete('a1', { ifRevision: revision + 1 }), { code: 'store.conflict' })
    assert.deepEqual([await users.delete('a1', { ifRevision: revision }), await users.delete('a1')], [true, false])
  },
  async merge(db) {
    const users = await usersIn(db)
    assert.deepEqual(await users.merge('a1', (one) => user(`${one?.city}!`)), user('Ayr!'))
    await assert.rejects(
      users.merge('a1', () => undefined),
      { code: 'store.merge_without_result' },
    )
    assert.deepEqual([await users.merge('a1', () => deleteRecord), await users.has('a1')], [undefined, false])
    await checkLifetimes(db, (counters, key, options) => counters.merge(key, () => 1, options), false)
  },
  async increment(db) {
    for (const counters of [db.keyspace<number>(unique()), db.keyspace(unique(), { value: u64 })])
      assert.deepEqual([await counters.increment('a'), await counters.increment('a', 5)], [1, 6])
    await checkLifetimes(db, (counters, key, options) => counters.increment(key, 1, options), false)
  },
  async migrate(db) {
    const users = await usersIn(db)
    assert.equal(await users.migrate((one, key) => (key === 'c1' ? deleteRecord : user(`${one.city}!`))), 4)
    assert.equal(keysOf(await all(users.index('byCity').range({ gte: 'Ayr!' }))), 'a1,a2,b1')
  },
  async clear(db) {
    for (const [range, , expected] of Object.values(ranges)) {
      const users = await usersIn(db)
      assert.equal(await users.clear(range), expected.split(',').length)
      assert.ok((await users.getMany(expected.split(','))).every((one) => one === undefined))
      assert.equal(await users.clear(), 4 - expected.split(',').length)
    }
  },
  async watch(db) {
    for (const options of Object.values(watches)) {
      const users = await usersIn(db)
      const watch = users.watch(options)
      await watch.ready
      await users.put('a1', user('Ayr'))
      const revision = await users.put('b1', user('Bern'))
      const { time, ...change } = (await watch.next()).value
      assert.deepEqual(change, { kind: 'put', key: 'b1', value: user('Bern'), revision, last: true })
      assert.ok(Math.abs(time - Date.now()) < hour)
      watch.close()
      await users.delete('b1')
      const stop = new AbortController()
      const resumed = users.watch({ ...options, from: watch.resumeFrom, signal: stop.signal })
      assert.equal((await resumed.next()).value.kind, 'delete')
      stop.abort()
      await assert.rejects(resumed.next(), { name: 'AbortError' })
    }
  },
  async batch(db) {
    const users = await usersIn(db)
    const batch = users.batch().delete('a1').put('d', user('Delft'))
    assert.equal(batch.size, 2)
    await batch.commit()
    assert.equal(keysOf(await all(users.range())), 'a2,b1,c1,d')
    await checkLifetimes(db, (counters, key, options) => counters.batch().put(key, 1, options).commit())
  },
  async at(db) {
    const users = await usersIn(db)
    const snapshot = await db.snapshot()
    await users.batch().delete('a1').put('b1', user('Zug')).put('z', user('Ayr')).commit()
    await checkReads(users.at(snapshot))
    snapshot[Symbol.dispose]()
  },
  async in(db) {
    const users = await usersIn(db)
    await db.transact((tx) => checkReads(users.in(tx)))
    await users.batch().delete('a1').put('c1', user('Ayr')).put('z', user('Zug')).commit()
    await db.transact(async (tx) => {
      users.in(tx).put('a1', user('Ayr'))
      users.in(tx).put('c1', user('Cork'))
      users.in(tx).delete('z')
      await checkReads(users.in(tx))
    })
    await checkReads(users)
    await checkLifetimes(db, (counters, key, options) => db.transact((tx) => counters.in(tx).put(key, 1, options)))
  },
  async dropIndex(db) {
    const users = await usersIn(db)
    await users.dropIndex('byCity')
    await db.keyspace(users.name).put('d', user('Delft'))
    assert.equal(await users.count(), 5)
  },
}

const definitionChecks: Checks<keyof OrbitKeyspaceOptions<unknown>, OrbitDatabase> = {
  async key(db) {
    const lines = db.keyspace(unique(), { key: tuple<[string, number]>() })
    await lines.batch().put(['a', 10], 0).put(['a', 9], 0).put(['b', 1], 0).commit()
    assert.equal(keysOf(await all(lines.range({ prefix: ['a'] }))), 'a,9,a,10')
  },
  async partitioned(db) {
    const indexes = { byName: { fields: ['name'], unique: true } } as const
    const users = db.keyspace(unique(), {
      key: tuple<[string, number]>(),
      partitioned: true,
      schema: v.object({ name: v.string() }),
      indexes,
    })
    await users.batch().put(['b', 1], { name: 'ann' }).put(['a', 2], { name: 'ann' }).commit()
    assert.deepEqual((await users.index('byName').get(['b', 'ann']))?.key, ['b', 1])
  },
  async value(db) {
    const salt = Buffer.from('c0ffee', 'hex')
    const salts = db.keyspace(unique())
    await salts.put('a', { salts: new Set([salt]) })
    assert.deepEqual(await salts.get('a'), { salts: new Set([salt]) })
    await salts.put('a', new Uint8Array(salt))
    assert.deepEqual(await salts.get('a'), Uint8Array.of(0xc0, 0xff, 0xee))
    await db.keyspace(unique(), { value: bytes }).put('a', salt)
  },
  async schema(db) {
    const reviews = db.keyspace(unique(), { schema: v.object({ stars: v.optional(v.number(), 3) }) })
    await assert.rejects(reviews.put('a', { stars: 'many' as never }), { code: 'store.invalid_value' })
    await reviews.put('a', {})
    assert.deepEqual(await reviews.get('a'), { stars: 3 })
  },
  async indexes(db) {
    const name = unique()
    const declare = (version: number, by: (tags: string[]) => string[]) =>
      db.keyspace<string[]>(name, { indexes: { byTag: { by, version, unique: true, multiEntry: true } } })
    await declare(1, (tags) => tags).put('a', ['tea', 'cups'])
    await assert.rejects(declare(1, (tags) => tags).put('b', ['cups']), { code: 'store.not_unique' })
    const index = declare(2, (tags) => tags.map((tag) => tag.toUpperCase())).index('byTag')
    await index.ready()
    assert.deepEqual([(await index.get('TEA'))?.key, await index.count()], ['a', 2])
  },
}

const transactChecks: Checks<keyof OrbitTransactOptions, OrbitDatabase> = {
  async attempts(db) {
    const counters = db.keyspace<number>(unique())
    const conflicting = db.transact(
      async (tx) => {
        counters.in(tx).put('a', (await counters.in(tx).get('a')) ?? 0)
        await counters.increment('a')
      },
      { attempts: 2 },
    )
    await assert.rejects(conflicting, { code: 'store.transaction_conflict' })
    assert.equal(await counters.get('a'), 2)
  },
  async readOnly(db) {
    const users = await usersIn(db)
    let runs = 0
    await db.transact(
      async (tx) => {
        runs++
        await users.in(tx).get('a1')
        await users.clear()
        await checkReads(users.in(tx))
        assert.throws(() => users.in(tx).put('d', user('Delft')), { code: 'store.transaction_read_only' })
        assert.throws(() => users.in(tx).delete('a1'), { code: 'store.transaction_read_only' })
      },
      { readOnly: true },
    )
    assert.equal(runs, 1)
  },
  async signal(db) {
    const users = await usersIn(db)
    const aborted = db.transact((tx) => users.in(tx).delete('a1'), { signal: AbortSignal.abort() })
    await assert.rejects(aborted, { name: 'AbortError' })
    assert.equal(await users.has('a1'), true)
  },
}

const leaseChecks: Checks<Members<OrbitLeases>, OrbitLeases> = {
  grant: async (leases) => assert.notEqual(await leases.grant(hour), await leases.grant(hour)),
  keepAlive: async (leases) => assert.equal(await leases.keepAlive(await leases.grant(hour)), hour),
  async revoke(leases) {
    const id = await leases.grant(hour)
    for (let times = 0; times < 2; times++) await leases.revoke(id)
    await assert.rejects(leases.keepAlive(id), { code: 'store.no_such_lease' })
  },
  async timeLeft(leases) {
    assert.ok((await leases.timeLeft(await leases.grant(hour)))! > hour / 2)
    assert.equal(await leases.timeLeft(7_000_000), undefined)
  },
}

const databaseChecks: Checks<Exclude<Members<OrbitDatabase>, 'keyspace' | 'transact' | 'close'>, OrbitDatabase> = {
  async batch(db) {
    const [users, counters] = [await usersIn(db), db.keyspace<number>(unique())]
    const batch = db.batch()
    users.batch(batch).put('d', user('Delft'))
    counters.batch(batch).put('users', 5)
    assert.equal(batch.size, 2)
    assert.equal(await batch.commit(), (await users.getEntry('d'))?.revision)
    assert.equal(await counters.get('users'), await users.count())
  },
  async snapshot(db) {
    const users = await usersIn(db)
    await sleep(20)
    const at = new Date()
    await sleep(20)
    await users.clear()
    const past = await db.snapshot({ at })
    await checkReads(users.at(past))
    past.close()
    await assert.rejects(users.at(past).get('a1'), { code: /closed$/ })
  },
  async leases(db) {
    for (const check of Object.values(leaseChecks)) await check(db.leases)
  },
}

const sizeChecks: Checks<string, OrbitDatabase> = {
  async 'keys and values'(db) {
    const files = db.keyspace(unique(), { value: bytes, indexes: { byName: { by: (_, key) => key.slice(0, 50) } } })
    const [first, second] = ['a', 'b'].map((letter) => letter.repeat(8 * KiB))
    for (const key of [first, second]) await files.put(key, new Uint8Array(MiB))
    for (const list of [files, files.index('byName')])
      assert.equal(keysOf((await list.page({ cursor: (await list.page({ limit: 1 })).cursor })).entries), second)
    await assert.rejects(files.put(`${first}a`, new Uint8Array(1)), { code: /too_large$/ })
    await assert.rejects(files.put('a', new Uint8Array(MiB + 1)), { code: /too_large$/ })
  },
  async 'the number of indexes'(db) {
    const indexesOf = (length: number) => Object.fromEntries(Array.from({ length }, (_, n) => [n, { by: () => n }]))
    await db.keyspace(unique(), { indexes: indexesOf(64) }).put('a', 1)
    await assert.rejects(async () => db.keyspace(unique(), { indexes: indexesOf(65) }).put('a', 1), { code: /\.bad_/ })
  },
  async 'the bytes of a batch'(db) {
    const files = db.keyspace(unique(), { key: u32, value: bytes })
    function commit(count: number): Promise<number> {
      const batch = files.batch()
      for (let n = 0; n < count; n++) batch.put(n, new Uint8Array(MiB - 4))
      return batch.commit()
    }
    await assert.rejects(commit(25), { code: /too_large$/ })
    await commit(16)
    assert.equal((await files.page()).entries.length, 16)
  },
  async 'reads and writes'(db) {
    const numbers = db.keyspace(unique(), { key: u32, value: u32 })
    const upTo = (count: number): number[] => Array.from({ length: count }, (_, n) => n)
    const batchOf = (count: number) => upTo(count).reduce((batch, n) => batch.put(n, n), numbers.batch())
    const transact = (reads: number, writes: number) =>
      db.transact(async (tx) => {
        await numbers.in(tx).getMany(upTo(reads))
        for (const n of upTo(writes)) numbers.in(tx).put(n, 1)
      })
    for (const tooLarge of [() => batchOf(10_001).commit(), () => transact(10_001, 1), () => transact(1, 10_001)])
      await assert.rejects(tooLarge, { code: /too_large$|bad_request$/ })
    assert.equal(await numbers.count(), 0)
    await batchOf(10_000).commit()
    await transact(10_000, 10_000)
    assert.equal((await numbers.page({ limit: 10_001 })).entries.length, 10_000)
    await db.transact((tx) => numbers.in(tx).getMany(upTo(10_001)), { readOnly: true })
  },
}

for (const [place, open] of Object.entries(places)) {
  test(place, async (t) => {
    const db = await open(t)
    const tables = { keyspaceChecks, definitionChecks, transactChecks, databaseChecks, sizeChecks }
    for (const [table, checks] of Object.entries(tables))
      for (const [name, check] of Object.entries(checks)) await t.test(`${table}: ${name}`, () => check(db))
    const users = await usersIn(db)
    await db.close()
    await assert.rejects(users.get('a1'), { code: /closed$/ })
  })
}
