/**
 * Stateless validation of KV requests. The checks run in the same order as in etcd, so a request with two mistakes gets
 * the same error as it would there.
 */

import { GrpcError, status } from '@orbitkv/grpc'
import type { KeyRange } from '../key-range.ts'
import { contains, type Interval, keyText } from '../key-range.ts'
import { type EtcdLimits, keyBytesMax } from '../limits.ts'
import { failures } from '../wire/failures.ts'
import type { PutRequest, RangeRequest, RequestOp, TxnRequest } from '../wire/kv.ts'

/**
 * etcd limits the operations at each level of a nested transaction. We also limit the total, to this multiple of the
 * per-level limit.
 */
const treeFactor = 32

/** Like the other checks, returns the total size of the keys and values in the request. */
export function checkKeyRange({ key, range_end }: KeyRange): number {
  if (key.length === 0) throw failures.emptyKey()
  return key.length + range_end.length
}

export function checkRange(request: RangeRequest): number {
  const bytes = checkKeyRange(request)
  if (typeof request.sort_order === 'number' || typeof request.sort_target === 'number') throw failures.invalidSort()
  return bytes
}

export function checkPut({ key, value, lease, ignore_value, ignore_lease }: PutRequest): number {
  if (key.length === 0) throw failures.emptyKey()
  if (ignore_value && value.length > 0) throw failures.valueProvided()
  if (ignore_lease && lease !== 0n) throw failures.leaseProvided()
  if (key.length > keyBytesMax) {
    throw new GrpcError(status.invalidArgument, `the key has ${key.length} bytes, the limit is ${keyBytesMax}`)
  }
  return key.length + value.length
}

export function checkTxn(request: TxnRequest, { txnOperationsMax }: EtcdLimits): number {
  let bytes = 0
  let total = 0

  function visit({ compare, success, failure }: TxnRequest, allowed: number): void {
    const width = Math.max(compare.length, success.length, failure.length)
    total += width
    if (width > allowed || total > treeFactor * txnOperationsMax) throw failures.tooManyOperations()
    for (const comparison of compare) bytes += checkKeyRange(comparison) + (comparison.value?.length ?? 0)
    for (const operation of [...success, ...failure]) {
      // etcd returns "key not found" for an empty operation.
      if (Object.values(operation).filter(Boolean).length !== 1) throw failures.keyNotFound()
      if (operation.request_range) bytes += checkRange(operation.request_range)
      if (operation.request_put) bytes += checkPut(operation.request_put)
      if (operation.request_delete_range) bytes += checkKeyRange(operation.request_delete_range)
      if (operation.request_txn) visit(operation.request_txn, allowed - width)
    }
  }

  visit(request, txnOperationsMax)
  checkDuplicates(request.success)
  checkDuplicates(request.failure)
  return bytes
}

/** Refuses a branch that may put a key twice, or both put and delete it. Returns what the branch may write. */
function checkDuplicates(branch: readonly RequestOp[]): { puts: Set<string>; deletes: Interval[] } {
  const puts = new Set<string>()
  const deletes = branch.flatMap(({ request_delete_range: range }) => {
    // etcd takes a range end of \0 literally here, so an unbounded delete conflicts with nothing.
    return range ? { start: keyText(range.key), end: keyText(range.range_end) || `${keyText(range.key)}\0` } : []
  })
  const addPut = (key: string): void => {
    if (puts.has(key) || deletes.some((interval) => contains(interval, key))) throw failures.duplicateKey()
    puts.add(key)
  }
  for (const { request_txn } of branch) {
    if (request_txn === undefined) continue
    const success = checkDuplicates(request_txn.success)
    const failure = checkDuplicates(request_txn.failure)
    // Only one of the two branches runs, so they may write the same keys.
    for (const key of new Set([...success.puts, ...failure.puts])) addPut(key)
    for (const interval of [...success.deletes, ...failure.deletes]) deletes.push(interval)
  }
  for (const { request_put } of branch) if (request_put) addPut(keyText(request_put.key))
  return { puts, deletes }
}
