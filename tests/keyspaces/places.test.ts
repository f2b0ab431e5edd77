/** The same checks of the typed layer on an embedded store, beside its owner, and on servers with one and three shards. */

import assert from 'node:assert/strict'
import { describe, type TestContext, test } from 'node:test'
import { seedsFor } from '@orbitkv/base'
import { collect, openShards, serve } from '@orbitkv/http/suite'
import { realClock } from '@orbitkv/runtime'
import { asDatabase, type Codec, type Database, float64, jsonOf, open, u64, u64Big, utf8 } from 'orbitkv'
import { connect } from 'orbitkv/client'
import { temporaryFolder } from '../support/files.ts'
import { eventually } from '../support/wait.ts'
import { Program } from './programs.ts'

type Start = (embedded?: { readonly readOnly: boolean }) => Promise<Database>

const quick = { durability: 'none', reserveBytes: 0 } as const

const served =
  (shards: number) =>
  async (t: TestContext): Promise<Start> => {
    const { url } = await serve(t, await openShards(t, shards))
    return async () => asDatabase(await connect(url))
  }
const places: Record<string, (t: TestContext) => Promise<Start>> = {
  async embedded(t) {
    const { path } = temporaryFolder(t)
    return async (options) => asDatabase(await open(path, options ?? quick))
  },
  async shared(t) {
    const store = await open(temporaryFolder(t).path, { ...quick, share: true })
    t.after(() => store.close())
    return async () => asDatabase(await connect(store.path))
  },
  served: served(1),
  sharded: served(3),
}

const texts = { key: utf8, value: utf8 }
const by = (value: string): string => value
const changed = { code: 'store.index_changed' }

for (const [place, prepare] of Object.entries(places)) {
  /** `restart` ends the program, and starts its next version on the same data. */
  function check(name: string, run: (db: Database, restart: Start) => Promise<void>): void {
    test(name, async (t) => {
      const start = await prepare(t)
      let db = await start()
      const restart: Start = async (embedded) => {
        await db.close()
        db = await start(embedded)
        return db
      }
      await run(db, restart).finally(() => db.close())
    })
  }

  describe(place, () => {
    for (const seed of seedsFor('typed layer', { kept: [], fresh: 1 })) {
      check(`a program gets the results of a Map, seed ${seed}`, async (db, restart) => {
        const program = new Program(seed, realClock)
        await program.fill(db)
        await program.run(db, 40)
        await program.run(await restart(), 40)
      })
    }

    check('transactions on one counter all commit, in a number of runs that grows linearly', async (db) => {
      const counters = db.keyspace('counters', { key: utf8, value: u64 })
      let runs = 0
      const add = (): Promise<void> =>
        db.transact(async (tx) => {
          const count = (await counters.in(tx).get('n')) ?? 0
          runs++
          await realClock.sleep(1)
          counters.in(tx).put('n', count + 1)
        })
      await Promise.all(Array.from({ length: 100 }, () => add().then(add)))
      assert.equal(await counters.get('n'), 200)
      assert.ok(runs <= 3 * 200, `${runs} runs`)
    })

    check('concurrent puts of one key leave one entry', async (db) => {
      const names = db.keyspace('names', { ...texts, indexes: { all: { by } } })
      await Promise.all(Array.from({ length: 30 }, (_, i) => names.put('k', `${i}`)))
      assert.equal(await names.index('all').count(), 1)
    })

    check('overlapping indexed writes of a key take effect in order, and before the close', async (db, restart) => {
      const definition = { ...texts, indexes: { all: { by, unique: true } } }
      const names = db.keyspace('names', definition)
      const writes = ['a', 'b', 'c', 'd'].flatMap((key) => [
        names.put(`gone ${key}`, `gone ${key}`),
        names.delete(`gone ${key}`),
        names.put(key, `first ${key}`),
        names.batch().put(key, key).commit(),
        names.merge(key, (value) => `${value}!`),
      ])
      const [next] = await Promise.all([restart(), ...writes])
      const entries = await collect(next.keyspace('names', definition).index('all').rangeAsync())
      assert.deepEqual(
        entries.map(({ value }) => value),
        ['a!', 'b!', 'c!', 'd!'],
      )
    })

    check('merges of one key through many handles run once each', async (db) => {
      let runs = 0
      const merge = (): Promise<unknown> => db.keyspace('counters', { key: utf8, value: u64 }).merge('n', () => ++runs)
      await Promise.all(Array.from({ length: 30 }, merge))
      assert.equal(runs, 30)
    })

    check('clear refuses a range whose only bound is undefined', async (db) => {
      const names = db.keyspace('names', texts)
      await names.put('a', '1')
      await assert.rejects(names.clear({ prefix: undefined } as object), { code: 'store.undefined_option' })
      assert.equal(await names.clear({ lt: 'b' }), 1)
    })

    check('clear, count and page do not take a list, a date or a promise for the whole range', async (db) => {
      const names = db.keyspace('names', { ...texts, indexes: { all: { by } } })
      await names.put('a', '1')
      for (const given of [[], new Set(['b']), new Date(0), Promise.resolve({ prefix: 'b' })] as object[]) {
        await assert.rejects(names.clear(given), { code: 'store.bad_argument' })
        await assert.rejects(names.page(given), { code: 'store.bad_argument' })
        await assert.rejects(names.index('all').count(given), { code: 'store.bad_argument' })
      }
      assert.equal(await names.clear(Object.create(null)), 1)
    })

    check('a build runs beside writes, names a duplicate, and resumes once that is gone', async (db, restart) => {
      const batch = db.keyspace('names', texts).batch()
      for (let i = 0; i < 700; i++) batch.put(`k${i}`, `v${i}`)
      await batch.put('twin', 'v699').commit()
      const definition = { ...texts, indexes: { all: { by, unique: true } } }
      let names = db.keyspace('names', definition)
      const refused = assert.rejects(names.index('all').ready(), { code: 'store.not_unique', message: /twin/ })
      for (let i = 0; i < 20; i++) await names.put(`k${i * 31}`, i % 2 ? `v${i * 31}` : `new${i}`)
      await refused
      await names.delete('twin')
      names = (await restart()).keyspace('names', definition)
      await names.index('all').ready()
      assert.equal(await names.index('all').count(), 700)
    })

    check('a deploy that added an index is rolled back by dropping it', async (db, restart) => {
      await db.keyspace('names', { ...texts, indexes: { all: { by } } }).put('a', '1')
      const names = (await restart()).keyspace('names', texts)
      await assert.rejects(names.put('b', '2'), /dropIndex/)
      await names.dropIndex('all')
      await names.put('b', '2')
      await assert.rejects(names.dropIndex('all'), { code: 'store.no_such_index' })
    })

    check('a program that only reads other indexes does not bring a dropped one back', async (db, restart) => {
      const current = { ...texts, indexes: { kept: { by } } }
      const outdated = { ...texts, indexes: { kept: { by }, gone: { by } } }
      await db.keyspace('names', outdated).put('a', '1')
      await (await restart()).keyspace('names', current).dropIndex('gone')
      const report = (await restart({ readOnly: true })).keyspace('names', outdated)
      await report.index('kept').ready()
      assert.equal(await report.index('kept').count(), 1)
      if (place === 'embedded')
        await assert.rejects(report.index('gone').count(), /the index gone of names was dropped/)
      await (await restart()).keyspace('names', current).put('b', '2')
      await (await restart()).keyspace('names', outdated).put('c', '3')
      await assert.rejects((await restart()).keyspace('names', current).put('d', '4'), /dropIndex/)
    })

    check('a program that drops an index and declares it again gets it rebuilt', async (db) => {
      const names = () => db.keyspace('names', { ...texts, indexes: { all: { by } } })
      await names().put('a', '1')
      await names().dropIndex('all')
      const index = names().index('all')
      await eventually(() => index.get('1'))
    })

    check('a transaction works off an index from both ends, and finds what it puts back', async (db) => {
      const jobs = db.keyspace('jobs', { ...texts, indexes: { state: { by } } })
      await [...'123456'].reduce((batch, key) => batch.put(key, 'due'), jobs.batch()).commit()
      const taken = await db.transact(async (tx) => {
        const inside = jobs.in(tx)
        let keys = ''
        for (let turn = 0; turn < 12; turn++) {
          if (turn === 5) inside.put('1', 'due')
          for await (const { key } of inside.index('state').range({ prefix: 'due', reverse: turn % 2 > 0, limit: 1 })) {
            inside.put(key, 'done')
            keys += key
          }
        }
        return keys
      })
      assert.equal(taken, '1625341')
    })

    check('a range meets a record once at each of its entries, although a write moves it', async (db) => {
      const indexes = { due: { by: (day: number) => day }, both: { by: () => ['a', 'b'], multiEntry: true } }
      const loans = db.keyspace(place, { key: u64, value: u64, indexes })
      const batch = loans.batch()
      for (let id = 0; id <= 1000; id++) batch.put(id, 0)
      await batch.commit()
      const visitsOf = async (range: AsyncIterable<{ key: number }>, day: number): Promise<number> => {
        let visits = 0
        for await (const { key } of range) if (key === 0 && visits++ === 0) await loans.put(key, day)
        return visits
      }
      const snapshot = await db.snapshot()
      assert.equal(await visitsOf(loans.at(snapshot).index('due').rangeAsync(), 7), 1)
      snapshot.close()
      assert.equal(await visitsOf(loans.index('both').rangeAsync(), 0), 2)
      assert.equal(await visitsOf(loans.index('due').rangeAsync(), 7), 1)
    })

    check('an index range in a transaction sees the writes that its loop makes, and each record once', async (db) => {
      const names = db.keyspace('names', { ...texts, indexes: { first: { by: (text) => text[0] } } })
      await names.batch().put('1', 'a').put('2', 'b').put('3', 'c').commit()
      const seen = await db.transact(async (tx) => {
        const inside = names.in(tx)
        const values: string[] = []
        inside.put('4', 'd')
        for await (const { key, value } of inside.index('first').range()) {
          values.push(value)
          inside.delete('2')
          inside.put('3', 'changed')
          inside.put(key, 'z')
          assert.equal((await inside.index('first').get('z'))?.key, '1')
        }
        return values
      })
      assert.deepEqual(seen, ['a', 'changed', 'd'])
    })

    check('bounds search by first letters, and null is an index key', async (db) => {
      const indexes = { all: { by: (name: string) => name || null, unique: true } }
      const names = db.keyspace('names', { ...texts, indexes })
      for (const name of ['', 'ad', 'ada', 'ad😀', 'ae']) await names.put(`k${name}`, name)
      assert.equal(await names.index('all').count({ prefix: 'ad' }), 1)
      assert.equal(await names.index('all').count({ gte: 'ad', lt: 'ad\u{10ffff}' }), 3)
      assert.equal(await names.index('all').count({ lt: 'ad' }), 0)
      assert.equal(await names.index('all').count({ gte: null, lt: 'ad' }), 1)
      await assert.rejects(names.put('other', ''), { code: 'store.not_unique' })
    })

    check('a changed function is noticed even if it affects only the last record', async (db, restart) => {
      const batch = db.keyspace(place, { ...texts, indexes: { all: { by } } }).batch()
      for (let i = 0; i < 300; i++) batch.put(`k${i}`, 'lower')
      await batch.put('z', 'Upper').commit()
      const indexOf = async (version: number) =>
        (await restart())
          .keyspace(place, { ...texts, indexes: { all: { by: (text) => text.toLowerCase(), version } } })
          .index('all')
      await assert.rejects((await indexOf(1)).ready(), { ...changed, message: /version: 2/ })
      const rebuilt = await indexOf(2)
      await rebuilt.ready()
      assert.equal((await rebuilt.get('upper'))?.key, 'z')
    })

    check('ready fails after a function has begun to leave records out', async (db, restart) => {
      const hidden = new Set<string>()
      const by = (text: string) => (hidden.has(text) ? undefined : text)
      const indexOf = (db: Database, name: string, narrow: typeof by) =>
        db.keyspace(place, { ...texts, indexes: { edited: { by }, called: { by }, [name]: { by: narrow } } })
      const batch = indexOf(db, 'edited', by).batch()
      for (let key = 100; key < 150; key++) batch.put(`${key}`, `${key}`)
      await batch.commit()
      await indexOf(db, 'edited', by).index('edited').ready()
      await indexOf(db, 'edited', by).index('called').ready()

      const next = await restart()
      hidden.add('101')
      // The sample of an unchanged source text would not reach this record.
      const names = indexOf(next, 'edited', (text) => (text === '149' ? undefined : text))
      for (const name of ['edited', 'called'] as const) {
        await assert.rejects(names.index(name).ready(), changed)
        await assert.rejects(async () => names.index(name).count(), changed)
      }
    })

    check('a loop in a transaction meets a record once, although it moves the record back', async (db) => {
      const cards = db.keyspace('cards', {
        key: utf8,
        value: jsonOf<number>(),
        indexes: { all: { by: (rank) => rank } },
      })
      for (const reverse of [false, true]) {
        await Promise.all([...'abcd'].map((key, at) => cards.put(key, at + 1)))
        const met: string[] = []
        await db.transact(async (tx) => {
          cards.in(tx).put(reverse ? 'b' : 'c', 2.5)
          for await (const { key } of cards.in(tx).index('all').range({ reverse }))
            cards.in(tx).put(key, reverse ? 5 - met.push(key) : met.push(key))
        })
        assert.equal(met.join(''), reverse ? 'dcba' : 'abcd')
      }
    })

    check('a changed function is noticed if it fails on the stored records', async (db, restart) => {
      await db.keyspace(place, { ...texts, indexes: { domain: { by } } }).put('a', 'ada')
      const indexes = { domain: { by: (text: string) => text.split('@')[1].toLowerCase() } }
      const names = (await restart()).keyspace(place, { ...texts, indexes })
      await assert.rejects(names.index('domain').ready(), changed)
    })

    check('a changed function admits no unique value until its version rises', async (db, restart) => {
      await db.keyspace(place, { ...texts, indexes: { all: { by, unique: true } } }).put('a', 'Ada')
      const namesOf = async (version: number) =>
        (await restart()).keyspace(place, {
          ...texts,
          indexes: { all: { by: (text) => text.toLowerCase(), unique: true, version } },
        })
      const names = await namesOf(1)
      await assert.rejects(names.index('all').ready(), changed)
      await assert.rejects(names.index('all').getAsync('ada'), changed)
      await assert.rejects(names.put('b', 'ada'), changed)
      assert.equal(await names.get('a'), 'Ada')
      const rebuilt = await namesOf(2)
      await rebuilt.index('all').ready()
      await assert.rejects(rebuilt.put('b', 'ada'), { code: 'store.not_unique' })
    })

    check('the first call with another value codec is refused, and writes nothing', async (db, restart) => {
      const indexes = { all: { by: () => 1 } }
      await db.keyspace(place, { key: utf8, value: u64, indexes }).put('a', 5)
      await db.keyspace('plain', { key: utf8, value: u64 }).put('a', 5)
      const calls: ((db: Database) => Promise<unknown>)[] = [
        async (db) => db.keyspace('plain').get('a'),
        async (db) => db.keyspace('plain').getEntry('a'),
        async (db) => db.keyspace('plain').page(),
        async (db) => collect(db.keyspace('plain').rangeAsync()),
        async (db) => db.keyspace(place, { indexes }).index('all').get(1),
        async (db) => db.keyspace('plain').put('a', 1),
        async (db) => db.keyspace('plain').batch().put('a', 1).commit(),
        async (db) => db.keyspace('plain').merge('b', () => 1),
        async (db) => db.keyspace('plain', { value: float64 }).increment('a'),
        async (db) => db.transact((tx) => db.keyspace('plain').in(tx).put('a', 1)),
      ]
      for (const call of calls) await assert.rejects(call(await restart()), { code: 'store.value_codec' }, String(call))
      const { entries } = await (await restart()).keyspace('plain', { value: u64Big }).page()
      assert.partialDeepStrictEqual([entries, entries.length], [[{ key: 'a', value: 5n }], 1])
    })

    check('a loop in a transaction meets a record that it has moved within the range', async (db) => {
      const loans = db.keyspace<number>('loans', { indexes: { due: { by: (day) => day } } })
      await loans.batch().put('a', 1).put('b', 2).put('c', 3).put('d', 4).commit()
      const met = await db.transact(async (tx) => {
        const found: string[] = []
        loans.in(tx).put('d', 5)
        for await (const { key, value } of loans.in(tx).index('due').range({ lt: 30 })) {
          found.push(key + value)
          if (key === 'a')
            for (const [other, day] of Object.entries({ b: 40, c: 9, d: 4 })) loans.in(tx).put(other, day)
        }
        return found
      })
      assert.deepEqual(met, ['a1', 'c9', 'd4'])
    })

    check('a codec that returns views cannot change what is stored', async (db) => {
      const value: Codec<Uint8Array> = {
        name: 'view',
        encode: (bytes) => bytes,
        decode: (bytes, at, length) => bytes.subarray(at, at + length),
      }
      const seats = db.keyspace('seats', { key: utf8, value, indexes: { first: { by: (bytes) => bytes[0]++ } } })
      await seats.put('a', Uint8Array.of(0))
      for await (const entry of seats.index('first').range()) entry.value.fill(1)
      ;(await seats.get('a'))?.fill(1)
      assert.deepEqual([...(await seats.get('a'))!], [0])
    })

    check('a cursor cannot widen its range', async (db) => {
      const names = db.keyspace('names', texts)
      for (const key of ['a', 'b', 'c']) await names.put(key, key)
      const { cursor } = await names.page({ limit: 1 })
      assert.equal((await names.page({ gte: 'c', cursor })).entries.length, 1)
      await assert.rejects(names.page({ cursor: 'k.!' }), { code: 'store.bad_range' })
    })

    check('a watch delivers typed changes, and resumes', async (db) => {
      const counters = db.keyspace('counters', { key: utf8, value: u64 })
      const watch = counters.watch({ key: 'n' })
      for (const key of ['other', 'n', 'n']) await counters.increment(key)
      await counters.delete('n')
      const changes = [
        ...(await collect(watch, 1)),
        ...(await collect(counters.watch({ key: 'n', from: watch.resumeFrom }), 2)),
      ]
      assert.deepEqual(
        changes.map(({ kind, key, value }) => [kind, key, value]),
        [
          ['put', 'n', 1],
          ['put', 'n', 2],
          ['delete', 'n', undefined],
        ],
      )
    })
  })
}
