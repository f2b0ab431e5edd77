/** A change of schema: defaults on reads and in indexes, merges that leave other fields alone, and `migrate`. */

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { test } from 'node:test'
import { type } from 'arktype'
import { deleteRecord } from 'orbitkv'
import * as v from 'valibot'
import { z } from 'zod'
import { openDatabases, placeNames } from './places.ts'

const withDefaults = {
  zod: z
    .object({
      title: z.string().transform((text) => `${text}!`),
      priority: z.number().default(2),
      labels: z.array(z.string()).default([]),
      place: z
        .object({ country: z.string().default('nl') })
        .nullable()
        .optional(),
      items: z.array(z.object({ count: z.number().default(1) })).optional(),
    })
    .refine(() => true),
  valibot: v.object({
    title: v.pipe(
      v.string(),
      v.transform((text) => `${text}!`),
    ),
    priority: v.optional(v.number(), 2),
    labels: v.optional(v.array(v.string()), () => []),
    place: v.nullish(v.object({ country: v.optional(v.string(), 'nl') })),
    items: v.optional(v.array(v.object({ count: v.optional(v.number(), 1) }))),
  }),
  arktype: type({
    title: type('string').pipe((text) => `${text}!`),
    priority: 'number = 2',
    labels: type('string[]').default(() => []),
    'place?': type({ country: "string = 'nl'" }).or('null'),
    'items?': type({ count: 'number = 1' }).array(),
  }),
}

for (const place of placeNames) {
  test(`${place}: reads and indexes add the defaults of a schema, and change nothing else`, async (t) => {
    const { db, other } = await openDatabases(t, place)
    for (const [name, schema] of Object.entries(withDefaults)) {
      await other.keyspace(name).put('a', { title: 'a', extra: 1, place: {}, items: [{}, { count: 3 }] })
      await other.keyspace(name).put('b', { title: 'b', priority: 0, place: null })
      const issues = db.keyspace<{ priority: number; labels: string[] }>(name, {
        schema: schema as never,
        indexes: { byPriority: { by: (issue) => issue.priority } },
      })
      const a = {
        title: 'a',
        extra: 1,
        priority: 2,
        labels: [],
        place: { country: 'nl' },
        items: [{ count: 1 }, { count: 3 }],
      }
      ;(await issues.get('a'))?.labels.push('not shared')
      assert.deepEqual(await issues.get('a'), a, name)
      assert.deepEqual(
        (await issues.page()).entries.map(({ value }) => value),
        [a, { title: 'b', priority: 0, labels: [], place: null }],
      )
      await issues.index('byPriority').ready()
      assert.deepEqual((await issues.index('byPriority').get(2))?.value, a)
      await issues.delete('a')
      assert.equal(await issues.index('byPriority').count(), 1)
    }
  })

  test(`${place}: an index leaves out a default that is random or a time`, async (t) => {
    const { db, other } = await openDatabases(t, place)
    await other.keyspace('posts').put('old', {})
    const posts = db.keyspace('posts', {
      schema: z.object({ id: z.string().default(randomUUID), at: z.date().default(() => new Date()) }),
      indexes: { byId: { by: (post) => post.id }, byTime: { by: (post) => post.at } },
    })
    const counts = () => Promise.all([posts.index('byId').count(), posts.index('byTime').count()])
    await Promise.all([posts.index('byId').ready(), posts.index('byTime').ready()])
    await assert.rejects(posts.get('old'), { code: 'store.bad_record', message: /migrate/ })
    assert.deepEqual(await counts(), [0, 0])
    await posts.migrate((post) => post)
    assert.deepEqual(await counts(), [1, 1])
    assert.deepEqual(await posts.get('old'), await posts.get('old'))
  })

  test(`${place}: a merge leaves alone the fields that its function has not changed`, async (t) => {
    const { db, other } = await openDatabases(t, place)
    const schema = z.object({
      title: z.string().transform((text) => text.replaceAll('&', '&amp;')),
      cents: z.number().transform((euros) => euros * 100),
      views: z.number(),
      author: z.object({ name: z.string().trim() }),
      links: z.array(z.object({ url: z.string() })),
    })
    const stored = {
      title: 'Q&amp;A',
      cents: 100,
      views: 0,
      isHidden: true,
      author: { name: 'ann', age: 3 },
      links: [{ url: 'a', rel: 'x' }],
    }
    await other.keyspace('posts').put('p', stored)
    const posts = db.keyspace('posts', { schema })
    const result = await posts.merge('p', (post) => {
      post!.views++
      post!.author.name = ' bob '
      return { ...post!, links: [...post!.links, { url: 'b' }] }
    })
    const expected = { ...stored, views: 1, author: { name: 'bob', age: 3 }, links: [...stored.links, { url: 'b' }] }
    assert.deepEqual([result, await posts.get('p')], [expected, expected])
    await assert.rejects(
      posts.merge('p', (post) => ({ ...post!, cents: post!.cents + 1 })),
      { code: 'store.transformed_twice', message: /cents/ },
    )
    await assert.rejects(
      posts.merge('p', (post) => ({ ...post!, views: 'many' as never })),
      { code: 'store.invalid_value' },
    )
    await assert.rejects(
      posts.merge('p', (post) => ({ ...post!, typo: 1 })),
      { code: 'store.invalid_value', message: /typo/ },
    )
    assert.deepEqual(await posts.get('p'), expected)
    const fresh = { title: '', cents: 2, views: 0, author: { name: '' }, links: [] }
    assert.equal((await posts.merge('new', () => fresh))?.cents, 200)
    const prices = db.keyspace('prices', { schema: schema.shape.cents })
    assert.equal(await prices.increment('a'), 100)
    await assert.rejects(prices.increment('a'), { code: 'store.transformed_twice' })
  })

  test(`${place}: a merge keeps unknown fields in arrays, Maps and Sets, and checks new items`, async (t) => {
    const { db, other } = await openDatabases(t, place)
    const item = z.object({ text: z.string().trim(), by: z.string().toLowerCase().optional() })
    const schema = z.object({
      list: z.array(item),
      map: z.map(z.string(), item),
      set: z.set(item),
      grid: z.array(z.array(item)),
      sorted: z.array(item).transform((all) => all.toSorted((x, y) => x.text.localeCompare(y.text))),
    })
    const [a, b, c] = [
      { text: 'a', likes: 1 },
      { text: 'b', by: 'Ada', likes: 2 },
      { text: 'c', likes: 3 },
    ]
    const added = { text: 'b ' }
    const stored = { list: [a, b, c], map: new Map([['a', a]]), set: new Set([a]), grid: [[a]], sorted: [a, c] }
    await other.keyspace('posts').put('p', stored)
    await db.keyspace('posts', { schema }).merge('p', (post) => {
      const { list, map, set, grid, sorted } = post!
      list.shift()
      list[1].text = 'edited '
      for (const items of [list, sorted]) items.push(added)
      map.set('b', added)
      set.add(added)
      grid.push([])
      return post
    })
    await assert.rejects(
      db.keyspace('posts', { schema }).merge('p', (post) => ({ ...post!, grid: [[{ ...added, isAdmin: true }]] })),
      { code: 'store.invalid_value', message: /isAdmin/ },
    )
    const checked = { text: 'b' }
    assert.deepEqual(await other.keyspace('posts').get('p'), {
      list: [b, { text: 'edited', likes: 3 }, checked],
      map: new Map(Object.entries({ a, b: checked })),
      set: new Set([a, checked]),
      grid: [[a], []],
      sorted: [a, checked, c],
    })
    await db.keyspace('posts', { schema }).merge('p', (post) => {
      const edited = (items: z.infer<typeof item>[]) =>
        items.map((one) => ({ ...one, text: one.text.replace('b', 'z').replace('a', 'y') }))
      return post && { ...post, list: [added, ...edited(post.list)], sorted: edited(post.sorted) }
    })
    const { list, sorted } = Object(await other.keyspace('posts').get('p'))
    assert.deepEqual(list, [checked, { ...b, text: 'z' }, { text: 'edited', likes: 3 }, { text: 'z' }])
    assert.deepEqual(sorted, [c, { ...a, text: 'y' }, { text: 'z' }])
  })

  test(`${place}: a transformed object and a coercion give no defaults, and a discarded change is refused`, async (t) => {
    const { db, other } = await openDatabases(t, place)
    const inCents = ({ euros }: { euros: number }) => ({ cents: euros * 100 })
    const schemas = {
      zod: z.object({ euros: z.number().default(0) }).transform(inCents),
      valibot: v.pipe(v.object({ euros: v.optional(v.number(), 0) }), v.transform(inCents)),
      arktype: type({ euros: 'number = 0' }).pipe(inCents),
    }
    for (const [name, schema] of Object.entries(schemas)) {
      const prices = db.keyspace<object>(name, { schema: schema as never })
      await prices.put('a', { euros: 5 })
      await assert.rejects(
        prices.merge('a', (price) => ({ ...price, cents: 600 })),
        { code: 'store.invalid_value', message: /cents/ },
      )
      assert.deepEqual(await prices.get('a'), { cents: 500 }, name)
    }
    await other.keyspace('forms').put('a', {})
    const schema = z.object({
      text: z.coerce.string(),
      flag: z.coerce.boolean().nullable(),
      size: z.coerce.number().default(1),
    })
    assert.deepEqual(await db.keyspace('forms', { schema }).get('a'), { size: 1 })
  })

  test(`${place}: an index of fields depends only on the defaults of its fields`, async (t) => {
    const { db, other } = await openDatabases(t, place)
    await other.keyspace('plans').put('a', { people: [{}] })
    const meta = z.object({
      quota: z.number().default(2 ** 30),
      due: z.string().default('2999-12-31'),
      day: z.string().default(() => new Date().toDateString()),
      seconds: z.number().default(() => Math.floor(Date.now() / 1000)),
    })
    const people = z.array(z.object({ name: z.string().default('ann') }))
    const indexes = {
      quota: { fields: ['meta.quota'] },
      due: { fields: ['meta.due'] },
      day: { fields: ['meta.day'] },
      seconds: { fields: ['meta.seconds'] },
      name: { fields: ['people.name'], multiEntry: true },
    } as const
    const plans = db.keyspace<unknown>('plans', { schema: z.object({ meta: meta.prefault({}), people }), indexes })
    const counts = []
    for (const name of Object.keys(indexes)) {
      await plans.index(name).ready()
      counts.push(await plans.index(name).count())
    }
    assert.deepEqual(counts, [1, 1, 0, 0, 1])
    // An index that was built anew could not be read at the earlier snapshot.
    const snapshot = await other.snapshot()
    const schema = z.object({ meta: meta.extend({ isPinned: z.boolean().default(false) }).prefault({}), people })
    const later = other.keyspace<unknown>('plans', { schema, indexes }).at(snapshot)
    assert.equal(await later.index('quota').count({ prefix: 2 ** 30 }), 1)
  })

  test(`${place}: migrate rewrites every record beside another writer, and can be stopped and run again`, async (t) => {
    const { db, other } = await openDatabases(t, place)
    type Old = { name?: string; title?: string; views: number }
    const old = other.keyspace<Old>('posts')
    const keys = Array.from({ length: 300 }, (_, at) => `p${at}`)
    await Promise.all(keys.map((key) => old.put(key, { name: key, views: 0 }, { ttl: 3_600_000 })))
    const posts = db.keyspace('posts', { schema: z.object({ title: z.string(), views: z.number() }) })
    const change = ({ name, ...rest }: Old, key: string) => (key === 'p99' ? deleteRecord : { title: name!, ...rest })
    const stopping = new AbortController()
    const stopped = posts.migrate(
      (post: Old, key) => {
        stopping.abort()
        return change(post, key)
      },
      { signal: stopping.signal },
    )
    await assert.rejects(stopped, { name: 'AbortError' })
    assert.deepEqual(
      [await old.get('p0'), await old.get('p98')],
      [
        { title: 'p0', views: 0 },
        { name: 'p98', views: 0 },
      ],
    )
    const [count] = await Promise.all([
      posts.migrate(change),
      ...keys.map((key) => old.merge(key, (post) => post && { ...post, views: post.views + 1 })),
    ])
    assert.equal(count, 300)
    assert.deepEqual(
      await old.getMany(keys),
      keys.map((title) => (title === 'p99' ? undefined : { title, views: 1 })),
    )
    assert.ok((await posts.getEntry('p0'))?.expiresAt)
    await assert.rejects(
      posts.migrate(() => ({ title: 1 }) as never),
      { code: 'store.invalid_value' },
    )
  })
}
