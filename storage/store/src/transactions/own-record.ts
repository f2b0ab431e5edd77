/** Records that a transaction returns from its own memory: its uncommitted writes, and copies of the engine's records. */

import { copyKey, copyValue, type Keyspace, type RecordView } from '@orbitkv/engine'

const noBytes = new Uint8Array(0)

/** A record in the transaction's own memory. For an uncommitted write, `revision` is 0. */
export class OwnRecord implements RecordView {
  bytes: Uint8Array = noBytes
  keyStart = 0
  keyBytes = 0
  valueStart = 0
  valueBytes = 0
  keyspace: Keyspace = 0
  readonly kind = 'put'
  revision = 0
  readonly createRevision = 0
  readonly version = 0
  readonly previousRevision = 0
  expiresAt = 0
  readonly lease = 0
  readonly tag = 0
  readonly expired = false
}

/** Copies a record, so that it stays valid after the engine's memory changes. */
export function copyRecord(record: RecordView): RecordView {
  const key = copyKey(record)
  const value = copyValue(record)
  const copy = new OwnRecord()
  copy.bytes = new Uint8Array(key.length + value.length)
  copy.bytes.set(key)
  copy.bytes.set(value, key.length)
  copy.keyBytes = copy.valueStart = key.length
  copy.valueBytes = value.length
  copy.keyspace = record.keyspace
  copy.revision = record.revision
  copy.expiresAt = record.expiresAt
  return copy
}
