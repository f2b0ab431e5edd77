/** Size limits on batches. An oversized batch is rejected with a coded error before anything changes. */

import { type Change, defaultLimits, engineErrors, reserveAllows, reserveUseOf } from '@orbitkv/engine'
import { batchHeaderBytes } from './segments/format.ts'
import { recordBytesMax } from './segments/record.ts'

/** Validates a batch and returns an upper bound on its encoded size. */
export function checkBatch(changes: readonly Change[], valueBytesMax: number): number {
  const { batchBytesMax, batchRecordsMax, keyBytesMax } = defaultLimits
  if (changes.length > batchRecordsMax) {
    throw engineErrors.batch_too_large({ size: changes.length, unit: 'records', max: batchRecordsMax })
  }
  let bytes = batchHeaderBytes
  for (let i = 0; i < changes.length; i++) {
    const change = changes[i]
    const keyBytes = change.keyEnd - change.keyStart
    const valueBytes = change.valueEnd - change.valueStart
    if (keyBytes > keyBytesMax) throw engineErrors.key_too_large({ bytes: keyBytes, max: keyBytesMax })
    if (valueBytes > valueBytesMax) throw engineErrors.value_too_large({ bytes: valueBytes, max: valueBytesMax })
    bytes += recordBytesMax(change)
  }
  if (bytes > batchBytesMax) throw engineErrors.batch_too_large({ size: bytes, unit: 'bytes', max: batchBytesMax })
  return bytes
}

/** Whether a change's key and value are within the size limits. */
export function fitsLimits({ keyStart, keyEnd, valueStart, valueEnd }: Change, valueBytesMax: number): boolean {
  return keyEnd - keyStart <= defaultLimits.keyBytesMax && valueEnd - valueStart <= valueBytesMax
}

/**
 * Whether a batch may use the disk space that is reserved for a full disk. Deletes may, and so may the few puts that
 * are needed to free space.
 */
export function mayUseReserve(changes: readonly Change[]): boolean {
  let uses = 0
  for (let i = 0; i < changes.length; i++) uses |= reserveUseOf(changes[i].keyspace, changes[i].kind === 'put')
  return reserveAllows(uses)
}
