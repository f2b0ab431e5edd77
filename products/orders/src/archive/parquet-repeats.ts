/**
 * Keeps a restored store from archiving an execution twice. The history that it abandoned may have stored the same
 * executions in a batch that ended elsewhere, and so under another name.
 */

import { ordersErrors } from '../errors.ts'
import type { Execution } from '../types.ts'
import type { ArchiveBatch } from './archive.ts'
import { executionRelation, missingFrom } from './columns.ts'
import { type ArchiveFiles, getIfPresent, inGroups } from './directory.ts'
import { batchKey, listBlocks } from './parquet-keys.ts'
import type { Decode } from './parquet-reader.ts'

const sequenceMax = 10 ** 15 - 1
/** Blocks that are further apart may belong to different histories. */
const blockStepMax = 10

/** The batch's executions that no other file has. */
export async function unstoredExecutions(
  files: ArchiveFiles,
  decode: Decode,
  { instrument, id, executions = [], restoredAt = -1 }: ArchiveBatch,
  signal: AbortSignal,
): Promise<readonly Execution[]> {
  const inherited = executions.filter(({ executedAt }) => executedAt <= restoredAt)
  if (inherited.length === 0) return executions
  const keyOf = (sequence: number): string => `executions/${batchKey(instrument, sequence)}`
  const read = async (key: string): Promise<Execution[]> => {
    const file = await getIfPresent(files, key, signal)
    if (file === undefined) throw ordersErrors.archive_unavailable({ reason: 'a merge has changed its files' })
    return (await decode(executionRelation, key, file)).rows()
  }
  const blocks = await listBlocks(files, { first: keyOf(inherited[0]!.sequence), last: keyOf(sequenceMax) }, signal)
  let left = executions
  let previous = 0
  let hasPassed = false
  for (const [block, keys] of blocks) {
    // Each history numbers its files from a jump, and only its first ones can have older executions.
    const number = Number(block.slice(block.lastIndexOf('/') + 1))
    hasPassed &&= number - previous <= blockStepMax
    previous = number
    if (hasPassed) continue
    const others = keys.filter((key) => key !== keyOf(id))
    const rows = (await inGroups(others, read)).flat()
    left = missingFrom(executionRelation, rows, left)
    hasPassed = rows.some(({ sequence }) => sequence > inherited.at(-1)!.sequence)
    if (left.every(({ executedAt }) => executedAt > restoredAt)) break
  }
  return left
}
