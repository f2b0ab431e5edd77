/** Implements the Txn RPC. As in etcd, every comparison, even a nested one, sees the state before the transaction. */

import { noBytes } from '../key-range.ts'
import { failures } from '../wire/failures.ts'
import type { Compare, KeyValue, RequestOp, ResponseHeader, ResponseOp, TxnRequest } from '../wire/kv.ts'
import type { BodyOf } from '../wire/methods.ts'
import type { Leases } from './leases.ts'
import type { PagedReads } from './paged-reads.ts'
import { readRange } from './range.ts'
import { absentKeyValue } from './records.ts'
import type { State } from './state.ts'
import { WriteSet } from './write-set.ts'

type LeaseCheck = Pick<Leases, 'assertAttachable'>

/**
 * Runs a transaction. If `pages` is given and the transaction writes nothing, a large range may return only its first
 * part, for the listener to continue.
 */
export function runTxn(state: State, leases: LeaseCheck, request: TxnRequest, pages?: PagedReads): BodyOf<'txn'> {
  const succeeded = new Set<TxnRequest>()
  const writes = new WriteSet(state)
  const branchOf = (txn: TxnRequest): RequestOp[] => (succeeded.has(txn) ? txn.success : txn.failure)

  function choose(txn: TxnRequest): RequestOp[] {
    if (txn.compare.every((compare) => holds(state, compare))) succeeded.add(txn)
    return branchOf(txn).flatMap((operation) => (operation.request_txn ? choose(operation.request_txn) : operation))
  }

  function run(txn: TxnRequest): BodyOf<'txn'> {
    return { succeeded: succeeded.has(txn), responses: branchOf(txn).map(apply) }
  }

  function apply({ request_range, request_put, request_delete_range, request_txn }: RequestOp): ResponseOp {
    if (request_txn) return { response_txn: withHeader(run(request_txn), 0) }
    if (request_put) return { response_put: withHeader(writes.put(request_put), writes.revision) }
    if (request_range) {
      const reader = request_range.revision > 0 ? state : writes
      const part =
        pages && isReadOnly
          ? pages.first(request_range, writes.budget)
          : readRange(reader, request_range, writes.budget)
      return { response_range: withHeader(part, writes.revision) }
    }
    return { response_delete_range: withHeader(writes.deleteRange(request_delete_range!), writes.revision) }
  }

  const operations = choose(request)
  const isReadOnly = operations.every(({ request_range }) => request_range !== undefined)
  assertApplicable(state, leases, operations)
  const response = run(request)
  writes.commit()
  return response
}

/** Checks that the operations can be applied. The order of the checks matches etcd's, so clients see the same error. */
function assertApplicable(state: State, leases: LeaseCheck, operations: readonly RequestOp[]): void {
  for (const { request_put: put } of operations) {
    if (put === undefined) continue
    if ((put.ignore_value || put.ignore_lease) && state.get(put.key, false) === undefined) throw failures.keyNotFound()
    leases.assertAttachable(put.lease)
  }
  for (const { request_range: range } of operations) if (range?.revision) state.assertReadable(range.revision)
}

/** Adds the header of a response nested in a Txn. Such a header carries only a revision. */
function withHeader<Body>(body: Body, revision: number): Body & { header: ResponseHeader } {
  return { ...body, header: { cluster_id: 0n, member_id: 0n, revision, raft_term: 0 } }
}

function holds(state: State, compare: Compare): boolean {
  let isEmpty = true
  for (const kv of state.scan(compare, { withValues: compare.target === 'VALUE' })) {
    if (!holdsFor(kv, compare)) return false
    isEmpty = false
  }
  return !isEmpty || (compare.target !== 'VALUE' && holdsFor(absentKeyValue(compare.key), compare))
}

function holdsFor(kv: KeyValue, compare: Compare): boolean {
  const difference = differenceOf(kv, compare)
  if (compare.result === 'EQUAL') return difference === 0
  if (compare.result === 'NOT_EQUAL') return difference !== 0
  if (compare.result === 'GREATER') return difference > 0
  if (compare.result === 'LESS') return difference < 0
  return true
}

function differenceOf(kv: KeyValue, compare: Compare): number {
  if (compare.target === 'VERSION') return kv.version - (compare.version ?? 0)
  if (compare.target === 'CREATE') return kv.create_revision - (compare.create_revision ?? 0)
  if (compare.target === 'MOD') return kv.mod_revision - (compare.mod_revision ?? 0)
  if (compare.target === 'VALUE') return Buffer.compare(kv.value, compare.value ?? noBytes)
  if (compare.target === 'LEASE') return Number(kv.lease - (compare.lease ?? 0n))
  return 0
}

/** Lists a transaction and all the transactions nested in either of its branches. */
export function flattenTxn(txn: TxnRequest, into: TxnRequest[] = []): TxnRequest[] {
  into.push(txn)
  for (const { request_txn } of [...txn.success, ...txn.failure]) if (request_txn) flattenTxn(request_txn, into)
  return into
}

/** Whether every operation is a serializable Range. As in etcd, any replica may then answer the transaction. */
export function isSerializable({ success, failure }: TxnRequest): boolean {
  return [...success, ...failure].every(({ request_range }) => request_range?.serializable === true)
}
