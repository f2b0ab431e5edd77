/**
 * Test scenarios that need only a client connected to an empty server with two shards. They import no Node modules, so
 * they also run in Chromium.
 */

import { MiB } from '@orbitkv/base'
import { jsonOf, tuple, u64, utf8 } from '@orbitkv/codecs'
import { deleteRecord } from '@orbitkv/store/typed-rules'
import type { Client } from './types.ts'

export const scenarios: Record<string, (db: Client) => Promise<void>> = {
  async 'keys and values are any bytes, copied at the call'(db) {
    const key = Uint8Array.of(0, 255, 47)
    const value = Uint8Array.from({ length: 256 }, (_, byte) => byte)
    const [ownKey, ownValue] = [key.slice(), value.slice()]
    const writing = db.put(ownKey, ownValue, { ttl: 600_000 })
    for (const bytes of [ownKey, ownValue]) bytes.fill(1)
    const revision = await writing
    const { expiresAt, ...entry } = (await db.getEntry(key))!
    equal([entry, typeof expiresAt], [{ key, value, revision }, 'number'])
    equal((await collect(db.history(key)))[0]?.value, value)
    await db.put('', 'é😀', { idempotencyKey: 'k' })
    equal(
      [textOf(await db.get('')), await db.has(key), await db.delete(key), await db.has(key)],
      ['é😀', true, true, false],
    )
  },

  async 'values start at a multiple of 8, and do not keep their reply in memory'(db) {
    // On Node 26 the pool is a little larger than `Buffer.poolSize`.
    const poolBytes = globalThis.Buffer?.from('a').buffer.byteLength ?? 0
    const sizes = [1, 3, 8, 100, 6144, 6145, 70_000]
    const keys = sizes.map((size) => `{a}${size}`)
    await Promise.all(keys.map((key, i) => db.put(key, new Uint8Array(sizes[i]).fill(255))))
    const entries = [...(await Promise.all(keys.map((key) => db.getEntry(key)))), ...(await collect(db.range()))]
    for (const value of [...(await db.getMany(keys)), ...entries.map((entry) => entry?.value)]) {
      const { byteOffset, buffer, length } = value!
      equal([byteOffset % 8, value![length - 1]], [0, 255])
      equal(buffer.byteLength <= Math.max(length, poolBytes), true)
    }
  },

  async 'a watch that is read late loses nothing'(db) {
    const watch = db.watch({ key: 'a' })
    const values = Array.from({ length: 40 }, (_, i) => String(i).padEnd(30_000))
    for (const value of values) await db.put('a', value)
    equal(
      (await collect(watch, values.length)).map(({ value }) => textOf(value)),
      values,
    )
  },

  async 'typed keyspaces are separate, ordered, validated and atomic'(db) {
    const validate = (value: unknown) =>
      (value as { age: number }).age >= 0 ? { value: value as { age: number } } : { issues: [{ message: 'negative' }] }
    const users = db.keyspace('users', {
      key: utf8,
      value: jsonOf<{ age: number }>(),
      schema: { '~standard': { version: 1, vendor: 'test', validate } },
    })
    const scores = db.keyspace('scores', { key: tuple<[string, number]>(), value: u64 })
    await Promise.all([users.put('a', { age: 1 }), users.put('b', { age: 2 }), db.put('a', 'raw')])
    await Promise.all([10, 9, -1].map((level) => scores.put(['a', level], level + 1)))
    await rejects(users.put('c', { age: -1 }), { code: 'store.invalid_value' })
    await rejects(db.keyspace('users', { key: u64, value: utf8 }).range()[Symbol.asyncIterator]().next(), {
      code: 'store.keyspace_codec',
    })
    await rejects(db.keyspace('users', { key: utf8, value: u64 }).get('a'), { code: 'store.value_codec' })
    equal(
      (await collect(scores.range({ prefix: ['a'], reverse: true, limit: 2 }))).map(({ key }) => key[1]),
      [10, 9],
    )
    equal(
      (await collect(db.range())).map(({ value }) => textOf(value)),
      ['raw'],
    )

    const before = await db.snapshot()
    const batch = db.batch().delete('a')
    users.batch(batch).put('a', { age: 3 }).delete('b')
    await batch.commit()
    equal(
      [await users.getMany(['a', 'b']), await users.at(before).get('b'), await db.has('a')],
      [[{ age: 3 }, undefined], { age: 2 }, false],
    )

    const add = (name: string): Promise<void> =>
      db.transact(
        async (tx) => {
          const count = (await collect(users.in(tx).range())).length
          if (count < 3) users.in(tx).put(name, { age: count })
          scores.in(tx).put(['runs', 0], ((await scores.in(tx).get(['runs', 0])) ?? 0) + 1)
        },
        { attempts: 100 },
      )
    await Promise.all([...'wxyz'].map(add))
    equal([(await collect(users.range())).length, await scores.get(['runs', 0])], [3, 4])
  },

  async 'merges are atomic, and keep the lease of their key'(db) {
    const [one, other] = [0, 1].map(() => db.keyspace('visits', { key: utf8, value: u64 }))
    const lease = await db.leases.grant(600_000)
    await Promise.all(['kept', 'freed'].map((key) => one.put(key, 0, { lease })))
    const sums = await Promise.all(Array.from({ length: 20 }, (_, i) => (i % 2 ? one : other).increment('kept')))
    equal([new Set(sums).size, await one.get('kept'), await one.increment('freed', 5, { lease: 0 })], [20, 20, 5])
    await db.leases.revoke(lease)
    equal(await one.getMany(['kept', 'freed']), [undefined, 5])
    await one.merge('freed', () => deleteRecord)
    equal(await one.has('freed'), false)
  },

  async 'reads that exceed one reply arrive whole'(db) {
    const keys = [...'abcdefghijkl']
    await Promise.all(keys.map((key) => db.put(key, key.repeat(MiB))))
    const lastOf = (value?: Uint8Array): unknown => textOf(value?.subarray(MiB - 1))
    equal((await db.getMany(keys)).map(lastOf), keys)
    equal(
      (await collect(db.range())).map(({ value }) => lastOf(value)),
      keys,
    )
  },

  async 'transactions see phantoms, within a shard and across shards'(db) {
    const book = (name: string): Promise<void> =>
      db.transact(async (tx) => {
        if ((await collect(tx.range({ prefix: '{seat}' }))).length < 2) tx.put(`{seat}${name}`, '')
      })
    await Promise.all([...'abcdef'].map(book))
    equal((await collect(db.range())).length, 2)
    const bookAnywhere = (name: string): Promise<void> =>
      db.transact(
        async (tx) => {
          if ((await collect(tx.range({ prefix: 'room' }))).length < 3) tx.put(`room${name}`, '')
        },
        { attempts: 100 },
      )
    await Promise.all([...'abcdefgh'].map(bookAnywhere))
    equal((await collect(db.range({ prefix: 'room' }))).length, 3)

    // The first attempt reads `a` before a change of both keys and `b` after it.
    let attempts = 0
    const read = await db.transact(async (tx) => {
      const a = textOf(await tx.get('a'))
      if (++attempts === 1) await db.batch().put('a', '1').put('b', '1').commit()
      equal(textOf(await tx.get('b')), a)
      return a
    })
    equal([read, attempts], ['1', 2])
    const losing = db.transact(
      async (tx) => {
        tx.put('a', `${await tx.get('a')}`)
        await db.put('a', 'other')
      },
      { attempts: 2 },
    )
    await rejects(losing, { code: 'store.transaction_conflict' })
  },

  async 'keys go with their ttl or their lease, on every shard'(db) {
    const watch = db.watch({ key: 'short' })
    await db.put('short', '', { ttl: 1 })
    equal(
      (await collect(watch, 2)).map(({ kind }) => kind),
      ['put', 'expire'],
    )
    const lease = await db.leases.grant(600_000)
    await Promise.all(['a', 'b'].map((key) => db.put(key, '', { lease })))
    equal(await db.leases.keepAlive(lease), 600_000)
    await db.leases.revoke(lease)
    equal(await collect(db.range()), [])
    equal(await db.leases.timeLeft(lease), undefined)
  },

  async 'close finishes calls and ends watches; a signal cancels them'(db) {
    const controller = new AbortController()
    const aborted = db.watch({ signal: controller.signal })
    await aborted.ready
    controller.abort(new Error('enough'))
    await rejects(aborted.next(), { message: 'enough' })
    await rejects(db.put('a', '', { signal: controller.signal }), { message: 'enough' })
    const [changes, revision] = await Promise.all([collect(db.watch({ key: 'b' })), db.put('a', ''), db.close()])
    equal([changes, revision > 0], [[], true])
    await rejects(db.get('a'), { code: 'client.closed' })
  },
}

function equal(actual: unknown, expected: unknown): void {
  const [found, wanted] = [actual, expected].map((value) => JSON.stringify(value))
  if (found !== wanted) throw new Error(`expected ${wanted?.slice(0, 300)}, found ${found?.slice(0, 300)}`)
}

async function rejects(promise: Promise<unknown>, expected: Record<string, unknown>): Promise<void> {
  const error = await promise.then(
    () => ({}),
    (error: object) => error,
  )
  for (const [name, value] of Object.entries(expected)) equal(Reflect.get(error, name), value)
}

function textOf(bytes: Uint8Array | undefined): string | undefined {
  return bytes && new TextDecoder().decode(bytes)
}

async function collect<Item>(items: AsyncIterable<Item>, count = Number.POSITIVE_INFINITY): Promise<Item[]> {
  const all: Item[] = []
  for await (const item of items) if (all.push(item) === count) break
  return all
}
