/** The HTTP routes that read orders. */

import { fields, type Route, route, type ServerEvent } from '@orbitkv/http'
import { type EventPage, limits } from '@orbitkv/orders'
import * as v from 'valibot'
import {
  consistency,
  execution,
  idOf,
  instrumentOf,
  instrumentPath,
  maybe,
  order,
  readQuery,
  type SessionOf,
  text,
} from './schemas.ts'

const { integer, queryInteger } = fields

export function orderRoutes(sessionOf: SessionOf): Route[] {
  return [
    route({
      method: 'GET',
      path: '/v1/orders',
      name: 'listActiveOrders',
      summary: "List a user's open orders",
      query: v.strictObject({
        consistency,
        user: maybe(text),
        instrument: maybe(text),
        limit: maybe(queryInteger(1, limits.pageOrdersMax)),
        after: maybe(v.pipe(text, v.regex(/^.+:\d{1,15}$/, 'expected INSTRUMENT:ID of the last order seen'))),
      }),
      reply: v.object({ orders: v.array(order) }),
      async handle(request) {
        const { consistency, ...query } = request.query
        const [, instrument, id] = /^(.+):(\d+)$/.exec(query.after ?? '') ?? []
        const after = instrument === undefined ? undefined : { instrument, id: Number(id) }
        return { json: { orders: await sessionOf(request).active({ ...query, after }, { consistency }) } }
      },
    }),
    route({
      method: 'GET',
      path: `${instrumentPath}/orders/{id}`,
      name: 'getOrder',
      summary: 'Read an open, finished or archived order',
      query: readQuery,
      reply: order,
      async handle(request) {
        return {
          json: await sessionOf(request).get({ instrument: instrumentOf(request), id: idOf(request) }, request.query),
        }
      },
    }),
    route({
      method: 'GET',
      path: `${instrumentPath}/client-orders/{clientOrderId}`,
      name: 'getOrderByClientId',
      summary: 'Read an order by its client order id',
      query: v.strictObject({ consistency, user: maybe(text) }),
      reply: order,
      async handle(request) {
        const clientOrderId = request.param('clientOrderId').toString()
        const { consistency, user } = request.query
        const ref = { instrument: instrumentOf(request), user, clientOrderId }
        return { json: await sessionOf(request).get(ref, { consistency }) }
      },
    }),
    route({
      method: 'GET',
      path: `${instrumentPath}/orders/{id}/executions`,
      name: 'listExecutions',
      summary: 'List the executions of an order',
      query: v.strictObject({ consistency, after: maybe(queryInteger()), limit: maybe(queryInteger(1)) }),
      reply: v.object({ executions: v.array(execution) }),
      async handle(request) {
        const { consistency, ...page } = request.query
        const query = { ...page, instrument: instrumentOf(request), id: idOf(request) }
        return { json: { executions: await sessionOf(request).executions(query, { consistency }) } }
      },
    }),
    route({
      method: 'GET',
      path: `${instrumentPath}/history`,
      name: 'listOrderHistory',
      summary: "List a user's finished and archived orders, the last to finish first",
      query: v.strictObject({
        consistency,
        user: maybe(text),
        before: maybe(queryInteger()),
        limit: maybe(queryInteger(1, limits.historyOrdersMax)),
      }),
      reply: v.object({ orders: v.array(order), next: maybe(integer()) }),
      async handle(request) {
        const { consistency, ...query } = request.query
        const instrument = instrumentOf(request)
        return { json: await sessionOf(request).orderHistory({ ...query, instrument }, { consistency }) }
      },
    }),
    route({
      method: 'GET',
      path: `${instrumentPath}/snapshot`,
      name: 'getSnapshot',
      summary: 'List all open orders of an instrument in priority order (operators)',
      query: v.strictObject({ consistency, cursor: maybe(text), limit: maybe(queryInteger(1, limits.pageOrdersMax)) }),
      reply: v.object({ sequence: integer(), orders: v.array(order), next: maybe(text) }),
      async handle(request) {
        const { consistency, ...query } = request.query
        const instrument = instrumentOf(request)
        return { json: await sessionOf(request).snapshot({ ...query, instrument }, { consistency }) }
      },
    }),
    route({
      method: 'GET',
      path: `${instrumentPath}/events`,
      name: 'watchOrderEvents',
      summary: 'Follow the order events of an instrument',
      query: v.strictObject({ after: maybe(queryInteger()), user: maybe(text) }),
      headers: { 'Last-Event-ID': 'The sequence number to resume after; overrides the query parameter' },
      reply: 'events',
      handle(request) {
        const lastId = request.headers['last-event-id']
        const query = { ...request.query, instrument: instrumentOf(request), ...(lastId && { after: Number(lastId) }) }
        return { events: (signal) => toServerEvents(sessionOf(request).pages(query, signal), query.after, signal) }
      },
    }),
  ]
}

export function listRoutes(sessionOf: SessionOf): Route[] {
  const orders = v.object({ orders: v.array(order), next: maybe(text) })
  const executions = v.object({ executions: v.array(execution), next: maybe(text) })
  const lists = [
    ['listOpen', '/v1/orders/open', 'listOpenOrders', 'open orders', orders],
    ['listFinished', '/v1/orders/finished', 'listFinishedOrders', 'finished and archived orders', orders],
    ['listTrades', '/v1/trades', 'listTrades', 'executions', executions],
  ] as const
  return lists.map(([list, path, name, what, reply]) =>
    route({
      method: 'GET',
      path,
      name,
      summary: `List a user's ${what} in all instruments, newest first`,
      query: v.strictObject({
        consistency,
        user: maybe(text),
        instrument: maybe(text),
        from: maybe(queryInteger()),
        to: maybe(queryInteger()),
        cursor: maybe(text),
        limit: maybe(queryInteger(1, limits.historyOrdersMax)),
      }),
      reply: reply as v.GenericSchema<object>,
      async handle(request) {
        const { consistency, ...query } = request.query
        return { json: await sessionOf(request).list(list, query, { consistency }) }
      },
    }),
  )
}

/** The first event is always `progress`, as `orbitkv/client` expects. */
async function* toServerEvents(
  pages: AsyncIterable<EventPage>,
  after: number | undefined,
  signal: AbortSignal,
): AsyncIterable<ServerEvent> {
  let isFirst = true
  for await (const { events, sequence } of pages) {
    if (isFirst && events.length > 0) yield { event: 'progress', id: String(after), data: {} }
    isFirst = false
    for (const event of events) yield { event: event.type, id: String(event.sequence), data: event }
    if (events.at(-1)?.sequence !== sequence) yield { event: 'progress', id: String(sequence), data: {} }
  }
  signal.throwIfAborted()
}
