/**
 * The mark of a store whose orders have a `settle` function. An order that expired without that function would leave
 * the caller's own keys, such as reserved cash, wrong for good. So would any other change. A program without it therefore
 * holds back expiry, and refuses commands. A server can never have the function, and deletes the mark if it is told to.
 *
 * Spec: docs/formats/orders-v6.md
 */

import { OrbitError } from '@orbitkv/base'
import { deleteValue, keyOf, keyspaces, putValue } from '../format/schema.ts'
import type { Book } from './book.ts'
import { retiredKinds } from './retired.ts'

const key = keyOf(retiredKinds.settle)

export const hasSettleMark = ({ owner }: Book): boolean =>
  owner.get(keyspaces.retiredIndex, key, 0, key.length) !== undefined

/** Returns false if the store refuses the write, as a full one does. Its orders must still open. */
export function setSettleMark(book: Book, isMarked: boolean): boolean {
  try {
    book.owner.beginTurn()
    book.write(() => {
      if (isMarked) putValue(book.batch, keyspaces.retiredIndex, [retiredKinds.settle], Buffer.from('true'))
      else deleteValue(book.batch, keyspaces.retiredIndex, [retiredKinds.settle])
    })
    // If this commit fails, so does every command that follows it.
    book.owner.settle(() => {})
    return true
  } catch (error) {
    if (error instanceof OrbitError) return false
    throw error
  }
}
