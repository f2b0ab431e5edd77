/** The size of a store's data on any backend. */

import type { StoreStats } from './types.ts'

/**
 * The size of the log plus, on backends that keep their keys on disk, the size of their table files. Unlike
 * `diskBytes`, it excludes preallocated space.
 */
export function dataBytesOf({ logBytes, details }: StoreStats): number {
  return logBytes + Number(details.tableBytes ?? 0)
}
