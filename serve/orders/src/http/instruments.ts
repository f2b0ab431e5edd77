/** The HTTP routes of instruments: their depth, which all users share, and their rules. */

import { fields, type Route, route, type ServerEvent } from '@orbitkv/http'
import { type Depth, type InstrumentRules, limits } from '@orbitkv/orders'
import * as v from 'valibot'
import {
  consistency,
  instrumentOf,
  instrumentPath,
  level,
  maybe,
  noQuery,
  readQuery,
  rules,
  type SessionOf,
  text,
} from './schemas.ts'

const { integer, queryInteger } = fields
const levels = maybe(queryInteger(1, limits.depthLevelsMax))
const done = v.object({})

export function marketRoutes(sessionOf: SessionOf): Route[] {
  const instrument = v.object({
    name: text,
    sequence: integer(),
    openOrders: integer(),
    archiveBacklog: integer(),
    halted: maybe(v.boolean()),
    problem: maybe(text),
  })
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
      query: v.strictObject({ consistency, levels }),
      reply: v.object({ sequence: integer(), bids: v.array(level), asks: v.array(level) }),
      async handle(request) {
        const { consistency, levels } = request.query
        return { json: await sessionOf(request).depth(instrumentOf(request), levels, { consistency }) }
      },
    }),
    route({
      method: 'GET',
      path: `${instrumentPath}/depth/changes`,
      name: 'watchDepth',
      summary: 'Follow the best price levels: all of them, then those that change',
      query: v.strictObject({ levels }),
      reply: 'events',
      handle(request) {
        const query = { ...request.query, instrument: instrumentOf(request) }
        return { events: (signal) => toServerEvents(sessionOf(request).depthChanges(query, signal), signal) }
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

export function ruleRoutes(sessionOf: SessionOf): Route[] {
  const common = { path: `${instrumentPath}/rules`, query: noQuery }
  const summaries = {
    halt: 'Stop placements, amendments and executions in an instrument (operators)',
    resume: 'End the halt of an instrument (operators)',
    retire: 'End an instrument that has no open orders, and keep its history (operators)',
  }
  return [
    route({
      ...common,
      method: 'GET',
      name: 'getRules',
      summary: 'Read the rules in force for an instrument',
      reply: rules,
      handle: async (request) => ({ json: await sessionOf(request).rules(instrumentOf(request)) }),
    }),
    route({
      ...common,
      method: 'PUT',
      name: 'configureInstrument',
      summary: 'Add an instrument, or replace its rules (operators)',
      body: rules,
      reply: done,
      async handle(request) {
        await sessionOf(request).configure(instrumentOf(request), request.body as InstrumentRules)
        return { json: {} }
      },
    }),
    route({
      ...common,
      method: 'DELETE',
      name: 'resetInstrument',
      summary: "Return an instrument to the rules of the server's file (operators)",
      reply: done,
      async handle(request) {
        await sessionOf(request).configure(instrumentOf(request), undefined)
        return { json: {} }
      },
    }),
    ...(['halt', 'resume', 'retire'] as const).map((action) =>
      route({
        method: 'POST',
        path: `${instrumentPath}/${action}`,
        name: `${action}Instrument`,
        summary: summaries[action],
        query: noQuery,
        reply: done,
        async handle(request) {
          await sessionOf(request)[action](instrumentOf(request))
          return { json: {} }
        },
      }),
    ),
  ]
}

/** Each connection starts with `progress`, as `orbitkv/client` expects, and then a snapshot. */
async function* toServerEvents(changes: AsyncIterable<Depth>, signal: AbortSignal): AsyncIterable<ServerEvent> {
  let isSnapshot = true
  for await (const depth of changes) {
    const id = String(depth.sequence)
    const isIdle = depth.bids.length + depth.asks.length === 0
    if (isSnapshot || isIdle) yield { event: 'progress', id, data: {} }
    if (isSnapshot || !isIdle) yield { event: 'depth', id, data: { ...depth, isSnapshot } }
    isSnapshot = false
  }
  signal.throwIfAborted()
}
