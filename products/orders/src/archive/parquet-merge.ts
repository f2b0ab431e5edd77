/**
 * Merges the files of a block into one. Spec: docs/formats/orders-archive-v3.md
 *
 * Invariant: a file is deleted only after a newer file with all of its rows has been stored and read back, and no name
 * is used twice. So neither a crash nor a second merge at the same time loses a row. Either can leave a row in two
 * files, until the next merge.
 */

import { messageOf } from '@orbitkv/base'
import { stagedPathOf } from '@orbitkv/runtime'
import { ordersErrors } from '../errors.ts'
import type { Execution, Order } from '../types.ts'
import type { ArchiveRange } from './archive.ts'
import { executionRelation, isIncomplete, orderRelation, type Relation } from './columns.ts'
import { type ArchiveFiles, getIfPresent, inGroups, putChecked } from './directory.ts'
import type { Encode } from './parquet-file.ts'
import { batchKey, isMerged, listBlocks, newMergedKey } from './parquet-keys.ts'
import { assertDecodesTo, type Decode } from './parquet-reader.ts'
import { tableOfRows } from './parquet-tables.ts'

/** A busy instrument has up to three large files in a block, which are not worth rewriting. */
const filesMin = 4

export async function mergeFiles(
  { files, encode, decode }: { files: ArchiveFiles; encode: Encode; decode: Decode },
  { instrument, after, last }: ArchiveRange,
  signal: AbortSignal,
): Promise<void> {
  const problems: string[] = []

  /** Returns no rows for a file that must stay as it is, or that another merge has taken. */
  async function read<Row extends Order | Execution>(relation: Relation<Row>, key: string): Promise<Row[]> {
    const file = await getIfPresent(files, key, signal)
    if (file === undefined) return []
    try {
      const decoded = await decode(relation, key, file)
      const rows = decoded.rows()
      return decoded.isShifted || rows.some(isIncomplete) ? [] : rows
    } catch (error) {
      problems.push(`${key} cannot be read (${messageOf(error)})`)
      return []
    }
  }

  async function mergeTable<Row extends Order | Execution>(relation: Relation<Row>, folder: string): Promise<void> {
    const range = { first: folder + batchKey(instrument, after), last: folder + batchKey(instrument, last) }
    for (const [block, all] of await listBlocks(files, range, signal)) {
      signal.throwIfAborted()
      // A later batch may still be sent again.
      const keys = all.filter((key) => isMerged(key) || key <= range.last)
      if (keys.length < (keys.some(isMerged) ? 2 : filesMin)) continue
      const output = newMergedKey(block)
      // Without the right to delete, every merge would add a copy of the rows.
      await files.delete!(output, { signal })
      // A crash may have left a merged file half written.
      for await (const key of files.list!(`${block}xxxx-`, { signal }))
        if (key.endsWith(stagedPathOf('.parquet'))) await files.delete!(key, { signal })
      const contents = await inGroups(keys, (key) => read(relation, key))
      const inputs = keys.filter((_, index) => contents[index]!.length > 0)
      if (inputs.length < 2) continue
      const rows = distinct(relation, contents.flat())
      const file = encode(tableOfRows(relation, rows))!
      await assertDecodesTo(decode, relation, output, file, rows)
      await putChecked(files, output, file, { signal })
      await inGroups(inputs, (key) => files.delete!(key, { signal }))
    }
  }

  await mergeTable(orderRelation, '')
  await mergeTable(executionRelation, 'executions/')
  if (problems.length > 0) throw ordersErrors.archive_damaged({ problem: problems[0] })
}

/** Two histories may have finished an order differently. Both rows stay, since either history may be restored. */
function distinct<Row>({ keyOf }: Relation<Row>, rows: readonly Row[]): Row[] {
  const byContents = new Map(rows.map((row) => [JSON.stringify(row), row]))
  return [...byContents.values()].sort((a, b) => keyOf(a).id - keyOf(b).id)
}
