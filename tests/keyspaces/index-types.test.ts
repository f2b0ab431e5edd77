/** The types of index keys. The type check of the repository runs the `@ts-expect-error` lines; the test runs the others. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type } from 'arktype'
import { type OrbitDatabase, type OrbitKeyspace, openDatabase, type Store, structured, tuple, utf8 } from 'orbitkv'
import type { Client } from 'orbitkv/client'
import * as v from 'valibot'
import { z } from 'zod'

const zod = z.object({
  status: z.enum(['open', 'done']),
  at: z.date(),
  labels: z.array(z.string()),
  user: z.object({ email: z.string() }).optional(),
})
const valibot = v.object({
  status: v.picklist(['open', 'done']),
  at: v.date(),
  labels: v.array(v.string()),
  user: v.optional(v.object({ email: v.string() })),
})
const arktype = type({ status: "'open' | 'done'", at: 'Date', labels: 'string[]', 'user?': { email: 'string' } })
const indexes = {
  byStatus: { fields: ['status', 'at'] },
  byLabel: { fields: ['labels'], multiEntry: true },
  byEmail: { fields: ['user.email'] },
} as const

function keyspacesOf(db: OrbitDatabase) {
  return [
    db.keyspace('zod', { schema: zod, indexes }),
    db.keyspace('valibot', { schema: valibot, indexes }),
    db.keyspace('arktype', { schema: arktype, indexes }),
  ] as const
}

export function mistakes(db: OrbitDatabase): void {
  const [ofZod, ofValibot, ofArktype] = keyspacesOf(db)
  // @ts-expect-error: a misspelt field
  db.keyspace('a', { schema: zod, indexes: { one: { fields: ['user.mail'] } } })
  // @ts-expect-error: a misspelt field
  db.keyspace('a', { schema: valibot, indexes: { one: { fields: ['stats'] } } })
  // @ts-expect-error: a misspelt field
  db.keyspace('a', { schema: arktype, indexes: { one: { fields: ['label'] } } })
  // @ts-expect-error: a misspelt field
  db.keyspace<{ name: string }>('a', { indexes: { one: { fields: ['nome'] } } })
  // @ts-expect-error: a number for a string
  void ofZod.index('byEmail').get(1)
  // @ts-expect-error: a number for a string
  void ofValibot.index('byLabel').count({ prefix: 1 })
  // @ts-expect-error: a number for a string
  void ofArktype.index('byEmail').range({ gte: [1] })
  // @ts-expect-error: swapped elements
  void ofZod.index('byStatus').get([new Date(), 'open'])
  // @ts-expect-error: swapped elements
  void ofValibot.index('byStatus').page({ prefix: [new Date()] })
  // @ts-expect-error: the bound follows the prefix
  void ofArktype.index('byStatus').page({ prefix: ['open'], gte: ['open'] })
  const computed = db.keyspace('a', {
    schema: zod,
    indexes: {
      inline: { fields: ['status', 'at'] },
      pair: { by: (one) => [one.status, one.labels.length] },
      size: { by: (one) => one.labels.length },
    },
  })
  void [
    computed.index('pair').get(['open', 1]),
    computed.index('size').get(1),
    computed.index('inline').get(['open', 1]),
  ]
  // @ts-expect-error: swapped elements
  void computed.index('inline').get([1, 'open'])
  // @ts-expect-error: swapped elements
  void computed.index('pair').get([1, 'open'])
  // @ts-expect-error: a string for a number
  void computed.index('size').get('1')
}

const key = tuple<[org: string, number: number]>()
const value = structured<z.infer<typeof zod>>()

/** `open` returns a store. */
export async function mistakesOfStore(db: Store): Promise<void> {
  const plain = db.keyspace('a', { schema: zod, indexes })
  const coded = db.keyspace('b', { key: utf8, value, indexes: { size: { by: (one) => one.labels.length } } })
  const tenants = db.keyspace('c', { key, value, partitioned: true, indexes: { one: { fields: ['status'] } } })
  void [plain.index('byStatus').get(['open', 1]), coded.index('size').get(1), tenants.index('one').get(['a', 'open'])]
  void plain.index('byStatus').page({ prefix: ['open'], gte: [new Date()], limit: 1 })
  // @ts-expect-error: a misspelt field
  db.keyspace('a', { schema: valibot, indexes: { one: { fields: ['stats'] } } })
  // @ts-expect-error: a number for a string
  void db.keyspace('a', { schema: arktype, indexes }).index('byEmail').getAsync(1)
  // @ts-expect-error: swapped elements
  void plain.index('byStatus').get([1, 'open'])
  // @ts-expect-error: a string for a number
  void coded.index('size').range({ gte: '1' })
  // @ts-expect-error: the partition is missing
  void tenants.index('one').get('open')
  // @ts-expect-error: a number for a string
  void db.transact(async (tx) => plain.in(tx).index('byLabel').count({ prefix: 1 }))
  const past = plain.at(await db.snapshot())
  // @ts-expect-error: a number for a string
  void past.index('byEmail').get(1)
}

/** `connect` and `createClient` return a client. */
export async function mistakesOfClient(db: Client): Promise<void> {
  const plain = db.keyspace('a', { schema: zod, indexes })
  const coded = db.keyspace('b', { key: utf8, value, indexes: { size: { by: (one) => one.labels.length } } })
  const tenants = db.keyspace('c', { key, value, partitioned: true, indexes: { one: { fields: ['status'] } } })
  void [plain.index('byStatus').get(['open', 1]), coded.index('size').get(1), tenants.index('one').get(['a', 'open'])]
  void plain.index('byStatus').page({ prefix: ['open'], gte: [new Date()], limit: 1, timeout: 1 })
  // @ts-expect-error: a misspelt field
  db.keyspace('a', { schema: valibot, indexes: { one: { fields: ['stats'] } } })
  // @ts-expect-error: a number for a string
  void db.keyspace('a', { schema: arktype, indexes }).index('byEmail').getAsync(1)
  // @ts-expect-error: swapped elements
  void plain.index('byStatus').get([1, 'open'])
  // @ts-expect-error: a string for a number
  void coded.index('size').range({ gte: '1' })
  // @ts-expect-error: the partition is missing
  void tenants.index('one').get('open')
  // @ts-expect-error: a number for a string
  void db.transact(async (tx) => plain.in(tx).index('byLabel').count({ prefix: 1 }))
  const past = plain.at(await db.snapshot())
  // @ts-expect-error: a number for a string
  void past.index('byEmail').get(1)
}

test('the keys of an index of fields have the types of Zod, Valibot and ArkType', async (t) => {
  const db = await openDatabase(':memory:')
  t.after(() => db.close())
  for (const issues of keyspacesOf(db)) {
    const untyped: OrbitKeyspace<z.infer<typeof zod>> = issues
    await untyped.put('a', { status: 'open', at: new Date(5), labels: ['ui'], user: { email: 'a@x' } })
    const found = [
      await issues.index('byStatus').get(['open', new Date(5)]),
      await issues.index('byEmail').get('a@x'),
      ...(await issues.index('byLabel').page({ prefix: 'ui' })).entries,
      ...(await issues.index('byStatus').page({ prefix: ['open'], gte: [new Date(1)], limit: 20 })).entries,
    ]
    assert.deepEqual(
      found.map((entry) => entry?.key),
      ['a', 'a', 'a', 'a'],
    )
  }
})
