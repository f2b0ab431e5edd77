/** Records as engines return them, and copies of them. */

import { copyBytes } from '@orbitkv/bytes'

/**
 * A record as engines return it: a view of bytes that the engine owns.
 *
 * Engines reuse one RecordView for many records, so read what you need, or call `copyValue`, before the next call. Callers
 * must not keep the view or modify its bytes.
 */
export interface RecordView {
  readonly bytes: Uint8Array
  /**
   * An optional view of `bytes` as 32-bit words, for faster copying of aligned data. It must start at the same byte, and
   * include the whole word in which the value ends.
   */
  readonly words?: Uint32Array
  readonly keyStart: number
  readonly keyBytes: number
  readonly valueStart: number
  readonly valueBytes: number
  readonly keyspace: number
  readonly kind: 'put' | 'delete' | 'delete-range'
  /** The revision that wrote it. */
  readonly revision: number
  /** The revision that created the key: its first put, or the first after a delete. */
  readonly createRevision: number
  /** How many times the key was put since it was created; 0 for a delete. */
  readonly version: number
  /** The revision of the key's previous record, or 0 for none. */
  readonly previousRevision: number
  /** Expiry time in Unix milliseconds, or 0 for none. */
  readonly expiresAt: number
  readonly lease: number
  readonly tag: number
  /** Whether this record deletes a key because it expired. */
  readonly expired: boolean
}

/** Returns a copy of the key. */
export function copyKey(record: RecordView): Uint8Array {
  return record.bytes.slice(record.keyStart, record.keyStart + record.keyBytes)
}

/** Returns a copy of the value. */
export function copyValue(record: RecordView): Uint8Array {
  return record.bytes.slice(record.valueStart, record.valueStart + record.valueBytes)
}

/** Returns a copy of a record, which stays valid whatever the engine does next. */
export function copyRecord(record: RecordView): RecordView {
  const { keyStart, keyBytes, valueStart, valueBytes, keyspace, kind, revision, createRevision, version } = record
  const { previousRevision, expiresAt, lease, tag, expired } = record
  // A small copy shares Node's pool, because a buffer of its own would cost more than the rest of a read.
  const { buffer, byteOffset, length } = Buffer.allocUnsafe(keyBytes + valueBytes)
  const bytes = new Uint8Array(buffer, byteOffset, length)
  copyBytes(bytes, 0, record.bytes, keyStart, keyStart + keyBytes)
  copyBytes(bytes, keyBytes, record.bytes, valueStart, valueStart + valueBytes)
  return {
    bytes,
    keyStart: 0,
    keyBytes,
    valueStart: keyBytes,
    valueBytes,
    keyspace,
    kind,
    revision,
    createRevision,
    version,
    previousRevision,
    expiresAt,
    lease,
    tag,
    expired,
  }
}
