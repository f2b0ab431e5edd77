/** The client API of the order store, both embedded and in a server. It routes each call to the instrument's shard. */

import { hasCode, OrbitError, raceAbort } from '@orbitkv/base'
import { type CallOptions, type Job, type Router, toPlainError } from '@orbitkv/routing'
import type { Clock } from '@orbitkv/runtime'
import { type Listing, listPage } from './book/listings.ts'
import { CallBatcher, isRepeatable } from './call-batcher.ts'
import { badRequest } from './commands/checks.ts'
import { assertDefined, assertFields, assertReportFields, assertTypeOf } from './commands/fields.ts'
import { assertInstrumentName, type InstrumentRules } from './commands/rules.ts'
import { depthChanges } from './depth-changes.ts'
import { ordersErrors, withIndex } from './errors.ts'
import { slotOfInstrument } from './format/schema.ts'
import type { CheckOptions } from './options.ts'
import { type OrdersRequest, type Settlement, serviceName } from './service.ts'
import {
  type Ack,
  type ActiveQuery,
  type Amendment,
  type Command,
  type CommandType,
  type Depth,
  type DepthQuery,
  type EventPage,
  type EventQuery,
  type ExecuteOptions,
  type Execution,
  type ExecutionPage,
  type ExecutionQuery,
  type Fill,
  type InstrumentInfo,
  type ListQuery,
  limits,
  type Order,
  type OrderEvent,
  type OrderFilter,
  type OrderHistoryPage,
  type OrderHistoryQuery,
  type OrderPage,
  type OrderRef,
  type Placement,
  type Reduction,
  type Result,
  type SnapshotPage,
  type SnapshotQuery,
  type Target,
  type Top,
  type Trade,
} from './types.ts'

export interface ReadOptions {
  /** `eventual` may be answered by a follower. Default: `strong`. */
  readonly consistency?: 'strong' | 'eventual' | undefined
}

export interface StreamOptions {
  readonly signal?: AbortSignal | undefined
}

const archiveMsMax = 3_600_000
const regroupingsMax = 3
/**
 * If events leave the best levels unchanged, the depth feed still reports its sequence number once in this many polls.
 */
const quietPollsMax = 100

/** The commands of a batch that belong to one shard. */
interface Group {
  readonly indexes: number[]
  readonly slots: number[]
}

/** It is set only while synchronous code runs, so no other call inherits it. */
let currentJob: Job | undefined

/** Gives a server's job to the write that `write` starts. The methods take none, because they are also the embedded API. */
export function withJob<Input, Result>(job: Job | undefined, write: (input: Input) => Result, input: Input): Result {
  currentJob = job
  try {
    return write(input)
  } finally {
    currentJob = undefined
  }
}

export class Orders {
  readonly #router: Router
  readonly #singles: CallBatcher
  readonly #checkOptions: CheckOptions
  readonly #longCalls = new Set<Promise<unknown>>()

  /**
   * Individual commands are batched automatically. With a clock, a batch collects the commands of one event loop turn.
   * Without one, it is sent in the next microtask. A server gives no `checkOptions`, because it passes whole requests as
   * options.
   */
  constructor(router: Router, clock?: Clock, checkOptions: CheckOptions = () => {}) {
    this.#router = router
    this.#checkOptions = checkOptions
    this.#singles = new CallBatcher(
      (commands, job) => this.#execute(commands, regroupingsMax, job),
      () => clock?.turn() ?? Promise.resolve(),
    )
  }

  /**
   * Places an order, and resolves once it is durable. Repeating the call places nothing and sets `duplicate`.
   *
   * @example
   * const order = { instrument: 'ACME', user: 'ann', clientOrderId: 'a1', price: '10.50', quantity: '3' }
   * const { id } = await orders.place({ ...order, side: 'buy' })
   */
  place(placement: Placement): Promise<Ack> {
    return this.#single('place', placement)
  }

  /** Changes the price or total quantity of an order. A new price or a larger quantity loses time priority. */
  amend(amendment: Amendment): Promise<Ack> {
    return this.#single('amend', amendment)
  }

  /** Cancels part of an order's remaining quantity. Like `fill`, it needs a `reportId` or a `version`. */
  reduce(reduction: Reduction): Promise<Ack> {
    return this.#single('reduce', reduction)
  }

  /**
   * Fills one order. It needs a `reportId` or a `version`, so that a repeated call changes nothing. To fill a buy order
   * and a sell order against each other, use `trade`.
   */
  fill(fill: Fill): Promise<Ack> {
    return this.#single('fill', fill)
  }

  /**
   * Fills a buy order and a sell order against each other, both or neither, at a price within both limits.
   *
   * @example
   * await orders.trade({ instrument: 'ACME', tradeId: 't1', buyId: 1, sellId: 2, price: '10.50', quantity: '3' })
   */
  trade(trade: Trade): Promise<Ack> {
    return this.#single('trade', trade)
  }

  /** Finishes an order as `cancelled`. */
  cancel(target: Target): Promise<Ack> {
    return this.#single('cancel', target)
  }

  /** Finishes an order as `expired`, without waiting for its `expiresAt`. */
  expire(target: Target): Promise<Ack> {
    return this.#single('expire', target)
  }

  /** Runs one command, and throws if it is rejected. */
  executeOne(command: Command): Promise<Ack> {
    return this.#single(command?.type, command)
  }

  /**
   * Runs a batch of commands, in order within each instrument. Unless the batch is atomic, each command gets its own
   * result or error, even if its shard fails.
   */
  async execute(commands: readonly Command[], options?: ExecuteOptions): Promise<Result[]> {
    assertFields(options, 'execute')
    this.#checkOptions(options, 'execute')
    const { atomic = false } = options ?? {}
    if (typeof atomic !== 'boolean') throw badRequest('atomic', 'true or false')
    if (atomic) return this.executeAtomically(commands)
    assertBatch(commands)
    this.beginCall()
    return this.#execute(commands.map(copyOf), regroupingsMax, currentJob)
  }

  /** Cancels the matching orders in batches, and resolves to their number. It is not atomic. */
  async cancelAll(filter: OrderFilter): Promise<number> {
    assertFields(filter, 'cancelAll')
    const { instrument, user, side } = filter ?? {}
    const request = { kind: 'cancelAll', filter: { instrument, user, side } } as const
    const options = { job: currentJob }
    return this.#longCall(async () => {
      let total = 0
      for (;;) {
        const counts = await this.#route<number>(instrument, request, options)
        for (const count of counts) total += count
        if (counts.every((count) => count < limits.batchCommandsMax)) return total
      }
    })
  }

  /** Finds open, finished and archived orders. */
  async get(ref: OrderRef, options?: ReadOptions): Promise<Order | undefined> {
    assertFields(ref, 'get')
    return this.#call(ref?.instrument, { kind: 'get', ref: copyOf(ref) }, this.#reading(options))
  }

  /** A page of a user's open orders, by instrument and id. */
  async active(query: ActiveQuery, options?: ReadOptions): Promise<Order[]> {
    assertFields(query, 'active')
    if (query?.user === undefined) throw badRequest('user', 'given; snapshot lists the orders of all users')
    const request = { kind: 'active', query: { ...query } } as const
    const pages = await this.#callSome<Order[]>(query?.instrument, request, this.#reading(options))
    if (pages.length === 1) return pages[0]!
    return pages
      .flat()
      .sort((a, b) => compareText(a.instrument, b.instrument) || a.id - b.id)
      .slice(0, query.limit ?? 1000)
  }

  /**
   * Returns a page of an instrument's open orders in priority order, and the sequence number after which to read
   * events.
   */
  async snapshot(query: SnapshotQuery, options?: ReadOptions): Promise<SnapshotPage> {
    assertFields(query, 'snapshot')
    return this.#call(query?.instrument, { kind: 'snapshot', query: copyOf(query) }, this.#reading(options))
  }

  /** A page of a user's finished orders in one instrument. */
  async orderHistory(query: OrderHistoryQuery, options?: ReadOptions): Promise<OrderHistoryPage> {
    assertFields(query, 'orderHistory')
    return this.#call(query?.instrument, { kind: 'orderHistory', query: copyOf(query) }, this.#reading(options))
  }

  /**
   * A page of a user's open orders in all instruments, the last to be placed first. `from` and `to` refer to `createdAt`.
   *
   * @example
   * const { orders: newest, next } = await orders.listOpen({ user: 'ann', limit: 20 })
   */
  async listOpen(query: ListQuery, options?: ReadOptions): Promise<OrderPage> {
    const { values, next } = await this.#list<Order>('open', query, options)
    return { orders: values, next }
  }

  /**
   * A page of a user's finished orders in all instruments, archived or not, the last to finish first. `from` and `to`
   * refer to `updatedAt`. Orders that the archive's retention rule has removed are left out.
   *
   * @example
   * const today = await orders.listFinished({ user: 'ann', from: new Date().setUTCHours(0, 0, 0, 0) })
   */
  async listFinished(query: ListQuery, options?: ReadOptions): Promise<OrderPage> {
    const { values, next } = await this.#list<Order>('finished', query, options)
    return { orders: values, next }
  }

  /**
   * A page of the executions of a user's orders in all instruments, newest first. `from` and `to` refer to `executedAt`.
   *
   * @example
   * const page = await orders.listTrades({ user: 'ann' })
   * const older = await orders.listTrades({ user: 'ann', cursor: page.next })
   */
  async listTrades(query: ListQuery, options?: ReadOptions): Promise<ExecutionPage> {
    const { values, next } = await this.#list<Execution>('trades', query, options)
    return { executions: values, next }
  }

  /** A page of an order's executions, oldest first. Fails with `orders.not_found`. */
  async executions(query: ExecutionQuery, options?: ReadOptions): Promise<Execution[]> {
    assertFields(query, 'executions')
    return this.#call(query?.instrument, { kind: 'executions', query: copyOf(query) }, this.#reading(options))
  }

  /**
   * Resolves to the best price levels of each side of the book.
   *
   * @example
   * const { bids, asks } = await orders.depth('ACME', 5)
   */
  async depth(instrument: string, levels = 20, options?: ReadOptions): Promise<Depth> {
    return this.#call(instrument, { kind: 'depth', instrument, levels }, this.#reading(options))
  }

  /** Resolves to the best bid and the best ask. An empty side is undefined. */
  async top(instrument: string, options?: ReadOptions): Promise<Top> {
    const { sequence, bids, asks } = await this.depth(instrument, 1, options)
    return { sequence, bid: bids[0], ask: asks[0] }
  }

  /**
   * Yields the best price levels, and then changes to them. Each changed level replaces the one at its price, and
   * quantity 0 removes it. Changes are merged if the reader is slow. While the book is idle, an empty change is yielded
   * every few seconds.
   */
  async *depthChanges(query: DepthQuery, options: StreamOptions = {}): AsyncGenerator<Depth> {
    this.#checkOptions(options, 'a feed of orders')
    const { signal } = options
    assertFields(query, 'depth')
    const { instrument, levels = 20 } = query ?? {}
    let view = await this.depth(instrument, levels)
    if (!signal?.aborted) yield structuredClone(view)
    for (let quietPolls = 0; !signal?.aborted; ) {
      const request = { kind: 'nextDepth', instrument, levels, after: view.sequence } as const
      const next = await raceAbort(this.#call<Depth>(instrument, request, reading()), signal, () => view)
      const changes = depthChanges(view, next)
      const isQuiet = changes.bids.length + changes.asks.length === 0 && next.sequence > view.sequence
      view = next
      quietPolls = isQuiet ? (quietPolls + 1) % quietPollsMax : 0
      if (quietPolls === 0 && !signal?.aborted) yield structuredClone(changes)
    }
  }

  /** Adds an instrument, or overrides its configured rules. Passing undefined restores the configured rules. */
  async configure(instrument: string, rules: InstrumentRules | undefined): Promise<void> {
    await this.#call(instrument, { kind: 'configure', instrument, rules: copyOf(rules) }, managing())
  }

  /**
   * Halts trading until `resume`, even across restarts. Meanwhile, orders can only be reduced, cancelled or expired,
   * or filled with `allowLate`.
   */
  halt(instrument: string): Promise<void> {
    return this.#setHalted(instrument, true)
  }

  /** Allows trading again after `halt`. */
  resume(instrument: string): Promise<void> {
    return this.#setHalted(instrument, false)
  }

  /**
   * Ends an instrument for good. It takes no more orders, leaves `instruments()` and the shard's memory, and its history
   * stays readable. Fails with `orders.has_open_orders`.
   *
   * @example
   * await orders.cancelAll({ instrument: 'ACME' })
   * await orders.retire('ACME')
   */
  async retire(instrument: string): Promise<void> {
    await this.#call(instrument, { kind: 'retire', instrument }, managing())
  }

  /**
   * Returns the rules in force, or undefined if the instrument is stored but no rules are configured for it any more.
   */
  async rules(instrument: string, options?: ReadOptions): Promise<InstrumentRules | undefined> {
    return this.#call(instrument, { kind: 'rules', instrument }, this.#reading(options))
  }

  /** Lists the instruments of all shards, sorted by name. */
  async instruments(options?: ReadOptions): Promise<InstrumentInfo[]> {
    const lists = await this.#callSome<InstrumentInfo[]>(undefined, { kind: 'instruments' }, this.#reading(options))
    return lists.flat().sort((a, b) => compareText(a.name, b.name))
  }

  /** The stored events that follow `after`, a page at a time. */
  async history(query: EventQuery): Promise<EventPage> {
    assertFields(query, 'events')
    const user: unknown = query?.user
    if (user !== undefined && (typeof user !== 'string' || /\p{Cs}/u.test(user)))
      throw badRequest('user', 'well-formed text')
    return this.#call(query?.instrument, { kind: 'events', query: copyOf(query), wait: false }, reading())
  }

  /**
   * Yields pages of events, continuing across leader changes. The first page comes at once. While there are no events,
   * an empty page comes every few seconds.
   */
  async *pages(query: EventQuery, options: StreamOptions = {}): AsyncGenerator<EventPage> {
    this.#checkOptions(options, 'a feed of orders')
    const { signal } = options
    const { instrument, user } = query ?? {}
    let page = await this.history(query)
    while (!signal?.aborted) {
      yield page
      const request = { kind: 'events', query: { instrument, user, after: page.sequence }, wait: true } as const
      page = await raceAbort(this.#call<EventPage>(instrument, request, reading()), signal, () => page)
    }
  }

  /** Yields the stored events, and then new ones as they commit. Ends when the signal is aborted. */
  async *events(query: EventQuery, options?: StreamOptions): AsyncGenerator<OrderEvent> {
    for await (const page of this.pages(query, options))
      for (const event of page.events) {
        if (options?.signal?.aborted) return
        yield event
      }
  }

  /** Archives the finished orders now instead of at the next interval. */
  async archiveNow(): Promise<void> {
    await this.#callSome(undefined, { kind: 'archive' }, { idempotent: true, timeoutMs: archiveMsMax })
  }

  /** Lets a subclass reject calls, for example after it is closed, by throwing. */
  protected assertOpen(): void {}

  /** Sends the queued single commands, so that later calls do not overtake them. */
  protected beginCall(): void {
    this.assertOpen()
    this.#singles.flush()
  }

  protected async awaitLongCalls(): Promise<void> {
    await Promise.allSettled(this.#longCalls)
  }

  protected async executeAtomically(given: readonly Command[], settle?: Settlement): Promise<Ack[]> {
    assertBatch(given)
    const commands = given.map(copyOf)
    this.beginCall()
    if (commands.length === 0) return []
    const job = currentJob
    return this.#router.withSlotMap(async (_, timeoutMs) => {
      const groups = this.#groupByShard(commands, (index, error) => {
        throw withIndex(error, index)
      })
      const [instrument, other] = Array.from(groups.values(), ({ indexes }) => commands[indexes[0]!]!.instrument)
      if (other !== undefined) throw ordersErrors.cross_shard({ instrument, other })
      const [[shard, { slots }]] = [...groups] as [[number, Group]]
      const request: OrdersRequest = { kind: 'execute', commands, atomic: true, settle }
      const options = { slots, timeoutMs, idempotent: commands.every(isRepeatable), job }
      return (await this.#router.call<Ack[]>(shard, serviceName, request, options)).value
    })
  }

  #reading(options: ReadOptions | undefined): CallOptions {
    this.#checkOptions(options, 'a query of orders')
    return reading(options)
  }

  #list<Value>(listing: Listing, query: ListQuery, options?: ReadOptions): ReturnType<typeof listPage<Value>> {
    assertFields(query, 'list')
    return this.#longCall(() =>
      listPage<Value>(listing, query, (request) => this.#route(request.instrument, request, this.#reading(options))),
    )
  }

  /** Runs a call of several requests. It is admitted once, so that closing does not stop it halfway. */
  #longCall<Value>(run: () => Promise<Value>): Promise<Value> {
    this.beginCall()
    const call = run()
    this.#longCalls.add(call)
    return call.finally(() => this.#longCalls.delete(call))
  }

  async #setHalted(instrument: string, isHalted: boolean): Promise<void> {
    await this.#call(instrument, { kind: 'halt', instrument, isHalted }, managing())
  }

  #single(type: CommandType, terms: Pick<Command, 'instrument'>): Promise<Ack> {
    try {
      this.assertOpen()
      assertTypeOf(terms)
      assertInstrumentName(terms?.instrument)
      const shard = this.#router.slots.shardOfSlot(slotOfInstrument(terms.instrument))
      return this.#singles.add(shard, { ...terms, type } as Command, currentJob)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  async #execute(commands: readonly Command[], regroupingsLeft: number, job: Job | undefined): Promise<Result[]> {
    let results = new Array<Result>(commands.length)
    const groups = this.#groupByShard(commands, (index, error) => {
      results[index] = { error: toPlainError(error) }
    })
    const sends = Array.from(groups, async ([shard, { indexes, slots }]) => {
      const part = indexes.length === commands.length ? commands : indexes.map((index) => commands[index]!)
      const found = await this.#send(shard, slots, part, regroupingsLeft, job)
      if (part === commands) results = found
      else for (let i = 0; i < indexes.length; i++) results[indexes[i]!] = found[i]!
    })
    await Promise.all(sends)
    return results
  }

  async #send(
    shard: number,
    slots: number[],
    commands: readonly Command[],
    regroupingsLeft: number,
    job: Job | undefined,
  ): Promise<Result[]> {
    try {
      const options = { slots, idempotent: commands.every(isRepeatable), job }
      return (await this.#router.call<Result[]>(shard, serviceName, { kind: 'execute', commands }, options)).value
    } catch (error) {
      if (!(error instanceof OrbitError)) throw error
      if (hasCode(error, 'routing.wrong_shard') && regroupingsLeft > 0)
        return this.#execute(commands, regroupingsLeft - 1, job)
      return new Array<Result>(commands.length).fill({ error: toPlainError(error) })
    }
  }

  /** Groups the commands by shard. A command with an invalid field is passed to `refuse` instead. */
  #groupByShard(commands: readonly Command[], refuse: (index: number, error: OrbitError) => void): Map<number, Group> {
    const byShard = new Map<number, Group>()
    const byInstrument = new Map<string, Group>()
    const groupOf = (name: string): Group => {
      assertInstrumentName(name)
      const slot = slotOfInstrument(name)
      const shard = this.#router.slots.shardOfSlot(slot)
      const group = byShard.get(shard) ?? { indexes: [], slots: [] }
      group.slots.push(slot)
      byShard.set(shard, group)
      byInstrument.set(name, group)
      return group
    }
    for (let index = 0; index < commands.length; index++) {
      const command = commands[index]!
      try {
        assertDefined(command, command?.type === 'trade' ? 'trade' : 'order')
        assertReportFields(command)
        const group = byInstrument.get(command?.instrument) ?? groupOf(command?.instrument)
        group.indexes.push(index)
      } catch (error) {
        refuse(index, error as OrbitError)
      }
    }
    return byShard
  }

  async #call<Value>(instrument: string, request: OrdersRequest, options: CallOptions): Promise<Value> {
    this.beginCall()
    assertInstrumentName(instrument)
    return (await this.#router.callSlot<Value>(slotOfInstrument(instrument), serviceName, request, options)).value
  }

  #callSome<Value>(instrument: string | undefined, request: OrdersRequest, options: CallOptions): Promise<Value[]> {
    this.beginCall()
    return this.#route(instrument, request, options)
  }

  /** Calls the instrument's shard, or every shard if no instrument is given. */
  async #route<Value>(instrument: string | undefined, request: OrdersRequest, options: CallOptions): Promise<Value[]> {
    if (instrument !== undefined) {
      assertInstrumentName(instrument)
      return [(await this.#router.callSlot<Value>(slotOfInstrument(instrument), serviceName, request, options)).value]
    }
    return this.#router.withSlotMap((map, timeoutMs) => {
      const calls = map.shards.map(async (shard) => {
        // Send the expected slot ranges. A shard that split after this map was read rejects the call, so no instrument
        // is missed.
        const slots = map.rangesOf(shard).flatMap(({ first, last }) => [first, last])
        return (await this.#router.call<Value>(shard, serviceName, request, { timeoutMs, ...options, slots })).value
      })
      return Promise.all(calls)
    })
  }
}

function assertBatch(commands: readonly Command[]): void {
  const { batchCommandsMax: max } = limits
  if (!Array.isArray(commands) || commands.length > max)
    throw badRequest('commands', `an array of at most ${max} commands`)
}

function reading(options?: ReadOptions): CallOptions {
  const { consistency = 'strong' } = options ?? {}
  return { consistency, idempotent: true }
}

function managing(): CallOptions {
  return { idempotent: true, job: currentJob }
}

const compareText = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0)

/**
 * A call may wait for the disk before it reads its argument, which the caller is free to reuse by then. An instance of a
 * class is not copied, since its fields may be getters.
 */
function copyOf<Argument>(argument: Argument): Argument {
  return (argument as object | undefined)?.constructor === Object ? { ...argument } : argument
}
