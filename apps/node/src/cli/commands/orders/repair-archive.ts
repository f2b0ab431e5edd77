/**
 * `orbit orders repair-archive`: rewrites the shifted files of a Parquet archive. The values that they lost come from
 * the order store: a running server with --url, or else the data directory, which is opened read-only.
 */

import { hasCode } from '@orbitkv/base'
import { Book, type Execution, type Order, type Recall, recallFrom, repairParquetArchive } from '@orbitkv/orders'
import { realDisk } from '@orbitkv/runtime'
import { encodePathSegment } from 'orbitkv/client'
import { s3Options } from '../../../config/store-options.ts'
import { assertNotClusterNode } from '../../../directory/cluster.ts'
import { readDirectory } from '../../../directory/stores.ts'
import { escapeBytes } from '../../../text.ts'
import { connectApi } from '../../connect-api.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'
import { openFolder, serverUnlessLocal } from '../../open-target.ts'
import { replayErrors } from './errors.ts'

type Closable = { close(): Promise<void> }

export async function repairArchive(context: Context, target: string): Promise<number> {
  const { args, config, output } = context
  const dryRun = args.on('dry-run')
  const opened: Closable[] = []
  try {
    const url = serverUnlessLocal(context, 'http')
    const recall = await (url === undefined ? fromDirectory(context, opened) : fromServer(context, opened))
    const s3 = s3Options(config)
    const report = await repairParquetArchive(target, { s3, recall, dryRun })
    const { files, repaired, unreadable, lost } = report
    if (files === 0) throw replayErrors.no_orders({ path: target, detail: ' in Parquet files' })
    const lines = [
      ...repaired.map(({ file }) => `${dryRun ? 'would repair' : 'repaired'} ${file}`),
      ...unreadable.map(({ file, reason }) => `cannot read ${file}: ${reason}`),
      ...lost.map(({ file, instrument, orderId, sequence }) => {
        const what = sequence === undefined ? 'side or state of' : `side of execution ${sequence} of`
        return `cannot recover the ${what} order ${orderId} of ${instrument}, in ${file}`
      }),
      `files: ${files}, ${dryRun ? 'to repair' : 'repaired'}: ${repaired.length}, unreadable: ${unreadable.length}, incomplete rows: ${lost.length}`,
      ...(lost.length > 0
        ? ['if a store or a restored backup has these orders, run this again with its --data or --url']
        : []),
    ]
    await (context.json ? output.json(report) : output.lines(lines.map((line) => escapeBytes(Buffer.from(line)))))
    const faults = unreadable.length + lost.length + (dryRun ? repaired.length : 0)
    return faults === 0 ? exitCodes.ok.code : exitCodes.damage.code
  } finally {
    for (const one of opened) await one.close()
  }
}

async function fromDirectory(context: Context, opened: Closable[]): Promise<Recall> {
  const directory = await readDirectory(context.config)
  // An archive can outlive its store. All but three rows of a file can be repaired without it.
  if (!context.args.typed('data') && !realDisk().exists(directory.path)) return recallFrom([])
  assertNotClusterNode(directory.path)
  const books: Book[] = []
  for (const location of directory.stores) {
    const store = await openFolder(context, 'read', location)
    opened.push(store)
    store.owner.beginTurn()
    books.push(new Book(store.owner, new Map()))
  }
  return recallFrom(books)
}

async function fromServer(context: Context, opened: Closable[]): Promise<Recall> {
  const client = await connectApi(context)
  opened.push(client)
  return async (row) => {
    const path = `/v1/instruments/${encodePathSegment(row.instrument)}/orders`
    try {
      if (!('orderId' in row)) return await client.api.call<Order>({ method: 'GET', path: `${path}/${row.id}` })
      const query = { after: row.sequence - 1, limit: 1 }
      const call = { method: 'GET', path: `${path}/${row.orderId}/executions`, query } as const
      return (await client.api.call<{ executions: Execution[] }>(call)).executions[0]
    } catch (error) {
      const isUnknown = ['not_found', 'unknown_instrument', 'archive_damaged']
      if (isUnknown.some((name) => hasCode(error, `orders.${name}`))) return undefined
      throw error
    }
  }
}
