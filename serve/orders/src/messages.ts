/** The methods of orders.proto. Messages decode straight into the types of the order store; a test compares the two. */

import {
  bool,
  enumeration,
  type Field,
  type Infer,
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
import { eventTypes, sides, states } from '@orbitkv/orders'

export const commandTypes = ['place', 'amend', 'reduce', 'cancel', 'fill', 'expire'] as const

/** Undefined when unspecified. */
function choice<const Name extends string>(number: number, names: readonly Name[]): Field<Name | number | undefined> {
  return { ...enumeration(number, [undefined as unknown as Name, ...names]), initial: () => undefined }
}

const nameOf = <Name>(names: readonly Name[], number: number): Name | number => names[number - 1] ?? number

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
  expiresAt: int53(10),
})

const result = message({
  id: int53(1),
  state: choice(2, states),
  version: uint32(3),
  sequence: int53(4),
  duplicate: bool(5),
  error: nested(6, message({ code: string(1), message: string(2), retry: string(3) })),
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
})

const level = message({ price: string(1), quantity: string(2), orders: uint32(3) })
const instrument = message({ name: string(1), sequence: int53(2), openOrders: int53(3), archiveBacklog: int53(4) })
const event = message({
  sequence: int53(1),
  type: choice(2, eventTypes),
  order: nested(3, order),
  price: string(4),
  quantity: string(5),
})

const anyCommand = nested(1, command)
const readText = string(0).read
const readInteger = int53(0).read
const tag = (number: number, wireType: 0 | 2): number => number * 8 + wireType

/** Batches carry nearly all of the traffic, and this reads their commands in half the time of the general codec. */
const batchCommand: typeof anyCommand = {
  ...anyCommand,
  read(reader, depth) {
    const start = reader.pos
    const end = reader.uint32() + reader.pos
    const read: Infer<typeof command> = {
      type: undefined,
      instrument: '',
      id: undefined,
      clientOrderId: undefined,
      user: undefined,
      side: undefined,
      price: undefined,
      quantity: undefined,
      version: undefined,
      expiresAt: 0,
    }
    while (reader.pos < end) {
      const next = reader.uint32()
      if (next === tag(1, 0)) read.type = nameOf(commandTypes, reader.int32())
      else if (next === tag(2, 2)) read.instrument = readText(reader, depth)
      else if (next === tag(3, 0)) read.id = readInteger(reader, depth)
      else if (next === tag(4, 2)) read.clientOrderId = readText(reader, depth)
      else if (next === tag(5, 2)) read.user = readText(reader, depth)
      else if (next === tag(6, 0)) read.side = nameOf(sides, reader.int32())
      else if (next === tag(7, 2)) read.price = readText(reader, depth)
      else if (next === tag(8, 2)) read.quantity = readText(reader, depth)
      else if (next === tag(9, 0)) read.version = reader.uint32()
      else if (next === tag(10, 0)) read.expiresAt = readInteger(reader, depth)
      else reader.pos = Number.POSITIVE_INFINITY
    }
    if (reader.pos === end) return read
    // The general codec skips unknown fields and reports malformed ones.
    reader.pos = start
    return anyCommand.read(reader, depth)
  },
}

const batch = message({ commands: repeated(batchCommand) })
const results = message({ results: repeated(nested(1, result)) })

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
  getOrder: method(
    'GetOrder',
    message({
      instrument: string(1),
      id: optional(int53(2)),
      clientOrderId: optional(string(3)),
      user: optional(string(4)),
      eventual: bool(5),
    }),
    order,
  ),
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
    message({ sequence: int53(1), bids: repeated(nested(2, level)), asks: repeated(nested(3, level)) }),
  ),
  listInstruments: method(
    'ListInstruments',
    message({ eventual: bool(1) }),
    message({ instruments: repeated(nested(1, instrument)) }),
  ),
  watchEvents: method(
    'WatchEvents',
    message({ instrument: string(1), after: optional(int53(2)), user: optional(string(3)) }),
    message({ events: repeated(nested(1, event)), sequence: int53(2) }),
  ),
}
