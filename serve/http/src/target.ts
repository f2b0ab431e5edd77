/** A route, with all that its requests would otherwise work out again. Unlike routes, all targets have one shape for V8. */

import type { Intake } from '@orbitkv/routing'
import { type Incoming, pathOf } from './exchange.ts'
import { parseQuery, validate } from './input.ts'
import type { Route } from './route.ts'

export class Target {
  readonly route: Route
  readonly name: string
  /** The segments of its path. */
  readonly template: readonly string[]
  readonly isPost: boolean
  readonly isPublic: boolean
  readonly isAudited: boolean
  readonly isStream: boolean
  /** A listing is a GET with a `limit`. */
  readonly isListing: boolean
  readonly hasBody: boolean
  readonly exemptRight: string | undefined
  readonly intake: Intake | undefined
  readonly statuses: Route['statuses']
  readonly placesOf: Route['placesOf']
  readonly unpack: Route['unpack']
  readonly hasLargeReply: Route['hasLargeReply']
  readonly handle: Route['handle']
  readonly #packed: Route['packed']
  /** Caches the parsed query, since a client sends the same one repeatedly. */
  #lastQuery: { readonly text: string; readonly value: unknown } | undefined

  constructor(route: Route) {
    this.route = route
    this.name = route.name
    this.template = route.path.split('/')
    this.isPost = route.method === 'POST'
    this.isPublic = route.isPublic === true
    this.isAudited = route.isAudited === true
    this.isStream = route.reply === 'events'
    this.isListing = route.method === 'GET' && Object(route.query).entries?.limit !== undefined
    this.hasBody = route.body !== undefined
    this.exemptRight = route.exemptRight
    this.intake = route.intake
    this.statuses = route.statuses
    this.placesOf = route.placesOf
    this.unpack = route.unpack
    this.hasLargeReply = route.hasLargeReply
    this.handle = route.handle
    this.#packed = route.packed
  }

  /** The validated options of a request. */
  queryOf({ operations, url, headers }: Incoming): unknown {
    if (operations !== undefined) return this.#packed!.ofFrame(operations)
    const query = this.#parse(url.slice(pathOf(url).length + 1))
    return this.#packed?.ofHttp?.(query, headers) ?? query
  }

  /** Clients give a number of milliseconds, which can be found without the cost of parsing the query. */
  timeoutOf(incoming: Incoming): number | undefined {
    const digits = /[?&]timeout=([1-9]\d{0,4})(?:&|$)/.exec(incoming.url)?.[1]
    return digits === undefined ? Object(this.queryOf(incoming)).timeout : Number(digits)
  }

  /** Every route accepts `timeout`, which the client adds to reads and writes, and ignores it if it has no use for it. */
  #parse(text: string): unknown {
    const schema = this.route.query
    if (schema === undefined) return undefined
    if (this.#lastQuery?.text === text) return this.#lastQuery.value
    const query = parseQuery(text)
    if ('entries' in schema && !Object.hasOwn(schema.entries as object, 'timeout')) delete query.timeout
    this.#lastQuery = { text, value: Object.freeze(validate(schema, query, 'query')) }
    return this.#lastQuery.value
  }
}
