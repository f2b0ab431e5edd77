/**
 * Sends requests to one node over plain HTTP, using server-sent events for streams. There are no pings, so a node that
 * stays silent for too long is treated as dead.
 */

import { messageOf } from '@orbitkv/base'
import { ByteWriter, sharedStreamsPath } from '@orbitkv/wire'
import { type Channel, errorOf, type Request, type Response, type StreamEvent } from './channel.ts'
import { clientErrors } from './errors.ts'
import { eventParser } from './event-stream.ts'
import { heartbeatMsMax } from './limits.ts'
import type { LinkOptions } from './link.ts'
import type { HttpLimits, HttpResponse } from './platform.ts'
import type { Attempt } from './retry.ts'
import { SharedStreams } from './shared-streams.ts'

type Options = Pick<LinkOptions, 'http' | 'attemptMs'>

export class HttpChannel implements Channel {
  declare readonly authorization: string | undefined
  readonly #options: Options
  readonly #origin: string
  /** By the path of their shared request. */
  readonly #shared = new Map<string, SharedStreams>()
  readonly #streams = new Set<AbortController>()

  constructor(origin: string, authorization: string | undefined, options: Options) {
    this.authorization = authorization
    this.#options = options
    this.#origin = origin
  }

  send(
    request: Request,
    { deadlineMs }: Attempt,
    resolve: (response: Response) => void,
    reject: (error: unknown) => void,
  ): void {
    this.#open(request, { silenceMs: this.#options.attemptMs, deadlineMs })
      .then((response) => this.#readWhole(response))
      .then(resolve, reject)
  }

  stream(request: Request, { deadlineMs }: Attempt, signal: AbortSignal): AsyncIterable<StreamEvent> {
    // A handler has a path, and its application may guard that of each actor type.
    const type = /\/\/.*\//.test(this.#origin) ? /^\/v1\/actors\/[^/]+/.exec(request.url) : null
    const path = type ? `${type[0]}/streams` : sharedStreamsPath
    const shared = this.#shared.get(path) ?? new SharedStreams((one, lifetime) => this.#events(one, lifetime), path)
    this.#shared.set(path, shared)
    return shared.takes(request) ? shared.stream(request, signal) : this.#events(request, signal, deadlineMs)
  }

  endStreams(): void {
    for (const stream of this.#streams) stream.abort()
  }

  async *#events(request: Request, signal: AbortSignal, deadlineMs = Infinity): AsyncGenerator<StreamEvent> {
    const silenceMs = heartbeatMsMax + this.#options.attemptMs
    const ended = new AbortController()
    const { chunks } = await this.#open(request, {
      silenceMs,
      deadlineMs,
      stream: AbortSignal.any([signal, ended.signal]),
    })
    const parse = eventParser()
    const decoder = new (globalThis.TextDecoder ?? process.getBuiltinModule('node:util').TextDecoder)()
    this.#streams.add(ended)
    try {
      for await (const chunk of chunks) yield* parse(decoder.decode(chunk, { stream: true }))
    } finally {
      this.#streams.delete(ended)
    }
  }

  async #open(request: Request, limits: HttpLimits): Promise<HttpResponse> {
    const { authorization } = this
    const headers = {
      'content-type': typeof request.body === 'object' ? 'application/octet-stream' : 'application/json',
      ...(authorization !== undefined && { authorization }),
      ...request.headers,
    }
    const response = await this.#options.http.open(this.#origin, { ...request, headers }, limits)
    if (response.status < 300) return response
    throw errorOf(this.#origin, await this.#readWhole(response))
  }

  async #readWhole({ status, session, chunks }: HttpResponse): Promise<Response> {
    const body = new ByteWriter()
    try {
      for await (const chunk of chunks) body.raw(chunk)
    } catch (cause) {
      throw clientErrors.connection_lost({ url: this.#origin, reason: messageOf(cause) }, cause)
    }
    return { status, session, body: body.written() }
  }
}
