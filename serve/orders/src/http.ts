/** The order routes of the HTTP API. The schemas check shapes; the store checks values and rules. */

import { type ApiRequest, fields, httpErrors, type Route, route, type ServerEvent } from '@orbitkv/http'
import { type EventPage, limits, ordersErrors, sides, states } from '@orbitkv/orders'
import * as v from 'valibot'
import { commandTypes } from './messages.ts'
import { type OrdersApi, Session } from './session.ts'
import { statuses } from './statuses.ts'

const { integer, queryInteger } = fields
const text = v.string()
const maybe = v.optional
const decimal = v.pipe(
  v.string('expected a decimal string, such as "12.5"'),
  v.description('A decimal, such as "12.5"'),
)
const side = v.picklist(sides)
const state = v.picklist(states)
const consistency = maybe(v.picklist(['strong', 'eventual']))
const noQuery = v.strictObject({})
const readQuery = v.strictObject({ consistency })

const placement = v.strictObject({
  instrument: text,
  clientOrderId: text,
  user: maybe(text),
  side,
  price: decimal,
  quantity: decimal,
  expiresAt: maybe(integer()),
})
const version = maybe(integer(1))
const changes = {
  amend: { version, price: maybe(decimal), quantity: maybe(decimal) },
  reduce: { version, quantity: decimal },
  cancel: { version },
  fill: { version, quantity: decimal, price: maybe(decimal) },
  expire: { version },
}
const target = { instrument: text, id: maybe(integer(1)), clientOrderId: maybe(text), user: maybe(text) }
const command = v.variant(
  'type',
  commandTypes.map((type) =>
    v.strictObject({
      type: v.literal(type),
      ...(type === 'place' ? placement.entries : { ...target, ...changes[type] }),
    }),
  ),
)

const ack = v.object({ id: integer(), state, version: integer(), sequence: integer(), duplicate: v.boolean() })
const rejection = v.object({ error: v.object({ code: maybe(text), message: text }) })
const level = v.object({ price: decimal, quantity: decimal, orders: integer() })
const order = v.object({
  ...{ instrument: text, id: integer(), clientOrderId: text, user: text, side, state },
  ...{ price: decimal, quantity: decimal, filled: decimal, remaining: decimal, version: integer() },
  ...{ createdAt: integer(), updatedAt: integer(), expiresAt: integer() },
})

const summaries = {
  amend: 'Change the price or quantity of an order',
  reduce: 'Cancel part of an order',
  cancel: 'Cancel an order',
  fill: 'Record an execution (operators)',
  expire: 'Expire an order (operators)',
}
const instrumentPath = '/v1/instruments/{instrument}'
const instrumentOf = (request: ApiRequest): string => request.param('instrument').toString()

export function ordersRoutes(api: OrdersApi): Route[] {
  const sessionOf = (request: ApiRequest): Session => new Session(api, request.caller)
  return [...commandRoutes(sessionOf), ...orderRoutes(sessionOf), ...marketRoutes(sessionOf)].map((one) => ({
    ...one,
    statuses,
  }))
}

function commandRoutes(sessionOf: (request: ApiRequest) => Session): Route[] {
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
      summary: 'Run commands, each with a result of its own',
      body: v.strictObject({ commands: v.pipe(v.array(command), v.maxLength(limits.batchCommandsMax)) }),
      reply: v.object({ results: v.array(v.union([ack, rejection])) }),
      async handle(request) {
        assertRepeatable(request, request.body.commands)
        return { json: { results: await sessionOf(request).execute(request.body.commands) } }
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
          assertRepeatable(request, [input])
          return { json: await sessionOf(request).submit(input) }
        },
      }),
    ),
  ]
}

/** Orders do not record idempotency keys, so a caller who relies on one must not have a fill applied twice. */
function assertRepeatable({ headers }: ApiRequest, commands: readonly { type: string; version?: unknown }[]): void {
  if (headers['idempotency-key'] === undefined) return
  if (commands.some(({ type, version }) => (type === 'fill' || type === 'reduce') && version === undefined)) {
    throw httpErrors.bad_request({
      problem: "Idempotency-Key does not cover fill and reduce; send the order's version",
    })
  }
}

function orderRoutes(sessionOf: (request: ApiRequest) => Session): Route[] {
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
        const { query } = request
        const [, instrument, id] = /^(.+):(\d+)$/.exec(query.after ?? '') ?? []
        const after = instrument === undefined ? undefined : { instrument, id: Number(id) }
        return { json: { orders: await sessionOf(request).active({ ...query, after }, query) } }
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
        const ref = { instrument: instrumentOf(request), user: request.query.user, clientOrderId }
        return { json: await sessionOf(request).get(ref, request.query) }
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
        return { events: (signal) => toServerEvents(sessionOf(request).pages(query, signal), signal) }
      },
    }),
  ]
}

function marketRoutes(sessionOf: (request: ApiRequest) => Session): Route[] {
  const instrument = v.object({ name: text, sequence: integer(), openOrders: integer(), archiveBacklog: integer() })
  return [
    route({
      method: 'GET',
      path: '/v1/instruments',
      name: 'listInstruments',
      summary: 'List the instruments',
      query: readQuery,
      reply: v.object({ instruments: v.array(instrument) }),
      handle: async (request) => ({ json: { instruments: await sessionOf(request).instruments(request.query) } }),
    }),
    route({
      method: 'GET',
      path: `${instrumentPath}/depth`,
      name: 'getDepth',
      summary: 'Read the best price levels',
      query: v.strictObject({ consistency, levels: maybe(queryInteger(1, limits.depthLevelsMax)) }),
      reply: v.object({ sequence: integer(), bids: v.array(level), asks: v.array(level) }),
      async handle(request) {
        return { json: await sessionOf(request).depth(instrumentOf(request), request.query.levels, request.query) }
      },
    }),
    route({
      method: 'GET',
      path: `${instrumentPath}/top`,
      name: 'getTopOfBook',
      summary: 'Read the best bid and ask',
      query: readQuery,
      reply: v.object({ sequence: integer(), bid: maybe(level), ask: maybe(level) }),
      handle: async (request) => ({ json: await sessionOf(request).top(instrumentOf(request), request.query) }),
    }),
  ]
}

function idOf(request: ApiRequest): number {
  const id = request.param('id').toString()
  if (/^\d{1,15}$/.test(id)) return Number(id)
  throw ordersErrors.bad_request({ field: 'id', expected: 'a positive integer' })
}

async function* toServerEvents(pages: AsyncIterable<EventPage>, signal: AbortSignal): AsyncIterable<ServerEvent> {
  for await (const { events, sequence } of pages) {
    for (const event of events) yield { event: event.type, id: String(event.sequence), data: event }
    if (events.at(-1)?.sequence !== sequence) yield { event: 'progress', id: String(sequence), data: {} }
  }
  signal.throwIfAborted()
}
