/** Messages of the KV and Watch services. Field names are etcd's, because the JSON gateway exposes them. */

import {
  bool,
  bytes,
  enumeration,
  type Infer,
  int53,
  int64,
  type Message,
  message,
  nested,
  optional,
  repeated,
  string,
  uint64,
} from '@orbitkv/grpc'

export const ResponseHeader = message({
  cluster_id: uint64(1),
  member_id: uint64(2),
  revision: int53(3),
  raft_term: int53(4),
})
export type ResponseHeader = Infer<typeof ResponseHeader>
export const header = nested(1, ResponseHeader)

export const KeyValue = message({
  key: bytes(1),
  create_revision: int53(2),
  mod_revision: int53(3),
  version: int53(4),
  value: bytes(5),
  lease: int64(6),
})
export type KeyValue = Infer<typeof KeyValue>

export const RangeRequest = message({
  key: bytes(1),
  range_end: bytes(2),
  limit: int53(3),
  revision: int53(4),
  sort_order: enumeration(5, ['NONE', 'ASCEND', 'DESCEND']),
  sort_target: enumeration(6, ['KEY', 'VERSION', 'CREATE', 'MOD', 'VALUE']),
  serializable: bool(7),
  keys_only: bool(8),
  count_only: bool(9),
  min_mod_revision: int53(10),
  max_mod_revision: int53(11),
  min_create_revision: int53(12),
  max_create_revision: int53(13),
})
export type RangeRequest = Infer<typeof RangeRequest>
export const RangeResponse = message({ header, kvs: repeated(nested(2, KeyValue)), more: bool(3), count: int53(4) })
export type RangeResponse = Infer<typeof RangeResponse>

export const PutRequest = message({
  key: bytes(1),
  value: bytes(2),
  lease: int64(3),
  prev_kv: bool(4),
  ignore_value: bool(5),
  ignore_lease: bool(6),
})
export type PutRequest = Infer<typeof PutRequest>
export const PutResponse = message({ header, prev_kv: nested(2, KeyValue) })
export type PutResponse = Infer<typeof PutResponse>

export const DeleteRangeRequest = message({ key: bytes(1), range_end: bytes(2), prev_kv: bool(3) })
export type DeleteRangeRequest = Infer<typeof DeleteRangeRequest>
export const DeleteRangeResponse = message({ header, deleted: int53(2), prev_kvs: repeated(nested(3, KeyValue)) })
export type DeleteRangeResponse = Infer<typeof DeleteRangeResponse>

const Compare = message({
  result: enumeration(1, ['EQUAL', 'GREATER', 'LESS', 'NOT_EQUAL']),
  target: enumeration(2, ['VERSION', 'CREATE', 'MOD', 'VALUE', 'LEASE']),
  key: bytes(3),
  version: optional(int53(4)),
  create_revision: optional(int53(5)),
  mod_revision: optional(int53(6)),
  value: optional(bytes(7)),
  lease: optional(int64(8)),
  range_end: bytes(64),
})
export type Compare = Infer<typeof Compare>

const RequestOp = message({
  request_range: nested(1, RangeRequest),
  request_put: nested(2, PutRequest),
  request_delete_range: nested(3, DeleteRangeRequest),
  request_txn: nested(4, (): Message<TxnRequest> => TxnRequest),
})
export type RequestOp = Infer<typeof RequestOp>

export interface TxnRequest {
  compare: Compare[]
  success: RequestOp[]
  failure: RequestOp[]
}
export const TxnRequest: Message<TxnRequest> = message({
  compare: repeated(nested(1, Compare)),
  success: repeated(nested(2, RequestOp)),
  failure: repeated(nested(3, RequestOp)),
})

const ResponseOp = message({
  response_range: nested(1, RangeResponse),
  response_put: nested(2, PutResponse),
  response_delete_range: nested(3, DeleteRangeResponse),
  response_txn: nested(4, (): Message<TxnResponse> => TxnResponse),
})
export type ResponseOp = Partial<Infer<typeof ResponseOp>>

export interface TxnResponse {
  header: ResponseHeader | undefined
  succeeded: boolean
  responses: ResponseOp[]
}
export const TxnResponse: Message<TxnResponse> = message({
  header,
  succeeded: bool(2),
  responses: repeated(nested(3, ResponseOp)),
})

const WatchCreateRequest = message({
  key: bytes(1),
  range_end: bytes(2),
  start_revision: int53(3),
  progress_notify: bool(4),
  filters: repeated(enumeration(5, ['NOPUT', 'NODELETE'])),
  prev_kv: bool(6),
  watch_id: int64(7),
  fragment: bool(8),
})
export type WatchCreateRequest = Infer<typeof WatchCreateRequest>

export const WatchRequest = message({
  create_request: nested(1, WatchCreateRequest),
  cancel_request: nested(2, message({ watch_id: int64(1) })),
  progress_request: nested(3, message({})),
})
export type WatchRequest = Infer<typeof WatchRequest>

const Event = message({
  type: enumeration(1, ['PUT', 'DELETE']),
  kv: nested(2, KeyValue),
  prev_kv: nested(3, KeyValue),
})
export type Event = Infer<typeof Event> & { kv: KeyValue }

export const WatchResponse = message({
  header,
  watch_id: int64(2),
  created: bool(3),
  canceled: bool(4),
  compact_revision: int53(5),
  cancel_reason: string(6),
  fragment: bool(7),
  events: repeated(nested(11, Event)),
})
export type WatchResponse = Infer<typeof WatchResponse>
