/** Partitioned keyspaces: which shards their calls ask, and what their definitions refuse. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { openShards, serve } from '@orbitkv/http/suite'
import { type OrbitDatabase, openDatabase, structured, tuple, u64, utf8 } from 'orbitkv'
import { all } from '../database/places.ts'
import { openDatabases, placeNames } from './places.ts'

interface Issue {
  readonly slug: string
  readonly status: string
  readonly title: string
}

const key = tuple<[org: string, number: number]>()
const issueOf = (number: number): Issue => ({ slug: `s${number}`, status: 'open', title: `T${number}` })

function keyspacesOf(db: OrbitDatabase) {
  const issues = db.keyspace<Issue, [string, number]>('issues', {
    key,
    partitioned: true,
    indexes: { bySlug: { fields: ['slug'], unique: true }, byStatus: { fields: ['status'] } },
  })
  const notes = db.keyspace<Issue, [string, number]>('notes', {
    key,
    partitioned: true,
    indexes: { byTitle: { by: (note) => note.title, unique: true } },
  })
  return { issues, notes, counters: db.keyspace('counters', { key, value: u64, partitioned: true }) }
}

/** The calls of one tenant. They may run only once for each `number`. */
function callsOf(db: OrbitDatabase, org: string, number: number): Record<string, () => Promise<unknown>> {
  const { issues, notes, counters } = keyspacesOf(db)
  const prefix: [string] = [org]
  const duplicate = { code: 'store.not_unique' }
  return {
    'unique insert': () => issues.put([org, number], issueOf(number)),
    duplicate: () => assert.rejects(issues.put([org, -1], issueOf(number)), duplicate),
    'unique insert by a function': () => notes.put([org, number], issueOf(number)),
    'duplicate by a function': () => assert.rejects(notes.put([org, -1], issueOf(number)), duplicate),
    get: async () => assert.deepEqual(await issues.get([org, number]), issueOf(number)),
    range: async () => assert.equal((await all(issues.range({ prefix, gte: [number] }))).length, 1),
    page: async () => assert.equal((await issues.page({ prefix, reverse: true })).entries[0].key[1], number),
    count: async () => assert.equal(await issues.count({ prefix, gte: [number] }), 1),
    'look-up': async () => assert.ok(await issues.index('bySlug').get([org, `s${number}`])),
    'look-up by a function': async () => assert.ok(await notes.index('byTitle').get([org, `T${number}`])),
    'pages of one turn': () => Promise.all([1, 2, 3].map((limit) => issues.index('byStatus').page({ prefix, limit }))),
    'count of an index': async () => assert.ok(await issues.index('byStatus').count({ prefix: [org, 'open'] })),
    increment: () => counters.increment([org, 0]),
    merge: () => issues.merge([org, number], (issue) => issue && { ...issue, slug: `moved${number}` }),
    batch() {
      const batch = db.batch()
      issues.batch(batch).put([org, number + 1], issueOf(number + 1))
      notes.batch(batch).put([org, number + 1], issueOf(number + 1))
      return batch.commit()
    },
    transaction: () =>
      db.transact(async (tx) => {
        const open = await issues.in(tx).index('byStatus').count({ prefix })
        await counters.in(tx).increment([org, 1], open + (await notes.in(tx).count({ prefix })))
        issues.in(tx).put([org, number + 2], issueOf(number + 2))
      }),
    'transaction that only reads': () =>
      db.transact(async (tx) => [await issues.in(tx).page({ prefix }), await counters.in(tx).get([org, 1])]),
    async watch() {
      const watch = issues.watch({ prefix })
      await watch.ready
      await issues.delete([org, number])
      for await (const change of watch) return assert.deepEqual(change.key, [org, number])
    },
  }
}

async function openServer(t: TestContext, count: number) {
  const shards = await openShards(t, count)
  const { url } = await serve(t, shards)
  const { router } = shards
  const { slots, locate } = router.locator
  const state = { asked: new Set<number>(), isUp: (_shard: number): boolean => true }
  router.locator = {
    slots,
    locate: (shard, replica) => (state.asked.add(shard) && state.isUp(shard) ? locate(shard, replica) : undefined),
  }
  async function connect(): Promise<OrbitDatabase> {
    const db = await openDatabase(url, { timeout: 60_000, attemptTimeout: 30_000 })
    t.after(() => db.close())
    return db
  }
  return { state, connect }
}

test('each call within a partition asks one of 300 shards', async (t) => {
  const { state, connect } = await openServer(t, 300)
  const db = await connect()
  // A client's first use of a keyspace compares its definition with every shard's.
  for (const call of Object.values(callsOf(db, 'first', 0))) await call()
  const { notes } = keyspacesOf(db)
  await notes.index('byTitle').ready()
  state.asked.clear()
  // The end of a watch reaches its shard later, so the shards of earlier tenants stay in the count.
  for (const [at, org] of ['first', 'acme', '{}', 'a}b|'].entries()) {
    for (const [name, call] of Object.entries(callsOf(db, org, 10))) {
      await call()
      assert.equal(state.asked.size, at + 1, `${name} of ${org}`)
    }
  }
})

test('calls within a partition go on while the other shards have no leader, also those of a new client', async (t) => {
  const { state, connect } = await openServer(t, 3)
  const db = await connect()
  for (const call of Object.values(callsOf(db, 'acme', 0))) await call()
  await keyspacesOf(db).notes.index('byTitle').ready()
  state.asked.clear()
  await keyspacesOf(db).counters.get(['acme', 0])
  const [own] = state.asked
  state.isUp = (shard) => shard === own
  const late = await connect()
  for (const [at, client] of [db, late].entries())
    for (const call of Object.values(callsOf(client, 'acme', 10 + 10 * at))) await call()
  state.isUp = () => true
  await late.close()
})

test('a user with the keys of one partition reads its indexes, and no others', async (t) => {
  const server = await serve(t, await openShards(t, 3))
  await server.access.update((users) => users.set('acme', ['on', '>secret', '+@all', '~keyspace:issues:{@acme?}*']))
  const [db, limited] = await Promise.all(
    [server.url, server.url.replace('//', '//acme:secret@')].map((url) => openDatabase(url)),
  )
  t.after(() => Promise.all([db.close(), limited.close()]))
  const [{ issues }, { issues: own }] = [db, limited].map(keyspacesOf)
  for (const org of ['acme', 'acme2', 'acme\0']) await issues.put([org, 1], issueOf(1))
  await own.put(['acme', 2], issueOf(2))
  assert.equal(await own.index('byStatus').count({ prefix: ['acme'] }), 2)
  assert.equal(await db.transact((tx) => issues.in(tx).index('byStatus').count()), 4)
  for (const range of [
    {},
    { prefix: ['acme2'] },
    { prefix: ['acme\0'] },
    { gte: ['acme'] },
    { gte: ['acme'], lte: ['acme2'] },
  ])
    await assert.rejects(own.index('byStatus').page(range), { code: 'http.forbidden' })
  await Promise.all([db.close(), limited.close()])
})

for (const name of placeNames) {
  test(`${name}: a definition that is not the stored one is refused`, async (t) => {
    const { db, other } = await openDatabases(t, name)
    for (const codec of [undefined, utf8, u64])
      assert.throws(
        () => db.keyspace('a', { ...(codec && { key: codec as never }), partitioned: true }),
        /must be tuple\(\)/,
      )
    assert.throws(() => db.keyspace('a', { key, partitioned: 'yes' as never }), /partitioned must be true or false/)
    for (const partitioned of [true, false]) {
      const first = db.keyspace(`${partitioned}`, { key, partitioned })
      await first.put(['acme', 1], 1)
      await assert.rejects(first.put('acme' as never, 1), { code: 'codecs.cannot_encode' })
      const differing = () => other.keyspace(`${partitioned}`, { key, partitioned: !partitioned })
      const refusal = { code: 'store.keyspace_codec', message: /`partitioned`/ }
      for (const org of ['acme', 'b', 'c', 'd']) {
        await assert.rejects(async () => differing().put([org, 1], 2), refusal)
        await assert.rejects(async () => differing().get([org, 1]), refusal)
      }
    }
  })

  test(`${name}: a look-up that no record can match, such as one without its partition, is refused`, async (t) => {
    const { db } = await openDatabases(t, name)
    const { issues } = keyspacesOf(db)
    await issues.put(['acme', 1], issueOf(1))
    const refusal = { code: 'store.bad_range', message: /a look-up in bySlug needs \[partition, slug\]/ }
    for (const by of ['s1', ['acme'], ['acme', 's1', 1]]) {
      await assert.rejects(issues.index('bySlug').get(by), refusal)
      await assert.rejects(
        db.transact((tx) => issues.in(tx).index('bySlug').get(by)),
        refusal,
      )
    }
    const paths = db.keyspace<{ path: string[] }>('paths', { indexes: { byPath: { fields: ['path'] } } })
    await paths.put('p', { path: ['a', 'b'] })
    await assert.rejects(paths.index('byPath').get(['a', 'b']), /needs \[path\]/)
    assert.equal((await paths.index('byPath').get([['a', 'b']]))?.key, 'p')
  })

  test(`${name}: a local unique value has one holder among writes within and across partitions`, async (t) => {
    const { db, other } = await openDatabases(t, name)
    const [one, two] = [db, other].map((client) => keyspacesOf(client).issues)
    await one.put(['a', -1], issueOf(-1))
    for (let round = 0; round < 30; round++) {
      const issue = issueOf(round)
      const across = ['b', 'c', 'd'].reduce((batch, org) => batch.put([org, round], issue), one.batch())
      const results = await Promise.allSettled([
        across.put(['a', round], issue).commit(),
        (async () => {
          for (let turns = 0; turns < round; turns++) await new Promise(setImmediate)
          await two.put(['a', 100 + round], issue)
        })(),
      ])
      assert.deepEqual(
        results.flatMap((result) => (result.status === 'rejected' ? result.reason.code : [])),
        ['store.not_unique'],
      )
      assert.equal(await one.index('bySlug').count({ prefix: ['a', issue.slug] }), 1)
    }
  })
}

export function mistakes(db: OrbitDatabase): void {
  const issues = db.keyspace('issues', {
    key,
    partitioned: true,
    value: structured<Issue>(),
    indexes: { bySlug: { fields: ['slug'] }, byTitle: { fields: ['title'], global: true } },
  })
  void issues.index('bySlug').get(['acme', 's1'])
  void issues.index('bySlug').page({ prefix: ['acme'], gte: ['s'] })
  void issues.index('byTitle').get('T1')
  // @ts-expect-error: the partition is missing
  void issues.index('bySlug').get('s1')
  // @ts-expect-error: a global index has no partition
  void issues.index('byTitle').get(['acme', 'T1'])
}
