/** The defaults that a read adds to an old record. The oracle is the library's own parse. */

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { test } from 'node:test'
import { scope, type } from 'arktype'
import * as v from 'valibot'
import { z } from 'zod'
import * as mini from 'zod/mini'
import { z as z3 } from 'zod/v3'
import { openDatabases, placeNames } from './places.ts'

type Forms = Record<string, [schema: unknown, stored: unknown]>

function formsOfZod(name: string, lib: typeof z): Forms {
  const task = lib.object({ priority: lib.number().default(2) })
  const tagged = [task.extend({ kind: lib.literal('bug') }), lib.object({ kind: lib.literal('note') })] as const
  const untagged = [task.extend({ a: lib.string() }), lib.object({ b: lib.string() })] as const
  const forms: Forms = {
    brand: [task.brand('Task'), {}],
    preprocess: [lib.preprocess((given) => given, task), {}],
    pipe: [lib.unknown().pipe(task), {}],
    catchall: [lib.object({ own: lib.object({}) }).catchall(task), { own: {}, other: {} }],
    optionalCoercion: [
      lib.object({
        n: lib.coerce
          .number()
          .optional()
          .transform((n) => n ?? 2),
      }),
      {},
    ],
    text: [lib.object({ word: lib.string().default('undefined') }), {}],
    tagged: [lib.array(lib.discriminatedUnion('kind', tagged)), [{ kind: 'bug' }, { kind: 'note' }]],
    untagged: [lib.array(lib.union(untagged)), [{ a: '' }, { b: '' }]],
    orNull: [lib.array(task.or(lib.null())), [{}, null]],
    record: [lib.record(lib.string(), task), { a: {} }],
    intersection: [task.and(lib.object({ done: lib.boolean().default(false) })), {}],
    tuple: [lib.tuple([lib.object({}), task]).rest(task), [{}, {}, {}]],
    map: [lib.map(lib.string(), lib.set(task)), new Map([['a', new Set([{}])]])],
    lazy: [lib.lazy(() => task), {}],
    transformed: [task.transform((one) => ({ ...one, priority: one.priority * 10 })), {}],
    catch: [lib.object({ n: lib.number().catch(1) }), {}],
  }
  return Object.fromEntries(Object.entries(forms).map(([form, one]) => [`${name} ${form}`, one]))
}

const category = (): z.ZodType =>
  z.object({
    rank: z.number().default(1),
    get parent() {
      return category().optional()
    },
  })
const vTask = v.object({ priority: v.optional(v.number(), 2) })
const arkTask = type({ priority: 'number = 2' })
const forms: Forms = {
  ...formsOfZod('Zod 4', z),
  ...formsOfZod('Zod 3', z3 as never),
  'Zod 4 factory': [category(), { parent: { parent: {} } }],
  'Zod 4 keys': [z.record(z.enum(['a', 'b']), z.number().default(0)), { a: 1 }],
  'Zod Mini array': [mini.array(mini.object({ n: mini._default(mini.number(), 2) })), [{}]],
  'Valibot exactOptional': [v.object({ n: v.exactOptional(v.number(), 2) }), {}],
  'Valibot optional conversion': [v.object({ n: v.pipe(v.optional(v.string()), v.transform(String)) }), {}],
  'Valibot nullable': [
    v.object({ n: v.nullable(v.number(), 2), m: v.optional(v.nullable(v.number()), 2) }),
    { n: null, m: null },
  ],
  'Valibot fallback': [v.object({ n: v.fallback(v.number(), 2) }), {}],
  'Valibot pipe': [v.pipe(v.looseObject({}), vTask), {}],
  'Valibot rest': [v.objectWithRest({}, vTask), { a: {} }],
  'Valibot intersect': [v.intersect([v.object({}), v.lazy(() => vTask)]), {}],
  'ArkType narrow': [arkTask.narrow(() => true), {}],
  'ArkType to': [arkTask.to({ priority: 'number' }), {}],
  'ArkType this': [type({ rank: 'number = 1', 'parent?': 'this' }), { parent: { parent: {} } }],
  'ArkType scope': [scope({ node: { rank: 'number = 1', nodes: 'node[]' } }).export().node, { nodes: [{ nodes: [] }] }],
  'ArkType optional morph': [type({ 'n?': type('unknown').pipe(Number) }), {}],
  'ArkType tuple': [type(['string', arkTask]), ['a', {}]],
}

test('a read gives the defaults of a parse, and migrate stores them', async (t) => {
  const { db } = await openDatabases(t, 'Embedded')
  for (const [name, [schema, stored]] of Object.entries(forms)) {
    const expected = Object(schema)['~standard'].validate(structuredClone(stored)).value
    await db.keyspace(name).put('a', stored)
    const typed = db.keyspace<unknown>(name, { schema: schema as never })
    assert.deepEqual(await typed.get('a'), expected, name)
    await typed.migrate((record) => record)
    assert.deepEqual(await db.keyspace(name).get('a'), expected, name)
  }
})

test('migrate stores the defaults of any other library', async (t) => {
  const { db } = await openDatabases(t, 'Embedded')
  const { validate } = z.object({ inner: z.object({ n: z.number().default(2) }) })['~standard']
  await db.keyspace('other').put('a', { inner: {}, unknown: 1 })
  const typed = db.keyspace('other', { schema: { '~standard': { version: 1, vendor: 'other', validate } } })
  await typed.migrate((record) => record)
  assert.deepEqual(await typed.get('a'), { inner: { n: 2 }, unknown: 1 })
})

for (const place of placeNames) {
  test(`${place}: a constant default is indexed whatever it looks like, and belongs to one record`, async (t) => {
    const { db } = await openDatabases(t, place)
    for (const [at, value] of [40, 2048, 2 ** 31, '2024-06-20', 'Room 42', new Date(1.8e12)].entries()) {
      await db.keyspace(`constant ${at}`).put('a', {})
      const typed = db.keyspace<{ one: never }>(`constant ${at}`, {
        schema: z.object({ one: z.unknown().default(value) }) as never,
        indexes: { field: { fields: ['one'] }, function: { by: (record) => record.one } },
      })
      for (const name of ['field', 'function']) {
        await typed.index(name).ready()
        assert.equal((await typed.index(name).get(value))?.key, 'a', `${name} ${value}`)
      }
    }
    const schema = z.object({ prefs: z.object({ tags: z.array(z.string()) }).default({ tags: [] }) })
    const users = db.keyspace('users', { schema })
    await db.keyspace('users').batch().put('ann', {}).put('bob', {}).commit()
    ;(await users.get('ann'))!.prefs.tags.push('read')
    ;(await users.merge('new', () => ({})))!.prefs.tags.push('returned')
    await users.merge('ann', (user) => Object.assign(user!, user!.prefs.tags.push('merged') && {}))
    await users.put('cy', {})
    const tags = (await users.getMany(['ann', 'bob', 'cy'])).map((user) => user?.prefs.tags)
    assert.deepEqual(tags, [['merged'], [], []])
  })

  test(`${place}: a record that lacks a generated default is read once migrate has stored one`, async (t) => {
    const { db } = await openDatabases(t, place)
    const generators = [
      randomUUID,
      Date.now,
      () => new Date(),
      () => new Date().getFullYear(),
      () => Math.floor(Date.now() / 864e5),
    ]
    for (const [at, generate] of generators.entries()) {
      await db.keyspace(`generated ${at}`).put('a', {})
      const typed = db.keyspace(`generated ${at}`, { schema: z.object({ code: z.unknown().default(generate) }) })
      await assert.rejects(typed.get('a'), { code: 'store.bad_record', message: /lacks code.*generated.*migrate/ })
      await typed.migrate((record) => record)
      assert.deepEqual(await typed.get('a'), await db.keyspace(`generated ${at}`).get('a'))
    }
  })

  test(`${place}: no read fails in the guide's deploy of a generated default`, async (t) => {
    const { db, other } = await openDatabases(t, place)
    const Ticket = z.object({ seat: z.number() })
    const old = other.keyspace('tickets', { schema: Ticket })
    const next = db.keyspace('tickets', { schema: Ticket.extend({ code: z.string().optional() }) })
    await old.put('a', { seat: 1 })
    await next.put('b', { seat: 2, code: 'given' })
    await old.put('b', { ...(await old.get('b'))!, seat: 3 })
    assert.equal((await next.page()).entries.length, 2)
    await next.migrate((ticket) => ({ code: randomUUID(), ...ticket }))
    const last = db.keyspace('tickets', { schema: Ticket.extend({ code: z.string().default(randomUUID) }) })
    assert.deepEqual(await last.getMany(['a', 'b']), [await next.get('a'), { seat: 3, code: 'given' }])
  })

  test(`${place}: an index of fields sees a default in a record or an item, and one of a union needs migrate`, async (t) => {
    const { db } = await openDatabases(t, place)
    const card = z.object({ kind: z.literal('card'), fee: z.number().default(2) })
    const union = z.discriminatedUnion('kind', [card, z.object({ kind: z.literal('bank') })])
    const old = { kind: 'card' }
    await db.keyspace('wallets').put('a', { named: { main: old }, listed: [old] })
    await db.keyspace('methods').batch().put('a', old).put('b', { kind: 'bank' }).commit()
    const wallets = db.keyspace<unknown>('wallets', {
      schema: z.object({ named: z.record(z.string(), card), listed: z.array(card) }),
      indexes: { named: { fields: ['named.main.fee'] }, listed: { fields: ['listed.0.fee'] } },
    })
    const methods = db.keyspace<unknown>('methods', { schema: union, indexes: { fee: { fields: ['fee'] } } })
    await assert.rejects(methods.get('a'), { code: 'store.bad_record', message: /lacks fee.*migrate/ })
    await methods.migrate((record) => record)
    for (const index of [wallets.index('named'), wallets.index('listed'), methods.index('fee')]) {
      await index.ready()
      assert.equal(await index.count({ prefix: 2 }), 1)
    }
  })
}
