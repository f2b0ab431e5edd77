/**
 * What a shard remembers of a client's lane: the results of its newest group of writes. Spec: docs/formats/kv-lanes-v1.md
 *
 * This is the reply cache of NFSv4.1 sessions (RFC 8881, 2.10.6). Each group overwrites its lane's record, so the
 * number of records depends on the requests in flight, not on the writes. A split copies every record to both halves.
 */

import { hash } from 'node:crypto'
import { minute } from '@orbitkv/base'
import { type Change, copyValue, engineErrors, keyspaceTable, putChange, type RecordView } from '@orbitkv/engine'
import { recordExpiry } from '@orbitkv/routing'
import type { Owner } from '@orbitkv/store'
import { kvErrors } from './errors.ts'
import type { Lane, WriteResult } from './messages.ts'
import { checkDeadline } from './receipt.ts'

const laneKeyspace = keyspaceTable.kv.lanes
/** A record has version 1 while its results fit that. */
const formatVersion = 2
const keyBytes = 16
const headerBytes = 9
const resultBytes = 10
/** Only version 2 has the outcomes from `stale` on. The last four are followed by a u16, and the last two by that many bytes. */
const outcomes = {
  written: 1,
  deleted: 2,
  conflict: 3,
  stale: 4,
  tooLong: 5,
  counted: 6,
  failed: 7,
  added: 8,
  notAdded: 9,
} as const
/** The length of a counter that was absent. */
const absent = 0xffff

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
  /** The bytes of `results`, which each further record repeats, and how many results they hold. */
  #encoded: Uint8Array | undefined
  #encodedCount = 0

  /** Throws `kv.stale_sequence` for a delayed copy of a request that its client has finished with, and `routing.bad_deadline` if it may be one. */
  constructor(owner: Owner, lane: Lane) {
    const { key, sequence } = lane
    this.#key = recordKeyOf(key)
    this.#sequence = sequence
    const record = owner.get(laneKeyspace, this.#key, 0, keyBytes)
    // The expiry is rounded up to a minute, so that most groups do not change the expiry index.
    const expiresAt = Math.ceil(recordExpiry(lane, owner.now()) / minute) * minute
    this.#expiresAt = Math.max(expiresAt, record?.expiresAt ?? 0)
    const stored = record === undefined ? -1 : sequenceOf(record)
    if (stored > sequence) throw kvErrors.stale_sequence()
    if (stored === sequence) this.#readResults(copyValue(record!))
    else checkDeadline(owner, lane)
  }

  #readResults(value: Uint8Array): void {
    for (let at = headerBytes; at < value.length; ) {
      const [index, outcome] = [value[at], value[at + 1]]
      const revision = readNumber(value, at + 2)
      at += resultBytes
      const count = outcome < outcomes.counted ? 0 : (value[at++] << 8) | value[at++]
      const isOfCounter = outcome >= outcomes.added
      const bytes = isOfCounter && count !== absent ? value.subarray(at, at + count) : undefined
      at += bytes?.length ?? 0
      const hasSucceeded = [outcomes.written, outcomes.deleted, outcomes.counted, outcomes.added].some(
        (one) => one === outcome,
      )
      this.results.set(index, {
        revision,
        deleted: outcome === outcomes.counted ? count : outcome === outcomes.deleted ? 1 : 0,
        failedCondition: hasSucceeded ? -1 : outcome === outcomes.failed ? count : 0,
        ...(outcome === outcomes.stale && { isStale: true }),
        ...(outcome === outcomes.tooLong && { isTooLong: true }),
        ...(isOfCounter && { found: bytes === undefined ? null : { revision: 0, value: bytes } }),
      })
    }
  }

  /** Returns the change that adds results to the record. The caller appends it in the same batch as their writes. */
  changeWith(added: readonly IndexedResult[]): Change {
    // The last change was appended exactly if the caller has added its results since.
    const known = this.#encodedCount === this.results.size ? this.#encoded : undefined
    const rest = known === undefined ? [...this.results, ...added] : added
    let at = known?.length ?? headerBytes
    const value = Buffer.allocUnsafe(rest.reduce((sum, [, result]) => sum + bytesOf(result), at))
    if (known !== undefined) value.set(known)
    else {
      value[0] = 1
      writeNumber(value, 1, this.#sequence)
    }
    for (const [index, result] of rest) {
      const outcome = outcomeOf(result)
      if (outcome > outcomes.conflict) value[0] = formatVersion
      value[at] = index
      value[at + 1] = outcome
      writeNumber(value, at + 2, result.revision)
      if (outcome >= outcomes.counted) value.writeUInt16BE(countOf(result, outcome), at + resultBytes)
      if (outcome >= outcomes.added && result.found) value.set(result.found.value, at + resultBytes + 2)
      at += bytesOf(result)
    }
    this.#encoded = value
    this.#encodedCount = this.results.size + added.length
    return putChange(laneKeyspace, this.#key, value, { expiresAt: this.#expiresAt })
  }
}

function sequenceOf({ bytes, valueStart }: RecordView): number {
  if (bytes[valueStart] === 0 || bytes[valueStart] > formatVersion) {
    throw engineErrors.newer_format({ path: 'a lane record', found: bytes[valueStart], known: formatVersion })
  }
  return readNumber(bytes, valueStart + 1)
}

function outcomeOf({ deleted, failedCondition, isStale, isTooLong, found }: WriteResult): number {
  if (isStale) return outcomes.stale
  if (isTooLong) return outcomes.tooLong
  if (found !== undefined) return failedCondition < 0 ? outcomes.added : outcomes.notAdded
  if (failedCondition >= 0) return failedCondition === 0 ? outcomes.conflict : outcomes.failed
  return deleted === 0 ? outcomes.written : deleted === 1 ? outcomes.deleted : outcomes.counted
}

function countOf({ deleted, failedCondition, found }: WriteResult, outcome: number): number {
  if (outcome >= outcomes.added) return found?.value.length ?? absent
  return outcome === outcomes.counted ? deleted : failedCondition
}

function bytesOf(result: WriteResult): number {
  const outcome = outcomeOf(result)
  if (outcome < outcomes.counted) return resultBytes
  return resultBytes + 2 + (outcome >= outcomes.added ? (result.found?.value.length ?? 0) : 0)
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
