/** The files of the Parquet archive as DuckDB reads them, at sizes on both sides of each growth of a column's buffer. */

import assert from 'node:assert/strict'
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { DuckDBInstance } from '@duckdb/node-api'
import { Random, seedsFor } from '@orbitkv/base'
import { parquetArchive } from 'orbitkv/orders'
import { root, temporaryFolder } from '../support/files.ts'
import { orbit, preferThisProcess } from '../support/orbit.ts'
import { randomRows, valuesOf } from './random-rows.ts'

preferThisProcess()

const { signal } = new AbortController()
const database = await DuckDBInstance.create(':memory:', { threads: '1', autoinstall_known_extensions: 'false' })
const connection = await database.connect()
after(() => database.closeSync())

/** DuckDB joins the values of each row, which is much faster than fetching them one by one. */
async function rowsIn(files: string): Promise<string[]> {
  const result = await connection.runAndReadAll(`SELECT concat_ws('|', *COLUMNS(*)) FROM read_parquet('${files}')`)
  return result.getRows().map(String)
}

for (const seed of seedsFor('parquet rows', { kept: [], fresh: 1 })) {
  test(`random rows, seed ${seed}`, async (t) => {
    const { path } = temporaryFolder(t)
    const archive = await parquetArchive(path)
    t.after(() => archive.close())
    const random = new Random(seed)
    const rows = randomRows(random, 'X', 16_400)
    const batches = [1, 512, 513, 4096, 4097, 16_400].map((id) => {
      return {
        instrument: 'X',
        id,
        orders: rows.orders.slice(0, id),
        executions: rows.executions.slice(0, Math.min(id, 4200)),
      }
    })
    await archive.store(batches, signal)
    for (const [folder, field] of [
      ['X', 'orders'],
      ['executions/X', 'executions'],
    ] as const) {
      const expected = batches.flatMap((batch) => batch[field].map((row) => valuesOf(row).join('|')))
      assert.deepEqual(await rowsIn(`${path}/${folder}/*.parquet`), expected)
    }
  })
}

test('shifted files are rejected until they are repaired', async (t) => {
  const { path } = temporaryFolder(t)
  cpSync(join(root, 'fixtures/orders-archive-v2-shifted'), path, { recursive: true })
  await assert.rejects(rowsIn(`${path}/*/*.parquet`))
  await orbit(['orders', 'repair-archive', path], { folder: path })
  const rows = await rowsIn(`${path}/*/*.parquet`)
  assert.deepEqual([rows.length, rows.filter((row) => /^BTC\|.*\|(buy|sell)\|/.test(row)).length], [4201, 4198])
})
