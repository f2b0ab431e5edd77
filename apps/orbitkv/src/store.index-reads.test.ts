/** The work of a read through an index, and what its caller receives. */

import assert from 'node:assert/strict'
import { asDatabase, type Codec, type IndexReader, structured, u32, utf8 } from './index.ts'
import { storeTest } from './store-suite.ts'

/** Every way to read the records under one index key. */
async function readsOf<Key, Value>(index: IndexReader<Key, Value>, by: string): Promise<unknown[]> {
  const found = [
    index.get(by),
    await index.getAsync(by),
    ...index.range({ prefix: by }),
    ...(await index.page({ prefix: by })).entries,
  ]
  for await (const entry of index.rangeAsync({ prefix: by })) found.push(entry)
  return found.map((entry) => entry?.value)
}

storeTest('each read decodes a record once', async ({ store }) => {
  const plain = structured<{ city: string; at: Date }>()
  let decoded = 0
  const value: typeof plain = { ...plain, decode: (...given) => (++decoded && plain.decode(...given)) as never }
  const users = asDatabase(store).keyspace('users', { key: utf8, value, indexes: { byCity: { by: (u) => u.city } } })
  const ada = { city: 'Oslo', at: new Date(1) }
  await users.put('ada', ada)
  decoded = 0
  assert.deepEqual(await readsOf(users.index('byCity'), 'Oslo'), Array(5).fill(ada))
  assert.equal(decoded, 5)
})

storeTest('a wide record, or one with integer keys, is decoded again, since a copy costs more', async ({ store }) => {
  const plain = structured<{ city: string; counts: object }>()
  let decoded = 0
  const value: typeof plain = { ...plain, decode: (...given) => (++decoded && plain.decode(...given)) as never }
  const users = asDatabase(store).keyspace('users', { key: utf8, value, indexes: { byCity: { by: (u) => u.city } } })
  const wide = Object.fromEntries(Array.from({ length: 1000 }, (_, at) => [`key${at}`, at]))
  for (const counts of [wide, { 90210: 1 }]) {
    await users.put('ada', { city: 'Oslo', counts })
    decoded = 0
    assert.deepEqual([users.index('byCity').get('Oslo')?.value.counts, decoded], [counts, 2])
  }
})

storeTest('an index function that changes its argument does not change what is read', async ({ store }) => {
  const post = () => ({
    tags: ['tea', 'coffee'],
    at: new Date(5),
    seen: new Map([['ada', new Set([{ times: 1 }])]]),
    hash: Uint8Array.of(1),
    ['__proto__']: { title: 'Drinks' },
  })
  function by(value: ReturnType<typeof post>): string {
    value.at.setTime(0)
    value.hash.fill(0)
    for (const visit of value.seen.get('ada') ?? []) visit.times++
    Object.getOwnPropertyDescriptor(value, '__proto__')!.value.title = ''
    return value.tags.sort().shift()!
  }
  const definition = { key: utf8, value: structured<ReturnType<typeof post>>(), indexes: { byTag: { by } } }
  const posts = asDatabase(store).keyspace('posts', definition)
  await posts.put('p', post())
  assert.deepEqual(await readsOf(posts.index('byTag'), 'coffee'), Array(5).fill(post()))
  assert.deepEqual(await store.transact((tx) => posts.in(tx).index('byTag').get('coffee')?.value), post())
})

storeTest('an index function gets the classes, hidden members and cycles that a codec makes', async ({ store }) => {
  class Named {
    readonly #name: string
    constructor(name: string) {
      this.#name = name
    }
    get name(): string {
      return this.#name
    }
  }
  function cyclic(name: string): { name: string } {
    const value = { name, first: {}, second: {} }
    return Object.assign(value, { first: value, second: value })
  }
  const hidden = (name: string) => Object.defineProperty({}, 'name', { value: name }) as { name: string }
  for (const make of [(name: string) => new Named(name), cyclic, hidden]) {
    const value: Codec<{ name: string }> = {
      name: 'named',
      encode: ({ name }) => name,
      decode: (...given) => make(utf8.decode(...given)),
    }
    const indexes = { byName: { by: ({ name }: { name: string }) => name } }
    const users = asDatabase(store).keyspace(`users ${make.name}`, { key: utf8, value, indexes })
    await users.put('a', make('Ada'))
    assert.deepEqual(await readsOf(users.index('byName'), 'Ada'), Array(5).fill(make('Ada')))
  }
})

storeTest('a page is whole behind any number of stale entries, and at any length', async ({ store, clock }) => {
  store.removesExpired = false
  const numbers = asDatabase(store).keyspace('numbers', { key: u32, value: u32, indexes: { all: { by: () => 0 } } })
  const batch = numbers.batch()
  for (let n = 0; n < 600; n++) batch.put(n, n, n < 300 ? { ttl: 10 } : {})
  await batch.commit()
  await clock.advance(20)
  assert.equal((await numbers.index('all').getAsync(0))?.key, 300)
  for (const limit of [1, 255, 256, 300]) {
    const { entries, cursor } = await numbers.index('all').page({ limit, reverse: limit === 255 })
    assert.deepEqual([entries.length, cursor === undefined], [limit, limit === 300])
  }
})
