/** The HTTP routes that change orders. */

import { fields, type Route, route } from '@orbitkv/http'
import { limits } from '@orbitkv/orders'
import * as v from 'valibot'
import {
  ack,
  changes,
  command,
  idOf,
  instrumentOf,
  instrumentPath,
  maybe,
  noQuery,
  placement,
  rejection,
  type SessionOf,
  side,
  text,
  trade,
} from './schemas.ts'

const { integer } = fields
const summaries = {
  amend: 'Change the price or quantity of an order',
  reduce: 'Cancel part of an order',
  cancel: 'Cancel an order',
  fill: 'Record an execution (operators)',
  expire: 'Expire an order (operators)',
}

export function commandRoutes(sessionOf: SessionOf): Route[] {
  const post = { method: 'POST', query: noQuery } as const
  return [
    route({
      ...post,
      path: '/v1/orders',
      name: 'placeOrder',
      summary: 'Place an order',
      body: placement,
      reply: ack,
      handle: async (request) => ({ json: await sessionOf(request).submit({ ...request.body, type: 'place' }) }),
    }),
    route({
      ...post,
      path: '/v1/orders/batch',
      name: 'executeOrderCommands',
      summary: 'Run commands, each with a result of its own, or all or none',
      body: v.strictObject({
        commands: v.pipe(v.array(command), v.maxLength(limits.batchCommandsMax)),
        atomic: maybe(v.boolean()),
      }),
      reply: v.object({ results: v.array(v.union([ack, rejection])) }),
      async handle(request) {
        const { commands, atomic } = request.body
        return { json: { results: await sessionOf(request).execute(commands, { atomic }) } }
      },
    }),
    route({
      ...post,
      path: `${instrumentPath}/trades`,
      name: 'recordTrade',
      summary: 'Fill a buy and a sell order, or neither (operators)',
      body: v.strictObject(trade),
      reply: ack,
      async handle(request) {
        const input = { ...request.body, type: 'trade', instrument: instrumentOf(request) }
        return { json: await sessionOf(request).submit(input) }
      },
    }),
    route({
      ...post,
      path: '/v1/orders/cancel',
      name: 'cancelOrders',
      summary: 'Cancel all matching orders',
      body: v.strictObject({ instrument: maybe(text), user: maybe(text), side: maybe(side) }),
      reply: v.object({ cancelled: integer() }),
      handle: async (request) => ({ json: { cancelled: await sessionOf(request).cancelAll(request.body) } }),
    }),
    ...(Object.keys(changes) as (keyof typeof changes)[]).map((type) =>
      route({
        ...post,
        path: `${instrumentPath}/orders/{id}/${type}`,
        name: `${type}Order`,
        summary: summaries[type],
        body: v.strictObject(changes[type]),
        reply: ack,
        async handle(request) {
          const input = { ...request.body, type, instrument: instrumentOf(request), id: idOf(request) }
          return { json: await sessionOf(request).submit(input) }
        },
      }),
    ),
  ]
}
