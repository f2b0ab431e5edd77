/** Parquet files that are merged or missing, and the cost of a look-up. */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { Random } from '@orbitkv/base'
import { MemoryDisk, realDisk } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { memoryArchive } from '../churn-suite.ts'
import type { Archive, Order, Orders } from '../index.ts'
import { Embedded, newReportId, placement } from '../orders-suite.ts'
import { orderRelation } from './columns.ts'
import { type ArchiveFiles, directoryFiles } from './directory.ts'
import { parquetArchive } from './parquet.ts'
import { loadPicker } from './parquet-picker.ts'
import { loadDecoder } from './parquet-reader.ts'

const { signal } = new AbortController()
const fixtures = fileURLToPath(new URL('../../../../fixtures', import.meta.url))
const sample: Order = JSON.parse(readFileSync(`${fixtures}/orders-archive-v2/batch.json`, 'utf8')).orders[0]
const { instrument } = sample
const everything = { instrument, after: 0, last: 2 ** 46 }
const orderOf = (id: number): Order => ({ ...sample, id, clientOrderId: `é${id}`, side: id % 3 ? 'buy' : 'sell' })
const find = (archive: Archive, id: number) => archive.find({ instrument, batch: id, id }, signal)
const keysOf = (files: Required<ArchiveFiles>) => [...(files.list('') as Iterable<string>)]
/** Four batches in each of two blocks. */
const ids = [1, 2, 3, 9999, 10_000, 10_001, 10_002, 10_003]

async function filled() {
  const files = directoryFiles(new MemoryDisk(), '/archive')
  const archive = await parquetArchive(files)
  await archive.store(
    ids.map((id) => ({ instrument, id, orders: [orderOf(id)] })),
    signal,
  )
  return { files, archive }
}

/** An archive that calls `before` ahead of each operation on its files. */
function intercepted(files: Required<ArchiveFiles>, before: (operation: string) => unknown): Promise<Archive> {
  const after = async <Value>(operation: string, run: () => Value) => {
    await before(operation)
    return run()
  }
  return parquetArchive({
    ...files,
    get: async (key) => after('get', () => files.get(key)),
    put: async (key, body) => after('put', () => files.put(key, body)),
    delete: async (key) => after('delete', () => files.delete(key)),
  })
}

async function assertFindsAll(archive: Archive) {
  assert.deepEqual(await Promise.all([...ids, 4].map((id) => find(archive, id))), [...ids.map(orderOf), undefined])
}

async function assertMergesToEachRowOnce({ files, archive }: Awaited<ReturnType<typeof filled>>) {
  await archive.mergeBatches!(everything, signal)
  const decode = await loadDecoder()
  const contents = []
  for (const key of keysOf(files).sort()) contents.push((await decode(orderRelation, key, await files.get(key))).rows())
  assert.deepEqual(contents, [ids.slice(0, 4).map(orderOf), ids.slice(4).map(orderOf)])
}

test('a merge that stops at any operation loses nothing, and the next one finishes it', async () => {
  for (let limit = 0, isDone = false; !isDone; limit++) {
    const state = await filled()
    if (limit === 0)
      await state.files.put(`${instrument}/00000000000xxxx-0123456789abcdef.parquet.new`, Uint8Array.of(1))
    let left = limit
    const crashing = await intercepted(state.files, () => assert.ok(left-- > 0, 'crashed'))
    await crashing.mergeBatches!(everything, signal).catch((error) => assert.equal(error.message, 'crashed'))
    isDone = left >= 0
    await assertFindsAll(state.archive)
    await assertMergesToEachRowOnce(state)
  }
})

test('readers find every order beside two leaders that merge at once', async () => {
  for (let seed = 1; seed <= 25; seed++) {
    const random = new Random(seed)
    const state = await filled()
    const slow = await intercepted(state.files, async () => {
      for (let turns = random.pick([0, 1, 3, 40]); turns > 0; turns--) await new Promise(setImmediate)
    })
    // A merge fails if the other one takes its file before it is read back.
    const merge = () => slow.mergeBatches!(everything, signal).catch(({ code }) => assert.match(code, /not_found/))
    const read = () => assertFindsAll(slow)
    await Promise.all([merge, merge, read].map((run) => run().then(run).then(run)))
    await assertMergesToEachRowOnce(state)
  }
})

test('a merge writes nothing without the right to delete, and names a damaged file, which it keeps', async () => {
  const { files, archive } = await filled()
  const restricted = await intercepted(files, (operation) => assert.notEqual(operation, 'delete', 'denied'))
  await assert.rejects(restricted.mergeBatches!(everything, signal), /denied/)
  assert.equal(keysOf(files).length, ids.length)
  await files.put(`${instrument}/000000000000002.parquet`, new Uint8Array(100))
  await assert.rejects(archive.mergeBatches!(everything, signal), {
    code: 'orders.archive_damaged',
    message: /02.parq/,
  })
  assert.equal(keysOf(files).length, 3)
})

test('each of two histories finds its own row of an order in a merged file', async () => {
  const { archive } = await filled()
  const again = { ...orderOf(1), updatedAt: sample.updatedAt + 1 }
  await archive.store([{ instrument, id: 5000, orders: [again] }], signal)
  await archive.mergeBatches!(everything, signal)
  for (const [batch, row] of [
    [1, orderOf(1)],
    [5000, again],
  ] as const)
    assert.deepEqual(await archive.find({ instrument, batch, id: 1 }, signal, row, row.updatedAt), row)
})

test('the golden files of version 3 are read', async () => {
  await assertFindsAll(await parquetArchive(directoryFiles(realDisk(), `${fixtures}/orders-archive-v3`)))
})

test('a look-up decompresses the ids, and one page of each other column', async (t) => {
  const { files, archive } = await filled()
  const orders = Array.from({ length: 2560 }, (_, index) => orderOf(2 ** 40 - index))
  await archive.store([{ instrument, id: 7, orders }], signal)
  const pick = await loadPicker()
  const file = await files.get(`${instrument}/000000000000007.parquet`)
  for (const some of [orders, [0, 255, 256, 1000, 2559].map((index) => orders[index]!)])
    assert.deepEqual(pick(file, new Set(some.map(({ id }) => id))), some)
  const pages = t.mock.method(Buffer, 'allocUnsafe')
  assert.deepEqual(await archive.find({ instrument, batch: 7, id: orders[2000]!.id }, signal), orders[2000])
  const bytes = pages.mock.calls.reduce((sum, call) => sum + call.arguments[0], 0)
  assert.ok(bytes > 8 * 2560 && bytes < 8 * 2560 + 256 * 256, `${bytes} bytes`)
})

async function archiveSingly(orders: Orders, count: number, first = 0) {
  for (let index = first; index < first + count; index++) {
    const { id } = await orders.place(placement(`${index}`))
    await orders.fill({ reportId: newReportId(), instrument: 'BTC', id, quantity: '2' })
    await orders.archiveNow()
  }
}

test('a store that starts to merge takes in its old files, and those of an instrument that it retires', async (t) => {
  const files = directoryFiles(new MemoryDisk(), '/archive')
  const archive = await parquetArchive(files)
  const clock = new SimulatedClock()
  const embedded = await Embedded.open(t, { archive, clock }, { clock, disk: new MemoryDisk() })
  await archiveSingly(embedded.orders, 10)
  const before = await embedded.orders.listFinished({ user: 'ann' })
  await embedded.orders.retire('BTC')
  assert.equal(keysOf(files).length, 20)
  const { orders } = await embedded.reopen({ archive, clock, archiveMergeIntervalMs: 1000, onError: assert.ifError })
  for (let tick = 0; tick < 30; tick++) await clock.advanceAwaiting(100).then(() => new Promise(setImmediate))
  assert.equal(keysOf(files).length, 2)
  assert.deepEqual(await orders.listFinished({ user: 'ann' }), before)
  for (const key of keysOf(files)) await files.delete(key)
  await assert.rejects(orders.listFinished({ user: 'ann' }), { code: 'orders.archive_missing' })
})

test('without a recorded rule, a gap in the archive is an error, and a missing start is reported', async (t) => {
  const files = directoryFiles(new MemoryDisk(), '/archive')
  const clock = new SimulatedClock()
  const options = { archive: await parquetArchive(files), onError: assert.ifError, clock }
  const embedded = await Embedded.open(t, options, { clock, disk: new MemoryDisk() })
  await archiveSingly(embedded.orders, 3)
  const count = async () => (await embedded.orders.listFinished({ user: 'ann' })).orders.length
  const [first, second] = keysOf(files).sort() as [string, string]
  const saved = await files.get(second)
  await files.delete(second)
  const missing = { code: 'orders.archive_missing', message: /order 3 of BTC/ }
  await assert.rejects(count(), missing)
  await assert.rejects(embedded.orders.orderHistory({ instrument: 'BTC', user: 'ann' }), missing)

  // Both remedies of the message work.
  await clock.advanceAwaiting(1000)
  await embedded.reopen({ ...options, archiveKeptMs: 500 })
  assert.equal(await count(), 2)
  await embedded.reopen(options)
  await files.put(second, saved)
  assert.equal(await count(), 3)

  await files.delete(first)
  await assert.rejects(count(), { code: missing.code })
})

test('without a retention rule, a lost row fails the list that would lack it', async (t) => {
  const archive = memoryArchive()
  const { orders } = await Embedded.open(t, { archive }, { disk: new MemoryDisk() })
  await archiveSingly(orders, 3)
  archive.batches.delete('BTC 4')
  await assert.rejects(orders.listFinished({ user: 'ann' }), { code: 'orders.archive_missing' })
})

test('no new folder is hidden, and the files of a hidden one stay in use', async () => {
  const golden = directoryFiles(realDisk(), `${fixtures}/orders-archive-v4`)
  const files = directoryFiles(new MemoryDisk(), '/archive')
  const archive = await parquetArchive(files)
  const orders = [1, 2, 3, 4].map((id) => ({ ...orderOf(id), instrument: 'eth' }))
  const batches = orders.map((order) => ({ instrument: 'eth', id: order.id, orders: [order] }))
  const findAll = (from: Archive) =>
    Promise.all(orders.map(({ id }) => from.find({ instrument: 'eth', batch: id, id }, signal)))
  const folders = () =>
    keysOf(files)
      .sort()
      .map((key) => key.split('/')[0])
  // The first file has the name that version 3 of the format gave it.
  await archive.store([batches[0]], signal)
  const [key] = keysOf(files)
  await files.put(key.slice(1), await files.get(key))
  await files.delete(key)
  await archive.store(batches, signal)
  assert.deepEqual(folders(), ['_65_74_68', ...Array(3).fill('x_65_74_68')])
  assert.deepEqual(keysOf(files).sort(), keysOf(golden).sort())
  assert.deepEqual(await findAll(await parquetArchive(golden)), orders)
  await archive.mergeBatches!({ ...everything, instrument: 'eth' }, signal)
  assert.deepEqual(folders(), ['x_65_74_68'])
  assert.deepEqual(await findAll(archive), orders)
})
