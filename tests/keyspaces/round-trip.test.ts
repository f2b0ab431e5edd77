/**
 * A generated database travels through every kind of place, as an export in each format. In each place, the application must
 * find the generated records, the index entries of the original, and the same definitions.
 */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { hour, seedsFor } from '@orbitkv/base'
import { runInProcess } from '@orbitkv/node/in-process'
import fc from 'fast-check'
import { pack, unpack } from 'msgpackr'
import * as orbitkv from 'orbitkv'
import { missingEtcd, TestCluster } from '../cluster/harness.ts'
import { temporaryFolder } from '../support/files.ts'
import { mapAll } from '../support/iterables.ts'
import { startServer } from '../support/orbit.ts'

const text = fc.oneof(
  fc.string({ unit: 'binary', maxLength: 6 }),
  fc.constantFrom('', ' a ', '=1', "'", '7', 'a,"b"\r\n', '\\N', '\0orbit\0x', '{"$bytes":""}', '{a}', 'key'),
)
const bytes = fc.uint8Array({ maxLength: 6 })
const float = fc.double({ noNaN: true }).map((number) => number + 0)
const element = fc.oneof(
  text,
  float,
  bytes,
  fc.bigInt(),
  fc.boolean(),
  fc.constant(null),
  fc.array(text, { maxLength: 2 }),
)
const names = fc.constantFrom('a', 'b', '$date', '$encoded', 'constructor')
const leaves = [text, fc.double(), fc.bigInt(), fc.date({ noInvalidDate: true }), bytes, fc.constant(null)]
const anything = fc.anything({ key: names, values: leaves, withMap: true, withSet: true, maxDepth: 2 })
const reversed = { ...orbitkv.bytes, name: 'reversed', encode: (from: Uint8Array) => from.toReversed() }
reversed.decode = (source, offset, length) => orbitkv.bytes.decode(source, offset, length).reverse()

const codecs: [orbitkv.Codec<never>, fc.Arbitrary<unknown>][] = [
  [orbitkv.utf8, text],
  [orbitkv.bytes, bytes],
  [orbitkv.u32, fc.nat(2 ** 32 - 1)],
  [orbitkv.i32, fc.integer()],
  [orbitkv.u64, fc.maxSafeNat()],
  [orbitkv.u64Big, fc.bigInt(0n, 2n ** 64n - 1n)],
  [orbitkv.float64, float],
  [orbitkv.tuple(), fc.array(element, { minLength: 1, maxLength: 3 })],
  [orbitkv.json, fc.anything({ key: names, values: [text, fc.integer(), fc.constant(null)], maxDepth: 2 })],
  [orbitkv.structured(), anything],
  [orbitkv.msgpack({ pack, unpack }), fc.array(fc.integer(), { maxLength: 3 })],
  [reversed, bytes],
] as never

interface Generated {
  readonly name: string
  readonly definition: { key: orbitkv.Codec<unknown>; indexes?: object; [option: string]: unknown }
  readonly records: readonly { key: unknown; value: unknown; expires: boolean }[]
}

function generate(seed: number): Generated[] {
  const make = (
    name: string,
    definition: Generated['definition'],
    key: fc.Arbitrary<unknown>,
    value: fc.Arbitrary<unknown>,
  ) => {
    const record = fc.tuple(key, value, fc.boolean()).map(([key, value, expires]) => ({ key, value, expires }))
    const byKey = new Map(
      fc.sample(record, { seed, numRuns: 12 }).map((one) => [String(definition.key.encode(one.key)), one]),
    )
    return { name, definition, records: [...byKey.values()] }
  }
  const issue = fc.tuple(text, fc.array(text, { maxLength: 3 }), fc.date({ noInvalidDate: true }), anything)
  const indexed = (name: string, options: object, global: object) => {
    let slugs = 0
    const indexes = {
      byStatus: { fields: ['status', 'at'] },
      bySlug: { fields: ['slug'], unique: true },
      byLabel: { fields: ['labels'], multiEntry: true },
      byMail: { fields: ['owner.mail'], ignoreCase: true, unique: true, ...global },
      byLength: { by: (value: { status: string }) => value.status.length, ...global },
    }
    const value = issue.map(([status, labels, at, more]) => ({
      status,
      labels,
      at,
      more,
      slug: `s${slugs}`,
      owner: { mail: `M${slugs++}` },
    }))
    return make(
      name,
      { key: orbitkv.tuple() as never, indexes, ...options },
      fc.tuple(fc.constantFrom('acme', 'a}b', 7), fc.nat()),
      value,
    )
  }
  return [
    ...codecs.map(([key, keys], index) => {
      const [value, values] = codecs[(index + seed) % codecs.length]
      return make(`${key.name} to ${value.name}`, { key: key as never, value }, keys, values)
    }),
    make('=odd, "name"', { key: orbitkv.tuple() as never, partitioned: true }, codecs[7][1], anything),
    indexed('issues', {}, {}),
    indexed('tenants', { partitioned: true }, { global: true }),
    { name: 'emptied', definition: { key: orbitkv.utf8 as never }, records: [] },
  ]
}

// biome-ignore lint/suspicious/noExplicitAny: the definitions are generated
type AnyDatabase = any

async function using<Result>(place: string, use: (db: AnyDatabase) => Promise<Result>): Promise<Result> {
  const db = await orbitkv.openDatabase(place)
  return use(db).finally(() => db.close())
}

/** What the application sees. */
function read(place: string, model: readonly Generated[]) {
  return using(place, async (db) => {
    const found: Record<string, unknown> = {}
    for (const { name, definition } of model) {
      const keyspace = db.keyspace(name, definition)
      found[name] = await mapAll(keyspace.range(), ({ key, value }: never) => ({ key, value }))
      for (const index of Object.keys(definition.indexes ?? {})) {
        await keyspace.index(index).ready()
        const isLocal = definition.partitioned && !Object(definition.indexes)[index].global
        const entries = keyspace.index(index).range(isLocal ? { prefix: ['acme'] } : {})
        found[`${name} ${index}`] = await mapAll(entries, ({ key }: never) => key)
      }
    }
    return found
  })
}

/** Moves the database from each place to the next. A place is a directory's name or a URL. */
async function travel(t: TestContext, seed: number, format: string, placesIn: (folder: string) => Promise<string[]>) {
  const folder = temporaryFolder(t).path
  const pathOf = (place: string) => (place.startsWith('http') ? place : join(folder, place))
  const orbit = async (place: string, ...args: string[]) => {
    const { code, stderr } = await runInProcess([...args, place.startsWith('http') ? '--url' : '--data', place], {
      folder,
    })
    assert.equal(code, 0, `${args.join(' ')} in ${place}: ${stderr}`)
  }
  const [model, start] = [generate(seed), Date.now()]
  await using(pathOf('first'), async (db) => {
    for (const [key, value] of fc.sample(fc.tuple(bytes, text), { seed, numRuns: 10 })) await db.store.put(key, value)
    for (const { name, definition, records } of model) {
      const keyspace = db.keyspace(name, definition)
      if (records.length === 0) await keyspace.put('a', 1).then(() => keyspace.delete('a'))
      await Promise.all(
        records.map(({ key, value, expires }) => keyspace.put(key, value, expires ? { ttl: 5 * hour } : {})),
      )
    }
  })
  const original = await read(pathOf('first'), model)
  for (const { name, records } of model)
    assert.deepEqual(new Set(original[name] as []), new Set(records.map(({ key, value }) => ({ key, value }))), name)
  const exportOf = async (place: string) => {
    await orbit(place, 'export', `all.${format}`, '--force')
    const expiries: number[] = []
    const text = readFileSync(join(folder, `all.${format}`), 'utf8').replace(/\b\d{13}\b/g, (time) => {
      const setAt = Number(time) - 5 * hour
      if (setAt < start || setAt > Date.now()) return time
      expiries.push(Number(time))
      return 'EXPIRY'
    })
    return { text, expiries }
  }
  let file = await exportOf('first')
  assert.equal(file.expiries.length, model.flatMap(({ records }) => records.filter((one) => one.expires)).length)
  for (const place of await placesIn(folder)) {
    const importStart = Date.now()
    await orbit(place, 'import', `all.${format}`)
    // HTTP takes a time to live, so an expiry moves by the duration of its request.
    const movedMsMax = place === 'shared' || place.startsWith('http') ? Date.now() - importStart : 0
    const before = file
    file = await exportOf(place)
    assert.equal(file.text, before.text, place)
    for (const [index, time] of file.expiries.entries()) {
      const movedMs = time - before.expiries[index]
      assert.ok(movedMs >= 0 && movedMs <= movedMsMax, `an expiry in ${place} has moved by ${movedMs} ms`)
    }
    // Only a server opens a directory with several shards, so its export stands for it in the next place.
    if (place !== 'sharded') assert.deepEqual(await read(pathOf(place), model), original, place)
  }
}

for (const seed of seedsFor('round trips', { kept: [1], fresh: 1 })) {
  for (const format of ['ndjson', 'csv']) {
    test(`a database travels as ${format} between directories, seed ${seed}`, (t) =>
      travel(t, seed, format, async (folder) => {
        await (await orbitkv.open(join(folder, 'empty'))).close()
        await runInProcess(['convert', '--data', 'empty', '--shards', '3', '--into', join(folder, 'sharded')], {
          folder,
        })
        return ['second', 'sharded', 'third']
      }))
  }
}

for (const [index, format] of ['ndjson', 'csv'].entries()) {
  const [seed] = seedsFor(`served round trips ${format}`, { kept: [], fresh: 1 })

  test(`a database travels as ${format} through a shared directory and a server, seed ${seed}`, (t) =>
    travel(t, seed, format, async (folder) => {
      const owner = await orbitkv.open(join(folder, 'shared'), { share: true })
      t.after(() => owner.close())
      const flags = ['--data', join(folder, 'served'), '--http-port', '0', '--shards', String(1 + 2 * index)]
      const server = await startServer(flags)
      t.after(() => server.stop())
      return ['shared', server.listeners.http.url, 'last']
    }))

  test(`a database travels as ${format} through a cluster, seed ${seed}`, { skip: missingEtcd }, (t) =>
    travel(t, seed, format, async () => {
      const cluster = await new TestCluster(t, { env: { ORBIT_CLUSTER_SHARDS: '3' } }).start()
      return [cluster.nodes[index].url, 'last']
    }),
  )
}
