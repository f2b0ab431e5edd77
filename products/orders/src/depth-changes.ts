/** Compares two reads of the depth, for the depth feed. */

import type { Depth, Level } from './types.ts'

/** Returns the levels that are new or changed. A level that is missing from `after` is returned with quantity 0. */
export function depthChanges(before: Depth, after: Depth): Depth {
  return { sequence: after.sequence, bids: changes(before.bids, after.bids), asks: changes(before.asks, after.asks) }
}

function changes(before: readonly Level[], after: readonly Level[]): Level[] {
  const gone = new Map(before.map((level) => [level.price, level]))
  const changed = after.filter(({ price, quantity, orders }) => {
    const old = gone.get(price)
    gone.delete(price)
    return old?.quantity !== quantity || old.orders !== orders
  })
  return [...changed, ...Array.from(gone.keys(), (price) => ({ price, quantity: '0', orders: 0 }))]
}
