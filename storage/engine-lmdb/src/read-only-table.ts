/** The table for `verify` and `repair`. It reads the flushed tree without LMDB, which would have to roll the file back. */

import { engineErrors, faultOf, type Table, type TableContext } from '@orbitkv/engine'
import { readOnlyTable } from '@orbitkv/engine-table'
import { type DiskFile, mappingsSeeWrites } from '@orbitkv/runtime'
import { assertHolds, dataName, isCreated, type Meta, metaOf, openExisting, readMeta, readRoot } from './root-file.ts'
import { TreeReader, verifyTree } from './tree-reader.ts'

export async function openReadOnly(context: TableContext): Promise<Table> {
  const { disk, directory, clock, onLoss } = context
  if (!isCreated(disk, directory)) return readOnlyTable()
  const data = openExisting(disk, `${directory}/${dataName}`, 'read')
  try {
    const meta = onLoss === undefined ? flushedMeta(context, data) : await bestMeta(context, data)
    const reader = new TreeReader(data, meta, { isMapped: false, onLoss })
    return readOnlyTable(
      {
        get: (key, start, end) => reader.get(key, start, end),
        cursor: (range) => reader.cursor(range),
        verify: (pace = () => clock.turn()) => verifyTree(data, () => meta, pace, mappingsSeeWrites(disk)),
        close: async () => data.close(),
      },
      data.size(),
    )
  } catch (error) {
    data.close()
    throw error
  }
}

/** Throws `engine.corrupt`. */
export function flushedMeta({ disk, directory }: TableContext, data: DiskFile): Meta {
  const root = readRoot(disk, directory)
  assertHolds(data, root)
  return requireLayout(metaOf(root), directory)
}

export function requireLayout(meta: Meta | undefined, path: string): Meta {
  if (meta !== undefined) return meta
  throw engineErrors.table_failed({ backend: 'btree', path, reason: 'its pages have an unknown layout' })
}

/**
 * For salvage: the flushed tree, or the file's own last commit if the root is lost, or is outdated while that commit is
 * intact.
 */
async function bestMeta(context: TableContext, data: DiskFile): Promise<Meta> {
  const own = readMeta(data)
  const isIntact = async (meta: Meta): Promise<boolean> =>
    (
      await verifyTree(
        data,
        () => meta,
        () => context.clock.turn(),
      )
    ).faults.length === 0
  let flushed: Meta
  try {
    flushed = flushedMeta(context, data)
  } catch (error) {
    if (own === undefined || faultOf(error) === undefined) throw error
    return own
  }
  if (own === undefined || own.transaction === flushed.transaction || (await isIntact(flushed))) return flushed
  return (await isIntact(own)) ? own : flushed
}
