/**
 * The routes that repair and deploy actors. They skip the actor's `authenticate` hook and have their own ACL checks, so
 * permission to call an actor does not grant any of them.
 */

import {
  type ActorGateway,
  type DeadLetterName,
  packBytes,
  type RunName,
  runStatuses,
  type TypeInfo,
  unpackBody,
} from '@orbitkv/actors'
import * as v from 'valibot'
import * as fields from '../fields.ts'
import { type ApiRequest, type Route, route } from '../route.ts'
import {
  authorized,
  bytes,
  callOptionsOf,
  idempotencyHeader,
  keyOf,
  optionalText,
  statuses,
  textOf,
  types,
  typesReply,
  writeQuery,
} from './requests.ts'

const allActors = Buffer.from('actor:')
const found = v.object({ found: v.boolean() })

export function deadLetterRoutes({ deadLetters }: ActorGateway): Route[] {
  return [
    route({
      method: 'GET',
      path: '/v1/dead-letters',
      name: 'listDeadLetters',
      summary: 'List the dead letters of all actors, of a type or of one actor',
      query: v.strictObject({
        type: optionalText,
        id: optionalText,
        cursor: optionalText,
        limit: v.optional(fields.queryInteger(1, 1000)),
      }),
      reply: v.object({
        letters: v.array(v.object({ type: v.string(), actor: v.string(), id: v.string(), method: v.string() })),
        cursor: optionalText,
      }),
      statuses,
      async handle({ caller, query }) {
        const { type, id } = query
        if (type !== undefined && id !== undefined) caller.authorize('get', keyOf(type, id))
        else caller.authorizePrefix('get', type === undefined ? allActors : keyOf(type))
        return { json: await deadLetters.list(query) }
      },
    }),
    route({
      method: 'POST',
      path: '/v1/dead-letters/{type}/{id}/{letter}/resend',
      name: 'resendDeadLetter',
      summary: 'Redeliver a dead letter',
      isAudited: true,
      reply: found,
      statuses,
      async handle(request) {
        authorized(request, 'orbit.actor', 'write')
        return { json: { found: await deadLetters.resend(letterOf(request)) } }
      },
    }),
    route({
      method: 'DELETE',
      path: '/v1/dead-letters/{type}/{id}/{letter}',
      name: 'dropDeadLetter',
      summary: 'Delete a dead letter',
      isAudited: true,
      reply: found,
      statuses,
      handle: async (request) => ({ json: { found: await deadLetters.drop(letterOf(request)) } }),
    }),
  ]
}

export function runRoutes(gateway: ActorGateway): Route[] {
  const path = '/v1/runs/{type}/{id}/{run}'
  const changing = {
    method: 'POST',
    query: writeQuery,
    headers: idempotencyHeader,
    isAudited: true,
    reply: found,
    statuses,
  } as const
  async function change(
    request: Parameters<typeof callOptionsOf>[0],
    action: Parameters<ActorGateway['manageRun']>[1],
    force = false,
  ): Promise<{ json: { found: boolean } }> {
    authorized(request, 'orbit.actor', 'write')
    return { json: { found: await gateway.manageRun(runOf(request, 'del'), action, callOptionsOf(request), force) } }
  }
  const filter = {
    type: optionalText,
    status: v.optional(v.picklist(runStatuses)),
    olderThan: v.optional(fields.queryInteger(0, Number.MAX_SAFE_INTEGER)),
  }
  const listed = v.object({ type: v.string(), actor: v.string(), id: v.string(), status: v.string() })
  return [
    route({
      method: 'GET',
      path: '/v1/runs',
      name: 'listRuns',
      summary: 'List runs by type, status and age',
      query: v.strictObject({ ...filter, cursor: optionalText, limit: v.optional(fields.queryInteger(1, 1000)) }),
      reply: v.object({ runs: v.array(listed), cursor: optionalText }),
      statuses,
      async handle({ caller, query }) {
        caller.authorizePrefix('get', query.type === undefined ? allActors : keyOf(query.type))
        return { json: await gateway.runs.list(query) }
      },
    }),
    route({
      method: 'GET',
      path: '/v1/run-counts',
      name: 'countRuns',
      summary: 'Count the runs of each status',
      query: v.strictObject(filter),
      reply: v.object(Object.fromEntries(runStatuses.map((status) => [status, v.number()]))),
      statuses,
      async handle({ caller, query }) {
        caller.authorizePrefix('get', query.type === undefined ? allActors : keyOf(query.type))
        return { json: await gateway.runs.count(query) }
      },
    }),
    route({
      method: 'GET',
      path: `${path}/latest`,
      name: 'findRun',
      summary: 'Show the steps of a run, or the steps and result of the last finished run with its id',
      reply: v.object({ run: v.optional(listed), bytes, types }),
      statuses,
      handle: async (request) => ({ json: packBytes({ run: await gateway.runs.find(runOf(request, 'get')) }) }),
    }),
    route({
      method: 'GET',
      path,
      name: 'getRun',
      summary: 'Show the steps of a run, and what it waits for',
      reply: v.object({ run: v.optional(v.object({ id: v.string(), method: v.string(), status: v.string() })) }),
      statuses,
      handle: async (request) => ({ json: { run: await gateway.runs.get(runOf(request, 'get')) } }),
    }),
    route({
      ...changing,
      path: `${path}/signal`,
      name: 'signalRun',
      summary: 'Send a signal to a run',
      body: v.strictObject({ name: v.string(), value: v.optional(v.unknown()), bytes, types }),
      handle: (request) => change(request, unpackBody(request.body)),
    }),
    route({
      ...changing,
      path: `${path}/cancel`,
      name: 'cancelRun',
      summary: 'Cancel a run',
      handle: (request) => change(request, 'cancel'),
    }),
    route({
      ...changing,
      path: `${path}/retry`,
      name: 'retryRun',
      summary: 'Continue a failed run',
      handle: (request) => change(request, 'retry'),
    }),
    route({
      ...changing,
      path: `${path}/force-retry`,
      name: 'forceRetryOfRun',
      summary: 'Continue a failed run even if that may repeat or contradict other work',
      handle: (request) => change(request, 'retry', true),
    }),
  ]
}

/** The routes that manage the actor module and its types. `reload` replaces the module in every worker of this node. */
export function deploymentRoutes(gateway: ActorGateway, reload: () => Promise<TypeInfo[]>): Route[] {
  return [
    route({
      method: 'POST',
      path: '/v1/actor-module/reload',
      name: 'reloadActors',
      summary: 'Reload the actor module on this node',
      isAudited: true,
      reply: typesReply,
      statuses,
      async handle({ caller }) {
        caller.authorize('config|set')
        return { json: { types: await reload() } }
      },
    }),
    route({
      method: 'GET',
      path: '/v1/actor-types',
      name: 'countActors',
      summary: 'Count the stored actors of each type, hosted or retired',
      reply: v.object({ types: v.array(v.object({ name: v.string(), actors: v.number(), isHosted: v.boolean() })) }),
      statuses,
      async handle({ caller }) {
        caller.authorizePrefix('scan', allActors)
        return { json: { types: await gateway.storedTypes() } }
      },
    }),
    route({
      method: 'DELETE',
      path: '/v1/actor-types/{type}',
      name: 'purgeActors',
      summary: 'Delete all actors of a retired type',
      isAudited: true,
      reply: v.object({ actors: v.number(), messages: v.number() }),
      statuses,
      async handle(request) {
        const type = textOf(request, 'type')
        request.caller.authorize('flushdb')
        request.caller.authorizePrefix('del', keyOf(type))
        return { json: await gateway.purge(type) }
      },
    }),
  ]
}

function runOf(request: ApiRequest, command: 'get' | 'del'): RunName {
  const { type, id } = authorized(request, command, command === 'get' ? 'read' : 'write')
  return { type, actor: id, id: textOf(request, 'run') }
}

function letterOf(request: ApiRequest): DeadLetterName {
  const { type, id } = authorized(request, 'del', 'write')
  return { type, actor: id, id: textOf(request, 'letter') }
}
