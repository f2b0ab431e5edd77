/** Merges a transaction's own writes into its ranges of keys and of index entries. */

import { type DeclaredIndex, type Interval, type Placed, WriteOrder } from '@orbitkv/store/typed-queries'
import { fromLatin1, toLatin1 } from '../encoding.ts'
import type { Entry, ReadBytes } from '../types.ts'
import type { RemoteTransaction } from './transaction.ts'

const ordersOf = new WeakMap<RemoteTransaction, Map<string | undefined, WriteOrder<string>>>()

/**
 * Adds an empty entry for each position in the range that the transaction's earlier writes have, unless one is stored. The
 * caller replaces the entry of every written record, since the transaction may write again while it iterates.
 */
export async function* withOwnWrites(
  tx: RemoteTransaction,
  { gte, lt, reverse }: Interval,
  stored: AsyncIterable<Entry<ReadBytes>>,
  index?: DeclaredIndex,
): AsyncIterable<Entry<ReadBytes>> {
  const own = orderOf(tx, index).scan({ gte, lt, reverse })
  let next = own.next().value
  for await (const entry of stored) {
    const position = toLatin1(entry.key)
    for (; next && (reverse ? next[0] >= position : next[0] <= position); next = own.next().value)
      if (next[0] !== position) yield emptyEntry(next)
    yield entry
  }
  for (; next; next = own.next().value) yield emptyEntry(next)
}

export function orderOf(tx: RemoteTransaction, index: DeclaredIndex | undefined): WriteOrder<string> {
  const positionsOf = (name: string): string[] => {
    if (index === undefined) return [name]
    const record = tx.ownEntry(name)
    return record ? index.keysOf(record.key, record.value).map((by) => `${toLatin1(by)}\0${name}`) : []
  }
  const orders = ordersOf.get(tx) ?? new Map()
  const order = orders.get(index?.id) ?? new WriteOrder(tx.written, positionsOf)
  ordersOf.set(tx, orders.set(index?.id, order))
  return order
}

function emptyEntry([position, name]: Placed<string>): Entry<ReadBytes> & { readonly keyOffset: number } {
  return { key: fromLatin1(position), keyOffset: position.length - name.length, value: fromLatin1(''), revision: 0 }
}
