/** Merges, codecs, batches and kept expiries in every place. It needs its own process. */

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { hour } from '@orbitkv/base'
import { realClock } from '@orbitkv/runtime'
import {
  asDatabase,
  bytes,
  type Codec,
  type Database,
  deleteRecord,
  jsonOf,
  open,
  structured,
  u32,
  utf8,
  withEntries,
} from 'orbitkv'
import { connect, deleteRecord as deleteRecordOfClient } from 'orbitkv/client'
import { temporaryFolder } from '../support/files.ts'
import { entriesOf, openPlace, placeNames, quick } from './places.ts'

class Money {
  cents = 5
}

/** A program's own codec, which does not know what it loses. */
const ownJson: Codec<unknown> = {
  name: 'json',
  encode: (value) => JSON.stringify(value),
  decode: (source, offset, length) => JSON.parse(Buffer.from(source.subarray(offset, offset + length)).toString()),
}

for (const place of placeNames) {
  describe(place, () => {
    test('a merge deletes only with deleteRecord', async (t) => {
      const users = (await openPlace(t, place)).keyspace('users', {
        key: utf8,
        value: structured<{ visits: number }>(),
      })
      await users.put('ada', { visits: 0 })
      const forgetful = users.merge('ada', (user) => void user!.visits++)
      await assert.rejects(forgetful, { code: 'store.merge_without_result', message: /"ada" in users.*deleteRecord/ })
      assert.deepEqual(await users.get('ada'), { visits: 0 })
      assert.equal(await users.merge('nobody', (user) => user && { visits: 1 }), undefined)
      assert.equal(await users.merge('nobody', () => deleteRecord), undefined)
      assert.equal(await users.merge('ada', () => deleteRecordOfClient), undefined)
      assert.equal(await users.count(), 0)
    })

    test('a write refuses a value that its codec would not restore', async (t) => {
      const db = await openPlace(t, place)
      const lost = [
        new Date(),
        new Map([[1, 2]]),
        new Set([1]),
        Number.NaN,
        new Money(),
        [undefined],
        () => {},
        Buffer.of(1),
        { toJSON: () => 1 },
      ]
      for (const [index, value] of [jsonOf<unknown>(), ownJson].entries()) {
        const things = db.keyspace(`things ${index}`, { key: utf8, value })
        for (const part of lost) {
          for (const write of [
            () => things.put('a', { part }),
            () => things.merge('a', () => [part]),
            () => things.batch().put('a', [{ part }]).commit(),
            () => db.transact((tx) => things.in(tx).put('a', { part })),
          ])
            await assert.rejects(async () => write(), { code: 'store.invalid_value', message: /structured\(\)/ })
        }
        assert.equal(await things.count(), 0)
        const shared = { length: 1, toJSON: 'only data' }
        await things.put('a', {
          absent: undefined,
          list: [1, null, 'é', true, shared, shared],
          bare: Object.create(null),
        })
        assert.deepEqual(await things.get('a'), { list: [1, null, 'é', true, shared, shared], bare: {} })
      }
    })

    test('a write refuses a subclass of a built-in type', async (t) => {
      const lost = [new (class extends Array {})(), new (class extends Map {})(), new (class extends Date {})()]
      const built = structured<unknown>()
      const own: Codec<unknown> = {
        ...built,
        encode: (value) => built.encode(Object(value).map((part: unknown) => structuredClone(part))),
      }
      const db = await openPlace(t, place)
      for (const [index, value] of [jsonOf<unknown>(), built, own].entries()) {
        const things = db.keyspace(`things ${index}`, { key: utf8, value })
        for (const part of lost) await assert.rejects(things.put('a', [part]), { code: 'store.invalid_value' })
      }
      const kept = db.keyspace('kept', { key: utf8, value: built })
      const value = [Buffer.of(1), Uint8Array.of(2), new Map([[1, [new Date()]]])]
      await kept.put('a', value)
      assert.deepEqual(await kept.get('a'), value)
    })

    test('a batch copies its keys and values', async (t) => {
      const db = await openPlace(t, place)
      const files = db.keyspace('files', { key: bytes, value: bytes })
      await Promise.all([db.put(Buffer.of(9), 'old'), files.put(Buffer.of(9), Buffer.of(9))])
      const buffer = Buffer.alloc(1)
      const batch = db.batch()
      for (const target of [batch, files.batch(batch)]) {
        target.delete(buffer.fill(9))
        for (const byte of [1, 2, 3]) target.put(buffer.fill(byte), buffer)
      }
      await batch.commit()
      for (const reader of [db, files]) {
        const pairs = (await entriesOf(reader.range())).map(({ key, value }) => [...key, ...value].join())
        assert.deepEqual(pairs, ['1,1', '2,2', '3,3'])
      }
    })

    for (const indexes of [{}, { byUses: { by: (uses: number) => uses } }] as Record<
      string,
      { by: (uses: number) => number }
    >[]) {
      test(`keepExpiry keeps what getEntry shows, with ${Object.keys(indexes).length} indexes`, async (t) => {
        const db = await openPlace(t, place)
        const logins = withEntries(db.keyspace('logins', { key: utf8, value: u32, indexes }))
        const expiryOf = async (key: string) => (await logins.getEntry(key))?.expiresAt
        const keep = { keepExpiry: true }
        const revision = await logins.put('a', 0, { ttl: hour })
        const expiresAt = (await expiryOf('a'))!
        assert.ok(Math.abs(expiresAt - Date.now() - hour) < hour / 2)
        assert.deepEqual(await logins.getEntry('a'), { key: 'a', value: 0, revision, expiresAt })
        assert.deepEqual(await entriesOf(logins.range()), [{ key: 'a', value: 0, revision }])

        await logins.put('a', 1, { ...keep, ifRevision: revision })
        await assert.rejects(logins.put('a', 9, { ...keep, ifRevision: revision }), { code: 'store.conflict' })
        await logins.batch().put('a', 2, keep).commit()
        await db.transact(async (tx) => logins.in(tx).put('a', (await logins.in(tx).getEntry('a'))!.value + 1, keep))
        const snapshot = await db.snapshot()
        assert.deepEqual([await logins.get('a'), (await logins.at(snapshot).getEntry('a'))?.expiresAt], [3, expiresAt])
        snapshot.close()

        await logins.put('a', 4, { ...keep, ttl: 3 * hour })
        assert.ok((await expiryOf('a'))! > expiresAt + hour)
        const plain = await logins.put('new', 0, keep)
        assert.deepEqual(await logins.getEntry('new'), { key: 'new', value: 0, revision: plain })
        assert.equal(await logins.getEntry('missing'), undefined)
        await assert.rejects(logins.put('a', 0, { keepExpiry: 'yes' as never }), { code: 'store.bad_argument' })
        await assert.rejects(db.put('a', '', keep as object), { code: 'store.unknown_option' })
      })
    }

    test('keepExpiry follows the earlier writes of its caller, batch or transaction', async (t) => {
      const db = await openPlace(t, place)
      const logins = withEntries(db.keyspace('logins', { key: utf8, value: u32 }))
      type Writes = Pick<ReturnType<typeof logins.in>, 'put' | 'delete'>
      const write = (target: Writes): unknown[] => [
        target.put('set', 1, { ttl: hour }),
        target.put('cleared', 1),
        target.delete('deleted'),
        ...['set', 'cleared', 'deleted', 'kept', 'kept'].map((key) => target.put(key, 2, { keepExpiry: true })),
      ]
      const inBatch = (batch = logins.batch()): unknown => write(batch) && batch.commit()
      for (const run of [() => Promise.all(write(logins)), inBatch, () => db.transact((tx) => write(logins.in(tx)))]) {
        await logins.put('set', 0)
        for (const key of ['cleared', 'deleted', 'kept']) await logins.put(key, 0, { ttl: hour })
        await run()
        const entries = await Promise.all(['set', 'cleared', 'deleted', 'kept'].map((key) => logins.getEntry(key)))
        assert.deepEqual(
          entries.map((entry) => entry?.value === 2 && 'expiresAt' in entry),
          [true, false, false, true],
        )
      }
    })
  })
}

test('a record that has kept its expiry or lease ends with it, and an expired record passes on nothing', async (t) => {
  let passedMs = 0
  const clock = { ...realClock, now: () => Date.now() + passedMs }
  const store = await open(temporaryFolder(t).path, { ...quick, clock, share: true })
  const client = await connect(store.path)
  t.after(() => client.close().then(() => store.close()))
  for (const db of [asDatabase(store), asDatabase(client)] as Database[]) {
    const logins = db.keyspace('logins', { key: utf8, value: u32 })
    const lease = await store.leases.grant(10 * hour)
    await logins.batch().put('timed', 0, { ttl: hour }).put('leased', 0, { lease }).commit()
    for (const key of ['timed', 'leased']) await logins.put(key, 1, { keepExpiry: true })
    await db.transact((tx) => {
      logins.in(tx).put('own', 0, { lease })
      for (const key of ['timed', 'leased', 'own']) logins.in(tx).put(key, 2, { keepExpiry: true })
    })
    passedMs += 2 * hour
    assert.deepEqual(await logins.getMany(['timed', 'leased', 'own']), [undefined, 2, 2])
    await logins.put('timed', 3, { keepExpiry: true })
    await store.leases.revoke(lease)
    assert.deepEqual(await logins.getMany(['timed', 'leased', 'own']), [3, undefined, undefined])
  }
})

test('the client works under the mock timers of node:test', async (t) => {
  const store = await open(temporaryFolder(t).path, { ...quick, share: true })
  t.after(() => store.close())
  t.mock.timers.enable({ apis: ['setTimeout', 'setInterval', 'setImmediate', 'Date'], now: Date.now() })
  for (const transport of ['websocket', 'http'] as const) {
    const client = await connect(store.path, { transport })
    const counts = client.keyspace(transport, { key: utf8, value: u32 })
    const watch = counts.watch()
    await counts.put('a', 1)
    await Promise.all([
      counts.increment('a'),
      client.transact(async (tx) => counts.in(tx).put('a', (await counts.in(tx).get('a'))! + 1)),
    ])
    assert.deepEqual([await counts.get('a'), (await watch.next()).value?.value], [3, 1])
    await client.close()
  }
  t.mock.timers.reset()
})
