/** Programs that only read orders or record tables, and programs that misspell an option. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { engineErrors } from '@orbitkv/engine'
import type { Store } from '@orbitkv/store'
import { open } from 'orbitkv'
import { connectOrders, openOrders, parquetArchive } from 'orbitkv/orders'
import { defineTable, openRecords, u32 } from 'orbitkv/records'
import { temporaryFolder } from '../support/files.ts'
import { freePort } from '../support/ports.ts'
import { eventually } from '../support/wait.ts'
import { closeAtEnd, Embedded, instruments, placement } from './harness.ts'

const first = { instrument: 'BTC', id: 1 }

test('orders that never had a settle function expire after a restart', async (t) => {
  const embedded = await Embedded.open(t)
  await embedded.orders.place(placement('a', { expiresAt: Date.now() + 1000 }))
  const { orders } = await embedded.reopen()
  await eventually(async () => (await orders.get(first))!.state === 'expired')
})

test('orders on a read-only store follow the writer', async (t) => {
  const keep = closeAtEnd(t)
  const folder = temporaryFolder(t).path
  const writer = await Embedded.open(t, { settle() {}, archive: await parquetArchive(folder) })
  await writer.orders.place(placement('a'))
  const errors: unknown[] = []
  const store = keep(await open(writer.path, { readOnly: true }))
  const options = {
    instruments,
    archive: await parquetArchive(folder),
    onError: (error: unknown) => errors.push(error),
  }
  const reader = keep(await openOrders(store, options))
  async function assertSame(): Promise<void> {
    const read = (orders: typeof reader) =>
      Promise.all([
        orders.instruments(),
        orders.depth('BTC'),
        orders.get(first),
        orders.listFinished({ user: 'ann' }),
        orders.listTrades({ user: 'ann' }),
      ])
    assert.deepEqual(await read(reader), await read(writer.orders))
  }

  const events = reader.events({ instrument: 'BTC', user: 'ann', after: 1 })
  const next = events.next()
  await writer.orders.cancel(first)
  assert.equal((await next).value.type, 'cancelled')
  await events.return(undefined)
  await writer.orders.place(placement('b', { price: '90', expiresAt: Date.now() + 500 }))
  await writer.orders.configure('NEW', { tick: '1', lot: '1' })
  await eventually(async () => (await reader.top('BTC')).bid === undefined)
  await assertSame()

  await assert.rejects(reader.place(placement('refused')), { code: 'engine.read_only' })
  await writer.orders.archiveNow()
  await writer.orders.fill({ reportId: crypto.randomUUID(), ...first, quantity: '1', allowLate: true })
  await assertSame()

  // The reader takes these in several steps.
  const many = Array.from({ length: 6000 }, (_, index) => placement(`m${index}`, { price: String(1 + (index % 50)) }))
  for (let start = 0; start < many.length; start += 1000) await writer.orders.execute(many.slice(start, start + 1000))
  await assertSame()

  // A reader that lacks some of the writer's changes loads its orders again.
  const changes = t.mock.method((store as unknown as Store).owner, 'changes')
  changes.mock.mockImplementationOnce(() => {
    throw engineErrors.compacted({ what: 'revision', asked: 1, oldest: 2 })
  })
  await writer.orders.execute(many.slice(0, 100).map((one) => ({ ...one, type: 'cancel' })))
  await assertSame()
  assert.ok(changes.mock.calls[0]!.error)
  await writer.orders.place(placement('last'))
  await assertSame()
  assert.deepEqual(errors, [])
})

test('record tables on a read-only store follow the writer', async (t) => {
  const keep = closeAtEnd(t)
  const [items, others] = ['items', 'others'].map((name) =>
    defineTable(name, {
      fields: { id: u32(), rank: u32() },
      key: ['id'],
      indexes: { r: { on: ['rank'], unique: true } },
    }),
  )
  const { path } = temporaryFolder(t)
  const written = keep(await openRecords(keep(await open(path)), { items, others }))
  const readOnly = keep(await open(path, { readOnly: true }))
  const read = keep(await openRecords(readOnly, { items }))
  const ranksOf = ({ tables }: typeof read, at?: ReturnType<typeof read.snapshot>) =>
    [1, 2, 3].map((rank) => tables.items.prepare('r').first({ rank }, { at })?.id)
  await written.transact((tables) => [1, 2].map((id) => tables.items.insert({ id, rank: id })))
  await written.transact((tables) => tables.others.insert({ id: 3, rank: 3 }))
  assert.deepEqual(ranksOf(read), [1, 2, undefined])

  const before = read.snapshot()
  await written.transact((tables) => {
    for (const [id, rank] of [
      [1, 9],
      [2, 1],
      [1, 2],
    ])
      tables.items.update({ id }, { rank })
  })
  assert.deepEqual(ranksOf(read), [2, 1, undefined])

  // A reader that lacks some of the writer's changes loads its tables again.
  t.mock.method((readOnly as unknown as Store).owner, 'changes').mock.mockImplementationOnce(() => {
    throw engineErrors.compacted({ what: 'revision', asked: 1, oldest: 2 })
  })
  await written.transact((tables) => tables.items.delete({ id: 2 }) && tables.items.insert({ id: 7, rank: 3 }))
  assert.deepEqual(
    [ranksOf(read), ranksOf(read, before)],
    [
      [undefined, 1, 7],
      [1, 2, undefined],
    ],
  )
  await readOnly.close()
  assert.throws(() => read.tables.items.get({ id: 1 }), { code: /\.closed$/ })
})

test('a misspelt option is refused', async (t) => {
  const keep = closeAtEnd(t)
  const wrong = (name: string) => ({ [name]: true }) as object
  const refusal = { code: 'store.unknown_option' }
  await assert.rejects(async () => parquetArchive(temporaryFolder(t).path, wrong('buckit')), refusal)
  await assert.rejects(connectOrders(`http://127.0.0.1:${await freePort()}`, wrong('retries')), refusal)
  const store = keep(await open(temporaryFolder(t).path))
  await assert.rejects(openOrders(store, { instruments, ...wrong('setle') }), refusal)
  const orders = keep(await openOrders(store, { instruments, settle: undefined }))
  await assert.rejects(orders.execute([placement('a')], wrong('together')), refusal)
  await assert.rejects(orders.depth('BTC', 1, wrong('eventual')), refusal)
  await assert.rejects(orders.listOpen({ user: 'ann' }, wrong('eventual')), refusal)
  await assert.rejects(orders.place({ ...placement('a'), ...wrong('reportID') }), { code: 'orders.bad_request' })
  await orders.place(placement('a'))
  const fill = { type: 'fill', ...first, quantity: '0.5' } as const
  for (const name of ['reportID', 'report_id', 'alowLate']) {
    const misspelt = { ...fill, ...wrong(name) }
    await assert.rejects(orders.fill(misspelt), refusal)
    await assert.rejects(orders.execute([fill, misspelt], { atomic: true }), refusal)
  }
  for (const bad of [{ reportId: '' }, { reportId: 'x'.repeat(65) }, { reportId: 7 }, { allowLate: 'yes' }])
    await assert.rejects(orders.fill({ ...fill, ...(bad as object) }), { code: 'orders.bad_request' })
  await assert.rejects(orders.reduce({ ...fill, ...wrong('reportid') }), refusal)
  const results = await orders.execute([
    { ...fill, ...wrong('reprotId') },
    { ...fill, reportId: 'r', ...wrong('strategy') },
  ])
  assert.partialDeepStrictEqual(results, [{ error: refusal }, { version: 2 }])
  await orders.cancel(first)
  await orders.pages({ instrument: 'BTC' }, new AbortController()).next()
  assert.equal((await orders.top('BTC', { consistency: 'eventual' })).bid, undefined)
})
