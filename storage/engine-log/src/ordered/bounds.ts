/** The key bounds of a range. Where both are given, `gt` wins over `gte` and `lt` over `lte`. */

import { compareBytes, compareKeys } from '@orbitkv/bytes'
import type { Range } from '@orbitkv/engine'

const noKey = new Uint8Array(0)

export function isEmpty({ gt, gte, lt, lte }: Range): boolean {
  const high = lt ?? lte
  if (high === undefined) return false
  const order = compareKeys(gt ?? gte ?? noKey, high)
  return order > 0 || (order === 0 && (gt !== undefined || lt !== undefined))
}

export function contains({ gt, gte, lt, lte }: Range, key: Uint8Array, start: number, end: number): boolean {
  const low = gt ?? gte
  if (low !== undefined) {
    const order = compareBytes(key, start, end, low, 0, low.length)
    if (order < 0 || (order === 0 && gt !== undefined)) return false
  }
  const high = lt ?? lte
  if (high === undefined) return true
  const order = compareBytes(key, start, end, high, 0, high.length)
  return order < 0 || (order === 0 && lt === undefined)
}
