/** What a merge or a put does with the fields that it passes on, beyond the generated histories of deploys.model.test.ts. */

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { test } from 'node:test'
import { type } from 'arktype'
import type { OrbitError } from 'orbitkv'
import * as v from 'valibot'
import { z } from 'zod'
import { z as z3 } from 'zod/v3'
import { all } from '../database/places.ts'
import { openDatabases, placeNames } from './places.ts'

const refused = Symbol('refused')
const other = (schema: z.ZodType) => ({ '~standard': { ...schema['~standard'], vendor: 'other' } })
const span = z
  .object({ from: z.number(), to: z.number(), note: z.string() })
  .refine((one) => one.from < one.to, { path: ['to'] })
const texts = z.array(z.object({ text: z.string().transform((text) => `${text}!`) }))
const stamped = z.object({ n: z.number() }).transform((one) => ({ ...one, id: randomUUID(), twice: 2 * one.n }))
const inCents = z
  .object({ n: z.number(), price: z.number() })
  .transform(({ n, price }) => ({ n, price: price * 100, total: n * price * 100 }))

/** A schema, a stored record, the fields that a merge sets, and those that then differ from the stored ones. */
const merges: Record<string, [schema: unknown, stored: object, patch: object, changes: object | symbol]> = {
  'a coercion': [z.object({ on: z.coerce.boolean() }), { on: false }, { on: 'on' }, { on: true }],
  'a new key': [z.record(z.string().toLowerCase(), z.number()), { a: 1 }, { B: 2 }, { b: 2 }],
  'a numeric key': [z.record(z.number(), z.number()), { 1: 1 }, { 2: 2 }, { 2: 2 }],
  'a bad key': [v.record(v.picklist(['a']), v.number()), { a: 1 }, { b: 2 }, refused],
  'a strict object': [z.strictObject({ n: z.number() }), { n: 1, later: 1 }, { n: 2 }, { n: 2 }],
  'a field that a strict object lacks': [z.strictObject({}), {}, { n: 2 }, refused],
  'a loose object': [z3.object({}).passthrough(), {}, { n: 2 }, { n: 2 }],
  "ArkType's loose object": [type({ n: 'number' }), { n: 1 }, { m: 2 }, { m: 2 }],
  'a loose object whose transformation picks fields': [
    type({ n: 'number' }).pipe(({ n }) => ({ n })),
    { n: 1, later: 1 },
    { n: 2 },
    { n: 2 },
  ],
  'two transformations': [
    stamped.transform(({ twice, ...rest }) => ({ ...rest, more: twice + 1 })),
    { n: 1, id: 'first', more: 3 },
    { n: 2 },
    { n: 2, more: 5 },
  ],
  'an input that is not stored': [
    z.object({ euros: z.number() }).transform(({ euros }) => ({ cents: 100 * euros })),
    { cents: 1 },
    { euros: 2 },
    { cents: 200 },
  ],
  'a changed unknown field': [z.object({}), { later: 1 }, { later: 2 }, refused],
  'a required field that was never there': [z.object({ n: z.number(), m: z.number() }), { n: 1 }, { n: 2 }, { n: 2 }],
  'a required field that is unset': [z.object({ n: z.number() }), { n: 1 }, { n: undefined }, refused],
  'an optional field that is unset': [
    z.object({ n: z.number().optional() }),
    { n: 1 },
    { n: undefined },
    { n: undefined },
  ],
  'an intersection': [
    z.object({ a: z.number() }).and(z.object({ b: z.string().trim() })),
    { a: 1, b: '' },
    { b: ' x' },
    { b: 'x' },
  ],
  'a rule that the change breaks': [span, { from: 1, to: 2, note: '' }, { from: 3 }, refused],
  'a rule that was broken before': [span, { from: 3, to: 2, note: '' }, { note: 'x' }, { note: 'x' }],
  'a long array in Zod 4': [z.object({ all: z.array(z.number()).max(1) }), { all: [1] }, { all: [1, 2] }, refused],
  'a long array in Zod 3': [z3.object({ all: z3.array(z3.number()).max(1) }), { all: [1] }, { all: [1, 2] }, refused],
  'a long array in ArkType': [type({ all: 'number[] <= 1' }), { all: [1] }, { all: [1, 2] }, refused],
  'a short tuple': [v.object({ at: v.tuple([v.number(), v.number()]) }), { at: [1, 2] }, { at: [1] }, refused],
  'a long tuple': [v.object({ at: v.tuple([v.number()]) }), { at: [1] }, { at: [1, 2] }, refused],
  'a wrong end of a tuple': [type({ at: ['string', 'number?'] }), { at: ['a', 1] }, { at: ['a', 'b'] }, refused],
  'an array for an object': [z.object({ at: z.object({}) }), { at: [] }, { at: [1] }, refused],
  'a generated field': [stamped, { n: 1, id: 'first', twice: 2 }, { n: 2 }, { n: 2, twice: 4 }],
  'a computed field that is set': [stamped, { n: 1, id: 'first', twice: 2 }, { twice: 3 }, refused],
  'a total of a converted input': [inCents, { n: 1, price: 100, total: 100 }, { n: 2 }, refused],
  'a transformation that throws': [
    z.object({ n: z.number() }).transform(() => assert.fail()),
    { n: 1 },
    { n: 2 },
    refused,
  ],
  'items that are converted in place': [
    z.object({ n: z.number(), all: z.array(z.object({ cents: z.number() })) }).transform((one) => {
      for (const item of one.all) item.cents *= 100
      return one
    }),
    { n: 1, all: [{ cents: 100 }] },
    { n: 2 },
    { n: 2 },
  ],
  'a misspelling in another library': [other(z.object({ n: z.number() })), { n: 1 }, { m: 2 }, refused],
  'items in another library': [
    other(z.object({ texts })),
    { texts: [{ text: 'a!', later: 1 }], later: 1 },
    { texts: [{ text: 'b' }, { text: 'a!', later: 1 }] },
    { texts: [{ text: 'b!' }, { text: 'a!', later: 1 }] },
  ],
}

test('a merge checks and transforms what it has changed', async (t) => {
  const { db } = await openDatabases(t, 'Embedded')
  for (const [name, [schema, stored, patch, changes]] of Object.entries(merges)) {
    await t.test(name, async () => {
      await db.keyspace(name).put('a', stored)
      const merging = db.keyspace<object>(name, { schema: schema as never }).merge('a', (one) => ({ ...one, ...patch }))
      await (changes === refused ? assert.rejects(merging, { code: /invalid_value|transformed_twice/ }) : merging)
      assert.deepEqual(await db.keyspace(name).get('a'), { ...stored, ...Object(changes) })
    })
  }
})

const numbered = z.object({ n: z.number() })

/** The schema of a field, its first value, and the one that a merge or a put gives it. */
const rewrites: Record<string, [schema: unknown, first: unknown, second: unknown]> = {
  'the key 0': [z.record(z.number(), z.number()), { 1: 1 }, { 0: 0, 1: 1 }],
  'a sort in place': [z.array(z.number()).transform((all) => all.sort()), [2, 3], [2, 3, 1]],
  "Valibot's sort": [v.pipe(v.array(v.number()), v.sortItems()), [2, 3], [2, 3, 1]],
  'a sort of unlike items': [
    z.array(numbered.extend({ m: z.number().optional() })).transform((all) => all.sort((a, b) => a.n - b.n)),
    [{ n: 2, m: 2 }],
    [{ n: 2, m: 2 }, { n: 1 }],
  ],
  'a field that is computed in place': [
    numbered.transform((one) => Object.assign(one, { twice: 2 * one.n })),
    { n: 1 },
    { n: 2, twice: 2 },
  ],
  'a field that is no longer computed': [
    numbered.transform((one) => (one.n > 1 ? { ...one, isMany: true } : one)),
    { n: 2 },
    { n: 1, isMany: true },
  ],
  'a part that both sides of an intersection declare': [
    z.object({ at: numbered }).and(z.object({ at: z.object({ m: z.number() }) })),
    { at: { n: 1, m: 1 } },
    { at: { n: 2, m: 1 } },
  ],
}

test('a merge, and a put with an unknown field, store what the library makes of a valid change', async (t) => {
  const { db } = await openDatabases(t, 'Embedded')
  for (const [name, [field, first, second]] of Object.entries(rewrites)) {
    await t.test(name, async () => {
      const schema = field instanceof z.ZodType ? z.object({ field }) : v.object({ field: field as v.AnySchema })
      const records = db.keyspace<object>(name, { schema: schema as never })
      const { value } = Object(schema['~standard'].validate({ field: second }))
      await records.put('merged', { field: first })
      await records.merge('merged', () => ({ field: second }))
      assert.deepEqual(await records.get('merged'), value)
      await records.put('put', { field: first })
      await records.put('put', { field: second, unknown: 1 })
      assert.deepEqual(await records.get('put'), value)
    })
  }
})

test('a put that passes on a field still takes the fallback of a faulty part', async (t) => {
  const { db } = await openDatabases(t, 'Embedded')
  await db.keyspace('posts').put('a', { tags: ['old'], later: 1 })
  const posts = db.keyspace('posts', { schema: z.object({ tags: z.array(z.string()).catch([]) }) })
  await posts.put('a', { tags: [7], later: 1 } as never)
  assert.deepEqual(await posts.get('a'), { tags: [], later: 1 })
})

test('a merge keeps a computed time, whenever the clock ticks', async (t) => {
  const { db } = await openDatabases(t, 'Embedded')
  let untilTick = 0
  const schema = numbered.transform((one) => ({ ...one, createdAt: untilTick-- > 0 ? 2 : 3 }))
  const records = db.keyspace('records', { schema })
  for (let n = 1; n < 6; n++) {
    await db.keyspace('records').put('a', { n: 0, createdAt: 1 })
    untilTick = n
    assert.deepEqual(await records.merge('a', (one) => ({ ...one!, n })), { n, createdAt: 1 })
  }
})

test('a merge parses only the items that it has changed, and lists their issues', async (t) => {
  const { db } = await openDatabases(t, 'Embedded')
  let parses = 0
  const item = z.object({ id: z.number().refine(() => ++parses), isRead: z.boolean().refine(() => ++parses) })
  const inboxes = db.keyspace('inboxes', { schema: z.array(item) })
  await inboxes.put(
    'a',
    Array.from({ length: 3000 }, (_, id) => ({ id, isRead: false })),
  )
  parses = 0
  await inboxes.merge('a', (items) => items!.map((one) => ({ ...one, isRead: true })).reverse())
  assert.equal(parses, 3000)
  const error: OrbitError = await inboxes
    .merge('a', (items) => items!.with(7, { id: 'x', red: 1 } as never))
    .catch((error) => error)
  assert.deepEqual(
    error.details.issues?.map(({ path }) => path.join('.')),
    ['7.id', '7.isRead'],
  )
})

for (const place of placeNames) {
  test(`${place}: a put keeps the stored fields that it passes on, and no others`, async (t) => {
    const { db, other } = await openDatabases(t, place)
    const raw = other.keyspace('orders')
    const schema = z.object({ note: z.string(), pin: z.string().optional() }).transform(({ note }) => ({ note }))
    const orders = db.keyspace<object>('orders', {
      schema: schema as never,
      indexes: { byNote: { fields: ['note' as never] } },
    })
    const value = () => ({ note: 'new', refunded: 1, isAdmin: true, pin: '2' })
    const puts = [
      (given: object) => orders.put('a', given),
      (given: object) => orders.batch().put('a', given).commit(),
      (given: object) => db.transact((tx) => orders.in(tx).put('a', given)),
      (given: object) =>
        db.transact(async (tx) => {
          orders.in(tx).put('a', given)
          const [{ value }] = await all(orders.in(tx).range())
          orders.in(tx).put('a', value)
          orders.in(tx).put('a', (await orders.in(tx).get('a'))!)
        }),
    ]
    for (const put of puts) {
      await raw.put('a', { note: '', refunded: 5000, leftOut: 1, pin: '1' })
      await put(value())
      assert.deepEqual(await raw.get('a'), { note: 'new', refunded: 5000 })
      await raw.delete('a')
      await put(value())
      assert.deepEqual(await raw.get('a'), { note: 'new' })
    }
    const ifRevision = await raw.put('a', { refunded: 7 })
    const reused = value()
    const putting = orders.put('a', reused, { ifRevision, ttl: 60_000 })
    reused.note = 'changed after the call'
    const revision = await putting
    const { expiresAt, ...entry } = (await raw.getEntry('a'))!
    assert.deepEqual([entry, Boolean(expiresAt)], [{ key: 'a', value: { note: 'new', refunded: 7 }, revision }, true])
    await assert.rejects(orders.put('a', value(), { ifRevision }), { code: 'store.conflict' })
    await Promise.all([raw.merge('a', () => ({ refunded: 8 })), orders.put('a', value())])
    assert.equal(Object(await raw.get('a')).refunded, 8)
  })
}
