/** What the compiler infers and refuses for `openDatabase`. `npm run types` checks this file; running it checks the schemas. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type } from 'arktype'
import * as v from 'valibot'
import { z } from 'zod'
import { type OrbitDatabase, type OrbitKeyspace, openDatabase, structured, tuple, u64, utf8 } from './index.ts'
import { useWatch } from './react.ts'

type IsSame<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false
/** Compiles only if the argument has exactly this type. */
const hasType =
  <Expected>() =>
  <Found>(found: Found, ..._: IsSame<Found, Expected> extends true ? [] : [never]): Found =>
    found

interface User {
  email: string
  visits: number
}

test('a schema of Zod, Valibot or ArkType gives the types of what is written and of what is read', async (t) => {
  const db = await openDatabase('/shop', { backend: 'memory' })
  t.after(() => db.close())
  const ofZod = db.keyspace('zod', {
    schema: z.object({ email: z.string(), visits: z.number().default(0) }),
    indexes: { byEmail: { by: (user) => hasType<string>()(user.email), unique: true } },
  })
  const ofValibot = db.keyspace('valibot', {
    schema: v.object({ email: v.string(), visits: v.optional(v.number(), 0) }),
    indexes: { byEmail: { by: (user) => hasType<string>()(user.email), unique: true } },
  })
  const ofArkType = db.keyspace('arktype', {
    schema: type({ email: 'string', visits: 'number = 0' }),
    indexes: { byEmail: { by: (user) => hasType<string>()(user.email), unique: true } },
  })
  for (const users of [ofZod, ofValibot, ofArkType]) {
    await users.put('ada', { email: 'ada@example.com' })
    assert.equal(hasType<number | undefined>()((await users.get('ada'))?.visits), 0)
    assert.equal(hasType<string | undefined>()((await users.index('byEmail').get('ada@example.com'))?.key), 'ada')
  }
  const invalid = { code: 'store.invalid_value', message: /email/ }
  // @ts-expect-error: the email is no string
  await assert.rejects(ofZod.put('bob', { email: 1 }), invalid)
  // @ts-expect-error: the email is no string
  await assert.rejects(ofValibot.put('bob', { email: 1 }), invalid)
  // @ts-expect-error: the email is no string
  await assert.rejects(ofArkType.put('bob', { email: 1 }), invalid)
  // @ts-expect-error: no index has this name
  assert.throws(() => ofZod.index('byName'), { code: 'store.no_such_index' })
})

/** Never called. */
export async function programs(db: OrbitDatabase): Promise<void> {
  hasType<unknown>()(await db.keyspace('anything').get('a'))
  const users = db.keyspace<User>('users', { indexes: { byEmail: { by: (user) => user.email } } })
  hasType<User | undefined>()(await users.get('ada'))
  hasType<User | undefined>()((await users.index('byEmail').get('ada@example.com'))?.value)
  const visits = db.keyspace('visits', {
    key: tuple<[page: string, day: number]>(),
    value: u64,
    indexes: { byDay: { by: (_, [, day]) => day } },
  })
  visits satisfies OrbitKeyspace<number, [page: string, day: number], 'byDay'>
  hasType<[page: string, day: number] | undefined>()((await visits.index('byDay').get(1))?.key)
  hasType<number>()(await db.transact((tx) => visits.in(tx).count({ prefix: ['home'] })))
  const snapshot = await db.snapshot()

  // @ts-expect-error: a member is missing
  await users.put('ada', { email: '' })
  // @ts-expect-error: keys are strings by default
  await users.get(1)
  // @ts-expect-error: the key codec contradicts the type arguments
  db.keyspace<User>('users', { key: u64 })
  // @ts-expect-error: the codec contradicts the schema
  db.keyspace('users', { value: utf8, schema: z.number() })
  // @ts-expect-error: the value has no such member
  db.keyspace('users', { value: structured<User>(), indexes: { byName: { by: (user) => user.name } } })
  // @ts-expect-error: an object is no index key
  db.keyspace<User>('users', { indexes: { byAll: { by: (user) => user } } })
  // @ts-expect-error: no index has this name
  visits.index('byMonth')
  // @ts-expect-error: a read must be awaited
  users.get('ada').email
  // @ts-expect-error: so must a condition
  users.has('ada') satisfies boolean
  // @ts-expect-error: a range needs `for await`
  for (const _ of users.range());
  // @ts-expect-error: only a number can be incremented
  await users.increment('ada', 1)
  // @ts-expect-error: only an embedded store has this option
  await visits.put(['home', 1], 1, { durability: 'none' })
  // @ts-expect-error: a snapshot cannot be written
  users.at(snapshot).delete('ada')
  // @ts-expect-error: a snapshot is no transaction
  users.in(snapshot)
  // @ts-expect-error: a program cannot implement the types
  users.at({ close() {}, [Symbol.dispose]() {} })
  // @ts-expect-error: it is always strict
  await openDatabase('./shop', { strict: false })
}

/** Never called. */
export function useUsers(users: OrbitKeyspace<User>): void {
  useWatch(users, { prefix: 'a' }, { onChange: (change) => hasType<User | undefined>()(change.value) })
}
