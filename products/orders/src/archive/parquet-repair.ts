/**
 * Finds the shifted files of a Parquet archive and rewrites them. Spec: docs/formats/orders-archive-v2.md#shifted-files
 *
 * Invariant: a file is replaced only by one that decodes to its rows, and a shifted file only after a copy of it has been
 * stored and read back. Each replacement is atomic, so a repair may run beside a server, and may be interrupted and run again.
 */

import { messageOf } from '@orbitkv/base'
import type { S3Config } from '@orbitkv/objects'
import type { Book } from '../book/book.ts'
import { clientOrderIdOf, sideOf, stateOf, userOf } from '../format/record.ts'
import type { Execution, Order } from '../types.ts'
import { agreesWith, executionRelation, isIncomplete, orderRelation, type Relation } from './columns.ts'
import { getIfPresent, openFiles, putChecked } from './directory.ts'
import { loadEncoder } from './parquet-file.ts'
import { assertDecodesTo, loadDecoder } from './parquet-reader.ts'
import { tableOfRows } from './parquet-tables.ts'

/** Returns what the order store knows of an archived order or execution, or undefined if it does not have it. */
export type Recall = (row: Order | Execution) => Promise<Partial<Order | Execution> | undefined>

export interface ArchiveRepairOptions {
  readonly s3: Partial<S3Config>
  readonly recall: Recall
  readonly dryRun: boolean
}

export interface ArchiveRepairReport {
  files: number
  /** The files that were rewritten, or that would be without `dryRun`. */
  readonly repaired: { file: string }[]
  readonly unreadable: { file: string; reason: string }[]
  /** The rows whose side or state is still unknown. Only an execution has a `sequence`. */
  readonly lost: { file: string; instrument: string; orderId: number; sequence?: number }[]
}

const fileKey = /^(executions\/)?[^/]+\/\d{11}(\d{4}|xxxx-\w+)\.parquet$/

/** Repairs the archive in a directory or under `s3://BUCKET/PREFIX`. */
export async function repairParquetArchive(
  target: string,
  { s3, recall, dryRun }: ArchiveRepairOptions,
): Promise<ArchiveRepairReport> {
  const [encode, decode] = [await loadEncoder(), await loadDecoder()]
  const files = await openFiles(target, s3)
  const report: ArchiveRepairReport = { files: 0, repaired: [], unreadable: [], lost: [] }

  async function repair<Row extends Order | Execution>(relation: Relation<Row>, file: string): Promise<void> {
    const stored = await getIfPresent(files, file)
    if (stored === undefined) return
    const decoded = await decode(relation, file, stored).catch((error: unknown) => {
      report.unreadable.push({ file, reason: messageOf(error) })
    })
    if (decoded === undefined) return
    const rows = decoded.rows()
    const rewrite = async (): Promise<void> => {
      const encoded = encode(tableOfRows(relation, rows))!
      await assertDecodesTo(decode, relation, file, encoded, rows)
      await putChecked(files, file, encoded)
    }
    // This comes first, because a server that does not recognise shifted files would recall the wrong values from one.
    if (decoded.isShifted && !dryRun) await putChecked(files, `${file}.shifted`, stored).then(rewrite)
    let isCompleted = false
    for (const row of rows.filter(isIncomplete)) {
      const whole = { ...row, ...(await recall(row)) }
      // The store of another archive has other orders under the same ids.
      if (!isIncomplete(whole) && agreesWith(relation, row, whole)) {
        Object.assign(row, whole)
        isCompleted = true
      } else {
        const ids = 'orderId' in row ? { orderId: row.orderId, sequence: row.sequence } : { orderId: row.id }
        report.lost.push({ file, instrument: row.instrument, ...ids })
      }
    }
    if (isCompleted && !dryRun) await rewrite()
    if (isCompleted || decoded.isShifted) report.repaired.push({ file })
  }

  try {
    for await (const key of files.list('')) {
      if (!fileKey.test(key)) continue
      report.files++
      await (key.startsWith('executions/') ? repair(executionRelation, key) : repair(orderRelation, key))
    }
    return report
  } finally {
    files.close()
  }
}

/** Recalls rows from the receipts in the books of a store's shards. */
export function recallFrom(books: readonly Book[]): Recall {
  return async (row) => {
    for (const { owner } of books) owner.beginTurn()
    const book = books.find(({ instruments }) => instruments.find(row.instrument) !== undefined)
    if (book === undefined) return undefined
    const instrument = book.instruments.loaded(row.instrument)
    if ('orderId' in row) return book.kept.executions(instrument, row.orderId, row.sequence - 1, 1)[0]
    const receipt = book.kept.byId(instrument, row.id)
    if (receipt === undefined) return undefined
    const { view, order } = receipt
    const names = { user: userOf(view, order), clientOrderId: clientOrderIdOf(view, order) }
    return { ...names, side: sideOf(view, order), state: stateOf(view, order) }
  }
}
