/** Range: filters, sorting, limit and count. */

import { GrpcError, status } from '@orbitkv/grpc'
import { noBytes } from '../key-range.ts'
import { responseBytesMax } from '../limits.ts'
import type { KeyValue, RangeRequest } from '../wire/kv.ts'
import type { BodyOf } from '../wire/methods.ts'
import type { KeyReader } from './state.ts'

/** The approximate memory of a KeyValue beside its bytes. */
const overheadBytes = 300

/** Bounds the memory that one request collects. */
export class ReadBudget {
  #bytes = 0

  charge(kv: KeyValue): KeyValue {
    this.#bytes += overheadBytes + kv.key.length + kv.value.length
    if (this.#bytes <= responseBytesMax) return kv
    const text = `the request reads more than ${responseBytesMax} bytes; use a limit or a smaller range`
    throw new GrpcError(status.resourceExhausted, text)
  }
}

const comparators: Readonly<Record<string, (a: KeyValue, b: KeyValue) => number>> = {
  VERSION: (a, b) => a.version - b.version,
  CREATE: (a, b) => a.create_revision - b.create_revision,
  MOD: (a, b) => a.mod_revision - b.mod_revision,
  VALUE: (a, b) => Buffer.compare(a.value, b.value),
}

export function readRange(reader: KeyReader, request: RangeRequest, budget: ReadBudget): BodyOf<'range'> {
  const { revision, sort_order, sort_target, keys_only } = request
  if (request.count_only) return { kvs: [], more: false, count: reader.count(request, revision) }
  const limit = request.limit > 0 ? request.limit : Number.POSITIVE_INFINITY
  const compare = comparators[sort_target]
  const isDescending = sort_order === 'DESCEND'
  // Given a sort target but neither an order nor a filter, etcd applies the limit first and sorts only that page.
  const stopsAtLimit = compare === undefined || (sort_order === 'NONE' && !hasFilter(request))
  const withValues = !keys_only || sort_target === 'VALUE'
  let kvs: KeyValue[] = []
  let count = 0
  for (const kv of reader.scan(request, { revision, withValues, reverse: isDescending && compare === undefined })) {
    count++
    if (passesFilter(kv, request)) kvs.push(budget.charge(kv))
    if (stopsAtLimit && kvs.length > limit) break
  }
  const more = kvs.length > limit
  if (more && stopsAtLimit) count = reader.count(request, revision)
  if (compare !== undefined) kvs.sort(isDescending ? (a, b) => compare(b, a) : compare)
  if (more) kvs.length = limit
  if (keys_only) kvs = kvs.map((kv) => ({ ...kv, value: noBytes }))
  return { kvs, more, count }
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
