/**
 * The mark of a store whose orders have a `settle` function. An order that expired without that function would leave
 * the caller's own keys, such as reserved cash, wrong for good. So a program without it holds back expiry until it changes
 * an order. A server can never have the function, and deletes the mark with that change.
 *
 * Spec: docs/formats/orders-v6.md
 */

import { OrbitError, warnOnce } from '@orbitkv/base'
import { keyOf, keyspaces, putValue } from '../format/schema.ts'
import type { Book } from './book.ts'
import { retiredKinds } from './retired.ts'

const key = keyOf(retiredKinds.settle)

export const hasSettleMark = ({ owner }: Book): boolean =>
  owner.get(keyspaces.retiredIndex, key, 0, key.length) !== undefined

/** Returns false if the store refuses the write, as a full one does. Its orders must still open. */
export function putSettleMark(book: Book): boolean {
  try {
    book.owner.beginTurn()
    book.write(() => putValue(book.batch, keyspaces.retiredIndex, [retiredKinds.settle], Buffer.from('true')))
    // If this commit fails, so does every command that follows it.
    book.owner.settle(() => {})
    return true
  } catch (error) {
    if (error instanceof OrbitError) return false
    throw error
  }
}

export function warnOfMissingSettle(path: string, isServer: boolean): void {
  const remedy = isServer
    ? 'The first change also ends this state for good. To end it now, expire or cancel an order'
    : 'Pass settle to openOrders, or open the store with readOnly'
  warnOnce(
    'ORBIT_ORDERS_WITHOUT_SETTLE',
    `the orders in ${path} were opened without their settle function. No order expires until this program changes one, and its changes are not settled. ${remedy}`,
  )
}
