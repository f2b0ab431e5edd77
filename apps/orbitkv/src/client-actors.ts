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
  type Actors,
  type ActorType,
  argumentErrors,
  type Credentials,
  checkId,
  checkPosition,
  credentialsOf,
  type DeadLetterName,
  type DeadLetters,
  encodeArguments,
  type ListOptions,
  type OnOutput,
  type OutputInfo,
  type PublicReference,
  proxyTo,
  type QueryPage,
  type StoredType,
  type SubscribeOptions,
  type TypeInfo,
  timeOf,
  typeNameOf,
  type ViewQueryOptions,
} from '@orbitkv/actors/api'
import { type Api, type ApiCall, type Client, encodePathSegment } from '@orbitkv/client'
import { realRandomUint32 } from '@orbitkv/runtime/portable'

export interface RemoteActorsOptions {
  /** The default credentials for calls, subscriptions and connections. */
  readonly credentials?: Credentials | undefined
}

type TypeArgument = ActorType | string
type Headers = Record<string, string>

/**
 * Tells the server that the client library generated the idempotency key, not the application. The server then need not
 * store the reply of a call that changes nothing.
 */
const automaticKeyHeaders = { 'orbit-automatic-key': '1' }
const purgeTimeoutMs = 300_000

/**
 * Returns the actors of the server or cluster that `client` is connected to. Each call gets an idempotency key, so the
 * client's retries never repeat its effects.
 */
export function actorsOf(client: Client, { credentials }: RemoteActorsOptions = {}): Actors {
  return new RemoteActors(client.api, credentials)
}

class RemoteActors implements Actors {
  readonly deadLetters: DeadLetters
  readonly #api: Api
  readonly #credentials: Credentials | undefined

  constructor(api: Api, credentials: Credentials | undefined) {
    this.#api = api
    this.#credentials = credentials
    this.deadLetters = remoteDeadLetters(api)
  }

  get<Reference>(type: TypeArgument, id: string, options?: ActorCallOptions<never>): Reference {
    return proxyTo(type, (method, args) => this.call(type, id, method, args, options))
  }

  async call(
    type: TypeArgument,
    id: string,
    method: string,
    args: readonly unknown[] = [],
    options: ActorCallOptions<never> & { readonly connection?: string } = {},
  ): Promise<unknown> {
    if (method === '') throw argumentErrors.unknown_method({ type: typeNameOf(type), kind: 'method', name: method })
    const { signal, idempotencyKey, onOutput } = options
    const actorPath = pathOf(type, id)
    const headers = this.#headersOf(options)
    // A cancellation identifies the call by its idempotency key, so choose the key here if the call can be aborted.
    if (signal !== undefined) headers['idempotency-key'] = idempotencyKey ?? randomKey()
    const call = {
      method: 'POST',
      path: `${actorPath}/${encodePathSegment(method, 'method')}${onOutput === undefined ? '' : '/stream'}`,
      key: id,
      headers,
      firstHeaders: idempotencyKey === undefined ? automaticKeyHeaders : undefined,
      body: { args: copyOf(args) },
    } as const
    signal?.throwIfAborted()
    try {
      return (await this.#api.write<{ result?: unknown }>(call, { ...options, onOutput: receiverOf(onOutput) })).result
    } catch (error) {
      // The caller does not wait for the cancellation. If it fails, the call still ends at its deadline.
      if (signal?.aborted)
        this.#api.call({ method: 'DELETE', path: `${actorPath}/call`, key: id, headers }).catch(() => {})
      throw error
    }
  }

  async delete(type: TypeArgument, id: string, options?: ActorCallOptions): Promise<boolean> {
    const call = { method: 'DELETE', path: pathOf(type, id), key: id } as const
    return (await this.#api.write<{ deleted: boolean }>(call, { ...options, onOutput: undefined })).deleted
  }

  async query(type: TypeArgument, options: ViewQueryOptions = {}): Promise<QueryPage<never>> {
    const body = { ...options, args: copyOf(options.args ?? []), at: timeOf(options.at) }
    return this.#api.call({ method: 'POST', path: `/v1/actors/${typeNameOf(type)}`, body })
  }

  async list(type: TypeArgument, options: ListOptions = {}): Promise<ActorPage<ActorSummary>> {
    return this.#api.call({ method: 'GET', path: `/v1/actors/${typeNameOf(type)}`, query: { ...options } })
  }

  async inspect(type: TypeArgument, id: string, { at }: { readonly at?: Date | undefined } = {}): Promise<ActorInfo> {
    return this.#api.call({ method: 'GET', path: pathOf(type, id), key: id, query: { at: timeOf(at) } })
  }

  subscribe(type: TypeArgument, id: string, options: SubscribeOptions<never> = {}): ActorSubscription<never> {
    return this.#follow({ method: 'GET', path: `${pathOf(type, id)}/events`, key: id }, options)
  }

  connect<Type extends ActorType>(
    type: TypeArgument,
    id: string,
    options: SubscribeOptions<never> = {},
  ): ActorConnection<Type> {
    const sender = { credentials: options.credentials, connection: randomKey() }
    const call = { method: 'PUT', path: `${pathOf(type, id)}/connection`, key: id } as const
    const actor = this.get<PublicReference<Type>>(type, id, sender)
    return Object.assign(this.#follow(call, { ...options, ...sender }), { actor })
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

  #follow(call: ApiCall, options: SubscribeOptions<never>): ActorSubscription<never> {
    const query = { output: options.onOutput && 'true' }
    return this.#api.subscribe(
      () => ({ ...call, query, headers: this.#headersOf(options) }),
      (event: never) => event,
      { from: checkPosition(options.from), onOutput: receiverOf(options.onOutput) },
    )
  }

  #headersOf(options: { readonly credentials?: Credentials | undefined; readonly connection?: string }): Headers {
    const credentials = credentialsOf(options.credentials ?? this.#credentials)
    return {
      ...(credentials !== undefined && { 'orbit-credentials': encodeURIComponent(credentials) }),
      ...(options.connection !== undefined && { 'orbit-connection': options.connection }),
    }
  }
}

function remoteDeadLetters(api: Api): DeadLetters {
  const settle = async (method: 'POST' | 'DELETE', { type, actor, id }: DeadLetterName): Promise<boolean> => {
    const path = `${pathOf(type, actor, 'dead-letters')}/${encodePathSegment(id, 'id')}${method === 'POST' ? '/resend' : ''}`
    return (await api.call<{ found: boolean }>({ method, path, key: actor })).found
  }
  return {
    list: async ({ type, ...filter } = {}) =>
      api.call({ method: 'GET', path: '/v1/dead-letters', query: { ...filter, type: type && typeNameOf(type) } }),
    resend: (letter) => settle('POST', letter),
    drop: (letter) => settle('DELETE', letter),
  }
}

function receiverOf(
  onOutput: OnOutput<never> | undefined,
): ((output: OutputInfo & { data: never }) => void) | undefined {
  return onOutput && (({ data, ...info }) => onOutput(data, info))
}

function pathOf(type: TypeArgument, id: string, root = 'actors'): string {
  return `/v1/${root}/${typeNameOf(type)}/${encodePathSegment(checkId(id))}`
}

/** Validates arguments as the server does, and copies them so that the caller cannot change them between retries. */
function copyOf(args: readonly unknown[]): unknown {
  return JSON.parse(encodeArguments(args))
}

function randomKey(): string {
  return Array.from({ length: 4 }, () => realRandomUint32().toString(36)).join('-')
}
