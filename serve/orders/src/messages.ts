/** The methods of orders.proto. Messages decode straight into the types of the order store; a test compares the two. */

import { messageOf } from '@orbitkv/base'
import {
  bool,
  enumeration,
  type Field,
  int53,
  type Message,
  type Method,
  message,
  nested,
  optional,
  repeated,
  string,
  uint32,
} from '@orbitkv/grpc'
import { commandTypes, eventTypes, ordersErrors, sides, states } from '@orbitkv/orders'
import protobuf from 'protobufjs/minimal.js'

/** An enum field that decodes to one of `names`, or to undefined when it is unspecified. */
function choice<const Name extends string>(number: number, names: readonly Name[]): Field<Name | number | undefined> {
  return { ...enumeration(number, [undefined as unknown as Name, ...names]), initial: () => undefined }
}

/** The metadata with which a client says that it sends an `expires_at` of 0 only on purpose. Older servers ignore it. */
export const zeroExpiryHeader = 'orbit-zero-expiry'

const command = message({
  type: choice(1, commandTypes),
  instrument: string(2),
  id: optional(int53(3)),
  clientOrderId: optional(string(4)),
  user: optional(string(5)),
  side: choice(6, sides),
  price: optional(string(7)),
  quantity: optional(string(8)),
  version: optional(uint32(9)),
  expiresAt: optional(int53(10)),
  data: optional(string(11)),
  tradeId: optional(string(12)),
  buyId: optional(int53(13)),
  sellId: optional(int53(14)),
  buyVersion: optional(uint32(15)),
  sellVersion: optional(uint32(16)),
  reportId: optional(string(17)),
  allowLate: optional(bool(18)),
})

const error = message({ code: string(1), message: string(2), retry: string(3) })
const result = message({
  id: int53(1),
  state: choice(2, states),
  version: uint32(3),
  sequence: int53(4),
  duplicate: bool(5),
  error: nested(6, error),
  sell: nested(7, message({ id: int53(1), state: choice(2, states), version: uint32(3) })),
})

const order = message({
  instrument: string(1),
  id: int53(2),
  clientOrderId: string(3),
  user: string(4),
  side: choice(5, sides),
  state: choice(6, states),
  price: string(7),
  quantity: string(8),
  filled: string(9),
  remaining: string(10),
  version: uint32(11),
  createdAt: int53(12),
  updatedAt: int53(13),
  expiresAt: int53(14),
  data: optional(string(15)),
  priority: optional(int53(16)),
})

const level = message({ price: string(1), quantity: string(2), orders: uint32(3) })
const instrument = message({
  name: string(1),
  sequence: int53(2),
  openOrders: int53(3),
  archiveBacklog: int53(4),
  halted: bool(5),
  problem: optional(string(6)),
})
const event = message({
  sequence: int53(1),
  type: choice(2, eventTypes),
  order: nested(3, order),
  price: string(4),
  quantity: string(5),
  tradeId: optional(string(6)),
  reportId: optional(string(7)),
})
const execution = message({
  instrument: string(1),
  sequence: int53(2),
  orderId: int53(3),
  user: string(4),
  side: choice(5, sides),
  price: string(6),
  quantity: string(7),
  executedAt: int53(8),
  tradeId: optional(string(9)),
  reportId: optional(string(10)),
})
const rules = message({
  tick: string(1),
  lot: string(2),
  priceMin: optional(string(3)),
  priceMax: optional(string(4)),
  quantityMin: optional(string(5)),
  quantityMax: optional(string(6)),
  notionalMin: optional(string(7)),
  notionalMax: optional(string(8)),
  openOrdersMax: optional(uint32(9)),
  ordersPerSecondMax: optional(uint32(10)),
  priceScale: optional(uint32(11)),
  quantityScale: optional(uint32(12)),
})

const batch = message({ commands: repeated(nested(1, command)), atomic: bool(2) })
const results = message({
  results: repeated(nested(1, result)),
  error: nested(2, error),
  errorIndex: optional(uint32(3)),
})
const depth = message({ sequence: int53(1), bids: repeated(nested(2, level)), asks: repeated(nested(3, level)) })
const named = message({ instrument: string(1) })
const empty = message({})
const orderQuery = {
  instrument: string(1),
  id: optional(int53(2)),
  clientOrderId: optional(string(3)),
  user: optional(string(4)),
  eventual: bool(5),
}

const listQuery = message({
  instrument: optional(string(1)),
  user: optional(string(2)),
  from: optional(int53(3)),
  to: optional(int53(4)),
  cursor: optional(string(5)),
  limit: optional(uint32(6)),
  eventual: bool(7),
})
const eventQuery = message({ instrument: string(1), after: optional(int53(2)), user: optional(string(3)) })
const eventPage = message({ events: repeated(nested(1, event)), sequence: int53(2) })
const orderPage = message({ orders: repeated(nested(1, order)), next: optional(string(2)) })

function method<Request, Response>(
  name: string,
  request: Message<Request>,
  response: Message<Response>,
): Method<Request, Response> {
  return { path: `/orbit.orders.v1.Orders/${name}`, request, response }
}

export const ordersMethods = {
  submit: method('Submit', command, result),
  execute: method('Execute', batch, results),
  executeStream: method('ExecuteStream', batch, results),
  cancelAll: method(
    'CancelAll',
    message({ instrument: optional(string(1)), user: optional(string(2)), side: choice(3, sides) }),
    message({ cancelled: int53(1) }),
  ),
  getOrder: method('GetOrder', message(orderQuery), order),
  listActive: method(
    'ListActive',
    message({
      instrument: optional(string(1)),
      user: optional(string(2)),
      after: nested(3, message({ instrument: string(1), id: int53(2) })),
      limit: optional(uint32(4)),
      eventual: bool(5),
    }),
    message({ orders: repeated(nested(1, order)) }),
  ),
  getDepth: method(
    'GetDepth',
    message({ instrument: string(1), levels: optional(uint32(2)), eventual: bool(3) }),
    depth,
  ),
  listInstruments: method(
    'ListInstruments',
    message({ eventual: bool(1) }),
    message({ instruments: repeated(nested(1, instrument)) }),
  ),
  watchEvents: method('WatchEvents', eventQuery, eventPage),
  listEvents: method('ListEvents', eventQuery, eventPage),
  watchDepth: method('WatchDepth', message({ instrument: string(1), levels: optional(uint32(2)) }), depth),
  getSnapshot: method(
    'GetSnapshot',
    message({ instrument: string(1), cursor: optional(string(2)), limit: optional(uint32(3)), eventual: bool(4) }),
    message({ sequence: int53(1), orders: repeated(nested(2, order)), next: optional(string(3)) }),
  ),
  listOrderHistory: method(
    'ListOrderHistory',
    message({
      instrument: string(1),
      user: optional(string(2)),
      before: optional(int53(3)),
      limit: optional(uint32(4)),
      eventual: bool(5),
    }),
    message({ orders: repeated(nested(1, order)), next: optional(int53(2)) }),
  ),
  listExecutions: method(
    'ListExecutions',
    message({ ...orderQuery, after: optional(int53(6)), limit: optional(uint32(7)) }),
    message({ executions: repeated(nested(1, execution)) }),
  ),
  listOpen: method('ListOpen', listQuery, orderPage),
  listFinished: method('ListFinished', listQuery, orderPage),
  listTrades: method(
    'ListTrades',
    listQuery,
    message({ executions: repeated(nested(1, execution)), next: optional(string(2)) }),
  ),
  getRules: method('GetRules', named, rules),
  configureInstrument: method(
    'ConfigureInstrument',
    message({ instrument: string(1), rules: nested(2, rules) }),
    empty,
  ),
  haltInstrument: method('HaltInstrument', named, empty),
  resumeInstrument: method('ResumeInstrument', named, empty),
  retireInstrument: method('RetireInstrument', named, empty),
  archiveNow: method('ArchiveNow', empty, empty),
}

function refuseField(this: protobuf.Reader): never {
  throw new Error(`this server does not know the field before byte ${this.pos}`)
}

/** Refuses an unknown field at any depth: it may be a term or filter of a newer client. Throws `orders.bad_request`. */
export function decodeRequest<Request>(type: Message<Request>, bytes: Uint8Array): Request {
  const reader = protobuf.Reader.create(bytes)
  reader.skipType = refuseField
  try {
    return type.read(reader, bytes.length, 0)
  } catch (cause) {
    throw ordersErrors.bad_request({ field: 'the request', expected: `as in orders.proto: ${messageOf(cause)}` }, cause)
  }
}
