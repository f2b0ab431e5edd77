/** Generated programs of schemas, deploys, writes and lists, whose every result is compared with SQLite's. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { type OrbitDatabase, openDatabase, restore, tuple } from 'orbitkv'
import * as v from 'valibot'
import { all } from '../database/places.ts'
import { temporaryFolder } from '../support/files.ts'
import { openDatabases, placeNames } from './places.ts'
import { type ModelIndex, type Query, type Scalar, SqliteModel } from './sqlite-model.ts'

type Key = [string, number]
type Doc = Record<string, unknown>
type Issues = ReturnType<typeof issuesOf>

const key = tuple<Key>()
const samples: Readonly<Record<string, readonly Scalar[]>> = {
  status: ['open', 'Open', 'done', 'été', '', null],
  rank: [-1, 0, 1, 2, 2.5, 7, null],
  'user.email': ['a@x', 'A@x', 'b@x', 'c@x', 'd@x', 'e@x', 'é@x', 'f@x', 'g@x', 'h@x'],
  labels: ['bug', 'Bug', 'ui', 'db'],
  org: ['a', 'A', 'a}|{', 'a|'],
  id: [0, 1, 2, 3],
}

function issuesOf(db: OrbitDatabase, name: string, indexes: Readonly<Record<string, ModelIndex>>, rank?: number) {
  const schema = v.looseObject({ rank: v.optional(v.nullable(v.number()), rank) })
  const definitions = Object.entries(indexes).map(([index, { rank: _, isLocal, ...definition }]) => [
    index,
    { ...definition, global: !isLocal },
  ])
  const partitioned = name.startsWith('partitioned')
  return db.keyspace<Doc, Key>(name, { key, schema, partitioned, indexes: Object.fromEntries(definitions) })
}

interface Instance {
  readonly db: OrbitDatabase
  readonly issues: Issues
  readonly indexes: Readonly<Record<string, ModelIndex>>
  readonly rank: number | undefined
}

interface Place {
  db: OrbitDatabase
  other: OrbitDatabase
  readonly url: string | undefined
  /** Replaces both databases with one that is restored from their backup. */
  readonly restore?: () => Promise<void>
}

async function openRestored(t: TestContext): Promise<Place> {
  const folder = temporaryFolder(t).path
  let lives = 0
  const db = await openDatabase(`${folder}/0`, { durability: 'none' })
  const place = {
    db,
    other: db,
    url: undefined,
    async restore() {
      const [target, path] = [`${folder}/backups-${lives}`, `${folder}/${++lives}`]
      assert.ok(place.db.isEmbedded)
      await place.db.store.backup(target)
      await place.db.close()
      await restore(target, path)
      place.db = place.other = await openDatabase(path, { durability: 'none' })
    },
  }
  return place
}

async function runProgram(place: Place, seed: number, partitioned: boolean): Promise<void> {
  const random = new Random(seed)
  const below = (count: number): number => random.uint32() % count
  const pick = <Item>(items: readonly Item[]): Item => items[below(items.length)]
  const name = `${partitioned ? 'partitioned' : 'issues'}-${seed}`
  const model = new SqliteModel()
  /** The indexes that the store has, by their name and definition. */
  const stored = new Map<string, ModelIndex>()
  const idOf = (label: string, index: ModelIndex): string => `${label} ${JSON.stringify(index)}`
  const unaware: Instance = { db: place.other, issues: issuesOf(place.other, name, {}), indexes: {}, rank: undefined }
  const running: Instance[] = []

  const newKey = (): Key => [pick(samples.org) as string, pick(samples.id) as number]
  const newDoc = (): Doc => ({
    ...(below(6) > 0 && { status: pick(samples.status) }),
    ...(below(3) > 0 && { rank: pick(samples.rank) }),
    ...(below(6) > 0 && { user: below(6) > 0 ? { email: pick(samples['user.email']) } : null }),
    ...(below(4) > 0 && { labels: Array.from({ length: below(4) }, () => pick(samples.labels)) }),
  })
  const seenBy = ({ rank }: Instance, doc: object | undefined) => doc && { ...(rank !== undefined && { rank }), ...doc }

  async function stop(instance: Instance): Promise<void> {
    if (instance.db !== place.db) await instance.db.close()
  }

  async function deploy(): Promise<void> {
    const rank = pick([undefined, 2, 7])
    const indexes: Record<string, ModelIndex> = {}
    for (const label of ['one', 'two'].filter(() => below(4) > 0)) {
      const unique = below(3) === 0
      const fields = [
        ...new Set([
          unique ? 'user.email' : pick(['status', 'labels']),
          pick(['rank', 'status', 'labels', 'user.email']),
        ]),
      ].slice(0, 1 + below(3))
      const multiEntry = fields.includes('labels')
      indexes[label] = {
        fields,
        unique,
        multiEntry,
        ignoreCase: below(3) === 0,
        isLocal: partitioned && below(3) > 0,
        rank: fields.includes('rank') ? rank : undefined,
      }
    }
    const db =
      place.url === undefined ? place.db : await openDatabase(place.url, { timeout: 60_000, attemptTimeout: 30_000 })
    const instance = { db, issues: issuesOf(db, name, indexes, rank), indexes, rank }
    const failed: string[] = []
    for (const [label, index] of Object.entries(indexes)) {
      const ready = instance.issues.index(label).ready()
      if (model.hasDuplicate(index))
        failed.push(await assert.rejects(ready, { code: 'store.not_unique' }).then(() => label))
      else await ready
      stored.set(idOf(label, index), index)
    }
    if (failed.length > 0) {
      // The deploy is rolled back, and so are the earlier ones that know these names.
      await Promise.all([instance, ...running.splice(0)].map(stop))
      for (const label of failed) await drop(unaware, label)
    } else if (running.push(instance) > 2) await stop(running.shift()!)
  }

  async function drop({ issues, indexes }: Instance, label: string): Promise<void> {
    await issues.dropIndex(label)
    for (const id of stored.keys())
      if (id.startsWith(label) && !(indexes[label] && id === idOf(label, indexes[label]))) stored.delete(id)
  }

  async function finishDeploy(): Promise<void> {
    await Promise.all(running.splice(0, running.length - 1).map(stop))
    for (const label of new Set([...stored.keys()].map((id) => id.slice(0, 3))))
      await drop(running[0] ?? unaware, label)
  }

  async function write(instance: Instance): Promise<void> {
    const { db, issues } = instance
    const [a, b, doc, other] = [newKey(), newKey(), newDoc(), newDoc()]
    const merged = { ...seenBy(instance, model.get(a) ?? {}), ...doc }
    const change = (old: Doc | undefined): Doc => ({ ...old, ...doc })
    const inTransaction = () =>
      db.transact(async (tx) => {
        await issues.in(tx).merge(a, change)
        issues.in(tx).put(b, other)
      })
    const [run, ...writes] = pick<[() => Promise<unknown>, ...[Key, object | undefined][]]>([
      [() => issues.put(a, doc), [a, seenBy(instance, doc)]],
      [() => issues.put(a, doc), [a, seenBy(instance, doc)]],
      [() => issues.delete(a), [a, undefined]],
      [() => issues.merge(a, change), [a, merged]],
      [() => issues.batch().delete(a).put(b, doc).commit(), [a, undefined], [b, seenBy(instance, doc)]],
      [inTransaction, [a, merged], [b, seenBy(instance, other)]],
    ])
    if (model.write(writes, [...stored.values()])) await run()
    else await assert.rejects(run(), { code: 'store.not_unique' })
    assert.deepEqual(await issues.get(a), seenBy(instance, model.get(a)))
  }

  async function list(instance: Instance): Promise<void> {
    const label = pick([undefined, ...Object.keys(instance.indexes), ...Object.keys(instance.indexes)])
    const index = label === undefined ? undefined : instance.indexes[label]
    const fields = index ? [...(index.isLocal ? ['org'] : []), ...index.fields] : ['org', 'id']
    const prefix = fields.slice(0, below(fields.length + 1)).map((field) => pick(samples[field]))
    const next = index || prefix.length > 0 ? samples[fields[prefix.length]]?.filter((one) => one !== null) : undefined
    const names = next ? [pick(['gt', 'gte', '']), pick(['lt', 'lte', ''])].filter(Boolean) : []
    const query: Query = {
      prefix,
      bounds: Object.fromEntries(names.map((one) => [one, pick(next!)])),
      reverse: below(2) === 0,
    }
    const bounds = Object.entries(query.bounds).map(([one, bound]) => [one, [bound]])
    const range = { ...(prefix.length > 0 && { prefix }), ...Object.fromEntries(bounds), reverse: query.reverse }
    const source = label === undefined ? instance.issues : instance.issues.index(label)
    const expected = model.list(index, query).map((one) => [one, seenBy(instance, model.get(one))] as const)
    const pairs = (entries: readonly { key: Key; value: Doc }[]) => entries.map((entry) => [entry.key, entry.value])
    assert.deepEqual(pairs(await all(source.range(range))), expected)
    assert.equal(await source.count(range), expected.length)

    const filter = below(2) === 0 ? (_: unknown, [, id]: Key) => id !== 1 : undefined
    const options = { ...range, limit: 1 + below(4), ...(filter && { filter }) }
    const kept = expected.filter(([one]) => filter?.(undefined, one) ?? true)
    let page = await source.page(options)
    let start = 0
    for (; ; start += options.limit, page = await source.page({ ...options, cursor: page.cursor })) {
      assert.deepEqual(pairs(page.entries), kept.slice(start, start + options.limit))
      assert.equal(page.cursor !== undefined, start + options.limit < kept.length)
      if (page.cursor === undefined) break
    }
    for (; start > 0; start -= options.limit) {
      page = await source.page({ ...options, cursor: page.previous })
      assert.deepEqual(pairs(page.entries), kept.slice(start - options.limit, start))
    }
    assert.equal(page.previous, undefined)
  }

  try {
    for (let step = 0; step < 60; step++) {
      const instance = pick([unaware, ...running, ...running])
      const kind = below(20)
      if (step === 0 || kind === 0 || kind === 1) await deploy()
      else if (kind === 2) await finishDeploy()
      else if (kind === 3 && place.restore !== undefined) {
        await place.restore()
        for (const one of [unaware, ...running])
          Object.assign(one, { db: place.db, issues: issuesOf(place.db, name, one.indexes, one.rank) })
      } else await (kind < 15 ? write : list)(instance)
    }
  } finally {
    await Promise.all(running.map(stop))
  }
}

for (const name of [...placeNames, 'restored'] as const) {
  test(`${name}: generated programs agree with SQLite`, async (t) => {
    const place = name === 'restored' ? await openRestored(t) : await openDatabases(t, name)
    for (const seed of seedsFor('keyspaces and SQLite', { kept: [], fresh: 4 }))
      await t.test(`seed ${seed}`, () => runProgram(place, seed, false))
    for (const seed of seedsFor('partitions and SQLite', { kept: [], fresh: 3 }))
      await t.test(`partitioned, seed ${seed}`, () => runProgram(place, seed, true))
    if (name === 'restored') await place.db.close()
  })
}
