/**
 * An archive of Parquet files in an object store or a directory. A batch always has the same object keys, so a retry
 * adds nothing.
 */

import { hasCode } from '@orbitkv/base'
import { realClock } from '@orbitkv/runtime'
import type { Execution, Order } from '../types.ts'
import { type Archive, type ArchiveBatch, type Backend, groupBy } from './archive.ts'
import {
  agreesWith,
  executionRelation,
  isIncomplete,
  mismatch,
  missingFrom,
  orderRelation,
  type Relation,
} from './columns.ts'
import { type ArchiveFiles, putChecked } from './directory.ts'
import { joinedLookUps } from './look-ups.ts'
import { loadEncoder } from './parquet-file.ts'
import { assertDecodesTo, loadDecoder } from './parquet-reader.ts'
import { type ParquetTable, tablesOf } from './parquet-tables.ts'

/** The maximum number of batches that are read or written concurrently. */
const concurrencyMax = 8

/**
 * Opens a Parquet archive that runs on the caller's thread. Closing the archive closes `objects`. Fails with
 * `orders.package_missing`.
 */
export async function parquetArchive(objects: ArchiveFiles): Promise<Archive> {
  const { store, findAll, close } = await openParquet(objects)
  return { store, find: joinedLookUps(findAll, realClock), close, sizesMax: { round: 5000, batch: 5000 } }
}

export async function openParquet(objects: ArchiveFiles): Promise<Backend> {
  const encode = await loadEncoder()
  const decode = await loadDecoder()

  async function storeFile<Row extends Order | Execution>(
    relation: Relation<Row>,
    key: string,
    table: ParquetTable,
    rows: readonly Row[],
    signal: AbortSignal,
  ): Promise<void> {
    if (rows.length === 0) return
    const file = encode(table)!
    await assertDecodesTo(decode, relation, key, file, rows)
    if ((await objects.head(key, { signal })) === undefined) await objects.put(key, file, { signal })
    const stored = await objects.get(key, { signal })
    if (Buffer.compare(file, stored) === 0) return
    // Another release may have encoded the same rows differently, or wrongly.
    const decoded = await decode(relation, key, stored)
    const found = decoded.rows()
    const isOwn = found.length === rows.length && found.every((row, index) => agreesWith(relation, row, rows[index]!))
    if (isOwn && (decoded.isShifted || found.some(isIncomplete))) return putChecked(objects, key, file, { signal })
    const [missing] = missingFrom(relation, found, rows)
    if (missing === undefined) return
    // The history that a restore abandoned may have ended a shorter batch of the same events here.
    if (missingFrom(relation, rows, found).length > 0) throw mismatch(relation.keyOf(missing))
    await putChecked(objects, key, file, { signal })
  }

  function storeBatch(batch: ArchiveBatch, signal: AbortSignal): Promise<unknown> {
    const key = objectKey(batch.instrument, batch.id)
    const { orders, executions } = tablesOf(batch)
    return allOf([
      storeFile(orderRelation, key, orders, batch.orders, signal),
      storeFile(executionRelation, `executions/${key}`, executions, batch.executions ?? [], signal),
    ])
  }

  return {
    async store(batches, signal) {
      await inGroups(batches, (batch) => storeBatch(batch, signal))
    },
    async findAll(locations, signal) {
      const byKey = groupBy(locations, ({ instrument, batch }) => objectKey(instrument, batch))
      const found = await inGroups([...byKey], async ([key, wanted]) => {
        const file = await objects.get(key, { signal }).catch((error: unknown) => {
          // A retention rule may have removed the file.
          if (!hasCode(error, 'objects.not_found')) throw error
        })
        const ids = new Set(wanted.map(({ id }) => id))
        return file === undefined ? [] : (await decode(orderRelation, key, file)).rows(ids)
      })
      return found.flat()
    },
    close: () => objects.close(),
  }
}

async function inGroups<Item, Value>(items: readonly Item[], run: (item: Item) => Promise<Value>): Promise<Value[]> {
  const values: Value[] = []
  for (let start = 0; start < items.length; start += concurrencyMax)
    values.push(...(await allOf(items.slice(start, start + concurrencyMax).map(async (item) => run(item)))))
  return values
}

/**
 * Like `Promise.all`, but waits for every promise even after a failure, so that a retry cannot overlap an earlier
 * write.
 */
async function allOf<Value>(pending: readonly (Value | Promise<Value>)[]): Promise<Value[]> {
  await Promise.allSettled(pending)
  return Promise.all(pending)
}

/**
 * The object key of a batch's orders. Lower-case letters are among the escaped characters, so no instrument's folder
 * can be named `executions`.
 */
function objectKey(instrument: string, batch: number): string {
  const folder = instrument.replace(/[^A-Z0-9-]/g, (char) => `_${char.charCodeAt(0).toString(16)}`)
  return `${folder}/${String(batch).padStart(15, '0')}.parquet`
}
