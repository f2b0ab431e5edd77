/** Implements the public `Actors` API on a router. It checks arguments, calls the shards and merges their replies. */

import { andThen, day, raceAbort, second } from '@orbitkv/base'
import type { Acknowledgement, Call, Endpoint, Job, Router } from '@orbitkv/routing'
import type { Clock } from '@orbitkv/runtime'
import {
  countRuns,
  dropDeadLetter,
  listDeadLetters,
  listRuns,
  purgeType,
  resendDeadLetter,
  storedTypes,
} from './admin.ts'
import { actorErrors } from './api/errors.ts'
import { decodeValue, encodeArguments, encodeSignal } from './api/json.ts'
import { actorLimits } from './api/limits.ts'
import {
  checkId,
  checkInteger,
  checkOutputFrom,
  checkPrefix,
  credentialsOf,
  idsIn,
  obtainCredentials,
  proxyTo,
  timeOf,
  typeNameOf,
} from './api/reference.ts'
import type {
  ActorCallOptions,
  ActorConnection,
  ActorInfo,
  ActorPage,
  ActorReference,
  ActorSubscription,
  ActorSummary,
  ActorsWithRuns,
  ActorType,
  Credentials,
  DeadLetters,
  EventOf,
  FoundRun,
  ListOptions,
  OnOutput,
  PublicReference,
  QueryPage,
  RunFinder,
  RunName,
  StoredType,
  SubscribeOptions,
  TypeInfo,
  ViewQueryOptions,
} from './api/types.ts'
import type { ActorCode } from './code.ts'
import { digest, randomKey } from './digest.ts'
import { type EventStep, Feeds, outputStep } from './feeds.ts'
import { requestMethod } from './hosted-type.ts'
import {
  type ActorName,
  type CallRequest,
  type DeleteRequest,
  type Idempotency,
  type PositionedReply,
  type QueryReply,
  type QueryRequest,
  type RunRequest,
  type Sender,
  serviceName,
} from './protocol.ts'
import type { OutputReply } from './protocol-clients.ts'
import { compareIds, idsByShard, mergePages } from './query-pages.ts'
import type { PlainRequest, PlainResponse } from './runner/request.ts'
import { callActor, sendCall } from './runtime/environment.ts'
import { type FollowOptions, followEvents, type Steps, Subscription } from './subscription.ts'
import { checked } from './unknown-options.ts'

export interface SenderOptions {
  readonly credentials?: Credentials | undefined
  /** The database user, for `authenticate`. */
  readonly user?: string | undefined
  /** The secret that proves ownership of a connection. The connection's public id is a hash of it. */
  readonly connection?: string | undefined
  /** The HTTP client. Its headers are read only for a type that has `authenticate`. */
  readonly visitor?: { readonly headersText: string | undefined } | undefined
  /** Whether it has come through a handler or with a token. */
  readonly isVisitor?: boolean | undefined
}

interface EventsOptions extends SenderOptions, Pick<FollowOptions, 'secret'> {
  readonly wantsOutput?: boolean
  readonly outputFrom?: string | undefined
}

export interface GatewayCallOptions extends SenderOptions, Pick<ActorCallOptions<never>, 'signal' | 'onOutput'> {
  readonly idempotencyKey?: string | undefined
  readonly timeout?: number | undefined
  /** How long the reply is kept for the idempotency key. */
  readonly idempotencyTtl?: number | undefined
  /** See `Idempotency.deadline`. */
  readonly requestDeadline?: number | undefined
  /**
   * Whether the client generated the idempotency key itself and this is its first attempt. If so, no reply is stored
   * for a call that changes nothing.
   */
  readonly isAutomaticKey?: boolean | undefined
  /** Whether the client generated the idempotency key itself, at random, so that no other caller can know it. */
  readonly isSecretKey?: boolean | undefined
  /** The idempotency key of the caller's previous call to this actor, which must run first. */
  readonly after?: string | undefined
  readonly ack?: Acknowledgement | undefined
  /** Once it is abandoned, the call is not sent to a later leader. A call that a shard has accepted still runs. */
  readonly requestJob?: Job | undefined
  /** Gets the id of the actor's last event as of the result, unless that is a recorded one. */
  readonly onPosition?: ((position: string) => void) | undefined
}

type TypeArgument = ActorType | string

const { pageActorsMax, receiptMs, receiptMsMax } = actorLimits
/** Extra time in a call's default timeout, on top of its mailbox wait and run time, for a failover and the commit. */
const routingMs = 10 * second
const idempotencyKeyCharsMax = 1024
/** `Sender.visit` of each visitor. */
const visits = new WeakMap<object, string>()

export class ActorGateway implements ActorsWithRuns {
  readonly deadLetters: DeadLetters
  readonly runs: RunFinder
  readonly #router: Router
  readonly #code: ActorCode
  readonly #onlyShard: Endpoint | undefined
  readonly #feeds: Feeds
  readonly #traceparent: (() => string | undefined) | undefined
  readonly #tracestate: (() => string | undefined) | undefined
  readonly #subscriptions = new Set<ActorSubscription>()
  #isClosed = false
  #repeatsCalls = true

  /**
   * For embedded actors, `onlyShard` is the single shard's host. Calls without an explicit timeout go straight to it,
   * and are bounded by the actor type's own deadlines. With `clock`, the events for a crowd are sent in batches.
   * `traceparent` and `tracestate` return the trace context for a call that is starting.
   */
  constructor(
    router: Router,
    code: ActorCode,
    onlyShard?: Endpoint,
    clock?: Clock,
    traceparent?: () => string | undefined,
    tracestate?: () => string | undefined,
  ) {
    this.#traceparent = traceparent
    this.#tracestate = tracestate
    this.#onlyShard = onlyShard
    this.#router = router
    this.#code = code
    this.#feeds = new Feeds(router, clock)
    this.deadLetters = {
      list: async (filter) => listDeadLetters(this.#openRouter(), checked(filter, 'deadLetters.list')),
      resend: async ({ type, actor, id }) => resendDeadLetter(this.#openRouter(), { type, id: actor }, id),
      drop: async ({ type, actor, id }) => dropDeadLetter(this.#openRouter(), { type, id: actor }, id),
    }
    this.runs = {
      get: (run) => this.manageRun(run, 'get'),
      list: async (options) => listRuns(this.#openRouter(), checked(options, 'a search of runs')),
      count: async (filter) => countRuns(this.#openRouter(), checked(filter, 'a search of runs')),
      find: async (run) => {
        const found = await this.manageRun<FoundRun | undefined>(run, 'find')
        return found && { ...found, result: decodeValue(found.result as string) }
      },
      signal: async (run, name, ...value) =>
        this.manageRun(run, value.length > 0 ? { name, value: value[0] } : { name }),
      cancel: (run) => this.manageRun(run, 'cancel'),
      retry: (run, options) => this.manageRun(run, 'retry', undefined, options?.force),
    }
  }

  /** Implements `runs`. A change takes effect once for its idempotency key. */
  async manageRun<Reply>(
    { type, actor, id }: RunName,
    given: Extract<RunRequest['action'], string> | { readonly name: string; readonly value?: unknown },
    options: GatewayCallOptions = { idempotencyKey: randomKey() },
    force = false,
  ): Promise<Reply> {
    const action =
      typeof given === 'string'
        ? given
        : {
            name: checkId(given.name, 'the name of a signal'),
            value: encodeSignal('value' in given ? given.value : true),
          }
    const idempotency = this.#idempotencyOf(options)
    const request = {
      kind: 'run',
      ...this.#actor(type, actor),
      run: checkId(id, 'the id of a run'),
      action,
      force: force === true,
      idempotency,
    } as const
    return callActor(this.#router, request, { idempotent: idempotency !== undefined, job: options.requestJob })
  }

  /** Runs the actor's `onRequest`. */
  async request(
    type: TypeArgument,
    id: string,
    request: PlainRequest,
    options: GatewayCallOptions = {},
  ): Promise<PlainResponse> {
    const call = { ...this.#request(type, id, '', [request], options), method: requestMethod }
    return decodeValue(await this.#send(call, options)) as PlainResponse
  }

  get<Type extends ActorType>(type: Type['name'], id: string, options?: GatewayCallOptions): PublicReference<Type>
  get<Type extends ActorType>(type: Type, id: string, options?: GatewayCallOptions): ActorReference<Type>
  get(type: TypeArgument, id: string, options?: GatewayCallOptions): unknown {
    return proxyTo(type, (method, args) => this.call(type, id, method, args, options))
  }

  async call(
    type: TypeArgument,
    id: string,
    method: string,
    args: readonly unknown[] = [],
    options: GatewayCallOptions = {},
  ): Promise<unknown> {
    if (typeof options.credentials === 'function') {
      const found = obtainCredentials(options.credentials)
      options = { ...options, credentials: found instanceof Promise ? await found : found }
    }
    const { onOutput } = checked(options, 'a call of an actor')
    if (onOutput === undefined)
      return decodeValue(await this.#send(this.#request(type, id, method, args, options), options))
    const { steps, result } = this.stream(type, id, method, args, options)
    for await (const { output } of steps) {
      if (output === undefined) continue
      const { data, ...info } = output
      onOutput(data as never, info)
    }
    return result
  }

  /** Starts a call. `steps` yields its streamed output, and ends when `result` has settled. */
  stream(
    type: TypeArgument,
    id: string,
    method: string,
    args: readonly unknown[] = [],
    options: GatewayCallOptions = {},
  ): { readonly steps: AsyncGenerator<EventStep>; readonly result: Promise<unknown> } {
    const request = this.#request(type, id, method, args, options)
    const { idempotency, credentials, user } = request
    const headers = (!idempotency?.isSecret && request.headers) || []
    // The stream id derives from the idempotency key and the caller. A retry therefore reads the original call's
    // output, but a different caller with the same key cannot.
    const streamId = digest(JSON.stringify([idempotency?.key ?? randomKey(), credentials, user].concat(headers)))
    const result = this.#send({ ...request, streamId }, options).then(decodeValue)
    result.catch(() => {})
    return { steps: followOutput(this.#router, { type: request.type, id }, streamId, result), result }
  }

  /** Cancels the call with this idempotency key. Resolves to whether that call was waiting or running. */
  async cancel(type: TypeArgument, id: string, options: GatewayCallOptions): Promise<boolean> {
    const idempotency = this.#idempotencyOf(options)
    if (idempotency === undefined) throw actorErrors.bad_argument({ name: 'idempotencyKey', expected: 'given' })
    const request = {
      kind: 'cancel',
      ...this.#hostedActor(type, id),
      ...this.#senderOf(type, options),
      idempotency,
    } as const
    return (await callActor(this.#router, request, { idempotent: true })) === true
  }

  async delete(type: TypeArgument, id: string, options: GatewayCallOptions = {}): Promise<boolean> {
    const request = { kind: 'delete', ...this.#actor(type, id), idempotency: this.#idempotencyOf(options) } as const
    checked(options, 'a call of an actor').signal?.throwIfAborted()
    return (await this.#write(request, options)) === 'true'
  }

  async query(type: TypeArgument, options: ViewQueryOptions = {}): Promise<QueryPage<never>> {
    const { view, args = [], at } = checked(options, 'actors.query')
    const request = { ...this.#pageRequest('query', type, options), args: encodeArguments(args), time: timeOf(at) }
    if (view !== undefined) this.#code.get(request.type).assertView(String(view))
    const { rows, last } = await this.#page(
      { ...request, view: view === undefined ? view : String(view) },
      idsIn(options),
    )
    return { actors: rows.map(([id, text]) => ({ id, value: decodeValue(text) as never })), cursor: last }
  }

  async list(type: TypeArgument, options: ListOptions = {}): Promise<ActorPage<ActorSummary>> {
    const request = this.#pageRequest('list', type, checked(options, 'actors.list'))
    const { rows, last } = await this.#page(request, undefined)
    return { actors: rows.map(([id, text]) => ({ id, ...JSON.parse(text) })), cursor: last }
  }

  async inspect(type: TypeArgument, id: string, options: { readonly at?: Date | undefined } = {}): Promise<ActorInfo> {
    const { at } = checked(options, 'actors.inspect')
    const request = { kind: 'inspect', ...this.#actor(type, id), time: timeOf(at) } as const
    return callActor(this.#router, request, { idempotent: true })
  }

  subscribe<Type extends ActorType>(
    type: Type | string,
    id: string,
    options: SubscribeOptions<never> = {},
  ): ActorSubscription<EventOf<Type>> {
    return this.#subscribe(type, id, options, undefined)
  }

  connect<Type extends ActorType>(
    type: TypeArgument,
    id: string,
    options: SubscribeOptions<never> = {},
  ): ActorConnection<Type> {
    const connection = randomKey()
    const positioned = (onPosition?: (position: string) => void): PublicReference<Type> =>
      this.get<Type>(typeNameOf(type), id, { credentials: options.credentials, connection, onPosition })
    return Object.assign(this.#subscribe(type, id, options, connection), { actor: positioned(), positioned })
  }

  /**
   * Yields an actor's events, each with its cursor. The first item has only a cursor, and so do the items that are sent
   * every few seconds while there are no events.
   */
  events(
    type: TypeArgument,
    id: string,
    from: string | undefined,
    signal: AbortSignal,
    options: EventsOptions = {},
  ): Steps {
    const actor = this.#hostedActor(type, id)
    const outputFrom = options.wantsOutput ? (options.outputFrom ?? 'now') : undefined
    const timeoutMs = this.#timeoutMsOf(actor.type)
    const senderWith = (credentials: string | undefined): Sender => this.#senderOf(type, { ...options, credentials })
    const renewSender = (): Sender | Promise<Sender> => andThen(obtainCredentials(options.credentials), senderWith)
    const following = { from, sender: renewSender(), renewSender, secret: options.secret, outputFrom, timeoutMs }
    return followEvents(this.#feeds, actor, following, signal)
  }

  async types(): Promise<TypeInfo[]> {
    return this.#code.describe()
  }

  async storedTypes(): Promise<StoredType[]> {
    const types = await storedTypes(this.#openRouter())
    return types.map((type) => ({ ...type, isHosted: this.#code.find(type.name) !== undefined }))
  }

  async purge(type: string): Promise<{ actors: number; messages: number }> {
    if (this.#code.find(type) !== undefined) throw actorErrors.still_hosted({ type })
    return purgeType(this.#openRouter(), type)
  }

  /** From now on, a call whose outcome is unknown fails. Otherwise the caller of a run would wait for a shard that is stopping. */
  stopRepeating(): void {
    this.#repeatsCalls = false
  }

  /** Refuses further operations and ends subscriptions. */
  shutDown(): void {
    this.#isClosed = true
    this.stopRepeating()
    for (const subscription of this.#subscriptions) subscription.close()
  }

  #subscribe(
    type: TypeArgument,
    id: string,
    options: SubscribeOptions<never>,
    connection: string | undefined,
  ): ActorSubscription<never> {
    const { from, credentials, onOutput, outputFrom, onStatus } = checked(options, 'a stream of an actor')
    const subscription: ActorSubscription = new Subscription(
      (signal) =>
        this.events(type, id, from, signal, {
          credentials,
          connection,
          outputFrom: checkOutputFrom(outputFrom),
          wantsOutput: onOutput !== undefined,
        }),
      () => this.#subscriptions.delete(subscription),
      { onOutput: onOutput as OnOutput | undefined, onStatus },
    )
    this.#subscriptions.add(subscription)
    return subscription as ActorSubscription<never>
  }

  #request(
    type: TypeArgument,
    id: string,
    method: string,
    args: readonly unknown[],
    options: GatewayCallOptions,
  ): CallRequest {
    // That name may skip `authenticate` and `authorize`, so only `request` may use it.
    if (method === requestMethod)
      throw actorErrors.unknown_method({ type: this.#hostedName(type), kind: 'method', name: method })
    const { credentials, user, connection, headers, isVisitor, visit } = this.#senderOf(type, options)
    return {
      kind: 'call',
      type: this.#hostedName(type),
      id: checkId(id),
      method,
      args: encodeArguments(args),
      idempotency: this.#idempotencyOf(options),
      after: options.after,
      credentials,
      user,
      connection,
      headers,
      isVisitor,
      visit,
      wantsPosition: options.onPosition && true,
      traceparent: this.#traceparent?.(),
      tracestate: this.#tracestate?.(),
    }
  }

  #send(request: CallRequest, options: GatewayCallOptions): Promise<string> {
    const { signal } = options
    if (signal === undefined) return this.#write(request, options)
    // A cancellation identifies its call by the idempotency key.
    const {
      type,
      id,
      credentials,
      user,
      headers,
      visit,
      idempotency = { key: randomKey(), retainMs: receiptMs, isAutomatic: true },
    } = request
    signal.throwIfAborted()
    return raceAbort(this.#write({ ...request, idempotency }, options), signal, () => {
      const cancellation = { kind: 'cancel', type, id, credentials, user, headers, visit, idempotency } as const
      callActor(this.#router, cancellation, { idempotent: true }).catch(() => {})
      throw signal.reason
    })
  }

  #write(request: CallRequest | DeleteRequest, options: GatewayCallOptions): Promise<string> {
    const sent = this.#sendCall(request, options)
    if (options.onPosition === undefined) return sent
    return sent.then((reply: string | PositionedReply) => {
      if (typeof reply === 'string') return reply
      options.onPosition!(String(reply.position))
      return reply.result
    })
  }

  #sendCall(request: CallRequest | DeleteRequest, options: GatewayCallOptions): Promise<string> {
    const { timeout, ack = 'quorum', requestJob: job } = options
    if (this.#onlyShard !== undefined && timeout === undefined) {
      const call: Call = {
        shard: 0,
        service: serviceName,
        request,
        consistency: 'strong',
        minRevision: 0,
        acknowledgement: ack,
      }
      return this.#onlyShard.call(call).then(({ value }) => value as string)
    }
    const timeoutMs = timeout === undefined ? this.#timeoutMsOf(request.type) : checkInteger(timeout, 'timeout', 1, day)
    return sendCall(this.#router, request, {
      timeoutMs,
      acknowledgement: ack,
      job,
      mayRepeat: () => this.#repeatsCalls,
    })
  }

  /** Connection ids are visible to other clients, so a client supplies a secret instead, and the id is its hash. */
  #senderOf(type: TypeArgument, { credentials, user, connection, visitor, isVisitor }: SenderOptions): Sender {
    const id = connection === undefined ? undefined : digest(checkId(connection, 'the secret of a connection'))
    const isRead = visitor !== undefined && this.#code.find(typeNameOf(type))?.hasHook('authenticate')
    const headers = isRead ? visitor.headersText : undefined
    if (isRead && !visits.has(visitor)) visits.set(visitor, randomKey())
    const visit = isRead ? visits.get(visitor) : undefined
    return { credentials: credentialsOf(credentials), user, connection: id, headers, isVisitor, visit }
  }

  #idempotencyOf(options: GatewayCallOptions): Idempotency | undefined {
    const { idempotencyKey: key, idempotencyTtl = receiptMs, isAutomaticKey: isAutomatic, isSecretKey } = options
    if (key === undefined) return undefined
    // NUL is reserved: the idempotency keys of nested calls start with it.
    if (typeof key !== 'string' || key === '' || key.length > idempotencyKeyCharsMax || key.includes('\0')) {
      throw actorErrors.bad_argument({ name: 'idempotencyKey', expected: `1 to ${idempotencyKeyCharsMax} characters` })
    }
    const retainMs = checkInteger(idempotencyTtl, 'idempotencyTtl', 1, receiptMsMax)
    return { key, retainMs, deadline: options.requestDeadline, isAutomatic, isSecret: isSecretKey }
  }

  #timeoutMsOf(type: string): number {
    return 2 * (this.#code.find(type)?.timeoutMs ?? 0) + routingMs
  }

  #pageRequest(kind: QueryRequest['kind'], type: TypeArgument, options: ViewQueryOptions): QueryRequest {
    const { prefix, cursor, ids, limit = ids === undefined ? 1000 : pageActorsMax } = options
    if (ids !== undefined && (!Array.isArray(ids) || ids.length > pageActorsMax || prefix !== undefined)) {
      throw actorErrors.bad_argument({
        name: 'ids',
        expected: `an array of up to ${pageActorsMax} ids, without a prefix`,
      })
    }
    return {
      kind,
      type: kind === 'list' ? typeNameOf(type) : this.#hostedName(type),
      prefix: checkPrefix(prefix),
      after: cursor === undefined ? undefined : checkId(cursor, 'cursor'),
      limit: checkInteger(limit, 'limit', 1, pageActorsMax),
    }
  }

  #page(request: QueryRequest, ids: readonly string[] | undefined): Promise<QueryReply> {
    const { after, limit } = request
    const sorted = ids && [...new Set(ids)].map((id) => checkId(id)).sort(compareIds)
    const wanted = after === undefined ? sorted : sorted?.filter((id) => compareIds(id, after) > 0)
    return this.#openRouter().withSlotMap(async (map, timeoutMs) => {
      const calls = Array.from(idsByShard(map, wanted), async ([shard, own]) => {
        // Send the expected slot ranges. A shard that split after this map was read rejects the call, so no actor is
        // missed.
        const slots = map.rangesOf(shard).flatMap(({ first, last }) => [first, last])
        const options = { idempotent: true, slots, timeoutMs }
        return (await this.#router.call<QueryReply>(shard, serviceName, { ...request, ids: own }, options)).value
      })
      return mergePages(await Promise.all(calls), limit)
    })
  }

  /** Validates an actor's type name and id, without requiring that the type is still defined. */
  #actor(type: TypeArgument, id: string): ActorName {
    this.#openRouter()
    return { type: typeNameOf(type), id: checkId(id) }
  }

  #hostedActor(type: TypeArgument, id: string): ActorName {
    return { type: this.#hostedName(type), id: checkId(id) }
  }

  #hostedName(type: TypeArgument): string {
    this.#openRouter()
    return this.#code.get(typeNameOf(type)).name
  }

  #openRouter(): Router {
    if (this.#isClosed) throw actorErrors.closed()
    return this.#router
  }
}

/**
 * Yields the call's output until `result` settles, and an empty item every few seconds while there is none. Output is
 * not stored, so a failed poll can lose some of it, but never fails the call.
 */
async function* followOutput(
  router: Router,
  actor: ActorName,
  call: string,
  result: Promise<unknown>,
): AsyncGenerator<EventStep> {
  const settled = Promise.allSettled([result]).then(() => undefined)
  let mark = ''
  const poll = (waits: boolean): Promise<OutputReply | undefined> =>
    callActor<OutputReply>(router, { kind: 'output', ...actor, call, mark, waits }, { idempotent: true }).catch(
      () => undefined,
    )
  for (
    let reply = await Promise.race([settled, poll(true)]);
    reply;
    reply = await Promise.race([settled, poll(true)])
  ) {
    mark = reply.mark
    if (reply.output.length === 0) yield { position: '' }
    for (const chunk of reply.output) yield outputStep(chunk, '')
  }
  await settled
  for (const chunk of (await poll(false))?.output ?? []) yield outputStep(chunk, '')
}
