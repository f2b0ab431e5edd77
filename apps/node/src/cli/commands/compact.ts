/** `orbit compact`: rewrites a data directory in key order, without garbage. */

import { formatBytes } from '@orbitkv/base'
import { etcdShard } from '@orbitkv/routing'
import { dataBytesOf } from '@orbitkv/store'
import { readDirectory, total } from '../../directory/stores.ts'
import { cliErrors } from '../../errors.ts'
import type { Context } from '../context.ts'
import { exitCodes } from '../exit-codes.ts'
import { eachStore } from '../open-target.ts'
import { checkOutdatedStore } from '../outdated-store.ts'
import { askOwner } from '../owner.ts'

export async function compact(context: Context): Promise<number> {
  const { output, json } = context
  const keepsHistory = !context.args.on('drop-history')
  if (!keepsHistory && context.args.on('keep-history'))
    throw cliErrors.flags_conflict({ first: '--drop-history', second: '--keep-history' })
  // An older owner would ignore an option and drop the history, but it refuses a job that it does not know.
  const job = keepsHistory ? 'compactKeepingHistory' : 'compact'
  checkOutdatedStore(context)
  const directory = await readDirectory(context.config)
  const { path } = directory
  const sizes = await eachStore(context, directory, 'change', async (store, { shard }) => {
    const before = dataBytesOf(store.stats())
    // Keep the history of the etcd shard. Only a Compact request from an etcd client may discard it.
    await store.compact({ keepHistory: keepsHistory || shard === etcdShard })
    return { before, after: dataBytesOf(store.stats()) }
  }).catch(async (error) => [await askOwner<{ before: number; after: number }>(context, error, job)])
  const [bytesBefore, bytesAfter] = [total(sizes, 'before'), total(sizes, 'after')]
  if (json) await output.json({ path, bytesBefore, bytesAfter })
  else await output.lines([`${path}: ${formatBytes(bytesBefore)} before, ${formatBytes(bytesAfter)} after`])
  return exitCodes.ok.code
}
