/** Builds a read-only table from its read methods, for `verify` and `repair`. */

import { AssertionError } from '@orbitkv/base'
import type { Table } from '@orbitkv/engine'

const noBytes = new Uint8Array(0)

/** With no methods given, it is an empty table, as for a directory in which none was created yet. */
export function readOnlyTable(
  reads: Partial<Pick<Table, 'get' | 'cursor' | 'verify' | 'close' | 'unlistedFiles'>> = {},
  diskBytes = 0,
): Table {
  const refuse = (): never => {
    throw new AssertionError('a read-only table is not changed')
  }
  return {
    get: () => undefined,
    cursor: () => ({ key: noBytes, value: noBytes, next: () => false, close() {} }),
    stats: () => ({ diskBytes, headroomBytes: 0, memoryBytes: 0, details: {} }),
    async close() {},
    write: refuse,
    flush: refuse,
    checkpoint: refuse,
    compact: refuse,
    ...reads,
  }
}
