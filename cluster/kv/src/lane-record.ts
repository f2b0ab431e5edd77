/**
 * What a shard remembers of a client's lane: the results of its newest group of writes. Spec: docs/formats/kv-lanes-v1.md
 *
 * This is the reply cache of NFSv4.1 sessions (RFC 8881, 2.10.6). Each group overwrites its lane's record, so the
 * number of records depends on the requests in flight, not on the writes. A split copies every record to both halves.
 */

import { hash } from 'node:crypto'
import { minute } from '@orbitkv/base'
import { type Change, copyValue, engineErrors, keyspaceTable, putChange } from '@orbitkv/engine'
import type { Owner } from '@orbitkv/store'
import { kvErrors } from './errors.ts'
import type { Lane, WriteResult } from './messages.ts'

const laneKeyspace = keyspaceTable.kv.lanes
const formatVersion = 1
const keyBytes = 16
const headerBytes = 9
const resultBytes = 10
const outcomes = { written: 1, deleted: 2, conflict: 3 } as const

/** The keys of the lanes in use, since hashing a name takes as long as the write that it guards. */
const recordKeys = new Map<string, Buffer>()
const recordKeysMax = 1024

export type IndexedResult = readonly [index: number, result: WriteResult]

export class LaneRecord {
  /** The results of this sequence number's writes that are already in the log, by index. */
  readonly results = new Map<number, WriteResult>()
  readonly #key: Buffer
  readonly #sequence: number
  readonly #expiresAt: number

  /** Throws `kv.stale_sequence` for a delayed copy of a request that its client has finished with. */
  constructor(owner: Owner, { key, sequence, retainMs }: Lane) {
    this.#key = recordKeyOf(key)
    this.#sequence = sequence
    const record = owner.get(laneKeyspace, this.#key, 0, keyBytes)
    // The expiry is rounded up to a minute, so that most groups do not change the expiry index.
    const expiresAt = Math.ceil((owner.now() + retainMs) / minute) * minute
    this.#expiresAt = Math.max(expiresAt, record?.expiresAt ?? 0)
    if (record === undefined) return
    const { bytes, valueStart } = record
    if (bytes[valueStart] !== formatVersion) {
      throw engineErrors.newer_format({ path: 'a lane record', found: bytes[valueStart], known: formatVersion })
    }
    const stored = readNumber(bytes, valueStart + 1)
    if (stored > sequence) throw kvErrors.stale_sequence()
    if (stored === sequence) this.#readResults(copyValue(record))
  }

  #readResults(value: Uint8Array): void {
    for (let at = headerBytes; at < value.length; at += resultBytes) {
      const outcome = value[at + 1]
      this.results.set(value[at]!, {
        revision: readNumber(value, at + 2),
        deleted: outcome === outcomes.deleted ? 1 : 0,
        failedCondition: outcome === outcomes.conflict ? 0 : -1,
      })
    }
  }

  /** Returns the change that adds results to the record. The caller appends it in the same batch as their writes. */
  changeWith(added: readonly IndexedResult[]): Change {
    const all = [...this.results, ...added]
    const value = Buffer.allocUnsafe(headerBytes + all.length * resultBytes)
    value[0] = formatVersion
    writeNumber(value, 1, this.#sequence)
    let at = headerBytes
    for (const [index, { revision, deleted, failedCondition }] of all) {
      value[at] = index
      value[at + 1] = failedCondition >= 0 ? outcomes.conflict : deleted > 0 ? outcomes.deleted : outcomes.written
      writeNumber(value, at + 2, revision)
      at += resultBytes
    }
    return putChange(laneKeyspace, this.#key, value, { expiresAt: this.#expiresAt })
  }
}

function recordKeyOf(lane: string): Buffer {
  let key = recordKeys.get(lane)
  if (key === undefined) {
    if (recordKeys.size === recordKeysMax) recordKeys.clear()
    key = hash('sha256', lane, 'buffer').subarray(0, keyBytes)
    recordKeys.set(lane, key)
  }
  return key
}

function readNumber(bytes: Uint8Array, offset: number): number {
  let value = 0
  for (let at = offset; at < offset + 8; at++) value = value * 256 + bytes[at]!
  return value
}

function writeNumber(bytes: Buffer, offset: number, value: number): void {
  bytes.writeUInt32BE(Math.floor(value / 2 ** 32), offset)
  bytes.writeUInt32BE(value >>> 0, offset + 4)
}
