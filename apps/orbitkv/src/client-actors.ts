/**
 * Implements the `Actors` interface for a remote server or cluster, using a client's connections, retries and failover.
 */

import {
  type ActorCallOptions,
  type ActorConnection,
  type ActorInfo,
  type ActorPage,
  type ActorSubscription,
  type ActorSummary,
  type ActorsWithRuns,
  type ActorType,
  actorOptionNames,
  argumentErrors,
  bodyOf,
  type Credentials,
  checkId,
  checkOutputFrom,
  checkPosition,
  type DeadLetterName,
  type DeadLetters,
  type FoundRun,
  givenOf,
  idsIn,
  type ListOptions,
  type OnOutput,
  type OutputInfo,
  obtainCredentials,
  type PublicReference,
  proxyTo,
  type QueryPage,
  type RunFinder,
  type RunInfo,
  type RunListOptions,
  type RunName,
  type StoredType,
  type SubscribeOptions,
  type TypeInfo,
  timeOf,
  typeNameOf,
  unpackBytes,
  type ViewQueryOptions,
} from '@orbitkv/actors/api'
import { hasCode } from '@orbitkv/base'
import { type Api, type ApiCall, type Client, encodePathSegment } from '@orbitkv/client'
import { awaited, portableClock as clock, randomId } from '@orbitkv/runtime/portable'
import { checkOptionNames } from '@orbitkv/store/typed-rules'
import { CallQueue } from './client-call-queue.ts'
import { CookieWatch } from './client-cookies.ts'
import { purgeTimeoutMs, strangerMsMax } from './client-limits.ts'

export interface RemoteActorsOptions {
  /** The default credentials for calls, subscriptions and connections. */
  readonly credentials?: Credentials | undefined
}

type TypeArgument = ActorType | string
type Output = OutputInfo & { readonly data: never; readonly mark?: string }
type Headers = Record<string, string>
type OnPosition = (position: string) => void

/**
 * Tells the server that the client library generated the idempotency key, not the application. The server then need not
 * store the reply of a call that changes nothing.
 */
const automaticKeyHeaders = { 'orbit-automatic-key': '1' }

/** Refuses the options that a call does not have. */
type Check = (options: unknown, call: keyof typeof actorOptionNames) => void

/** What all results of `actorsOf` for one client share. */
interface Traffic {
  /** The queue of each actor and caller that has unfinished calls. */
  readonly queues: Map<string, CallQueue>
  /** For each actor, the subscriptions that are opening. They must see the events of calls that start later. */
  readonly openings: Map<string, Set<Opening>>
  readonly cookies: CookieWatch
}

interface Opening {
  readonly caller: string
  /** What the calls of the same caller wait for. */
  readonly settled: Promise<unknown>
  /** What other callers wait for: until the first attempt has ended, and at most `strangerMsMax`. */
  readonly tried: Promise<unknown>
}

const trafficOfClient = new WeakMap<Api, Traffic>()
const callerOfFunction = new WeakMap<object, string>()

/**
 * Returns the actors of the server or cluster that `client` is connected to. Each call gets an idempotency key, so the
 * client's retries never repeat its effects.
 *
 * @example
 * import { actorsOf } from 'orbitkv/client'
 *
 * await actorsOf(client).get<typeof Counter>('counter', 'visits').add(1)
 */
export function actorsOf(client: Client, options: RemoteActorsOptions = {}): ActorsWithRuns {
  const check: Check = (given, call) => checkOptionNames(given, actorOptionNames[call], call)
  check(options, 'actorsOf')
  return new RemoteActors(client.api, options.credentials, check)
}

class RemoteActors implements ActorsWithRuns {
  declare readonly deadLetters: DeadLetters
  declare readonly runs: RunFinder
  readonly #api: Api
  readonly #credentials: Credentials | undefined
  readonly #traffic: Traffic
  readonly #check: Check

  constructor(api: Api, credentials: Credentials | undefined, check: Check) {
    this.#api = api
    this.#check = check
    this.#credentials = credentials
    this.#traffic = trafficOfClient.get(api) ?? {
      queues: new Map(),
      openings: new Map(),
      cookies: new CookieWatch(api),
    }
    trafficOfClient.set(api, this.#traffic)
    this.deadLetters = remoteDeadLetters(api, check)
    this.runs = remoteRuns(api, check)
  }

  get<Reference>(type: TypeArgument, id: string, options?: ActorCallOptions<never>): Reference {
    return proxyTo(type, (method, args) => this.call(type, id, method, args, options))
  }

  async call(
    type: TypeArgument,
    id: string,
    method: string,
    args: readonly unknown[] = [],
    options: ActorCallOptions<never> & { readonly connection?: string; readonly onPosition?: OnPosition } = {},
  ): Promise<unknown> {
    if (method === '') throw argumentErrors.unknown_method({ type: typeNameOf(type), kind: 'method', name: method })
    const { connection: _, onPosition, ...given } = options
    this.#check(given, 'a call of an actor')
    const { signal, idempotencyKey, onOutput } = options
    const actorPath = pathOf(type, id)
    const sender = this.#senderOf(options)
    const { headers } = sender
    // A cancellation identifies the call by its idempotency key, so choose the key here if the call can be aborted.
    if (signal !== undefined) headers['idempotency-key'] = idempotencyKey ?? randomId()
    if (idempotencyKey === undefined) headers['orbit-secret-key'] = '1'
    const call = {
      method: 'POST',
      path: `${actorPath}/${encodePathSegment(method, 'method')}${onOutput === undefined ? '' : '/stream'}`,
      key: id,
      query: { idempotencyTtl: options.idempotencyTtl },
      ...sender,
      firstHeaders: idempotencyKey === undefined ? automaticKeyHeaders : undefined,
      body: argumentsOf(args),
    } as const
    signal?.throwIfAborted()
    try {
      const { result, position } = unpackBytes(await this.#writeInOrder(actorPath, call, options))
      if (position !== undefined) onPosition?.(position)
      return result
    } catch (error) {
      // The caller does not wait for the cancellation. If it fails, the call still ends at its deadline.
      if (signal?.aborted)
        this.#api.call({ method: 'DELETE', path: `${actorPath}/call`, key: id, ...sender }).catch(() => {})
      throw error
    }
  }

  async delete(type: TypeArgument, id: string, options?: ActorCallOptions): Promise<boolean> {
    this.#check(options, 'a call of an actor')
    const call = {
      method: 'DELETE',
      path: pathOf(type, id),
      key: id,
      query: { idempotencyTtl: options?.idempotencyTtl },
    } as const
    return (await this.#api.write<{ deleted: boolean }>(call, { ...options, onOutput: undefined })).deleted
  }

  async query(type: TypeArgument, options: ViewQueryOptions = {}): Promise<QueryPage<never>> {
    this.#check(options, 'actors.query')
    const body = { ...options, ids: idsIn(options), ...argumentsOf(options.args ?? []), at: timeOf(options.at) }
    return unpackBytes(
      await this.#api.call<QueryPage<never>>({ method: 'POST', path: `/v1/actors/${typeNameOf(type)}`, body }),
    )
  }

  async list(type: TypeArgument, options: ListOptions = {}): Promise<ActorPage<ActorSummary>> {
    this.#check(options, 'actors.list')
    return this.#api.call({ method: 'GET', path: `/v1/actors/${typeNameOf(type)}`, query: { ...options } })
  }

  async inspect(type: TypeArgument, id: string, options: { readonly at?: Date | undefined } = {}): Promise<ActorInfo> {
    this.#check(options, 'actors.inspect')
    return this.#api.call({ method: 'GET', path: pathOf(type, id), key: id, query: { at: timeOf(options.at) } })
  }

  subscribe(type: TypeArgument, id: string, options: SubscribeOptions<never> = {}): ActorSubscription<never> {
    this.#check(options, 'a stream of an actor')
    // By this secret, a server tells that a later request resumes the same subscription.
    const marked = { ...options, connection: randomId() }
    return this.#follow(pathOf(type, id), { method: 'GET', path: '/events', key: id }, marked)
  }

  connect<Type extends ActorType>(
    type: TypeArgument,
    id: string,
    options: SubscribeOptions<never> = {},
  ): ActorConnection<Type> {
    this.#check(options, 'a stream of an actor')
    const sender = { credentials: options.credentials, connection: randomId() }
    const call = { method: 'PUT', path: '/connection', key: id } as const
    const actor = this.get<PublicReference<Type>>(type, id, sender)
    const positioned = (onPosition: OnPosition): PublicReference<Type> =>
      proxyTo(type, (method, args) => this.call(type, id, method, args, { ...sender, onPosition }))
    return Object.assign(this.#follow(pathOf(type, id), call, { ...options, ...sender }), { actor, positioned })
  }

  async types(): Promise<TypeInfo[]> {
    return (await this.#api.call<{ types: TypeInfo[] }>({ method: 'GET', path: '/v1/actors' })).types
  }

  async storedTypes(): Promise<StoredType[]> {
    return (await this.#api.call<{ types: StoredType[] }>({ method: 'GET', path: '/v1/actor-types' })).types
  }

  async purge(type: string): Promise<{ actors: number; messages: number }> {
    return this.#api.call(
      { method: 'DELETE', path: `/v1/actor-types/${typeNameOf(type)}` },
      { timeout: purgeTimeoutMs },
    )
  }

  async #writeInOrder(
    actorPath: string,
    call: ApiCall,
    options: ActorCallOptions<never>,
  ): Promise<{ result?: unknown; position?: string }> {
    const { queues, openings, cookies } = this.#traffic
    const caller = callerOf(options.credentials ?? this.#credentials, call)
    const name = `${actorPath} ${caller}`
    const queue = queues.get(name) ?? new CallQueue()
    const isBacklog = !queue.isEmpty && options.timeout === undefined
    const queued = queue.add()
    const opening = Array.from(openings.get(actorPath) ?? [], (one) =>
      one.caller === caller ? one.settled : one.tried,
    )
    const runAttempt: ApiCall['runAttempt'] = async (send, key) => {
      if (opening.length > 0) await Promise.all(opening)
      const checked = cookies.check()
      if (checked !== undefined) await checked
      return queue.attempt(queued, key, send)
    }
    let timedOut: unknown
    queues.set(name, queue)
    try {
      // A call that waits behind others gets another timeout for as long as the queue advances.
      for (let next = { ...call, runAttempt }; ; ) {
        const { successes } = queue
        try {
          return await this.#api.write(next, { ...options, onOutput: receiverOf(options.onOutput) })
        } catch (error) {
          const { key } = queued
          if (hasCode(error, 'client.timeout')) timedOut = error
          else if (Object(error).retry !== 'later') throw error
          // After a timeout the call may have run, which a later refusal would deny.
          if (!isBacklog || queue.successes === successes || key === undefined) throw timedOut ?? error
          next = { ...next, headers: { ...call.headers, 'idempotency-key': key }, firstHeaders: undefined }
        }
      }
    } finally {
      queue.remove(queued)
      if (queue.isEmpty) queues.delete(name)
    }
  }

  /** `call.path` is relative to the actor's. */
  #follow(actorPath: string, call: ApiCall, options: SubscribeOptions<never>): ActorSubscription<never> {
    const { openings, cookies } = this.#traffic
    let isCounted = false
    const { from, onOutput, onStatus } = options
    const query = { output: onOutput && 'true' }
    let mark = checkOutputFrom(options.outputFrom)
    const noteMark = (item: { readonly mark?: string }): void => {
      mark = item.mark ?? mark
    }
    const receive = receiverOf(onOutput)
    let caller = ''
    let onTried = (): void => {}
    const callOf = (): ApiCall => {
      const next = { ...call, path: actorPath + call.path, query, ...this.#senderOf(options) }
      if (onOutput !== undefined) next.headers['orbit-output-from'] = encodeURIComponent(mark)
      caller = callerOf(options.credentials ?? this.#credentials, next)
      return next
    }
    const subscription = this.#api.subscribe(callOf, unpackBytes<never>, {
      from: checkPosition(from),
      onOpen: noteMark,
      onOutput(output: Output) {
        noteMark(output)
        receive?.(output)
      },
      onStatus(status, error) {
        if (isCounted !== (status === 'connected')) cookies.countStream(isCounted ? -1 : 1)
        isCounted = status === 'connected'
        onTried()
        onStatus?.(status, error)
      },
      holdsWrites: false,
    })
    const tried = new Promise<void>((resolve) => {
      onTried = resolve
      clock.after(strangerMsMax, resolve, awaited)
    })
    const opening = { caller, tried, settled: Promise.allSettled([subscription.ready]) }
    const all = (openings.get(actorPath) ?? new Set()).add(opening)
    openings.set(actorPath, all)
    void opening.settled.then(() => all.delete(opening) && all.size === 0 && openings.delete(actorPath))
    return subscription
  }

  #senderOf(options: { readonly credentials?: Credentials | undefined; readonly connection?: string }): {
    headers: Headers
    obtainHeaders?: () => Promise<Headers>
  } {
    const { credentials = this.#credentials, connection } = options
    const headersWith = (text: string | undefined): Headers => ({
      ...(text !== undefined && { 'orbit-credentials': encodeURIComponent(text) }),
      ...(connection !== undefined && { 'orbit-connection': connection }),
    })
    const first = obtainCredentials(credentials)
    if (!(first instanceof Promise)) return { headers: headersWith(first) }
    let attempts = 0
    const obtainHeaders = async (): Promise<Headers> =>
      headersWith(await (attempts++ === 0 ? first : obtainCredentials(credentials)))
    return { headers: headersWith(undefined), obtainHeaders }
  }
}

/** Names the caller whose calls share a queue. A function stays one caller, whatever it returns later. */
function callerOf(credentials: Credentials | undefined, { headers, obtainHeaders }: ApiCall): string {
  const text = headers?.['orbit-credentials'] ?? ''
  if (typeof credentials !== 'function') return text
  if (!callerOfFunction.has(credentials)) callerOfFunction.set(credentials, obtainHeaders ? randomId() : text)
  return callerOfFunction.get(credentials)!
}

function remoteDeadLetters(api: Api, check: Check): DeadLetters {
  const settle = async (method: 'POST' | 'DELETE', { type, actor, id }: DeadLetterName): Promise<boolean> => {
    const path = `${pathOf(type, actor, 'dead-letters')}/${encodePathSegment(id, 'id')}${method === 'POST' ? '/resend' : ''}`
    return (await api.call<{ found: boolean }>({ method, path, key: actor })).found
  }
  return {
    async list({ type, ...filter } = {}) {
      check(filter, 'deadLetters.list')
      return api.call({ method: 'GET', path: '/v1/dead-letters', query: { ...filter, type: type && typeNameOf(type) } })
    },
    resend: (letter) => settle('POST', letter),
    drop: (letter) => settle('DELETE', letter),
  }
}

function remoteRuns(api: Api, check: Check): RunFinder {
  const runPath = ({ type, actor, id }: RunName): string =>
    `${pathOf(type, actor, 'runs')}/${encodePathSegment(id, 'id')}`
  const change = async (run: RunName, action: string, body?: object): Promise<boolean> =>
    (await api.write<{ found: boolean }>({ method: 'POST', path: `${runPath(run)}/${action}`, key: run.actor, body }))
      .found
  const search = async <Reply>(path: string, { type, ...filter }: RunListOptions = {}): Promise<Reply> => {
    check(filter, 'a search of runs')
    return api.call({ method: 'GET', path, query: { ...filter, type: type && typeNameOf(type) } })
  }
  return {
    list: (options) => search('/v1/runs', options),
    count: (filter) => search('/v1/run-counts', filter),
    find: async (run) =>
      unpackBytes(await api.call<{ run?: FoundRun }>({ method: 'GET', path: `${runPath(run)}/latest`, key: run.actor }))
        .run,
    get: async (run) => (await api.call<{ run?: RunInfo }>({ method: 'GET', path: runPath(run), key: run.actor })).run,
    signal: async (run, name, ...value) =>
      change(run, 'signal', { name, ...bodyOf({ value: !value.length || value[0] }, 'a signal') }),
    cancel: (run) => change(run, 'cancel'),
    retry: (run, options) => change(run, options?.force === true ? 'force-retry' : 'retry'),
  }
}

function receiverOf(onOutput: OnOutput<never> | undefined): ((output: Output) => void) | undefined {
  if (onOutput === undefined) return undefined
  return (output) => {
    const { data, mark: _, ...info } = unpackBytes(output)
    onOutput(data, info)
  }
}

function pathOf(type: TypeArgument, id: string, root = 'actors'): string {
  return `/v1/${root}/${typeNameOf(type)}/${encodePathSegment(checkId(id))}`
}

function argumentsOf(args: readonly unknown[]): object {
  return bodyOf({ args: givenOf(args) }, 'the argument list')
}
