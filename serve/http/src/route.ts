/**
 * The extension point of the HTTP API. A route declares its input and output once; the server authenticates, rate-limits,
 * validates, maps errors and documents it. The handler checks permissions through `request.caller`.
 */

import type { IncomingHttpHeaders } from 'node:http'
import type { Intake, Job } from '@orbitkv/routing'
import type { TimeSlice } from '@orbitkv/runtime'
import type { OperationsHead, RequestHead } from '@orbitkv/wire'
import * as v from 'valibot'
import type { Caller } from './access.ts'
import type { Statuses } from './errors.ts'

export interface ApiRequest<Query = unknown, Body = unknown> {
  readonly caller: Caller
  /** A `GET` route also answers `HEAD`. The body of that reply is dropped. */
  readonly isHead: boolean
  /** The absolute URL. Its origin is what the sender claims. */
  readonly url: string
  readonly headers: IncomingHttpHeaders
  readonly query: Query
  readonly body: Body
  /** Sent with the reply, also if the handler throws. Names are lower case. */
  readonly replyHeaders: Record<string, string>
  /** The connection's share of the time for long work. */
  readonly slice: TimeSlice
  /** For the calls to shards. It is abandoned once the client has cancelled the request. */
  readonly job?: Job | undefined
  /** The percent-decoded bytes of a path parameter. */
  param(name: string): Buffer
  /** Opens another route's stream for the same sender. The data of its events is JSON text, and a refusal is an `error` event. */
  follow(head: RequestHead, signal: AbortSignal): AsyncIterable<ServerEvent>
}

export interface ServerEvent {
  readonly event: string
  /** Comes back in `Last-Event-ID` when the client reconnects. Printable ASCII. */
  readonly id?: string | undefined
  readonly data: unknown
}

/** The reply's status waits for the first event. The source must end soon after the signal is aborted. */
export type EventSource = (signal: AbortSignal) => AsyncIterable<ServerEvent>

export type ApiReply<Json = unknown> =
  | { readonly json: Json; readonly status?: number }
  | { readonly bytes: Uint8Array | null; readonly status?: number }
  | { readonly events: EventSource }

export interface Route<Query = unknown, Body = unknown, Json = unknown> {
  readonly method: 'GET' | 'PUT' | 'POST' | 'DELETE'
  /** `{name}` is one segment; a final `{name+}` is the rest of the path. */
  readonly path: string
  readonly allowsTrailingSlash?: boolean
  /** The OpenAPI operation id, and the label in metrics. */
  readonly name: string
  readonly summary: string
  /** For probes and static files: no authentication, no origin check and no `caller`. */
  readonly isPublic?: boolean
  /** Requests go to the audit log, with their path and outcome. */
  readonly isAudited?: boolean
  /** Callers who may run this command skip the rate limits here, so that an administrator can act under overload. */
  readonly exemptRight?: string
  readonly query?: v.GenericSchema<unknown, Query>
  /** The frames of operations that it serves. Their head is its native query, into which an HTTP request is translated. */
  readonly packed?: {
    readonly kinds: readonly OperationsHead['kind'][]
    ofFrame(head: OperationsHead): Query
    ofHttp?(query: Query, headers: IncomingHttpHeaders): Query
  }
  /** A JSON schema, or `rawBody`. */
  readonly body?: v.GenericSchema<unknown, Body>
  /** Decodes a body that is packed. If it returns undefined, the body is what `body` says. */
  unpack?(body: Uint8Array): Body | undefined
  /** Replaces the usual limit on the values in a JSON body, and the words with which its error ends. */
  readonly jsonValues?: { readonly max: number; readonly unit: string }
  readonly reply: v.GenericSchema<Json, unknown> | 'bytes' | 'events'
  /** Descriptions of the request headers that it reads, by name. */
  readonly headers?: Readonly<Record<string, string>>
  /** The statuses of the route's own error codes. */
  readonly statuses?: Statuses
  /** Further OpenAPI response objects, by status. */
  readonly responses?: Readonly<Record<number, object>>
  /** Where its requests wait while the worker is overloaded. Its query must have a `timeout`. */
  readonly intake?: Intake | undefined
  /** How many places of the intake a request takes. Default: 1. A body of unknown size counts as infinite. */
  placesOf?(bodyBytes: number): number
  /** Whether a request that waits in the intake holds back all later ones of its connection. Only one route may. */
  readonly keepsOrder?: boolean
  /** Whether the request must wait for memory, as a listing does. A number is the most entries that its reply can have. */
  hasLargeReply?(request: ApiRequest<Query, Body>): boolean | number
  handle(request: ApiRequest<Query, Body>): ApiReply<NoInfer<Json>> | Promise<ApiReply<NoInfer<Json>>>
}

/** Infers the handler's types from the schemas. */
export function route<Query, Body, Json>(definition: Route<Query, Body, Json>): Route {
  return definition
}

/** The body as it was sent, whatever its content type. */
export const rawBody: v.GenericSchema<unknown, Uint8Array> = v.instance(Uint8Array)
