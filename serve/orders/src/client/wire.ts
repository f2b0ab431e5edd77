/** Converts the arguments and results of the embedded interface to and from the messages of orders.proto. */

import type { Infer, Init, Message } from '@orbitkv/grpc'
import {
  type ArgumentKind,
  assertFields,
  type Command,
  fieldsOf,
  type InstrumentRules,
  isReturned,
  type OrderEvent,
  ordersErrors,
  problemOf,
  type Result,
  reportFieldsOf,
  reportValueOf,
} from '@orbitkv/orders'
import { ordersMethods } from '../messages.ts'

type Fields = Record<string, unknown>
type Submit = typeof ordersMethods.submit

/** The fields in which the embedded store takes null for the default. */
const nullableFields: Partial<Record<ArgumentKind, readonly string[]>> = {
  list: ['from', 'to', 'cursor', 'limit'],
  snapshot: ['cursor'],
  orderHistory: ['before', 'limit'],
  executions: ['after', 'limit'],
  events: ['after'],
}
const uint32Max = 2 ** 32 - 1

/**
 * The request for an argument, after the checks of the embedded store. A value that protobuf would change, such as a
 * fractional id, is refused.
 */
export function requestOf<Request>(type: Message<Request>, kind: ArgumentKind, argument: unknown): Init<Request> {
  assertFields(argument, kind)
  const request: Fields = {}
  for (const field of fieldsOf[kind]) request[field] = (argument as Fields | undefined)?.[field]
  if (kind === 'order')
    for (const field of reportFieldsOf(request.type)) request[field] = reportValueOf(argument as Fields, field)
  for (const field of nullableFields[kind] ?? []) request[field] ??= undefined
  if (kind === 'active') request.after = positionOf(request.after as Fields | undefined)
  const changedIn = (fields: Fields): boolean => {
    // Protobuf would take a number for the member of an enum.
    if ((kind === 'order' || kind === 'cancelAll') && [fields.type, fields.side].some(Number.isInteger)) return true
    try {
      const sent = type.create(fields as Init<Request>) as Fields
      return Object.keys(fields).some((field) => field in sent && !isSame(fields[field], sent[field]))
    } catch {
      return true
    }
  }
  if (!changedIn(request)) return request as Init<Request>
  const field = Object.keys(request).find((one) => changedIn({ [one]: request[one] }))
  throw ordersErrors.bad_request({ field, expected: 'a valid value of its type; amounts are decimal strings' })
}

/** The embedded store only compares with a position, so its id may be text, and one without an instrument is the start. */
function positionOf(after: Fields | undefined): Fields | undefined {
  if (typeof after?.instrument !== 'string') return undefined
  const id = Math.max(Math.floor(Number(after.id)), 0)
  return { instrument: Buffer.from(after.instrument).toString(), id: Number.isSafeInteger(id) ? id : 2 ** 48 }
}

/** A count beyond 32 bits limits nothing, and is sent as the largest that fits. */
export function rulesOf(instrument: string, rules: InstrumentRules): InstrumentRules {
  const problem = problemOf(instrument, rules)
  if (problem !== undefined) throw problem
  const large = Object.entries(rules).filter(([, value]) => typeof value === 'number' && value > uint32Max)
  return { ...rules, ...Object.fromEntries(large.map(([name]) => [name, uint32Max])) }
}

function isSame(given: unknown, sent: unknown): boolean {
  if (given === undefined || given === sent) return true
  const isNested = typeof sent === 'object' && typeof given === 'object' && given !== null
  return isNested && Object.entries(sent!).every(([field, value]) => (given as Fields)[field] === value)
}

export function commandOf(command: Command): Init<Infer<Submit['request']>> {
  const request = requestOf(ordersMethods.submit.request, command?.type === 'trade' ? 'trade' : 'order', command)
  // A returned order can be placed again. Its id and version are then ignored.
  return request.type === 'place' && isReturned(command) ? { ...request, id: undefined, version: undefined } : request
}

/** Leaves out the absent fields of a message, as the embedded store does. */
export function present<Value>(message: object | undefined): Value {
  const value: Fields = {}
  for (const field in message) if ((message as Fields)[field] !== undefined) value[field] = (message as Fields)[field]
  return value as Value
}

export const resultOf = (result: Infer<Submit['response']>): Result =>
  present(result.error === undefined ? result : { error: result.error })

export function eventOf(event: Infer<typeof ordersMethods.watchEvents.response>['events'][number]): OrderEvent {
  const { order, price, quantity } = event
  return present({ ...event, order: present(order), price: price || undefined, quantity: quantity || undefined })
}
