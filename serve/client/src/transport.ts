/**
 * Sends the client's API calls, handling defaults, deadlines, retries, failover, node discovery and the session token.
 */

import {
  assert,
  attemptTimeoutMsDefault,
  callTimeoutMsDefault,
  hasCode,
  messageOf,
  minute,
  OrbitError,
  second,
  serverShareOfTimeout,
} from '@orbitkv/base'
import { utf8BytesPerCharMax } from '@orbitkv/bytes/portable'
import { portableClock as clock, randomId } from '@orbitkv/runtime/portable'
import { ByteWriter, deadlineHeader, headBytesMax, messageBytesMax } from '@orbitkv/wire'
import { type Channel, jsonOf, type Request, type Response, responseOf, type StreamEvent } from './channel.ts'
import { Credentials } from './credentials.ts'
import { Delivery } from './delivery.ts'
import { checkInteger, checkNames, encodeQuery, refuseOption } from './encoding.ts'
import { clientErrors, ServerError } from './errors.ts'
import {
  callsMax,
  clusterVersionMin,
  discoveryIntervalMs,
  lostRevisionsMax,
  receiptMarginMs,
  timeoutMsMax,
} from './limits.ts'
import type { Link } from './link.ts'
import { type ClusterReply, Nodes, parseUrls, slotOfKey } from './nodes.ts'
import type { Platform, Timers } from './platform.ts'
import type { LoadQueries } from './queries/index.ts'
import { type Attempt, isTransient, retry, wasNotRun } from './retry.ts'
import { Subscription } from './subscription.ts'
import type {
  Api,
  ApiCall,
  CallOptions,
  ConnectOptions,
  OutputOptions,
  Query,
  ReadOptions,
  Watch,
  WatchOptions,
  WriteOptions,
} from './types.ts'

const discovery: Request = { method: 'GET', url: '/v1/cluster', headers: {} }

export interface SendOptions<Reply> {
  /** The request goes to the leader of this slot. */
  readonly slot?: number | undefined
  readonly link?: Link
  /** Whether the attempt may run until the call's deadline, if pings would reveal a lost node meanwhile. */
  readonly isPatient?: boolean
  readonly decode: (response: Response) => Reply
  /** Finds an error inside a successful reply. */
  readonly failureIn?: (reply: Reply) => unknown
}

export class Transport implements Api {
  declare readonly nodes: Nodes
  declare readonly loadQueries: LoadQueries
  /** A random id for this client, which makes its idempotency keys and batch sequence numbers unique. */
  readonly id: string = randomId()
  declare readonly retriesWrites: boolean
  declare readonly timers: Timers | undefined
  /** The calls in progress. */
  callCount = 0
  readonly #options: ConnectOptions
  readonly #credentials: Credentials
  readonly #attemptMs: number
  /** The contents of the session token: the highest revision seen for each range of slots. */
  readonly #revisions = new Map<string, number>()
  /** The revisions whose loss a read has reported. Later reads go on without them. */
  #lostRevisions: unknown[] = []
  readonly #subscriptions = new Set<Watch<unknown>>()
  readonly #opening = new Set<Promise<unknown>>()
  #lastMerged = ''
  #writeCount = 0
  #discoveredAtMs = -Infinity
  #isDiscovering = false
  #onIdle: (() => void) | undefined
  #closing: Promise<void> | undefined

  constructor(platform: Platform, texts: readonly string[], options: ConnectOptions, loadQueries: LoadQueries) {
    this.loadQueries = loadQueries
    this.timers = platform.timers?.()
    checkInteger('timeout', options.timeout, 1, timeoutMsMax)
    checkInteger('attemptTimeout', options.attemptTimeout, 1, timeoutMsMax)
    checkInteger('connections', options.connections, 1)
    checkChoice('transport', options.transport, ['websocket', 'http'])
    checkChoice('reconnect', options.reconnect, ['always'])
    checkChoice('strict', options.strict, [true])
    checkNames(options, 'connect')
    const urls = parseUrls(texts)
    this.retriesWrites = options.retryWrites !== false
    // A path means a proxy, and the nodes' own addresses would bypass it.
    this.#options = { ...options, discover: options.discover ?? urls[0]!.pathname === '/' }
    this.#credentials = new Credentials(urls[0]!, options, this.timeoutOf({}))
    this.#attemptMs = options.attemptTimeout ?? attemptTimeoutMsDefault
    const linkOptions = { ...options, platform, http: platform.http(options), attemptMs: this.#attemptMs }
    this.nodes = new Nodes(urls, linkOptions, (link) => this.#probe(link))
  }

  get session(): string {
    // A leading zero asks the server to report the loss of a revision, which has at most 15 digits.
    const zero = (revision: number): string => (revision >= 1e14 || this.#lostRevisions.includes(revision) ? '' : '0')
    return Array.from(this.#revisions, ([slots, revision]) => `${slots}.${zero(revision)}${revision}`).join(',')
  }

  /**
   * Makes one attempt to connect to the current default node, `nodes.home`. The first request uses HTTP, because a
   * browser does not report why a WebSocket upgrade failed.
   */
  async connect(): Promise<void> {
    const link = this.nodes.home
    const channel = link.overHttp(await this.#credentials.authorization())
    try {
      this.#learn(link, clusterIn(await responseOf(channel, discovery, this.#singleAttempt())))
      this.#credentials.noteAccepted(channel.authorization)
    } catch (error) {
      this.nodes.failOver(link)
      throw this.#noteFailure(error, link, channel)
    }
    await link.channel(channel.authorization)
  }

  async call<Reply>(call: ApiCall, options: CallOptions = {}): Promise<Reply> {
    return this.#run(call, options, true)
  }

  async read<Reply>(call: ApiCall, options: ReadOptions = {}): Promise<Reply> {
    const query = { ...this.readQuery(options), ...call.query }
    const key = isStrong(query) ? call.key : undefined
    return this.#run({ ...call, key, query }, options, true)
  }

  /** A caller that may send the same write again passes its `delivery`. */
  async write<Reply>(
    call: ApiCall,
    options: WriteOptions & OutputOptions = {},
    delivery = this.deliveryOf(options),
  ): Promise<Reply> {
    const key = delivery.idempotencyKey
    const headers = { ...(key !== undefined && { 'idempotency-key': key }), ...call.headers }
    const query = { ...this.writeQuery(options), ...call.query }
    const isRepeatable = key !== undefined
    return this.#run(
      { ...call, headers, query },
      options,
      isRepeatable,
      call.query?.timeout === undefined,
      isRepeatable ? delivery : undefined,
    )
  }

  subscribe<Data, Event>(
    callOf: ApiCall | (() => ApiCall),
    decode: (data: Data) => Event,
    options: WatchOptions &
      OutputOptions & { readonly holdsWrites?: boolean; readonly onOpen?: (data: never) => void } = {},
  ): Watch<Event> {
    this.#assertOpen()
    const timeoutMs = this.timeoutOf(options)
    const subscription: Watch<Event> = new Subscription(decode, {
      ...options,
      timeoutMs: this.#options.reconnect === 'always' ? Infinity : timeoutMs,
      open: async (after, attempt, signal) => {
        const given = typeof callOf === 'function' ? callOf() : callOf
        const call = given.obtainHeaders === undefined ? given : await this.#withObtainedHeaders(given)
        const headers = { ...call.headers, ...(after !== undefined && { 'last-event-id': after }) }
        return this.#stream(this.toRequest({ ...call, headers }), slotOf(call), attempt, signal)
      },
      onClose: () => this.#subscriptions.delete(subscription),
    })
    this.#subscriptions.add(subscription)
    const opened: Promise<unknown> = Promise.allSettled([subscription.ready]).then(() => this.#opening.delete(opened))
    if (options.holdsWrites !== false) this.#opening.add(opened)
    return subscription
  }

  readQuery(options: ReadOptions, snapshot?: string): Query {
    refuseOption(options, 'at', 'read the past through snapshot({ at })')
    const { session, consistency = session === undefined ? this.#options.consistency : 'session' } = options
    if (session !== undefined) this.#mergeSession(session)
    return { consistency, timeout: this.#serverTimeoutOf(options), snapshot }
  }

  writeQuery(options: WriteOptions): Query {
    refuseOption(options, 'durability', "the server's own setting and ack decide it")
    const retainMs = 2 * this.timeoutOf(options) + receiptMarginMs
    return {
      ack: options.ack ?? this.#options.ack,
      timeout: this.#serverTimeoutOf(options),
      idempotencyTtl: options.idempotencyKey === undefined ? retainMs : Math.max(retainMs, 10 * minute),
    }
  }

  uniqueName(): string {
    return `${this.id}-${this.#writeCount++}`
  }

  idempotencyKey({ idempotencyKey: key }: WriteOptions): string | undefined {
    if (key === undefined) return this.retriesWrites ? this.uniqueName() : undefined
    if (typeof key === 'string' && /^[!-~]{1,256}$/.test(key)) return key
    throw clientErrors.bad_argument({ name: 'idempotencyKey', expected: '1 to 256 visible ASCII characters' })
  }

  deliveryOf(options: WriteOptions): Delivery {
    return new Delivery(this.idempotencyKey(options))
  }

  /** The deadline of a write's next attempt. */
  deadlineOf(delivery: Delivery, slot: number | undefined, timeoutMs: number): number {
    assert(delivery.deadline !== undefined || delivery.doubt === undefined, 'a write in doubt keeps its deadline')
    delivery.deadline ??= this.nodes.timeOf(slot) + timeoutMs + receiptMarginMs
    return delivery.deadline
  }

  timeoutOf({ timeout }: CallOptions): number {
    checkInteger('timeout', timeout, 1, timeoutMsMax)
    return timeout ?? this.#options.timeout ?? callTimeoutMsDefault
  }

  get hasRoom(): boolean {
    return this.callCount < callsMax
  }

  /** Whether reads with this option have the client's default consistency. */
  isDefault(consistency: ReadOptions['consistency']): boolean {
    return consistency === undefined || consistency === (this.#options.consistency ?? 'strong')
  }

  /** Asks for the cluster's slots again, after a sign that they have changed. */
  rediscover(): void {
    this.#discoveredAtMs = -Infinity
    this.#refreshNodes()
  }

  /** Counts a call as in progress until `endCall`. */
  beginCall(): void {
    this.#assertOpen()
    if (!this.hasRoom) throw clientErrors.overloaded({ max: callsMax })
    this.callCount++
  }

  endCall(): void {
    if (--this.callCount === 0) this.#onIdle?.()
  }

  /** The caller's trace context, if it is safe in a header. The server checks the rest. */
  traceparent(): string | undefined {
    const text = this.#options.traceparent?.()
    if (!text || !/^[\da-f-]{54}[0-3]$/.test(text)) return undefined
    // Only the decision of an unsampled trace matters, so the calls of all such traces can share a request.
    return /[13]$/.test(text) ? text : `00-${'1'.repeat(32)}-${'1'.repeat(16)}-00`
  }

  toRequest({ method, path, query, headers: given = {}, body }: ApiCall, traceparent?: string): Request {
    const headers: Record<string, string> = traceparent === undefined ? {} : { traceparent }
    for (const name in given) headers[name.toLowerCase()] = String(given[name])
    if (query?.consistency === 'session') headers['orbit-session'] = this.session
    const url = path + encodeQuery(query)
    return { method, url, headers, body: body instanceof ByteWriter ? body.written() : JSON.stringify(body) }
  }

  /** Sends a request once, without retries, and decodes the reply. It calls one of the two functions, or throws. */
  send<Reply>(
    request: Request,
    attempt: Attempt,
    options: SendOptions<Reply>,
    resolve: (reply: Reply) => void,
    reject: (error: unknown) => void,
  ): void {
    let link: Link
    const choose = (): Channel | Promise<Channel> => {
      link = options.link ?? this.nodes.linkFor(options.slot)
      return this.#channelFor(link, request)
    }
    const start = (channel: Channel): void => {
      if (attempt.isOver) throw clientErrors.closed({ what: 'call' })
      const fail = async (error: unknown): Promise<never> => {
        if (attempt.isOver) throw error
        // The first call of a client that has not connected may have met a server that is too old for it.
        if (!this.nodes.isDiscovered && request !== discovery && [400, 404].includes(Object(error).status))
          await this.#probe(link).then(checkVersion, () => {})
        throw this.#noteFailure(error, link, channel, options.slot)
      }
      const onError = (error: unknown): void => void fail(error).catch(reject)
      const onResponse = (response: Response): void => {
        let reply: Reply
        try {
          reply = options.decode(response)
          this.#mergeSession(response.session ?? '')
        } catch (error) {
          return void onError(error)
        }
        this.#credentials.noteAccepted(channel.authorization)
        this.#noteFailure(options.failureIn?.(reply), link, channel, options.slot)
        this.#refreshNodes()
        resolve(reply)
      }
      if (request.overHttp && !channel.isSocket) request = { ...request.overHttp(), body: request.body }
      channel.send(
        channel.isSocket && options.isPatient ? untilDeadline(request, attempt) : request,
        attempt,
        onResponse,
        onError,
      )
    }
    // A watch must see the writes that were started after it.
    const found =
      this.#opening.size > 0 && request.method !== 'GET' ? Promise.all(this.#opening).then(choose) : choose()
    if (found instanceof Promise) found.then(start).catch(reject)
    else start(found)
  }

  #ask<Reply>(request: Request, attempt: Attempt, options: SendOptions<Reply>): Promise<Reply> {
    return new Promise((resolve, reject) => this.send(request, attempt, options, resolve, reject))
  }

  close(): Promise<void> {
    this.#closing ??= new Promise<void>((resolve) => {
      for (const subscription of this.#subscriptions) subscription.close()
      this.#onIdle = resolve
      if (this.callCount === 0) resolve()
    }).then(() => this.nodes.close())
    return this.#closing
  }

  async #run<Reply>(
    call: ApiCall,
    options: CallOptions & OutputOptions,
    isRepeatable: boolean,
    isPatient = false,
    delivery?: Delivery,
  ): Promise<Reply> {
    const slot = slotOf(call)
    const traceparent = this.traceparent()
    const timeoutMs = this.timeoutOf(options)
    const sendWith = (attempt: Attempt, headers: ApiCall['headers']): Promise<Reply> => {
      const deadline = delivery && { [deadlineHeader]: `${this.deadlineOf(delivery, slot, timeoutMs)}` }
      const request = this.toRequest(
        { ...call, headers: { ...headers, ...deadline, ...(!attempt.isInDoubt && call.firstHeaders) } },
        traceparent,
      )
      if (options.onOutput) return this.#sendStreamed(untilDeadline(request, attempt), slot, attempt, options.onOutput)
      return this.#ask(request, attempt, { slot, decode: jsonOf<Reply>, isPatient })
    }
    const send = async (attempt: Attempt): Promise<Reply> => {
      const { headers } = call.obtainHeaders === undefined ? call : await this.#withObtainedHeaders(call)
      if (call.runAttempt === undefined) return sendWith(attempt, headers)
      return call.runAttempt((more) => sendWith(attempt, { ...headers, ...more }), headers?.['idempotency-key'])
    }
    try {
      this.beginCall()
    } catch (error) {
      throw delivery?.reported(error) ?? error
    }
    try {
      return await retry(send, { timeoutMs, isRepeatable, signal: options.signal, delivery, timers: this.timers })
    } finally {
      this.endCall()
    }
  }

  async #withObtainedHeaders(call: ApiCall): Promise<ApiCall> {
    const obtained = await this.#credentials.ask('credentials', call.obtainHeaders!)
    return { ...call, headers: { ...call.headers, ...obtained } }
  }

  async #sendStreamed<Reply>(
    request: Request,
    slot: number | undefined,
    attempt: Attempt,
    onOutput: (data: never) => void,
  ): Promise<Reply> {
    const lifetime = new AbortController()
    attempt.onOver = (reason) => lifetime.abort(reason)
    const events = this.#stream(request, slot, attempt, lifetime.signal)
    // The server may end the stream, for example when a token expires, while the write continues.
    const cutOff = (error: OrbitError): never => {
      if (!wasNotRun(error) || !error.code.startsWith('http.')) throw error
      throw clientErrors.connection_lost({ url: request.url, reason: error.message }, error)
    }
    await Promise.all(this.#opening)
    if (attempt.isOver) throw clientErrors.closed({ what: 'call' })
    for (let next = events.next(); ; next = events.next().catch(cutOff)) {
      const { event, data } = (await next).value
      lifetime.signal.throwIfAborted()
      if (event === 'output') onOutput(JSON.parse(data) as never)
      if (event !== 'result') continue
      await events.return(undefined as never)
      return JSON.parse(data)
    }
  }

  async *#stream(
    request: Request,
    slot: number | undefined,
    attempt: Attempt,
    signal: AbortSignal,
  ): AsyncGenerator<StreamEvent, never> {
    const link = this.nodes.linkFor(slot)
    const channel = await this.#channelFor(link, request)
    try {
      for await (const event of channel.stream(request, attempt, signal)) {
        if (event.event === 'error') throw new ServerError(JSON.parse(event.data).error)
        this.#credentials.noteAccepted(channel.authorization)
        this.#refreshNodes()
        yield event
      }
      throw new Error('the stream ended')
    } catch (cause) {
      signal.throwIfAborted()
      const lost = (): Error => clientErrors.connection_lost({ url: link.origin, reason: messageOf(cause) }, cause)
      throw this.#noteFailure(cause instanceof OrbitError ? cause : lost(), link, channel, slot)
    }
  }

  /**
   * Chooses the channel for a request. One that is too large or malformed for a WebSocket frame goes over HTTP, where
   * its rejection affects no other call.
   */
  #channelFor(link: Link, { url, headers, body = '' }: Request): Channel | Promise<Channel> {
    let headChars = url.length
    for (const name in headers) headChars += name.length + headers[name]!.length
    const bodyBytes = body.length * (typeof body === 'string' ? utf8BytesPerCharMax : 1)
    const fits = headChars < headBytesMax / 8 && bodyBytes < messageBytesMax / 2 && /^\/[!-~]*$/.test(url)
    const choose = (authorization: string | undefined) =>
      fits ? link.channel(authorization) : link.overHttp(authorization)
    const authorization = this.#credentials.authorization()
    return authorization instanceof Promise ? authorization.then(choose) : choose(authorization)
  }

  /**
   * Handles a failed request by discarding an expired token or failing over to another node. Returns the error to
   * throw.
   */
  #noteFailure(error: unknown, link: Link, { authorization }: Channel, slot?: number): unknown {
    if (error === undefined) return undefined
    if (error instanceof ServerError && hasCode(error, 'routing.bad_deadline')) {
      this.nodes.noteTime(Number(error.details.now), slot)
      return error
    }
    if (error instanceof ServerError && hasCode(error, 'routing.session_lost'))
      this.#lostRevisions = [...new Set([...this.#lostRevisions, error.details.revision])].slice(-lostRevisionsMax)
    if (error instanceof ServerError && hasCode(error, 'http.token_expired')) {
      link.forget(authorization)
      if (!this.#credentials.noteExpired(authorization)) return error
      return new ServerError({ ...error, message: error.message, retry: 'now' })
    }
    // A node that names a pause is busy or has a locked key, and the others would only pass its requests on to it.
    if (!isTransient(error) || (error instanceof ServerError && (error.status === 429 || error.details.waitMs)))
      return error
    this.nodes.failOver(link)
    this.#discoveredAtMs = -Infinity
    return error
  }

  #refreshNodes(): void {
    const isDue = clock.monotonic() - this.#discoveredAtMs > discoveryIntervalMs
    if (!isDue || this.#isDiscovering || this.#closing !== undefined) return
    const link = this.nodes.home
    this.#isDiscovering = true
    this.#ask(discovery, this.#singleAttempt(), { link, decode: clusterIn })
      .then((cluster) => this.#learn(link, cluster))
      // If discovery fails, the known nodes stay in use.
      .catch(() => {
        this.#discoveredAtMs = clock.monotonic() - discoveryIntervalMs + second
      })
      .finally(() => {
        this.#isDiscovering = false
      })
  }

  #learn(link: Link, cluster: ClusterReply): void {
    checkVersion(cluster)
    this.#discoveredAtMs = clock.monotonic()
    // Even without discovery, the slot ranges are needed to decide which keys can share a batch.
    this.nodes.update(link, this.#options.discover === false ? { ...cluster, nodes: [] } : cluster)
  }

  /** Asks a node to describe the cluster. A failure does not count against the nodes in use. */
  async #probe(link: Link): Promise<ClusterReply> {
    return clusterIn(await responseOf(await this.#channelFor(link, discovery), discovery, this.#singleAttempt()))
  }

  #singleAttempt(): Attempt {
    return { deadlineMs: clock.monotonic() + this.timeoutOf({}), isInDoubt: false, isOver: false }
  }

  /**
   * Merges a session token into this client's own. A token is a list of `FIRST-LAST.REVISION` parts, one per slot
   * range. The highest revision of each range is kept, since it implies the lower ones.
   */
  #mergeSession(token: string): void {
    if (token === '' || token === this.#lastMerged) return
    for (const part of String(token).split(',')) {
      const [, name, revision] = /^(\d{1,5}-\d{1,5})\.(\d{1,15})$/.exec(part) ?? []
      if (name === undefined) throw clientErrors.bad_argument({ name: 'session', expected: 'the session of a client' })
      this.#revisions.set(name, Math.max(Number(revision), this.#revisions.get(name) ?? 0))
    }
    this.#lastMerged = token
  }

  #serverTimeoutOf(options: CallOptions): number {
    return Math.ceil(serverShareOfTimeout * Math.min(this.timeoutOf(options), this.#attemptMs))
  }

  #assertOpen(): void {
    if (this.#closing !== undefined) throw clientErrors.closed({ what: 'client' })
  }
}

/**
 * Whether a query asks for strong consistency, and so should go to the shard's leader. Weaker reads go to the client's
 * default node, which may hold a replica.
 */
export function isStrong({ consistency = 'strong' }: Query): boolean {
  return consistency === 'strong'
}

function checkChoice(name: string, value: unknown, choices: readonly unknown[]): void {
  if (value !== undefined && !choices.includes(value))
    throw clientErrors.bad_argument({ name, expected: choices.join(' or ') })
}

function checkVersion({ clusterVersion = 1 }: ClusterReply): void {
  if (clusterVersion < clusterVersionMin)
    throw clientErrors.unsupported({
      what: 'this client',
      needs: 'release 0.11.0 or later on every node of the server',
    })
}

function slotOf({ key }: ApiCall): number | undefined {
  return key === undefined ? undefined : slotOfKey(key)
}

function clusterIn(response: Response): ClusterReply {
  const reply = jsonOf<ClusterReply | null>(response)
  if (reply === null || !Array.isArray(reply.nodes)) throw clientErrors.bad_reply({ status: response.status })
  return reply
}

/** Replaces the request's timeout with the time that its call has left. */
function untilDeadline(request: Request, { deadlineMs }: Attempt): Request {
  const timeout = Math.max(1, Math.ceil(serverShareOfTimeout * (deadlineMs - clock.monotonic())))
  return { ...request, url: request.url.replace(/timeout=\d+/, `timeout=${timeout}`) }
}
