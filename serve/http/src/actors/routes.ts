/**
 * The HTTP routes of actors. This file has those that read and delete actors. call-routes.ts has those that call
 * them, and requests.ts explains how ACL rules apply.
 */

import { type ActorGateway, actorLimits, packBytes, type TypeInfo, unpackBody } from '@orbitkv/actors'
import * as v from 'valibot'
import * as fields from '../fields.ts'
import { type ApiRequest, type Route, route } from '../route.ts'
import { deadLetterRoutes, deploymentRoutes, runRoutes } from './admin-routes.ts'
import { callRoutes, followRoutes, loginRoute } from './call-routes.ts'
import {
  args,
  authorized,
  bytes,
  callOptionsOf,
  idempotencyHeader,
  inspecting,
  keyOf,
  names,
  optionalText,
  statuses,
  textOf,
  types,
  typesReply,
  writeQuery,
} from './requests.ts'
import { webhookRoutes } from './webhook-routes.ts'

const timeMax = 8.64e15
const pageOf = <Row extends v.GenericSchema>(row: Row) => v.object({ actors: v.array(row), cursor: optionalText })

export function actorRoutes(gateway: ActorGateway, { reload }: { reload(): Promise<TypeInfo[]> }): Route[] {
  return [
    typesRoute(gateway),
    ...inspecting([...typeRoutes(gateway), ...instanceRoutes(gateway)]),
    ...callRoutes(gateway),
    ...followRoutes(gateway),
    loginRoute,
    ...inspecting(deadLetterRoutes(gateway)),
    ...webhookRoutes(gateway, 'server'),
    ...inspecting(runRoutes(gateway)),
    ...deploymentRoutes(gateway, reload),
  ]
}

function typesRoute(gateway: ActorGateway): Route {
  return route({
    method: 'GET',
    path: '/v1/actors',
    name: 'listActorTypes',
    summary: 'List the actor types with their methods and views',
    reply: typesReply,
    handle: async () => ({ json: { types: await gateway.types() } }),
  })
}

function typeRoutes(gateway: ActorGateway): Route[] {
  return [
    route({
      method: 'GET',
      path: '/v1/actors/{type}',
      name: 'listActors',
      summary: 'List the stored actors of a type',
      query: v.strictObject({
        prefix: optionalText,
        cursor: optionalText,
        limit: v.optional(fields.queryInteger(1, actorLimits.pageActorsMax)),
      }),
      reply: pageOf(v.object({ id: v.string(), version: v.number(), bytes: v.number(), isActive: v.boolean() })),
      statuses,
      async handle(request) {
        const type = textOf(request, 'type')
        request.caller.authorizePrefix('scan', keyOf(type, request.query.prefix))
        return { json: await gateway.list(type, request.query) }
      },
    }),
    route({
      method: 'POST',
      path: '/v1/actors/{type}',
      name: 'queryActors',
      summary: 'Read the states, or a view, of actors by id or prefix',
      body: v.strictObject({
        ids: v.optional(v.pipe(names, v.maxLength(actorLimits.pageActorsMax))),
        prefix: optionalText,
        view: optionalText,
        args,
        bytes,
        types,
        at: v.optional(fields.integer(0, timeMax)),
        cursor: optionalText,
        limit: v.optional(fields.integer(1, actorLimits.pageActorsMax)),
      }),
      reply: v.object({ ...pageOf(v.object({ id: v.string(), value: v.unknown() })).entries, bytes, types }),
      statuses,
      async handle(request) {
        const { caller } = request
        const body = unpackBody(request.body)
        const type = textOf(request, 'type')
        if (body.ids === undefined) caller.authorizePrefix('get', keyOf(type, body.prefix))
        for (const id of body.ids ?? []) caller.authorize('get', keyOf(type, id))
        return { json: packBytes(await gateway.query(type, { ...body, at: pastTime(request, body.at) })) }
      },
    }),
  ]
}

function instanceRoutes(gateway: ActorGateway): Route[] {
  return [
    route({
      method: 'GET',
      path: '/v1/actors/{type}/{id}',
      name: 'inspectActor',
      summary: 'Show the state, lease, reminders and dead letters of an actor',
      query: v.strictObject({ at: v.optional(fields.queryInteger(0, timeMax)) }),
      reply: v.object({ type: v.string(), id: v.string(), exists: v.boolean(), state: v.optional(v.unknown()) }),
      statuses,
      async handle(request) {
        const { type, id } = authorized(request, 'get', 'read')
        return { json: await gateway.inspect(type, id, { at: pastTime(request, request.query.at) }) }
      },
    }),
    route({
      method: 'DELETE',
      path: '/v1/actors/{type}/{id}',
      name: 'deleteActor',
      summary: 'Delete an actor',
      query: writeQuery,
      headers: idempotencyHeader,
      reply: v.object({ deleted: v.boolean() }),
      statuses,
      async handle(request) {
        const { type, id } = authorized(request, 'del', 'write')
        return { json: { deleted: await gateway.delete(type, id, callOptionsOf(request)) } }
      },
    }),
  ]
}

function pastTime({ caller }: ApiRequest, time: number | undefined): Date | undefined {
  if (time === undefined) return undefined
  caller.authorize('orbit.at')
  return new Date(time)
}
