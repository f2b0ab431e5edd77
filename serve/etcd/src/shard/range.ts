/**
 * Implements the Range RPC on the shard: filters, sorting, limit and count.
 *
 * A read that is given a `TimeSlice` may stop early, so as not to block the event loop. Its result then has a `rest`
 * field, from which the listener continues at the same revision (api/ranges.ts).
 */

import { KiB } from '@orbitkv/base'
import { GrpcError, status } from '@orbitkv/grpc'
import type { TimeSlice } from '@orbitkv/runtime'
import { noBytes } from '../key-range.ts'
import { responseBytesMax } from '../limits.ts'
import type { KeyValue, RangeRequest } from '../wire/kv.ts'
import type { KeyReader } from './state.ts'

/** The approximate memory of a KeyValue, apart from its key and value. */
const overheadBytes = 300
export const pageBytesMax = 256 * KiB

/** Bounds the memory that one request collects. */
export class ReadBudget {
  #bytes = 0

  charge(kv: KeyValue): KeyValue {
    this.chargeBytes(overheadBytes + kv.key.length + kv.value.length)
    return kv
  }

  chargeBytes(bytes: number): void {
    this.#bytes += bytes
    if (this.#bytes <= responseBytesMax) return
    const text = `the request reads more than ${responseBytesMax} bytes; use a limit or a smaller range`
    throw new GrpcError(status.resourceExhausted, text)
  }
}

/**
 * A range request that is read in key order. Unlike in etcd, a `limit` of 0 means no keys, and Infinity means all keys.
 */
export type Scan = RangeRequest

export interface RangeRest {
  readonly scan: Scan
  /** The original request. Set if the listener must sort the collected keys and apply the limit. */
  readonly sortAs?: RangeRequest
  /** The id of the pin that keeps the revision readable. See `Compaction.hold`. */
  readonly hold?: number | undefined
}

/** One part of a result. If it has a `rest`, further parts follow. */
export interface RangePart {
  kvs: KeyValue[]
  more: boolean
  count: number
  rest?: RangeRest
}

type Comparator = (a: KeyValue, b: KeyValue) => number

const comparators: Readonly<Partial<Record<string, Comparator>>> = {
  VERSION: (a, b) => a.version - b.version,
  CREATE: (a, b) => a.create_revision - b.create_revision,
  MOD: (a, b) => a.mod_revision - b.mod_revision,
  VALUE: (a, b) => Buffer.compare(a.value, b.value),
}

/** Returns the comparator for a request's sort options, or undefined if it sorts by key. */
export function comparatorOf({ sort_target, sort_order }: RangeRequest): Comparator | undefined {
  const compare = comparators[sort_target]
  return compare !== undefined && sort_order === 'DESCEND' ? (a, b) => compare(b, a) : compare
}

export function limitOf({ limit }: RangeRequest): number {
  return limit > 0 ? limit : Number.POSITIVE_INFINITY
}

export function withoutValue(kv: KeyValue): KeyValue {
  return kv.value.length === 0 ? kv : { ...kv, value: noBytes }
}

export function readRange(reader: KeyReader, request: RangeRequest, budget: ReadBudget, slice?: TimeSlice): RangePart {
  const limit = limitOf(request)
  const compare = request.count_only ? undefined : comparatorOf(request)
  if (compare === undefined) return scanRange(reader, { ...request, limit }, budget, slice)
  // Given a sort target but neither an order nor a filter, etcd applies the limit first and sorts only that page.
  const stopsAtLimit = request.sort_order === 'NONE' && !hasFilter(request)
  const scan: Scan = {
    ...request,
    sort_order: 'NONE',
    limit: stopsAtLimit ? limit + 1 : Number.POSITIVE_INFINITY,
    keys_only: request.keys_only && request.sort_target !== 'VALUE',
  }
  const part = scanRange(reader, scan, budget, slice)
  if (part.rest !== undefined) return { ...part, rest: { ...part.rest, sortAs: request } }
  const kvs = part.kvs.sort(compare).slice(0, limit)
  return { kvs: request.keys_only ? kvs.map(withoutValue) : kvs, more: part.kvs.length > limit, count: part.count }
}

export function scanRange(reader: KeyReader, scan: Scan, budget: ReadBudget, slice?: TimeSlice): RangePart {
  if (scan.count_only) return countRange(reader, scan, slice)
  const { revision, keys_only, limit } = scan
  const kvs: KeyValue[] = []
  let count = 0
  let bytes = 0
  let isOver = false
  for (const kv of reader.scan(scan, { revision, withValues: !keys_only, reverse: scan.sort_order === 'DESCEND' })) {
    const passes = passesFilter(kv, scan)
    if (passes && kvs.length === limit) {
      const others = countRange(reader, startingAt(scan, kv.key), slice)
      return { ...others, kvs, more: true, count: count + others.count }
    }
    if (isOver) {
      return { kvs, more: false, count, rest: { scan: { ...startingAt(scan, kv.key), limit: limit - kvs.length } } }
    }
    count++
    const kvBytes = kv.key.length + kv.value.length
    if (passes) {
      kvs.push(budget.charge(keys_only ? withoutValue(kv) : kv))
      bytes += kvBytes
    }
    isOver = slice !== undefined && (slice.isOver(kvBytes) || bytes >= pageBytesMax)
  }
  return { kvs, more: false, count }
}

function countRange(reader: KeyReader, scan: Scan, slice: TimeSlice | undefined): RangePart {
  const { count, next } = reader.count(scan, scan.revision, slice)
  if (next === undefined) return { kvs: [], more: false, count }
  return { kvs: [], more: false, count, rest: { scan: { ...scan, key: next, count_only: true } } }
}

/** Narrows a scan so that it resumes at `key`, in the scan's direction. */
function startingAt(scan: Scan, key: Uint8Array): Scan {
  return scan.sort_order === 'DESCEND' ? { ...scan, range_end: Buffer.concat([key, Buffer.of(0)]) } : { ...scan, key }
}

function hasFilter(request: RangeRequest): boolean {
  const { min_mod_revision, max_mod_revision, min_create_revision, max_create_revision } = request
  return (min_mod_revision || max_mod_revision || min_create_revision || max_create_revision) !== 0
}

function passesFilter(kv: KeyValue, request: RangeRequest): boolean {
  return (
    isWithin(kv.mod_revision, request.min_mod_revision, request.max_mod_revision) &&
    isWithin(kv.create_revision, request.min_create_revision, request.max_create_revision)
  )
}

function isWithin(revision: number, min: number, max: number): boolean {
  return revision >= min && (max === 0 || revision <= max)
}
