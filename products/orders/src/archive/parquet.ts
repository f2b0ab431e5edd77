/**
 * An archive of Parquet files in an object store or a directory. A batch always has the same object keys, so a retry
 * adds nothing.
 */

import { realClock } from '@orbitkv/runtime'
import { ordersErrors } from '../errors.ts'
import type { Execution, Order } from '../types.ts'
import { type Archive, type ArchiveBatch, type ArchiveLocation, type Backend, groupBy } from './archive.ts'
import {
  agreesWith,
  executionRelation,
  isIncomplete,
  mismatch,
  missingFrom,
  orderRelation,
  type Relation,
} from './columns.ts'
import { type ArchiveFiles, allOf, getIfPresent, inGroups, putChecked } from './directory.ts'
import { joinedLookUps } from './look-ups.ts'
import { loadEncoder } from './parquet-file.ts'
import { batchKey, blockOf, isMerged, listBlocks } from './parquet-keys.ts'
import { mergeFiles } from './parquet-merge.ts'
import { loadPicker } from './parquet-picker.ts'
import { assertDecodesTo, loadDecoder } from './parquet-reader.ts'
import { unstoredExecutions } from './parquet-repeats.ts'
import { type ParquetTable, tableOfRows, tablesOf } from './parquet-tables.ts'
import { withVisibleFolders } from './visible-folders.ts'

/** A look-up gives up after merges have changed its files this many times. */
const listingsMax = 20

const keyOfLocation = ({ instrument, batch }: ArchiveLocation): string => batchKey(instrument, batch)

/**
 * Opens a Parquet archive that runs on the caller's thread. Closing the archive closes `objects`. Fails with
 * `orders.package_missing`.
 */
export async function parquetArchive(objects: ArchiveFiles): Promise<Archive> {
  const { findAll, ...backend } = await openParquet(objects)
  return { ...backend, find: joinedLookUps(findAll, realClock), sizesMax: { round: 5000, batch: 5000 } }
}

export async function openParquet(target: ArchiveFiles): Promise<Backend> {
  const objects = withVisibleFolders(target)
  const encode = await loadEncoder()
  const decode = await loadDecoder()
  const pick = await loadPicker()

  async function storeFile<Row extends Order | Execution>(
    objects: ArchiveFiles,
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

  async function storeBatch(batch: ArchiveBatch, signal: AbortSignal): Promise<unknown> {
    const key = batchKey(batch.instrument, batch.id)
    const { orders, executions } = tablesOf(batch)
    const rows = await unstoredExecutions(objects, decode, batch, signal)
    const table = rows === batch.executions ? executions : tableOfRows(executionRelation, rows)
    const files = withVisibleFolders(target)
    return allOf([
      storeFile(files, orderRelation, key, orders, batch.orders, signal),
      storeFile(files, executionRelation, `executions/${key}`, table, rows, signal),
    ])
  }

  /** Resolves to undefined if the file is gone. */
  async function read(
    key: string,
    wanted: readonly ArchiveLocation[],
    signal: AbortSignal,
  ): Promise<Order[] | undefined> {
    const file = await getIfPresent(objects, key, signal)
    const ids = new Set(wanted.map(({ id }) => id))
    return file && (pick(file, ids, !isMerged(key)) ?? (await decode(orderRelation, key, file)).rows(ids))
  }

  /** Finds orders of one instrument in the files of their batches and, once one of those is gone, by listing. */
  async function findIn(locations: readonly ArchiveLocation[], signal: AbortSignal): Promise<Order[]> {
    let needsListing = false
    const direct = await inGroups([...groupBy(locations, keyOfLocation)], async ([key, wanted]) => {
      const rows = needsListing ? undefined : await read(key, wanted, signal)
      needsListing ||= rows === undefined && target.list !== undefined
      return rows ?? []
    })
    let found = direct.flat()
    // A merge may replace files during a listing or after it. So an order is absent only if two listings agree.
    let previous: string | undefined
    for (let listings = 0; listings < listingsMax; listings++) {
      const ids = new Set(found.map(({ id }) => id))
      const left = locations.filter(({ id }) => !ids.has(id))
      const files = left.length === 0 ? undefined : await filesWith(left, signal)
      const names = files?.map(({ key }) => key).join()
      if (files === undefined || names === previous) return found
      previous = names
      const contents = await inGroups(files, ({ key, wanted }) => read(key, wanted, signal))
      found = found.concat(contents.flatMap((rows) => rows ?? []))
    }
    throw ordersErrors.archive_unavailable({ reason: 'its files keep changing' })
  }

  /** Lists the files that may have these orders of one instrument. */
  async function filesWith(
    locations: readonly ArchiveLocation[],
    signal: AbortSignal,
  ): Promise<{ key: string; wanted: ArchiveLocation[] }[]> {
    const byKey = groupBy(locations, keyOfLocation)
    const byBlock = groupBy(locations, (location) => blockOf(keyOfLocation(location)))
    const keys = [...byKey.keys()].sort()
    const blocks = await listBlocks(objects, { first: keys[0]!, last: keys.at(-1)! }, signal)
    return [...blocks.values()].flat().flatMap((key) => {
      const wanted = isMerged(key) ? byBlock.get(blockOf(key)) : byKey.get(key)
      return wanted === undefined ? [] : { key, wanted }
    })
  }

  const mergeBatches: Archive['mergeBatches'] = (range, signal) =>
    mergeFiles({ files: withVisibleFolders(target), encode, decode }, range, signal)
  return {
    async store(batches, signal) {
      await inGroups(batches, (batch) => storeBatch(batch, signal))
    },
    async findAll(locations, signal) {
      const byInstrument = groupBy(locations, ({ instrument }) => instrument)
      return (await inGroups([...byInstrument.values()], (some) => findIn(some, signal))).flat()
    },
    ...(target.list && target.delete && { mergeBatches }),
    close: () => objects.close(),
  }
}
