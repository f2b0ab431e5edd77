/**
 * The routes that a browser needs: calling actors and subscribing to their events. The actor's `authenticate` hook
 * guards each of them.
 */

import { hash } from 'node:crypto'
import { currentRequest, recordedKeyBytesMax } from '@orbitkv/access'
import { type ActorGateway, actorErrors, type EventStep, isLoginRefusal, packBytes, unpackBody } from '@orbitkv/actors'
import { hasCode, messageOf } from '@orbitkv/base'
import type { RequestHead } from '@orbitkv/wire'
import * as v from 'valibot'
import * as fields from '../fields.ts'
import { percentDecode } from '../input.ts'
import { type ApiRequest, type EventSource, type Route, route, type ServerEvent } from '../route.ts'
import { streamsRoute } from '../routes/streams.ts'
import {
  args,
  authorized,
  bytes,
  callOptionsOf,
  idempotencyHeader,
  optionalText,
  senderOf,
  statuses,
  textOf,
  types,
  writeQuery,
} from './requests.ts'

const credentialsHeader = { 'Orbit-Credentials': "Percent-encoded text for the actor's authenticate hook" }
const connectionHeader = { 'Orbit-Connection': "The client's random secret for its connection or subscription" }
const secretKeyHeader = { 'Orbit-Secret-Key': '1 if the key is random, so that it identifies the caller by itself' }
const calling = {
  method: 'POST',
  query: writeQuery,
  headers: {
    ...idempotencyHeader,
    ...credentialsHeader,
    ...connectionHeader,
    ...secretKeyHeader,
    'Orbit-After': 'The idempotency key of a call to the same actor that must run first',
    'Orbit-Automatic-Key': '1 on the first attempt with a key that the client generated',
  },
  body: v.pipe(
    v.unknown(),
    v.check((body) => !Array.isArray(body), 'expected {"args": [...]}'),
    v.strictObject({ args, bytes, types }),
  ),
  statuses,
} as const
const following = {
  query: v.strictObject({ from: optionalText, output: v.optional(fields.queryFlag) }),
  headers: {
    ...credentialsHeader,
    ...connectionHeader,
    'Last-Event-ID': 'The event to resume after; overrides the query parameter',
    'Orbit-Output-From': 'now, start, or the percent-encoded mark of the last event that had one',
  },
  reply: 'events',
  statuses,
} as const

export function callRoutes(gateway: ActorGateway): Route[] {
  return [
    route({
      ...calling,
      path: '/v1/actors/{type}/{id}/{method}',
      name: 'callActor',
      summary: 'Call a method of an actor',
      reply: v.object({ result: v.optional(v.unknown()), position: v.optional(v.string()), bytes, types }),
      async handle(request) {
        const { type, id } = authorized(request, 'orbit.actor', 'write')
        const method = methodOf(request)
        const options = callOptionsOf(request)
        let position: string | undefined
        const onPosition = options.connection === undefined ? undefined : (id: string) => (position = id)
        const result = await gateway.call(
          type,
          id,
          method,
          unpackBody(request.body).args,
          onPosition ? { ...options, onPosition } : options,
        )
        return { json: packBytes(position === undefined ? { result } : { result, position }) }
      },
    }),
    route({
      ...calling,
      path: '/v1/actors/{type}/{id}/{method}/stream',
      name: 'streamActorCall',
      summary: 'Call a method, and receive its output before its result',
      reply: 'events',
      handle(request) {
        const { type, id } = authorized(request, 'orbit.actor', 'write')
        const call = gateway.stream(type, id, methodOf(request), unpackBody(request.body).args, callOptionsOf(request))
        return { events: () => callEvents(call) }
      },
    }),
    route({
      method: 'DELETE',
      path: '/v1/actors/{type}/{id}/call',
      name: 'cancelActorCall',
      summary: 'Cancel the call with this idempotency key, unless it has ended',
      query: v.strictObject(fields.callQuery),
      headers: { ...idempotencyHeader, ...credentialsHeader, ...secretKeyHeader },
      reply: v.object({ cancelled: v.boolean() }),
      statuses,
      async handle(request) {
        const { type, id } = authorized(request, 'orbit.actor', 'write')
        return { json: { cancelled: await gateway.cancel(type, id, callOptionsOf(request)) } }
      },
    }),
  ]
}

export const loginRoute: Route = route({
  method: 'GET',
  path: '/v1/actor-login',
  name: 'actorLogin',
  summary: 'Give a page a digest of its cookies, by which it notices a login or logout',
  reply: v.object({ cookies: v.string() }),
  handle({ caller, replyHeaders }) {
    const { cookie = '' } = JSON.parse(caller.visitor?.headersText ?? '{}')
    replyHeaders['cache-control'] = 'no-store'
    return { json: { cookies: hash('sha256', cookie, 'base64url').slice(0, 16) } }
  },
})

/** Like `/v1/streams`, but for one type and under its path, which an application's middleware may guard. */
export const typeStreamsRoute: Route = {
  ...streamsRoute,
  path: '/v1/actors/{type}/streams',
  name: 'actorStreams',
  statuses,
  summary: 'Follow several actors of one type in one stream',
  handle(request) {
    const prefix = `/v1/actors/${textOf(request, 'type')}/`
    const { requests } = request.body as { requests: RequestHead[] }
    if (requests.every(([, url]) => url.startsWith(prefix))) return streamsRoute.handle(request)
    throw actorErrors.bad_argument({ name: 'requests', expected: `paths that begin with ${prefix}` })
  },
}

/** Also names the method in the request's record. */
function methodOf(request: ApiRequest): string {
  const method = textOf(request, 'method')
  const record = currentRequest()
  if (record !== undefined) record.method = method.slice(0, recordedKeyBytesMax)
  return method
}

export function followRoutes(gateway: ActorGateway): Route[] {
  function follow(request: ApiRequest<v.InferOutput<typeof following.query>>, connection?: string): EventSource {
    const { type, id } = authorized(request, 'orbit.watch', 'read')
    const from = String(request.headers['last-event-id'] ?? '') || request.query.from
    const mark = request.headers['orbit-output-from']
    const outputFrom = mark === undefined ? undefined : percentDecode(String(mark)).toString()
    const sender = senderOf(request)
    const secret = isSecret(sender.connection) ? sender.connection : undefined
    const options = { ...sender, connection, secret, outputFrom, wantsOutput: request.query.output === true }
    const onError = (error: unknown, isOpen: boolean): never => {
      throw streamErrorOf(error, `${type}/${id}`, isOpen, request.caller.visitor?.hasCookies)
    }
    return (signal) => mapSteps(gateway.events(type, id, from, signal, options), onError)
  }
  return [
    route({
      ...following,
      method: 'GET',
      path: '/v1/actors/{type}/{id}/events',
      name: 'subscribeToActor',
      summary: 'Follow the events of an actor',
      handle: (request) => ({ events: follow(request) }),
    }),
    route({
      ...following,
      method: 'PUT',
      path: '/v1/actors/{type}/{id}/connection',
      name: 'connectToActor',
      summary: 'Open or resume a connection to an actor, and follow its events',
      handle(request) {
        authorized(request, 'orbit.actor', 'write')
        const { connection } = senderOf(request)
        if (isSecret(connection)) return { events: follow(request, connection) }
        throw actorErrors.bad_argument({ name: 'Orbit-Connection', expected: 'random text of at least 16 characters' })
      },
    }),
  ]
}

function isSecret(text = ''): boolean {
  return text.length >= 16
}

async function* callEvents({ steps, result }: ReturnType<ActorGateway['stream']>): AsyncGenerator<ServerEvent> {
  yield { event: 'progress', data: {} }
  for await (const { output } of steps)
    yield { event: output === undefined ? 'progress' : 'output', data: packBytes(output ?? {}) }
  yield { event: 'result', data: packBytes({ result: await result }) }
}

/**
 * The most recently converted step of an event stream. Subscribers receive the same step one after another, so reusing
 * the converted event lets the server encode it only once.
 */
let newest: { readonly step: EventStep; readonly result: IteratorResult<ServerEvent> } | undefined

/** Converts an actor's event stream to server-sent events. The stream never completes; it ends only with an error. */
function mapSteps(
  steps: AsyncIterator<EventStep>,
  onError: (error: unknown, isOpen: boolean) => never,
): AsyncIterable<ServerEvent> {
  const onFirstError = (error: unknown): never => onError(error, false)
  const onLaterError = (error: unknown): never => onError(error, true)
  let count = 0
  return {
    [Symbol.asyncIterator]: () => ({
      next: () => steps.next().then(convert, count++ > 0 ? onLaterError : onFirstError),
    }),
  }
}

/**
 * The client of an open stream may have newer credentials or cookies than those that have expired, so it is asked to reconnect. If
 * not, its next request is refused. A WebSocket has only the cookies of its handshake, so `hasCookies` lets it ask for a new one.
 */
function streamErrorOf(error: unknown, actor: string, isOpen: boolean, hasCookies = false): unknown {
  const isUnauthenticated = hasCode(error, 'actors.unauthenticated')
  if (!isOpen) {
    if (!isUnauthenticated || !hasCookies) return error
    return actorErrors.unauthenticated({ ...Object(error).details, hasCookies }, Object(error).cause)
  }
  if (!hasCookies || !isLoginRefusal(error)) return isUnauthenticated ? actorErrors.not_connected({ actor }) : error
  const details = { actor, reason: messageOf(error), hasCookies }
  return actorErrors.not_connected(details)
}

function convert({ value: step }: IteratorResult<EventStep>): IteratorResult<ServerEvent> {
  if (newest === undefined || newest.step !== step)
    newest = { step, result: { done: false, value: serverEventOf(step) } }
  return newest.result
}

function serverEventOf({ position: id, event, output, mark }: EventStep): ServerEvent {
  if (event !== undefined) return { event: 'event', id, data: packBytes(event) }
  if (output === undefined) return { event: 'progress', id, data: { mark } }
  return { event: 'output', id, data: packBytes({ ...output, mark }) }
}
