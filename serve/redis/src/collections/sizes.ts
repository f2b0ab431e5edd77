/** The size that a collection's elements count toward `maxmemory`. The header stores the total. */

import type { Keyspace } from '@orbitkv/engine'
import type { Owner } from '@orbitkv/store'
import { elementHeadBytes, elementOrder, orderStart } from './element-keys.ts'
import type { Header } from './header.ts'

/** Passed instead of a value size when the element does not exist. */
export const absent = -1

/** The approximate size of an element's index entry and key prefix. */
const overheadBytes = 64
const samplesMax = 64

export function elementSize(memberBytes: number, valueBytes: number): number {
  return valueBytes === absent ? 0 : memberBytes + valueBytes + overheadBytes
}

/**
 * Estimates the total size for a header in format 1, which does not store it. It extrapolates from a sample, so that
 * upgrading a large collection does not stall the server.
 */
export function estimateSize(owner: Pick<Owner, 'range'>, keyspace: Keyspace, { generation, length }: Header): number {
  const bounds = { gte: orderStart(generation, elementOrder), lt: orderStart(generation, elementOrder + 1) }
  let bytes = 0
  let samples = 0
  for (const { keyBytes, valueBytes } of owner.range(keyspace, { ...bounds, limit: samplesMax })) {
    bytes += elementSize(keyBytes - elementHeadBytes, valueBytes)
    samples++
  }
  return samples === 0 ? 0 : Math.round((bytes * length) / samples)
}
