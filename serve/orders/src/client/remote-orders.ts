/** The remote client of the order store. It has the calls of `Orders`, which documents them, and sends them over gRPC. */

import { hasCode, OrbitError } from '@orbitkv/base'
import type { Init, Method } from '@orbitkv/grpc'
import {
  type ArgumentKind,
  assertInstrumentName,
  assertReportFields,
  assertTypeOf,
  CallBatcher,
  type Command,
  type CommandType,
  type ConnectedOrders,
  type ConnectOrdersOptions,
  checkOrderOptions,
  type Depth,
  type DepthQuery,
  type EventPage,
  type EventQuery,
  type Execution,
  type InstrumentInfo,
  type InstrumentRules,
  isRepeatable,
  limits,
  type Order,
  type Orders,
  ordersErrors,
  type ReadOptions,
  type RemoteOrders,
  type Result,
  type StreamOptions,
} from '@orbitkv/orders'
import { fromPlainError, type PlainError, routingErrors, toPlainError } from '@orbitkv/routing'
import { realClock } from '@orbitkv/runtime'
import { ordersMethods as methods } from '../messages.ts'
import { Channel, type SendOptions } from './channel.ts'
import { commandOf, eventOf, present, requestOf, resultOf, rulesOf } from './wire.ts'

const idempotent = { effect: 'idempotent' } as const

export async function connectOrders(
  urls: string | readonly string[],
  options: ConnectOrdersOptions = {},
): Promise<RemoteOrders> {
  const channel = new Channel(urls, options)
  await channel.open()
  return remoteOrders(new Calls(channel))
}

function remoteOrders(calls: Calls): ConnectedOrders {
  const ordersIn = <Page extends { orders: object[] }>(page: Page) => ({
    ...page,
    orders: page.orders.map(present<Order>),
  })
  const orders: ConnectedOrders = {
    place: (placement) => calls.single('place', placement),
    amend: (amendment) => calls.single('amend', amendment),
    reduce: (reduction) => calls.single('reduce', reduction),
    fill: (fill) => calls.single('fill', fill),
    trade: (trade) => calls.single('trade', trade),
    cancel: (target) => calls.single('cancel', target),
    expire: (target) => calls.single('expire', target),
    executeOne: (command) => calls.single(command?.type, command),
    async execute(commands, options) {
      const { atomic = false } = requestOf(methods.execute.request, 'execute', options)
      checkOrderOptions(options, 'execute')
      if (!Array.isArray(commands) || commands.length > limits.batchCommandsMax)
        throw badRequest('commands', `an array of at most ${limits.batchCommandsMax} commands`)
      return calls.run(() => calls.execute(commands.slice(), atomic))
    },
    async cancelAll(filter) {
      const request = requestOf(methods.cancelAll.request, 'cancelAll', filter)
      if (request.user === undefined && request.instrument === undefined)
        throw badRequest('user or instrument', 'given')
      return (await calls.send(methods.cancelAll, request, { effect: 'once' })).cancelled
    },
    get: (ref, options) =>
      calls.query(methods.getOrder, 'get', ref, options).then(present<Order>, (error) => {
        if (!hasCode(error, 'orders.not_found')) throw error
        return undefined
      }),
    active: async (query, options) => ordersIn(await calls.query(methods.listActive, 'active', query, options)).orders,
    snapshot: (query, options) => calls.query(methods.getSnapshot, 'snapshot', query, options).then(ordersIn),
    orderHistory: (query, options) =>
      calls.query(methods.listOrderHistory, 'orderHistory', query, options).then(ordersIn),
    listOpen: (query, options) => calls.query(methods.listOpen, 'list', query, options).then(ordersIn),
    listFinished: (query, options) => calls.query(methods.listFinished, 'list', query, options).then(ordersIn),
    async listTrades(query, options) {
      const { executions, next } = await calls.query(methods.listTrades, 'list', query, options)
      return { executions: executions.map(present<Execution>), next }
    },
    executions: async (query, options) =>
      (await calls.query(methods.listExecutions, 'executions', query, options)).executions.map(present<Execution>),
    depth: (instrument, levels, options) => calls.query(methods.getDepth, 'depth', { instrument, levels }, options),
    async top(instrument, options) {
      const { sequence, bids, asks } = await orders.depth(instrument, 1, options)
      return { sequence, bid: bids[0], ask: asks[0] }
    },
    depthChanges: (query, options) => calls.depthChanges(query, options),
    async configure(instrument, rules) {
      assertInstrumentName(instrument)
      await calls.send(
        methods.configureInstrument,
        { instrument, rules: rules === undefined ? rules : rulesOf(instrument, rules) },
        idempotent,
      )
    },
    halt: async (instrument) => void (await calls.send(methods.haltInstrument, named(instrument), idempotent)),
    resume: async (instrument) => void (await calls.send(methods.resumeInstrument, named(instrument), idempotent)),
    retire: async (instrument) => void (await calls.send(methods.retireInstrument, named(instrument), idempotent)),
    async rules(instrument, options) {
      checkOrderOptions(options, 'a query of orders')
      try {
        return present<InstrumentRules>(await calls.send(methods.getRules, named(instrument)))
      } catch (error) {
        if (!hasCode(error, 'orders.unknown_instrument')) throw error
        // The server says the same of a stored instrument that has lost its rules, but that one still has a book.
        return void (await orders.top(instrument))
      }
    },
    async instruments(options) {
      const { instruments } = await calls.send(methods.listInstruments, { eventual: calls.isEventual(options) })
      return instruments.map((one) => present<InstrumentInfo>({ ...one, halted: one.halted || undefined }))
    },
    async history(query) {
      const { events, sequence } = await calls.query(methods.listEvents, 'events', query, undefined)
      return { events: events.map(eventOf), sequence }
    },
    pages: (query, options) => calls.pages(query, options),
    async *events(query, options) {
      for await (const page of calls.pages(query, options))
        for (const event of page.events) {
          if (options?.signal?.aborted) return
          yield event
        }
    },
    archiveNow: async () => void (await calls.send(methods.archiveNow, {})),
    close: () => calls.close(),
    [Symbol.asyncDispose]: () => calls.close(),
  }
  return orders
}

const badRequest = (field: string, expected: string): Error => ordersErrors.bad_request({ field, expected })
const named = (instrument: string) => requestOf(methods.getRules.request, 'depth', { instrument })

/** Batches single commands, sends calls in the order in which they were made, and keeps track of them for `close`. */
class Calls {
  readonly #channel: Channel
  readonly #singles = new CallBatcher(
    (commands) => this.#track(this.#executeSingles(commands)),
    () => realClock.turn(),
  )
  readonly #running = new Set<Promise<unknown>>()
  #closing: Promise<void> | undefined

  constructor(channel: Channel) {
    this.#channel = channel
  }

  async single(type: CommandType, terms: object): ReturnType<Orders['executeOne']> {
    if (this.#closing !== undefined) throw ordersErrors.closed()
    assertTypeOf(terms)
    return this.#singles.add(0, { ...terms, type } as Command)
  }

  run<Value>(call: () => Promise<Value>): Promise<Value> {
    this.#begin()
    return this.#track(call())
  }

  send<Request, Response>(
    method: Method<Request, Response>,
    request: NoInfer<Init<Request>>,
    options?: SendOptions,
  ): Promise<Response> {
    return this.run(() => this.#channel.call(method, request, options))
  }

  async query<Request, Response>(
    method: Method<Request, Response>,
    kind: ArgumentKind,
    query: unknown,
    options: ReadOptions | undefined,
  ): Promise<Response> {
    // `active('ann')` has no field `user`, and would list the caller's orders.
    if ((kind === 'active' || kind === 'list') && typeof (query ?? {}) !== 'object')
      throw ordersErrors.bad_request({ field: 'the query', expected: 'an object' })
    const request = requestOf(method.request, kind, query)
    return this.send(method, { ...request, eventual: this.isEventual(options) })
  }

  isEventual(options: ReadOptions | undefined): boolean {
    checkOrderOptions(options, 'a query of orders')
    return options?.consistency === 'eventual'
  }

  async execute(commands: readonly Command[], atomic: boolean): Promise<Result[]> {
    const refused = new Map<number, Result>()
    const sent = commands.flatMap((command, index) => {
      try {
        assertReportFields(command)
        return commandOf(command)
      } catch (error) {
        const plain = toPlainError(error)
        if (atomic) throw fromPlainError({ ...plain, details: { ...plain.details, index } })
        refused.set(index, { error: plain })
        return []
      }
    })
    let isInDoubt = false
    const onDoubt = (): void => {
      isInDoubt = true
    }
    const effect = (sent as Command[]).every(isRepeatable) ? 'idempotent' : 'once'
    const reply = await this.#channel.call(methods.execute, { commands: sent, atomic }, { effect, onDoubt })
    const isUnavailable = ({ error }: Pick<typeof reply, 'error'>): boolean => error?.code === 'routing.unavailable'
    // The node may be cut off from the cluster.
    if (isUnavailable(reply) || reply.results.some(isUnavailable)) this.#channel.moveOn()
    // Only a rejection that follows the check for duplicates proves that an earlier attempt had no effect.
    for (const one of isInDoubt ? [reply, ...reply.results] : [])
      if (one.error !== undefined && !/^orders\.(?!unreadable|forbidden)/.test(one.error.code))
        one.error = toPlainError(routingErrors.outcome_unknown({ reason: one.error.message })) as Required<PlainError>
    if (reply.error !== undefined)
      throw fromPlainError({ ...(reply.error as PlainError), details: present({ index: reply.errorIndex }) })
    let next = 0
    return commands.map((_, index) => refused.get(index) ?? resultOf(reply.results[next++]!))
  }

  async *pages(query: EventQuery, options: StreamOptions = {}): AsyncGenerator<EventPage> {
    checkOrderOptions(options, 'a feed of orders')
    const { signal } = options
    this.#begin()
    let request = requestOf(methods.watchEvents.request, 'events', query)
    for await (const { events, sequence } of this.#channel.stream(methods.watchEvents, () => request, { signal })) {
      request = { ...request, after: sequence }
      yield { events: events.map(eventOf), sequence }
    }
  }

  /** A new connection starts with all the best levels. The levels that it lacks are then reported as removed. */
  async *depthChanges(query: DepthQuery, options: StreamOptions = {}): AsyncGenerator<Depth> {
    checkOrderOptions(options, 'a feed of orders')
    const { signal } = options
    this.#begin()
    const request = requestOf(methods.watchDepth.request, 'depth', query)
    const shown = { bids: new Set<string>(), asks: new Set<string>() }
    let isWhole = false
    const restart = () => {
      isWhole = true
      return request
    }
    for await (const depth of this.#channel.stream(methods.watchDepth, restart, { signal })) {
      for (const side of ['bids', 'asks'] as const) {
        const listed = new Set(depth[side].map(({ price }) => price))
        const gone = isWhole ? [...shown[side]].filter((price) => !listed.has(price)) : []
        for (const price of gone) depth[side].push({ price, quantity: '0', orders: 0 })
        for (const { price, orders } of depth[side]) shown[side][orders === 0 ? 'delete' : 'add'](price)
      }
      isWhole = false
      yield depth
    }
  }

  close(): Promise<void> {
    this.#singles.flush()
    this.#closing ??= Promise.allSettled(this.#running).then(() => this.#channel.close())
    return this.#closing
  }

  #begin(): void {
    if (this.#closing !== undefined) throw ordersErrors.closed()
    this.#singles.flush()
  }

  #track<Value>(call: Promise<Value>): Promise<Value> {
    this.#running.add(call)
    return call.finally(() => this.#running.delete(call))
  }

  /** The server refuses a whole batch for one forbidden command, so the commands are then sent one at a time. */
  async #executeSingles(commands: readonly Command[]): Promise<Result[]> {
    try {
      return await this.execute(commands, false)
    } catch (error) {
      if (!(error instanceof OrbitError)) throw error
      if (commands.length === 1 || !error.code.endsWith('.forbidden'))
        return commands.map(() => ({ error: toPlainError(error) }))
      const results: Result[] = []
      for (const command of commands) results.push(...(await this.#executeSingles([command])))
      return results
    }
  }
}
