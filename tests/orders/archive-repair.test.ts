/**
 * Parquet files with shifted columns: reading them, sending their batches again, and `orbit orders repair-archive`. The
 * golden files are what commit 91957502 wrote for `trade`.
 */

import assert from 'node:assert/strict'
import { cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { Random } from '@orbitkv/base'
import { schemas } from '@orbitkv/node'
import { realClock } from '@orbitkv/runtime'
import { type Archive, type ArchiveBatch, type Command, type Orders, parquetArchive } from 'orbitkv/orders'
import { root, temporaryFolder } from '../support/files.ts'
import { orbit, parseDocument, preferThisProcess, startServer } from '../support/orbit.ts'
import { Embedded, placement } from './harness.ts'

preferThisProcess()

const golden = join(root, 'fixtures/orders-archive-v2-shifted')
const shifted = ['BTC/000000000012602.parquet', 'executions/BTC/000000000008402.parquet'] as const
const lostIds = [4094, 4095, 4096]
const clock = { ...realClock, now: () => 1e12 }
const manual = { clock, archiveIntervalMs: 3_600_000 }
const { signal } = new AbortController()

/** Archives one small batch, one with 4,200 executions, and one with 4,200 orders of both sides and three states. */
async function trade(orders: Orders): Promise<void> {
  const random = new Random(1)
  const refs = Array.from({ length: 4200 }, (_, index) => ({ instrument: 'BTC', id: index + 1 }))
  const ends = [{ type: 'cancel' }, { type: 'expire' }, { type: 'fill', version: 2, quantity: '1' }] as const
  const phases: Command[][] = [
    [
      ...refs.map(({ id }) => placement(`${id}`, { side: random.pick(['buy', 'sell'] as const) })),
      placement('small'),
      { type: 'cancel', instrument: 'BTC', id: 4201 },
    ],
    refs.map((ref) => ({ type: 'fill', version: 1, ...ref, quantity: '1' })),
    refs.map((ref) => ({ ...random.pick(ends), ...ref })),
  ]
  for (const commands of phases) {
    await orders.execute(commands, { atomic: true })
    await orders.archiveNow()
  }
}

function contentsOf(folder: string): Record<string, Buffer> {
  const names = readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter((name) => name.includes('.'))
  return Object.fromEntries(names.map((name) => [name, readFileSync(join(folder, name))]))
}

test('shifted files', async (t) => {
  const right = temporaryFolder(t).path
  const real = await parquetArchive(right)
  const batches: ArchiveBatch[] = []
  const recording: Archive = {
    store: (some) => real.store(some, signal).then(() => void batches.push(...some)),
    find: real.find,
    close: real.close,
    sizesMax: real.sizesMax!,
  }
  const embedded = await Embedded.open(t, { ...manual, archive: recording }, { clock })
  await trade(embedded.orders)
  const last = batches.at(-1)!
  const originals = Object.fromEntries(shifted.map((name) => [`${name}.shifted`, readFileSync(join(golden, name))]))
  const repaired = { ...contentsOf(right), ...originals }

  function copy(): string {
    const { path } = temporaryFolder(t)
    cpSync(golden, path, { recursive: true })
    return path
  }

  async function repair(archive: string, ...flags: string[]): Promise<object> {
    const { code, stdout } = await orbit(['orders', 'repair-archive', archive, '--json', ...flags], { folder: right })
    return { code, ...(parseDocument(stdout, schemas.ordersRepairArchive.fields) as object) }
  }
  const complete = { code: 0, files: 4, repaired: shifted.map((file) => ({ file })), unreadable: [], lost: [] }

  await t.test('every order is read right, and one that needs its receipt fails without it', async () => {
    const { orders } = await embedded.reopen({ ...manual, archive: await parquetArchive(copy()) })
    assert.deepEqual(await Promise.all(last.orders.map(({ id }) => orders.get({ instrument: 'BTC', id }))), last.orders)
    const archive = await parquetArchive(golden)
    t.after(() => archive.close())
    for (const id of lostIds)
      await assert.rejects(archive.find({ instrument: 'BTC', batch: last.id, id }, signal), {
        code: 'orders.archive_damaged',
      })
  })

  await t.test('a batch that is sent again replaces its own file, but not that of another store', async () => {
    const folder = copy()
    const archive = await parquetArchive(folder)
    t.after(() => archive.close())
    const other = { ...last, orders: last.orders.with(0, { ...last.orders[0]!, user: 'bob' }) }
    await assert.rejects(archive.store([other], signal), { code: 'orders.archive_mismatch' })
    assert.deepEqual(contentsOf(folder), contentsOf(golden))
    await archive.store(batches, signal)
    assert.deepEqual(contentsOf(folder), contentsOf(right))
  })

  await t.test('the repair restores every row from a store that is open, and keeps the originals', async () => {
    const folder = copy()
    assert.deepEqual(await repair(folder, '--data', embedded.path, '--dry-run'), { ...complete, code: 5 })
    assert.deepEqual(contentsOf(folder), contentsOf(golden))
    assert.deepEqual(await repair(folder, '--data', embedded.path), complete)
    assert.deepEqual(await repair(folder, '--data', embedded.path), { ...complete, repaired: [] })
    assert.deepEqual(contentsOf(folder), repaired)
  })

  await t.test(
    'without the right store it names the rows that it cannot recover, and a server completes them',
    async (t) => {
      const folder = copy()
      const lost = [
        ...lostIds.map((orderId) => ({ file: shifted[0], instrument: 'BTC', orderId })),
        ...lostIds.map((orderId) => ({ file: shifted[1], instrument: 'BTC', orderId, sequence: 4202 + orderId })),
      ]
      assert.deepEqual(await repair(folder), { ...complete, code: 5, lost })
      const other = await Embedded.open(t)
      await other.orders.execute(Array.from({ length: 4096 }, (_, index) => placement(`other${index}`)))
      await other.orders.cancelAll({ instrument: 'BTC' })
      const { code, stdout } = await orbit(['orders', 'repair-archive', folder, '--data', other.path])
      assert.deepEqual([code, stdout.match(/(?<=order )\d+(?= of BTC)/g)?.map(Number)], [5, [...lostIds, ...lostIds]])

      await embedded.close()
      const file = join(temporaryFolder(t).path, 'orders.toml')
      writeFileSync(
        file,
        `[instruments.BTC]\ntick = "0.01"\nlot = "0.001"\n[archive]\nparquet = ${JSON.stringify(folder)}`,
      )
      const server = await startServer(['--orders', file, '--http-port=0', '--data', embedded.path])
      t.after(() => server.stop())
      assert.deepEqual(await repair(folder, '--url', server.listeners.http.url), complete)
      assert.deepEqual(contentsOf(folder), repaired)
    },
  )

  await t.test('a folder without archive files is not reported as sound', async () => {
    const { code, stderr } = await orbit(['orders', 'repair-archive', embedded.path], { folder: right })
    assert.deepEqual([code, /has no orders in Parquet files/.test(stderr)], [4, true])
  })

  await t.test('a file with other damage is reported and left alone', async () => {
    const { path } = temporaryFolder(t)
    cpSync(join(root, 'fixtures/orders-v1/archive'), path, { recursive: true })
    writeFileSync(join(path, shifted[0]), originals[`${shifted[0]}.shifted`]!.subarray(0, 1000))
    const before = contentsOf(path)
    const { code, stdout } = await orbit(['orders', 'repair-archive', path], { folder: right })
    assert.match(stdout, /^cannot read BTC\/0+12602.parquet: .*\nfiles: 2, repaired: 0, unreadable: 1,/)
    assert.deepEqual([code, contentsOf(path)], [5, before])
  })
})
