/** The size of a store's data on any backend. */

import type { StoreStats } from './types.ts'

/** The log and, on a table backend, the table. Unlike `diskBytes` it leaves out preallocated space. */
export function dataBytesOf({ logBytes, details }: StoreStats): number {
  return logBytes + Number(details.tableBytes ?? 0)
}
