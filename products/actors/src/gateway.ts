/** The public operations on actors, over a router: checks arguments, calls the shards and merges their replies. */

import { day, second } from '@orbitkv/base'
import type { Acknowledgement, Call, Endpoint, Reply, Router, SlotMap } from '@orbitkv/routing'
import { actorErrors } from './api/errors.ts'
import { decodeValue, encodeArguments } from './api/json.ts'
import { actorLimits } from './api/limits.ts'
import { checkId, checkInteger, checkPrefix, referenceTo, timeOf, typeNameOf } from './api/reference.ts'
import type {
  ActorCallOptions,
  ActorInfo,
  ActorPage,
  ActorReference,
  ActorSubscription,
  ActorSummary,
  Actors,
  ActorType,
  ListOptions,
  QueryPage,
  SubscribeOptions,
  TypeInfo,
  ViewQueryOptions,
} from './api/types.ts'
import {
  type ActorName,
  type CallRequest,
  type DeleteRequest,
  type Idempotency,
  type QueryReply,
  type QueryRequest,
  serviceName,
} from './protocol.ts'
import type { Registry } from './registry.ts'
import { callActor } from './runtime/environment.ts'
import { slotOfActor } from './storage/keys.ts'
import { type EventStep, followEvents, Subscription } from './subscription.ts'

export interface GatewayCallOptions {
  readonly idempotencyKey?: string | undefined
  readonly timeout?: number | undefined
  /** How long the reply is kept for the idempotency key. */
  readonly idempotencyTtl?: number | undefined
  readonly ack?: Acknowledgement | undefined
}

type TypeArgument = ActorType | string

const { pageActorsMax, receiptMs } = actorLimits
/** Beyond a call's time in the mailbox and in its method: for a failover and the commit. */
const routingMs = 10 * second
const idempotencyKeyCharsMax = 1024

export class ActorGateway implements Actors {
  readonly #router: Router
  readonly #registry: Registry
  readonly #onlyShard: Endpoint | undefined
  readonly #subscriptions = new Set<ActorSubscription>()
  #isClosed = false

  /** `onlyShard` is the host of an embedded store. Calls to it need no routing, and their deadlines bound the wait. */
  constructor(router: Router, registry: Registry, onlyShard?: Endpoint) {
    this.#onlyShard = onlyShard
    this.#router = router
    this.#registry = registry
  }

  get<Type extends ActorType>(type: Type, id: string, options?: ActorCallOptions): ActorReference<Type> {
    return referenceTo(type, (method, args) => this.call(type, id, method, args, options))
  }

  async call(
    type: TypeArgument,
    id: string,
    method: string,
    args: readonly unknown[] = [],
    options: GatewayCallOptions = {},
  ): Promise<unknown> {
    const name = this.#typeName(type)
    const idempotency = idempotencyOf(options)
    const request = {
      kind: 'call',
      type: name,
      id: checkId(id),
      method,
      args: encodeArguments(args),
      idempotency,
    } as const
    return decodeValue((await this.#write(request, options)).value)
  }

  async delete(type: TypeArgument, id: string, options: GatewayCallOptions = {}): Promise<boolean> {
    const request = { kind: 'delete', ...this.#actor(type, id), idempotency: idempotencyOf(options) } as const
    return (await this.#write(request, options)).value === 'true'
  }

  async query(type: TypeArgument, options: ViewQueryOptions = {}): Promise<QueryPage<never>> {
    const { view, args = [], at, ids } = options
    const request = { ...this.#pageRequest('query', type, options), args: encodeArguments(args), time: timeOf(at) }
    if (view !== undefined) this.#registry.get(request.type).view(String(view))
    const { rows, last } = await this.#page({ ...request, view: view === undefined ? view : String(view) }, ids)
    return { actors: rows.map(([id, text]) => ({ id, value: decodeValue(text) as never })), cursor: last }
  }

  async list(type: TypeArgument, options: ListOptions = {}): Promise<ActorPage<ActorSummary>> {
    const { rows, last } = await this.#page(this.#pageRequest('list', type, options), undefined)
    return { actors: rows.map(([id, text]) => ({ id, ...JSON.parse(text) })), cursor: last }
  }

  async inspect(type: TypeArgument, id: string, options: { readonly at?: Date | undefined } = {}): Promise<ActorInfo> {
    const request = { kind: 'inspect', ...this.#actor(type, id), time: timeOf(options.at) } as const
    return callActor(this.#router, request, { idempotent: true })
  }

  subscribe(type: TypeArgument, id: string, { from }: SubscribeOptions = {}): ActorSubscription {
    const subscription: ActorSubscription = new Subscription(
      (signal) => this.events(type, id, from, signal),
      () => this.#subscriptions.delete(subscription),
    )
    this.#subscriptions.add(subscription)
    return subscription
  }

  /** Positions, and the events that lead to them. The first step has no event, and idle steps follow every few seconds. */
  events(type: TypeArgument, id: string, from: string | undefined, signal: AbortSignal): AsyncGenerator<EventStep> {
    return followEvents(this.#router, this.#actor(type, id), from, signal)
  }

  async types(): Promise<TypeInfo[]> {
    return this.#registry.describe()
  }

  /** Refuses further operations and ends subscriptions. */
  shutDown(): void {
    this.#isClosed = true
    for (const subscription of this.#subscriptions) subscription.close()
  }

  #write(
    request: CallRequest | DeleteRequest,
    { timeout, ack = 'quorum' }: GatewayCallOptions,
  ): Promise<Reply<string>> {
    if (this.#onlyShard !== undefined && timeout === undefined) {
      const call: Call = {
        shard: 0,
        service: serviceName,
        request,
        consistency: 'strong',
        minRevision: 0,
        acknowledgement: ack,
      }
      return this.#onlyShard.call(call) as Promise<Reply<string>>
    }
    const timeoutMs =
      timeout === undefined
        ? 2 * this.#registry.get(request.type).timeoutMs + routingMs
        : checkInteger(timeout, 'timeout', 1, day)
    const idempotent = request.idempotency !== undefined
    return this.#router.callSlot(slotOfActor(request.id), serviceName, request, {
      timeoutMs,
      acknowledgement: ack,
      idempotent,
    })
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
      type: this.#typeName(type),
      prefix: checkPrefix(prefix),
      after: cursor === undefined ? undefined : checkId(cursor, 'cursor'),
      limit: checkInteger(limit, 'limit', 1, pageActorsMax),
    }
  }

  #page(request: QueryRequest, ids: readonly string[] | undefined): Promise<QueryReply> {
    const { after, limit } = request
    const sorted = ids && [...new Set(ids)].map((id) => checkId(id)).sort(compareIds)
    const wanted = after === undefined ? sorted : sorted?.filter((id) => compareIds(id, after) > 0)
    return this.#router.withSlotMap(async (map, timeoutMs) => {
      const calls = Array.from(idsByShard(map, wanted), async ([shard, own]) => {
        // A shard that has been split since refuses the call, so that no actor is missed.
        const slots = map.rangesOf(shard).flatMap(({ first, last }) => [first, last])
        const options = { idempotent: true, slots, timeoutMs }
        return (await this.#router.call<QueryReply>(shard, serviceName, { ...request, ids: own }, options)).value
      })
      return mergePages(await Promise.all(calls), limit)
    })
  }

  #actor(type: TypeArgument, id: string): ActorName {
    return { type: this.#typeName(type), id: checkId(id) }
  }

  #typeName(type: TypeArgument): string {
    if (this.#isClosed) throw actorErrors.closed()
    return this.#registry.get(typeNameOf(type)).name
  }
}

/** Without ids, every shard. */
function idsByShard(map: SlotMap, ids: readonly string[] | undefined): Map<number, string[] | undefined> {
  if (ids === undefined) return new Map(map.shards.map((shard) => [shard, undefined]))
  const byShard = new Map<number, string[]>()
  for (const id of ids) {
    const shard = map.shardOfSlot(slotOfActor(id))
    const own = byShard.get(shard) ?? []
    byShard.set(shard, own)
    own.push(id)
  }
  return byShard
}

/** A shard that stopped early may have more ids below those of the others, so the page ends where the first one stopped. */
function mergePages(pages: readonly QueryReply[], limit: number): QueryReply {
  if (pages.length === 1) return pages[0]
  const [end] = pages.flatMap(({ last }) => last ?? []).sort(compareIds)
  const rows = pages
    .flatMap((page) => page.rows)
    .filter(([id]) => end === undefined || compareIds(id, end) <= 0)
    .sort(([a], [b]) => compareIds(a, b))
  return rows.length > limit ? { rows: rows.slice(0, limit), last: rows[limit - 1][0] } : { rows, last: end }
}

/** By code point, which is the order of UTF-8 bytes. */
function compareIds(a: string, b: string): number {
  let index = 0
  while (index < a.length && a.charCodeAt(index) === b.charCodeAt(index)) index++
  return (a.codePointAt(index) ?? -1) - (b.codePointAt(index) ?? -1)
}

function idempotencyOf({
  idempotencyKey: key,
  idempotencyTtl = receiptMs,
}: GatewayCallOptions): Idempotency | undefined {
  if (key === undefined) return undefined
  // Keys of nested calls start with NUL.
  if (typeof key === 'string' && key !== '' && key.length <= idempotencyKeyCharsMax && !key.includes('\0')) {
    return { key, retainMs: idempotencyTtl }
  }
  throw actorErrors.bad_argument({ name: 'idempotencyKey', expected: `1 to ${idempotencyKeyCharsMax} characters` })
}
