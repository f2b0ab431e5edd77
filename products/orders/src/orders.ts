/** The order store as its callers see it, embedded or behind a server: routes each call to the instrument's shard. */

import { hasCode, OrbitError } from '@orbitkv/base'
import { type CallOptions, clusterVersions, type Router, toPlainError } from '@orbitkv/routing'
import type { Clock } from '@orbitkv/runtime'
import { CallBatcher, isRepeatable } from './call-batcher.ts'
import { assertKnownFields, badRequest, termFields } from './checks.ts'
import { badType } from './commands.ts'
import { depthChanges } from './depth-changes.ts'
import { ordersErrors, withIndex } from './errors.ts'
import { slotOfInstrument } from './instruments.ts'
import { assertInstrumentName, type InstrumentRules } from './rules.ts'
import { type OrdersRequest, type Settlement, serviceName } from './service.ts'
import {
  type Ack,
  type ActiveQuery,
  type Amendment,
  type Command,
  type CommandType,
  commandTypes,
  type Depth,
  type DepthQuery,
  type EventPage,
  type EventQuery,
  type ExecuteOptions,
  type Execution,
  type ExecutionQuery,
  type Fill,
  type InstrumentInfo,
  limits,
  type Order,
  type OrderEvent,
  type OrderFilter,
  type OrderHistoryPage,
  type OrderHistoryQuery,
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
import { needsUpgrade } from './v1.ts'

export interface ReadOptions {
  /** `eventual` may be answered by a follower. Default: `strong`. */
  readonly consistency?: 'strong' | 'eventual' | undefined
}

export interface StreamOptions {
  readonly signal?: AbortSignal | undefined
}

const archiveMsMax = 3_600_000
const regroupingsMax = 3
/** While the best levels do not change, a feed still reports its sequence number after this many polls. */
const quietPollsMax = 100

/** The commands of a batch that belong to one shard. */
interface Group {
  readonly indexes: number[]
  readonly slots: number[]
}

export class Orders {
  readonly #router: Router
  readonly #singles: CallBatcher

  /**
   * With a clock, single commands share a batch with all others of the same event loop turn; without one, only with those of
   * the same task.
   */
  constructor(router: Router, clock?: Clock) {
    this.#router = router
    this.#singles = new CallBatcher(
      (commands) => this.#execute(commands, regroupingsMax),
      () => clock?.turn() ?? Promise.resolve(),
    )
  }

  place(placement: Placement): Promise<Ack> {
    return this.#single('place', placement)
  }

  amend(amendment: Amendment): Promise<Ack> {
    return this.#single('amend', amendment)
  }

  /** A partial cancel. */
  reduce(reduction: Reduction): Promise<Ack> {
    return this.#single('reduce', reduction)
  }

  /** Fills one order. Between two orders of the store, use `trade`. */
  fill(fill: Fill): Promise<Ack> {
    return this.#single('fill', fill)
  }

  trade(trade: Trade): Promise<Ack> {
    return this.#single('trade', trade)
  }

  cancel(target: Target): Promise<Ack> {
    return this.#single('cancel', target)
  }

  expire(target: Target): Promise<Ack> {
    return this.#single('expire', target)
  }

  /** Runs one command, and throws if it is rejected. */
  executeOne(command: Command): Promise<Ack> {
    return this.#single(command?.type, command)
  }

  /** Runs the commands of each instrument in order. Unless it is atomic, each has a result of its own, also when its shard fails. */
  async execute(commands: readonly Command[], options?: ExecuteOptions): Promise<Result[]> {
    assertKnownFields(options, ['atomic'])
    const { atomic = false } = options ?? {}
    if (typeof atomic !== 'boolean') throw badRequest('atomic', 'true or false')
    if (atomic) return this.executeAtomically(commands)
    assertBatch(commands)
    this.beginCall()
    return this.#execute(commands, regroupingsMax)
  }

  /** Cancels the matching orders in batches, and resolves to their number. It is not atomic. */
  async cancelAll(filter: OrderFilter): Promise<number> {
    assertKnownFields(filter, ['user', 'instrument', 'side'])
    let total = 0
    for (;;) {
      const counts = await this.#callSome<number>(filter?.instrument, { kind: 'cancelAll', filter: { ...filter } }, {})
      for (const count of counts) total += count
      if (counts.every((count) => count < limits.batchCommandsMax)) return total
    }
  }

  /** Finds open, finished and archived orders. */
  async get(ref: OrderRef, options?: ReadOptions): Promise<Order | undefined> {
    // A whole command is accepted as a reference to its order.
    assertKnownFields(ref, ['type', ...termFields])
    return this.#call(ref?.instrument, { kind: 'get', ref }, reading(options))
  }

  /** A page of a user's open orders, by instrument and id. */
  async active(query: ActiveQuery, options?: ReadOptions): Promise<Order[]> {
    assertKnownFields(query, ['user', 'instrument', 'after', 'limit'])
    if (query?.user === undefined) throw badRequest('user', 'given; snapshot lists the orders of all users')
    const request = { kind: 'active', query: { ...query } } as const
    const pages = await this.#callSome<Order[]>(query?.instrument, request, reading(options))
    if (pages.length === 1) return pages[0]!
    return pages
      .flat()
      .sort((a, b) => compareText(a.instrument, b.instrument) || a.id - b.id)
      .slice(0, query.limit ?? 1000)
  }

  /** A page of an instrument's open orders in priority order, with the sequence number to follow its events from. */
  async snapshot(query: SnapshotQuery, options?: ReadOptions): Promise<SnapshotPage> {
    assertKnownFields(query, ['instrument', 'cursor', 'limit'])
    this.#assertUpgraded('a snapshot')
    return this.#call(query?.instrument, { kind: 'snapshot', query }, reading(options))
  }

  /** A page of a user's finished orders in one instrument. */
  async orderHistory(query: OrderHistoryQuery, options?: ReadOptions): Promise<OrderHistoryPage> {
    assertKnownFields(query, ['instrument', 'user', 'before', 'limit'])
    this.#assertUpgraded('the order history')
    return this.#call(query?.instrument, { kind: 'orderHistory', query }, reading(options))
  }

  /** A page of an order's executions, oldest first. Fails with `orders.not_found`. */
  async executions(query: ExecutionQuery, options?: ReadOptions): Promise<Execution[]> {
    assertKnownFields(query, ['instrument', 'id', 'user', 'clientOrderId', 'after', 'limit'])
    this.#assertUpgraded('a list of executions')
    return this.#call(query?.instrument, { kind: 'executions', query }, reading(options))
  }

  depth(instrument: string, levels = 20, options?: ReadOptions): Promise<Depth> {
    return this.#call(instrument, { kind: 'depth', instrument, levels }, reading(options))
  }

  async top(instrument: string, options?: ReadOptions): Promise<Top> {
    const { sequence, bids, asks } = await this.depth(instrument, 1, options)
    return { sequence, bid: bids[0], ask: asks[0] }
  }

  /**
   * The best levels, and then their changes: a level replaces the one at its price, and quantity 0 removes it. A slow
   * reader gets several changes as one. An empty change comes every few idle seconds.
   */
  async *depthChanges(query: DepthQuery, { signal }: StreamOptions = {}): AsyncGenerator<Depth> {
    assertKnownFields(query, ['instrument', 'levels'])
    this.#assertUpgraded('the depth feed')
    const { instrument, levels = 20 } = query ?? {}
    let view = await this.depth(instrument, levels)
    if (!signal?.aborted) yield structuredClone(view)
    for (let quietPolls = 0; !signal?.aborted; ) {
      const request = { kind: 'nextDepth', instrument, levels, after: view.sequence } as const
      const next = await untilAborted(this.#call<Depth>(instrument, request, reading()), signal, view)
      const changes = depthChanges(view, next)
      const isQuiet = changes.bids.length + changes.asks.length === 0 && next.sequence > view.sequence
      view = next
      quietPolls = isQuiet ? (quietPolls + 1) % quietPollsMax : 0
      if (quietPolls === 0 && !signal?.aborted) yield structuredClone(changes)
    }
  }

  /** Adds an instrument or replaces its rules, in place of the configured ones. Undefined returns to those. */
  async configure(instrument: string, rules: InstrumentRules | undefined): Promise<void> {
    this.#assertUpgraded('changing an instrument')
    await this.#call(instrument, { kind: 'configure', instrument, rules }, { idempotent: true })
  }

  /** Until `resume`, also after a restart, the instrument's orders can only be reduced, cancelled or expire. */
  halt(instrument: string): Promise<void> {
    return this.#setHalted(instrument, true)
  }

  resume(instrument: string): Promise<void> {
    return this.#setHalted(instrument, false)
  }

  /** The rules in force, or undefined for an instrument that has lost its rules. */
  async rules(instrument: string, options?: ReadOptions): Promise<InstrumentRules | undefined> {
    this.#assertUpgraded('reading the rules')
    return this.#call(instrument, { kind: 'rules', instrument }, reading(options))
  }

  async instruments(options?: ReadOptions): Promise<InstrumentInfo[]> {
    const lists = await this.#callSome<InstrumentInfo[]>(undefined, { kind: 'instruments' }, reading(options))
    return lists.flat().sort((a, b) => compareText(a.name, b.name))
  }

  /** The stored events that follow `after`, a page at a time. */
  async history(query: EventQuery): Promise<EventPage> {
    assertKnownFields(query, ['instrument', 'after', 'user'])
    return this.#call(query?.instrument, { kind: 'events', query, wait: false }, reading())
  }

  /** Pages of events, across leader changes. The first comes at once, and an empty one every few idle seconds. */
  async *pages(query: EventQuery, { signal }: StreamOptions = {}): AsyncGenerator<EventPage> {
    let page = await this.history(query)
    while (!signal?.aborted) {
      yield page
      const request = { kind: 'events', query: { ...query, after: page.sequence }, wait: true } as const
      page = await untilAborted(this.#call<EventPage>(query.instrument, request, reading()), signal, page)
    }
  }

  /** Stored events, then new ones as they commit. Ends when the signal is aborted. */
  async *events(query: EventQuery, options?: StreamOptions): AsyncGenerator<OrderEvent> {
    for await (const page of this.pages(query, options)) yield* page.events
  }

  /** Archives the finished orders now instead of at the next interval. */
  async archiveNow(): Promise<void> {
    await this.#callSome(undefined, { kind: 'archive' }, { idempotent: true, timeoutMs: archiveMsMax })
  }

  /** Throws if calls are no longer taken. */
  protected assertOpen(): void {}

  /** Sends the queued single commands, so that later calls do not overtake them. */
  protected beginCall(): void {
    this.assertOpen()
    this.#singles.flush()
  }

  protected async executeAtomically(commands: readonly Command[], settle?: Settlement): Promise<Ack[]> {
    assertBatch(commands)
    this.#assertUpgraded('an atomic batch')
    this.beginCall()
    if (commands.length === 0) return []
    return this.#router.withSlotMap(async (_, timeoutMs) => {
      const groups = this.#groupByShard(commands, (index, error) => {
        throw withIndex(error, index)
      })
      const [instrument, other] = Array.from(groups.values(), ({ indexes }) => commands[indexes[0]!]!.instrument)
      if (other !== undefined) throw ordersErrors.cross_shard({ instrument, other })
      const [[shard, { slots }]] = [...groups] as [[number, Group]]
      const request: OrdersRequest = { kind: 'execute', commands, atomic: true, settle }
      const options = { slots, timeoutMs, idempotent: commands.every(isRepeatable) }
      return (await this.#router.call<Ack[]>(shard, serviceName, request, options)).value
    })
  }

  #assertUpgraded(what: string): void {
    if (this.#router.clusterVersion < clusterVersions.second) throw needsUpgrade(what)
  }

  async #setHalted(instrument: string, isHalted: boolean): Promise<void> {
    this.#assertUpgraded('halting an instrument')
    await this.#call(instrument, { kind: 'halt', instrument, isHalted }, { idempotent: true })
  }

  #single(type: CommandType, terms: Pick<Command, 'instrument'>): Promise<Ack> {
    try {
      this.assertOpen()
      // The method overrides the `type` of a known command. An unknown one, such as `stop`, is rejected rather than
      // ignored.
      const given = (terms as Partial<Command> | undefined)?.type
      if (given !== undefined && !commandTypes.includes(given)) throw badType()
      assertInstrumentName(terms?.instrument)
      const shard = this.#router.slots.shardOfSlot(slotOfInstrument(terms.instrument))
      return this.#singles.add(shard, { ...terms, type } as Command)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  async #execute(commands: readonly Command[], regroupingsLeft: number): Promise<Result[]> {
    let results = new Array<Result>(commands.length)
    const groups = this.#groupByShard(commands, (index, error) => {
      results[index] = { error: toPlainError(error) }
    })
    const sends = Array.from(groups, async ([shard, { indexes, slots }]) => {
      const part = indexes.length === commands.length ? commands : indexes.map((index) => commands[index]!)
      const found = await this.#send(shard, slots, part, regroupingsLeft)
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
  ): Promise<Result[]> {
    try {
      const options = { slots, idempotent: commands.every(isRepeatable) }
      return (await this.#router.call<Result[]>(shard, serviceName, { kind: 'execute', commands }, options)).value
    } catch (error) {
      if (!(error instanceof OrbitError)) throw error
      if (hasCode(error, 'routing.wrong_shard') && regroupingsLeft > 0)
        return this.#execute(commands, regroupingsLeft - 1)
      return new Array<Result>(commands.length).fill({ error: toPlainError(error) })
    }
  }

  /** Leaves out, and reports, the commands that no shard can take. */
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
    const isUpgraded = this.#router.clusterVersion >= clusterVersions.second
    for (let index = 0; index < commands.length; index++) {
      const command = commands[index] as Command & Partial<Placement>
      try {
        // A leader of release 0.1.0 would silently ignore `data`.
        if (!isUpgraded && command?.data) throw needsUpgrade('the field data')
        if (!isUpgraded && command?.type === 'trade') throw needsUpgrade('a trade')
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

  /** Calls the instrument's shard, or without one every shard. */
  async #callSome<Value>(
    instrument: string | undefined,
    request: OrdersRequest,
    options: CallOptions,
  ): Promise<Value[]> {
    if (instrument !== undefined) return [await this.#call(instrument, request, options)]
    this.beginCall()
    return this.#router.withSlotMap((map, timeoutMs) => {
      const calls = map.shards.map(async (shard) => {
        // A shard that has been split since refuses the call, so that no instrument is missed.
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

function reading({ consistency = 'strong' }: ReadOptions = {}): CallOptions {
  return { consistency, idempotent: true }
}

const compareText = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0)

function untilAborted<Value>(
  pending: Promise<Value>,
  signal: AbortSignal | undefined,
  fallback: Value,
): Promise<Value> {
  if (signal === undefined) return pending
  return new Promise((resolve, reject) => {
    const abort = (): void => resolve(fallback)
    if (signal.aborted) abort()
    signal.addEventListener('abort', abort)
    void pending.then(resolve, reject).finally(() => signal.removeEventListener('abort', abort))
  })
}
