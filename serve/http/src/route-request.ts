/**
 * One request on its way through the steps that every route shares, whether it came over HTTP or in a WebSocket frame:
 *
 * 1. Log in: the origin and the credentials are checked. No body is read before that.
 * 2. Admit: the rate limits count it, and it takes a place of its route's intake.
 * 3. Read: its options and its body are decoded and validated.
 * 4. Reserve: it gets memory for a reply that may be large.
 * 5. Handle: the route checks the rights and makes its calls, while the request's record is the current one.
 * 6. Reply: the result is encoded, or an error is mapped to a status.
 *
 * A step that must wait continues with the next one afterwards, so a request that never waits makes no promise.
 *
 * Invariant: a request ends exactly once, and gives back its place and its memory before its sender is told.
 */

import type { IncomingHttpHeaders } from 'node:http'
import type { RequestRecord } from '@orbitkv/access'
import { assert, type Eventually } from '@orbitkv/base'
import { CallOrigin, type Intake, type IntakeEntry, Job } from '@orbitkv/routing'
import { TimeSlice } from '@orbitkv/runtime'
import type { RequestHead } from '@orbitkv/wire'
import { Caller } from './access.ts'
import type { Dispatcher } from './dispatcher.ts'
import type { EncodedEvent } from './event-streams.ts'
import { type Incoming, type Outgoing, refusal } from './exchange.ts'
import { parseJson, percentDecode, validate } from './input.ts'
import { type ApiReply, type ApiRequest, type EventSource, rawBody } from './route.ts'
import { encodeInSlices, hasLongList } from './slices.ts'
import type { Target } from './target.ts'

type Release = () => void

export class RouteRequest implements ApiRequest {
  readonly headers: IncomingHttpHeaders
  readonly replyHeaders: Record<string, string> = {}
  query: unknown
  body: unknown
  /** Whether it has joined the line of an intake. */
  isQueued = false
  readonly #dispatcher: Dispatcher
  readonly #target: Target
  readonly #path: string
  readonly #incoming: Incoming
  readonly #onEnd: (outgoing: Outgoing) => void
  readonly #startedMs: number
  #caller: Caller | undefined
  #entry: IntakeEntry | undefined
  #releaseMemory: Release | undefined
  #record: RequestRecord | undefined
  #state: 'waiting' | 'handling' | 'handled' | 'ended' = 'waiting'
  #job: Job | undefined
  #slice: TimeSlice | undefined

  constructor(
    dispatcher: Dispatcher,
    target: Target,
    path: string,
    incoming: Incoming,
    onEnd: (outgoing: Outgoing) => void,
  ) {
    this.#dispatcher = dispatcher
    this.#target = target
    this.#path = path
    this.#incoming = incoming
    this.#onEnd = onEnd
    this.headers = incoming.headers
    this.#startedMs = dispatcher.clock.monotonic()
  }

  get isHead(): boolean {
    return this.#incoming.method === 'HEAD'
  }

  get url(): string {
    const { href, url, headers } = this.#incoming
    return href ?? `http://${headers.host ?? 'localhost'}${url}`
  }

  get slice(): TimeSlice {
    this.#slice ??= new TimeSlice(this.#dispatcher.clock, this.#incoming.login)
    return this.#slice
  }

  get job(): Job {
    if (this.#job !== undefined) return this.#job
    this.#job = new Job()
    this.#incoming.noteJob?.(this.#job)
    return this.#job
  }

  get caller(): Caller {
    assert(this.#caller !== undefined, 'a public route has no caller')
    return this.#caller
  }

  follow(head: RequestHead, signal: AbortSignal): AsyncIterable<EncodedEvent> {
    return this.#dispatcher.follow(head, this.#incoming, signal)
  }

  param(name: string): Buffer {
    const path = this.#path
    let start = 0
    for (const segment of this.#target.template) {
      const slash = path.indexOf('/', start)
      if (segment[0] === '{') {
        if (segment === `{${name}+}`) return percentDecode(path.slice(start))
        if (segment === `{${name}}`) return percentDecode(path.slice(start, slash < 0 ? undefined : slash))
      }
      start = slash + 1
    }
    assert(false, `the path has the parameter ${name}`)
  }

  start(): void {
    try {
      this.#dispatcher.assertOpen()
      const caller = this.#target.isPublic ? undefined : this.#incoming.login.caller()
      if (caller instanceof Promise) this.#after(caller, this.#admit)
      else this.#admit(caller)
    } catch (error) {
      this.#fail(error)
    }
  }

  /** Goes on with `step` once the wait has ended. */
  #after<Value>(wait: Promise<Value>, step: (value: Value) => void): void {
    const resume = (value: Value): void => {
      try {
        step.call(this, value)
      } catch (error) {
        this.#fail(error)
      }
    }
    wait.then(resume, (error) => this.#fail(error))
  }

  #admit(caller: Caller | undefined): void {
    const { exemptRight, intake, isStream } = this.#target
    if (exemptRight === undefined || !caller?.mayRun(exemptRight)) caller?.admit()
    // Keys are in the URL, so it counts against the byte limit.
    caller?.countBytes(this.#incoming.url.length)
    this.#caller = isStream ? caller?.forStream() : caller
    const { ordered } = this.#dispatcher
    const follows = intake !== ordered && caller?.client !== undefined && ordered?.holdsBack(caller.client) === true
    if (!follows) return void this.#takePlace()
    this.#enter(ordered, (entry) => {
      entry.leave()
      this.#entry = entry
      this.#takePlace()
    })
  }

  #takePlace(): void {
    const { intake } = this.#target
    if (intake === undefined) this.#readOptions()
    else this.#enter(intake, this.#onPlace)
  }

  #enter(intake: Intake, step: (entry: IntakeEntry) => void): void {
    const incoming = this.#incoming
    const { waitingCount } = intake
    const entered = intake.enter({
      connection: this.#caller?.client,
      timeoutMs: () => this.#entry?.leftMs ?? this.#target.timeoutOf(incoming),
      job: this.job,
      weight:
        this.#target.placesOf?.(Number(incoming.bodyBytes ?? incoming.headers['content-length'] ?? Infinity)) || 1,
      onClose: (end) => incoming.onClose(end),
    })
    if (!(entered instanceof Promise)) return void step.call(this, entered)
    this.isQueued = intake.waitingCount > waitingCount
    this.#after(entered, step)
  }

  #onPlace(entry: IntakeEntry): void {
    this.#entry = this.#entry === undefined ? entry : { ...this.#entry, ...entry }
    this.#readOptions()
  }

  #readOptions(): void {
    const query = this.#target.queryOf(this.#incoming)
    const leftMs = this.#entry?.leftMs
    // Without a timeout, each route has its own default.
    const isShortened = leftMs !== undefined && Object(query).timeout !== undefined
    this.query = isShortened ? { ...(query as object), timeout: leftMs } : query
    if (!this.#target.hasBody) return void this.#reserve()
    const body = this.#incoming.readBody()
    if (body instanceof Promise) this.#after(body, this.#decode)
    else this.#decode(body)
  }

  #decode(body: Uint8Array): void {
    const { route, unpack } = this.#target
    this.#caller?.countBytes(body.length)
    this.body = unpack?.(body)
    if (this.body === undefined) {
      const buffer = Buffer.from(body.buffer, body.byteOffset, body.length)
      this.body = route.body === rawBody ? buffer : validate(route.body!, parseJson(buffer, route.jsonValues), 'body')
    }
    this.#reserve()
  }

  /** Makes a listing, or another large read, wait until there is memory for its reply. */
  #reserve(): void {
    const { exemptRight, isListing, hasLargeReply } = this.#target
    const client = this.#caller?.client
    const large = client !== undefined && exemptRight === undefined && (isListing || (hasLargeReply?.(this) ?? false))
    if (large === false) return void this.#handle()
    const { limit = Number.POSITIVE_INFINITY, timeout } = this.query as { limit?: number; timeout?: number }
    const reserve = (): Eventually<Release> => client!.room.reserve(client!, large === true ? limit : large, timeout)
    // V8 allocates a function literal in the old generation if it is assigned to a property, and the reply would live as long.
    const waitWithoutMemory = async (wait: Promise<unknown>): Promise<void> => {
      this.#freeMemory()
      await wait
      this.#releaseMemory = await reserve()
    }
    this.job.waitWithoutMemory = waitWithoutMemory
    const reserved = reserve()
    if (!(reserved instanceof Promise)) return void this.#onMemory(reserved)
    // It may wait long for clients that do not read, and the memory limits how many run then.
    this.#entry?.leave()
    this.#after(reserved, this.#onMemory)
  }

  #onMemory(release: Release): void {
    this.#releaseMemory = release
    this.#handle()
  }

  #freeMemory(): void {
    this.#releaseMemory?.()
    this.#releaseMemory = undefined
  }

  #handle(): void {
    const { name, statuses, isPost, isAudited, handle } = this.#target
    const { traceparent, tracestate } = this.headers
    // The login and the body's arrival are part of the request.
    const record = this.#caller?.begin(name, traceparent, tracestate, this.#startedMs)
    this.#record = record
    this.#state = 'handling'
    if (record !== undefined) {
      record.http = { method: this.#incoming.method, path: this.#path }
      record.statuses = statuses
      // Each operation of a batch has its own result, which the record does not see.
      if (isPost) record.outcome = 'allowed'
    }
    const reply = CallOrigin.within(record ?? CallOrigin.current, handle, this)
    // An administrative route has its own audit entry, and may need the right to delete a key without deleting it.
    if (record !== undefined && isAudited) record.deletes = undefined
    if (reply instanceof Promise) this.#after(reply, this.#encode)
    else this.#encode(reply)
  }

  #encode(reply: ApiReply): void {
    if ('bytes' in reply) this.#reply(reply.status, reply.bytes)
    else if ('events' in reply) {
      this.#endHandling()
      this.#after(this.#openStream(reply.events), this.#end)
    } else if (!hasLongList(reply.json)) this.#reply(reply.status, `${JSON.stringify(reply.json)}\n`)
    else {
      this.replyHeaders['content-type'] ??= 'application/json'
      this.#after(encodeInSlices(reply.json, this.slice), (body) => this.#reply(reply.status, body))
    }
  }

  #reply(status = 200, body: Outgoing['body']): void {
    this.#endHandling()
    this.#caller?.countBytes(body?.length ?? 0)
    this.#end({ status, headers: this.replyHeaders, body })
  }

  async #openStream(source: EventSource): Promise<Outgoing> {
    const incoming = this.#incoming
    const caller = this.#caller
    const events = await this.#dispatcher.streams.open(source, {
      onClose: (end) => incoming.onClose(end),
      onRevoked: (end) => caller?.onRevoked(end),
      describeError: (error) => this.#dispatcher.describe(error, this.#target.route),
      admit(bytes) {
        if (!incoming.isCarried) caller?.countBytes(bytes)
        // A stream ends with its token.
        const current = caller?.hasToken === true ? incoming.login.caller() : undefined
        return current instanceof Caller ? undefined : current
      },
    })
    return { status: 200, headers: this.replyHeaders, body: null, events }
  }

  #fail(error: unknown): void {
    // An error after the end is a bug of whoever has got the reply, and `describe` reports it.
    const described = this.#dispatcher.describe(error, this.#target.route)
    if (this.#state === 'ended') return
    if (this.#state === 'handling' && this.#record !== undefined) this.#caller!.noteFailure(this.#record, error)
    this.#endHandling()
    this.#end(refusal(described, this.replyHeaders))
  }

  #endHandling(): void {
    const isRecorded = this.#state === 'handling' && this.#record !== undefined
    this.#state = 'handled'
    if (isRecorded) this.#record!.end()
    if (this.#releaseMemory !== undefined) this.#freeMemory()
  }

  #end(outgoing: Outgoing): void {
    const { name, isAudited } = this.#target
    const { status } = outgoing
    const record = this.#record
    this.#state = 'ended'
    this.#entry?.leave()
    if (isAudited) this.#caller?.audit(name, outcomeOf(status), this.#path)
    const isTimed = record !== undefined && outgoing.events === undefined
    const durationMs = isTimed ? record.durationMs : this.#dispatcher.clock.monotonic() - this.#startedMs
    this.#dispatcher.onReply?.(name, status, durationMs, record)
    this.#onEnd(outgoing)
  }
}

function outcomeOf(status: number): 'ok' | 'denied' | 'failed' {
  if (status < 400) return 'ok'
  return status === 401 || status === 403 ? 'denied' : 'failed'
}
