/**
 * An archive of Parquet files in an object store or a directory. A batch always has the same object keys, so a retry
 * adds nothing.
 */

import { realClock } from '@orbitkv/runtime'
import { type Archive, type ArchiveBatch, type Backend, groupBy, loadPackage } from './archive.ts'
import { executionRelation, mismatch, missingFrom, orderRelation, type Relation, rowOf } from './columns.ts'
import type { ArchiveFiles } from './directory.ts'
import { joinedLookUps } from './look-ups.ts'
import { loadEncoder } from './parquet-file.ts'
import { tablesOf } from './parquet-tables.ts'

/** The maximum number of batches that are read or written concurrently. */
const concurrencyMax = 8

/**
 * Opens a Parquet archive that runs on the caller's thread. Closing the archive closes `objects`. Fails with
 * `orders.package_missing`.
 */
export async function parquetArchive(objects: ArchiveFiles): Promise<Archive> {
  const { store, findAll, close } = await openParquet(objects)
  return { store, find: joinedLookUps(findAll, realClock), close }
}

export async function openParquet(objects: ArchiveFiles): Promise<Backend> {
  const encode = await loadEncoder()
  const { parquetReadObjects } = await loadPackage('hyparquet', () => import('hyparquet'))

  async function decode<Row>(relation: Relation<Row>, file: Uint8Array, ids?: ReadonlySet<number>): Promise<Row[]> {
    const names = relation.columns.map(({ name }) => name)
    const records = await parquetReadObjects({ file: new Uint8Array(file).buffer })
    const wanted = ids === undefined ? records : records.filter((record) => ids.has(Number(record.id)))
    return wanted.map((record) =>
      rowOf(
        relation,
        names.map((name) => record[name]),
      ),
    )
  }

  async function storeFile<Row extends object>(
    relation: Relation<Row>,
    key: string,
    file: Uint8Array | undefined,
    signal: AbortSignal,
  ): Promise<void> {
    if (file === undefined) return
    if ((await objects.head(key, { signal })) === undefined) await objects.put(key, file, { signal })
    const stored = await objects.get(key, { signal })
    if (Buffer.compare(file, stored) === 0) return
    // Another release may have encoded the same rows differently.
    const [missing] = missingFrom(relation, await decode(relation, stored), await decode(relation, file))
    if (missing !== undefined) throw mismatch(relation.keyOf(missing))
  }

  function storeBatch(batch: ArchiveBatch, signal: AbortSignal): Promise<unknown> {
    const key = objectKey(batch.instrument, batch.id)
    const { orders, executions } = tablesOf(batch)
    return allOf([
      storeFile(orderRelation, key, encode(orders), signal),
      storeFile(executionRelation, `executions/${key}`, encode(executions), signal),
    ])
  }

  return {
    async store(batches, signal) {
      await inGroups(batches, (batch) => storeBatch(batch, signal))
    },
    async findAll(locations, signal) {
      const byKey = groupBy(locations, ({ instrument, batch }) => objectKey(instrument, batch))
      const found = await inGroups([...byKey], async ([key, wanted]) =>
        decode(orderRelation, await objects.get(key, { signal }), new Set(wanted.map(({ id }) => id))),
      )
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
