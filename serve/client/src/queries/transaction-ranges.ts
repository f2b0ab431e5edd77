/** The ranges of a transaction. Each reads the snapshot, adds the transaction's own writes, and becomes a condition of the commit. */

import { prefixEnd } from '@orbitkv/bytes/portable'
import { partitionBytesOf } from '@orbitkv/store/typed-queries'
import { checkInteger, checkNames, fromLatin1, refuseOption, toBytes } from '../encoding.ts'
import { pageEntriesMax } from '../limits.ts'
import { RemoteReader, readPage } from '../reader.ts'
import type { Entry, Page, RangeOptions, ReadBytes } from '../types.ts'
import { withOwnWrites } from './own-writes.ts'
import { scan } from './ranges.ts'
import { nameOf, type RemoteTransaction } from './transaction.ts'

export async function* rangeIn(tx: RemoteTransaction, options: RangeOptions): AsyncIterable<Entry<ReadBytes>> {
  checkInteger('limit', options.limit, 0)
  refuseOption(options, 'cursor', 'a transaction has no pages')
  checkNames(options, 'range')
  const { limit = Infinity, ...unlimited } = options
  if (limit === 0) return
  let count = 0
  for await (const found of withOwnWrites(
    tx,
    { ...unlimited, ...intervalOf(options) },
    storedIn(tx, unlimited, limit),
  )) {
    const entry = tx.writes.has(nameOf(found.key)) ? await tx.getEntry(found.key) : found
    if (entry === undefined) continue
    yield entry
    if (++count === limit) return
  }
}

/** Scans the snapshot, and records for validation only the part of the range that was actually iterated. */
export async function* storedIn(
  { execution, keyspace, rangeReads }: RemoteTransaction,
  options: RangeOptions,
  expected: number,
): AsyncIterable<Entry<ReadBytes>> {
  const { gte, lt } = intervalOf(options)
  const whole = { gte: fromLatin1(gte), lt: lt === undefined ? lt : fromLatin1(lt) }
  const index = keyspace?.index
  const { remote, snapshots } = execution
  const { timeout, signal } = execution.options
  const call = { ...options, timeout, signal }
  // Outside a partition, the entries of an index are on every shard, whatever hash tag their bytes may seem to have.
  const bounds = index && partitionBytesOf(whole.gte) === 0 ? { gte: fromLatin1('') } : whole
  const first = await snapshots.ofRange<Page<ReadBytes>>(bounds, () => {
    const scope = { keyspace, snapshot: snapshots.token || undefined, takesSnapshot: true }
    return readPage(remote, scope, { ...call, limit: Math.min(expected, pageEntriesMax) })
  })
  const snapshot = snapshots.token
  const read = { ...whole, limit: 0, cursor: snapshot, index }
  rangeReads.push(read)
  for await (const entry of scan(new RemoteReader(remote, { keyspace, snapshot }), call, expected, undefined, first)) {
    if (options.reverse === true) read.gte = entry.key.slice()
    else read.lt = fromLatin1(`${nameOf(entry.key)}\0`)
    read.limit++
    yield entry
  }
  Object.assign(read, whole)
}

/** Keys are Latin-1 strings here, which sort in the same order as their bytes. */
function intervalOf({ prefix, gt, gte = prefix ?? '', lt, lte }: RangeOptions): {
  gte: string
  lt: string | undefined
} {
  const start = gt === undefined ? nameOf(gte) : `${nameOf(gt)}\0`
  if (lte !== undefined) return { gte: start, lt: `${nameOf(lte)}\0` }
  const end = prefix === undefined ? lt : prefixEnd(toBytes(prefix, 'prefix'))
  return { gte: start, lt: end === undefined ? undefined : nameOf(end) }
}
