/**
 * The stored result of a write that has an idempotency key. Spec: docs/formats/kv-receipts-v1.md
 *
 * A receipt is appended in the same batch as its write, so a replica has either both or neither.
 */

import { createHash, hash } from 'node:crypto'
import { KiB } from '@orbitkv/base'
import { encodeTextInto, utf8BytesPerCharMax } from '@orbitkv/bytes/portable'
import { type Change, copyValue, engineErrors, keyspaceTable, Loads, putChange } from '@orbitkv/engine'
import { deadlineRefusal, type Retention, recordExpiry, slotOf } from '@orbitkv/routing'
import type { Owner } from '@orbitkv/store'
import { kvErrors } from './errors.ts'
import type { Idempotency, Write, WriteResult } from './messages.ts'

export const receiptKeyspace = keyspaceTable.kv.receipts
const formatVersion = 1
const keyBytes = 18
const scratch = new Uint8Array(16 * KiB)
const offsets = { fingerprint: 1, revision: 9, deleted: 17, failedCondition: 21, end: 25 } as const

/** Returns undefined if the write has no idempotency key or no mutations. */
export function receiptOf(write: Write): Receipt | undefined {
  return write.idempotency && write.mutations.length > 0 ? new Receipt(write, write.idempotency) : undefined
}

/** Refuses a write of which the shard has no record, if it may have forgotten one. */
export function checkDeadline(owner: Owner, retention: Retention): void {
  const refusal = deadlineRefusal(retention, owner.now())
  if (refusal === undefined) return
  // The record may only be missing from memory.
  Loads.throwIfMissed()
  throw refusal
}

export class Receipt {
  readonly #key: Buffer
  readonly #fingerprint: Buffer
  readonly #retention: Retention
  #expiresAt = 0

  /** The write must have at least one mutation. */
  constructor(write: Write, idempotency: Idempotency) {
    const { key } = write.mutations[0]
    this.#key = Buffer.allocUnsafe(keyBytes)
    this.#key.writeUInt16BE(slotOf(key, 0, key.length))
    this.#key.write(hash('sha256', idempotency.key, 'binary'), 2, 'latin1')
    this.#fingerprint = fingerprintOf(write)
    this.#retention = idempotency
  }

  /** The result of an earlier attempt, if there was one. Throws `routing.bad_deadline` if the shard may have forgotten it. */
  find(owner: Owner): WriteResult | undefined {
    const record = owner.get(receiptKeyspace, this.#key, 0, keyBytes)
    this.#expiresAt = record?.expiresAt ?? 0
    if (this.expiresEarly) checkDeadline(owner, this.#retention)
    if (record === undefined) return undefined
    const value = Buffer.from(copyValue(record))
    if (value[0] !== formatVersion) {
      throw engineErrors.newer_format({ path: 'an idempotency receipt', found: value[0], known: formatVersion })
    }
    if (!this.#fingerprint.equals(value.subarray(offsets.fingerprint, offsets.revision))) {
      throw kvErrors.idempotency_mismatch()
    }
    return {
      revision: Number(value.readBigUInt64BE(offsets.revision)),
      deleted: value.readUInt32BE(offsets.deleted),
      failedCondition: value.readInt32BE(offsets.failedCondition),
    }
  }

  /** Whether a copy of this request can arrive after the receipt that `find` has read is gone, because an earlier call wrote it. */
  get expiresEarly(): boolean {
    return this.#expiresAt < (this.#retention.deadline ?? 0)
  }

  toChange(result: WriteResult, nowMs: number): Change {
    const value = Buffer.alloc(offsets.end)
    value[0] = formatVersion
    value.set(this.#fingerprint, offsets.fingerprint)
    value.writeBigUInt64BE(BigInt(result.revision), offsets.revision)
    value.writeUInt32BE(result.deleted, offsets.deleted)
    value.writeInt32BE(result.failedCondition, offsets.failedCondition)
    return putChange(receiptKeyspace, this.#key, value, { expiresAt: recordExpiry(this.#retention, nowMs) })
  }
}

function fingerprintOf({ mutations }: Write): Buffer {
  const parts: (string | Uint8Array)[] = []
  for (const mutation of mutations) {
    if (mutation.keyspace !== undefined) parts.push(`in ${JSON.stringify(mutation.keyspace.name)} `)
    parts.push(`${mutation.op} ${mutation.key.length} `, mutation.key)
    if (mutation.op === 'put')
      parts.push(`${mutation.ttl ?? 0} ${mutation.lease ?? 0} ${mutation.value.length} `, mutation.value)
  }
  return Buffer.from(sha256Of(parts).slice(0, offsets.revision - offsets.fingerprint), 'latin1')
}

/** Returns the digest in Latin-1. Copying small parts together costs far less than a call of the hash for each. */
function sha256Of(parts: readonly (string | Uint8Array)[]): string {
  let end = 0
  for (const part of parts) {
    if (end + part.length * utf8BytesPerCharMax > scratch.length)
      return parts.reduce((digest, one) => digest.update(one), createHash('sha256')).digest('binary')
    if (typeof part === 'string') end += encodeTextInto(part, scratch, end)
    else {
      scratch.set(part, end)
      end += part.length
    }
  }
  return hash('sha256', scratch.subarray(0, end), 'binary')
}
