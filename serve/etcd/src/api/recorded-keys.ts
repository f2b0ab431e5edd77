/** Finds the keys of an etcd request, for the request record. */

import { type RecordedKeys, type RequestRecord, recordedKey } from '@orbitkv/access'
import { prefixEnd } from '@orbitkv/bytes'
import type { TxnRequest, TxnResponse } from '../wire/kv.ts'

interface KeyRange {
  readonly key: Uint8Array
  readonly range_end?: Uint8Array
}

/** The keys of a request of the KV service. Those of a transaction are the first that it names. */
export function keysOf(request: unknown): RecordedKeys | undefined {
  const { key, compare, success } = request as Partial<KeyRange & TxnRequest>
  if (key instanceof Uint8Array) return describe(request as KeyRange)
  const [first] = success ?? []
  const inner = compare?.[0] ?? first?.request_range ?? first?.request_put ?? first?.request_delete_range
  return inner && describe(inner)
}

/** Whether a request may change keys or leases. As in etcd, a transaction only reads if it has nothing but ranges. */
export function isWrite(operation: string, request: unknown): boolean {
  if (operation !== 'Txn') return /^(Put|DeleteRange|LeaseGrant|LeaseRevoke)$/.test(operation)
  const { success, failure } = request as TxnRequest
  return [...success, ...failure].some(({ request_range }) => request_range === undefined)
}

/** Notes the deletes of the branch that ran. A failure or a paged response does not name it, so both are noted. */
export function noteDeletes(record: RequestRecord, request: TxnRequest, response: unknown): void {
  const known = (response as Partial<TxnResponse> | undefined)?.responses && (response as TxnResponse)
  if (known === undefined) record.outcome = 'allowed'
  for (const deleted of deletesOf(request, known)) record.noteDelete(deleted)
}

function deletesOf({ success, failure }: TxnRequest, response: TxnResponse | undefined): RecordedKeys[] {
  const operations = response === undefined ? [...success, ...failure] : response.succeeded ? success : failure
  return operations.flatMap(({ request_delete_range: range, request_txn: nested }, index) => {
    if (nested !== undefined) return deletesOf(nested, response?.responses[index]?.response_txn)
    return range === undefined ? [] : [describe(range)]
  })
}

function describe({ key, range_end: end }: KeyRange): RecordedKeys {
  if (end === undefined || end.length === 0) return { key: recordedKey(key) }
  const keys = { key: recordedKey(key), rangeEnd: recordedKey(end) }
  if (keys.key === '\0' && keys.rangeEnd === '\0') return { key: '', isPrefix: true }
  return Buffer.compare(end, prefixEnd(key) ?? key) === 0 ? { key: keys.key, isPrefix: true } : keys
}
