/** What the order routes share. The schemas check shapes; the store checks values and rules. */

import { type ApiRequest, fields } from '@orbitkv/http'
import { type CommandType, commandTypes, ordersErrors, sides, states } from '@orbitkv/orders'
import * as v from 'valibot'
import type { CommandInput, Session } from '../session.ts'

export type SessionOf = (request: ApiRequest) => Session

export const instrumentPath = '/v1/instruments/{instrument}'
export const instrumentOf = (request: ApiRequest): string => request.param('instrument').toString()

export function idOf(request: ApiRequest): number {
  const id = request.param('id').toString()
  if (/^\d{1,15}$/.test(id)) return Number(id)
  throw ordersErrors.bad_request({ field: 'id', expected: 'a positive integer' })
}

const { integer } = fields
export const text = v.string()
export const maybe = v.optional
export const decimal = v.pipe(
  v.string('expected a decimal string, such as "12.5"'),
  v.description('A decimal, such as "12.5"'),
)
export const side = v.picklist(sides)
const state = v.picklist(states)
export const consistency = maybe(v.picklist(['strong', 'eventual']))
export const noQuery = v.strictObject({})
export const readQuery = v.strictObject({ consistency })

export const placement = v.strictObject({
  instrument: text,
  clientOrderId: text,
  user: maybe(text),
  side,
  price: decimal,
  quantity: decimal,
  expiresAt: maybe(integer()),
  data: maybe(text),
})
const version = maybe(integer(1))
export const trade = {
  ...{ tradeId: text, buyId: integer(1), sellId: integer(1), price: decimal, quantity: decimal },
  ...{ buyVersion: version, sellVersion: version },
}
export const changes = {
  amend: { version, price: maybe(decimal), quantity: maybe(decimal) },
  reduce: { version, quantity: decimal, reportId: maybe(text) },
  cancel: { version },
  fill: { version, quantity: decimal, price: maybe(decimal), reportId: maybe(text), allowLate: maybe(v.boolean()) },
  expire: { version },
}
const target = { instrument: text, id: maybe(integer(1)), clientOrderId: maybe(text), user: maybe(text) }
const termsOf = (type: CommandType): v.ObjectEntries => {
  if (type === 'place') return placement.entries
  return type === 'trade' ? { instrument: text, ...trade } : { ...target, ...changes[type] }
}
export const command = v.variant(
  'type',
  commandTypes.map((type) => v.strictObject({ type: v.literal(type), ...termsOf(type) })),
) as unknown as v.GenericSchema<unknown, CommandInput>

export const ack = v.object({
  id: integer(),
  state,
  version: integer(),
  sequence: integer(),
  duplicate: v.boolean(),
  sell: maybe(v.object({ id: integer(), state, version: integer() })),
})
export const rejection = v.object({ error: v.object({ code: maybe(text), message: text }) })
export const level = v.object({ price: decimal, quantity: decimal, orders: integer() })
export const order = v.object({
  ...{ instrument: text, id: integer(), clientOrderId: text, user: text, side, state },
  ...{ price: decimal, quantity: decimal, filled: decimal, remaining: decimal, version: integer() },
  ...{ createdAt: integer(), updatedAt: integer(), expiresAt: integer(), data: maybe(text) },
  priority: maybe(integer()),
})

export const execution = v.object({
  ...{ instrument: text, sequence: integer(), orderId: integer(), user: text, side },
  ...{ price: decimal, quantity: decimal, executedAt: integer(), tradeId: maybe(text), reportId: maybe(text) },
})
export const rules = v.strictObject({
  ...{ tick: decimal, lot: decimal, priceMin: maybe(decimal), priceMax: maybe(decimal) },
  ...{
    quantityMin: maybe(decimal),
    quantityMax: maybe(decimal),
    notionalMin: maybe(decimal),
    notionalMax: maybe(decimal),
  },
  ...{ openOrdersMax: maybe(integer(1)), ordersPerSecondMax: maybe(integer(1)) },
  ...{ priceScale: maybe(integer()), quantityScale: maybe(integer()) },
})
