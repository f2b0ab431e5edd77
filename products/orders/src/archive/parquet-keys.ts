/**
 * The names of an archive's Parquet files. Spec: docs/formats/orders-archive-v3.md
 *
 * A block is the batches whose numbers differ only in their last four digits. All files of a block, merged or not, have
 * one prefix, so a look-up finds them without a manifest.
 */

import { realRandomUint32 } from '@orbitkv/runtime'
import { groupBy } from './archive.ts'
import type { ArchiveFiles } from './directory.ts'

const afterBlock = /(\d{4}|xxxx-[0-9a-f]{16})\.parquet$/

/**
 * The object key of a batch's orders. Lower-case letters are among the escaped characters, so no instrument's folder
 * can be named `executions`.
 */
export function batchKey(instrument: string, batch: number): string {
  const folder = instrument.replace(/[^A-Z0-9-]/g, (char) => `_${char.charCodeAt(0).toString(16)}`)
  return `${folder}/${String(batch).padStart(15, '0')}.parquet`
}

export const blockOf = (key: string): string => key.replace(afterBlock, '')
export const isMerged = (key: string): boolean => key.includes('xxxx-')

export function newMergedKey(block: string): string {
  const word = (): string => realRandomUint32().toString(16).padStart(8, '0')
  return `${block}xxxx-${word()}${word()}.parquet`
}

/** Lists, by block, the files of the blocks from that of the key `first` to that of `last`. */
export async function listBlocks(
  files: ArchiveFiles,
  { first, last }: { first: string; last: string },
  signal: AbortSignal,
): Promise<Map<string, string[]>> {
  const low = blockOf(first)
  const high = blockOf(last)
  let prefix = low
  while (!high.startsWith(prefix)) prefix = prefix.slice(0, -1)
  const keys: string[] = []
  for await (const key of files.list?.(prefix, { signal }) ?? []) {
    const block = blockOf(key)
    if (block !== key && block.length === low.length && block >= low && block <= high) keys.push(key)
  }
  return groupBy(keys.sort(), blockOf)
}
