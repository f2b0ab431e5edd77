/** The order store as its callers see it, embedded or behind a server: routes each call to the instrument's shard. */

import { hasCode, OrbitError } from '@orbitkv/base'
import { type CallOptions, fromPlainError, type Router, toPlainError } from '@orbitkv/routing'
import { ordersErrors } from './errors.ts'
import { slotOfInstrument } from './instruments.ts'
import { assertInstrumentName } from './rules.ts'
import { type OrdersRequest, serviceName } from './service.ts'
import {
  type Ack,
  type ActiveQuery,
  type Amendment,
  type Command,
  type Depth,
  type EventPage,
  type EventQuery,
  type Fill,
  type InstrumentInfo,
  limits,
  type Order,
  type OrderEvent,
  type OrderFilter,
  type OrderRef,
  type Placement,
  type Reduction,
  type Result,
  type Target,
  type Top,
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

export class Orders {
  readonly #router: Router

  constructor(router: Router) {
    this.#router = router
  }

  place(placement: Placement): Promise<Ack> {
    return this.executeOne({ ...placement, type: 'place' })
  }

  amend(amendment: Amendment): Promise<Ack> {
    return this.executeOne({ ...amendment, type: 'amend' })
  }

  /** A partial cancel. */
  reduce(reduction: Reduction): Promise<Ack> {
    return this.executeOne({ ...reduction, type: 'reduce' })
  }

  fill(fill: Fill): Promise<Ack> {
    return this.executeOne({ ...fill, type: 'fill' })
  }

  cancel(target: Target): Promise<Ack> {
    return this.executeOne({ ...target, type: 'cancel' })
  }

  expire(target: Target): Promise<Ack> {
    return this.executeOne({ ...target, type: 'expire' })
  }

  /** Throws the command's rejection. */
  async executeOne(command: Command): Promise<Ack> {
    const [result] = await this.execute([command])
    if (result!.error !== undefined) throw fromPlainError(result!.error)
    return result as Ack
  }

  /** Runs the commands of each instrument in order. Each has a result of its own, also when its shard fails. */
  async execute(commands: readonly Command[]): Promise<Result[]> {
    const { batchCommandsMax: max } = limits
    if (!Array.isArray(commands) || commands.length > max) {
      throw ordersErrors.bad_request({ field: 'commands', expected: `an array of at most ${max} commands` })
    }
    return this.#execute(commands, regroupingsMax)
  }

  /** Cancels the matching orders in batches, and resolves to their number. It is not atomic. */
  async cancelAll(filter: OrderFilter): Promise<number> {
    let total = 0
    for (;;) {
      const counts = await this.#callSome<number>(filter?.instrument, { kind: 'cancelAll', filter: { ...filter } }, {})
      for (const count of counts) total += count
      if (counts.every((count) => count < limits.batchCommandsMax)) return total
    }
  }

  /** Finds open, finished and archived orders. */
  get(ref: OrderRef, options?: ReadOptions): Promise<Order | undefined> {
    return this.#call(ref?.instrument, { kind: 'get', ref }, reading(options))
  }

  /** A page of a user's open orders, by instrument and id. */
  async active(query: ActiveQuery, options?: ReadOptions): Promise<Order[]> {
    const request = { kind: 'active', query: { ...query } } as const
    const pages = await this.#callSome<Order[]>(query?.instrument, request, reading(options))
    if (pages.length === 1) return pages[0]!
    return pages
      .flat()
      .sort((a, b) => compareText(a.instrument, b.instrument) || a.id - b.id)
      .slice(0, query.limit ?? 1000)
  }

  depth(instrument: string, levels = 20, options?: ReadOptions): Promise<Depth> {
    return this.#call(instrument, { kind: 'depth', instrument, levels }, reading(options))
  }

  async top(instrument: string, options?: ReadOptions): Promise<Top> {
    const { sequence, bids, asks } = await this.depth(instrument, 1, options)
    return { sequence, bid: bids[0], ask: asks[0] }
  }

  async instruments(options?: ReadOptions): Promise<InstrumentInfo[]> {
    const lists = await this.#callSome<InstrumentInfo[]>(undefined, { kind: 'instruments' }, reading(options))
    return lists.flat().sort((a, b) => compareText(a.name, b.name))
  }

  /** The stored events that follow `after`, a page at a time. */
  history(query: EventQuery): Promise<EventPage> {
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

  async #execute(commands: readonly Command[], regroupingsLeft: number): Promise<Result[]> {
    this.assertOpen()
    const results = new Array<Result>(commands.length)
    const sends = Array.from(this.#groupByShard(commands, results), async ([shard, { indexes, slots }]) => {
      const part = indexes.length === commands.length ? commands : indexes.map((index) => commands[index]!)
      const options = { slots, idempotent: part.every(({ type }) => type === 'place') }
      const found = await this.#router
        .call<Result[]>(shard, serviceName, { kind: 'execute', commands: part }, options)
        .then(
          ({ value }) => value,
          (error: unknown) => {
            if (!(error instanceof OrbitError)) throw error
            if (hasCode(error, 'routing.wrong_shard') && regroupingsLeft > 0)
              return this.#execute(part, regroupingsLeft - 1)
            return new Array<Result>(part.length).fill({ error: toPlainError(error) })
          },
        )
      for (let i = 0; i < indexes.length; i++) results[indexes[i]!] = found[i]!
    })
    await Promise.all(sends)
    return results
  }

  /** A command without a valid instrument gets its result here. */
  #groupByShard(commands: readonly Command[], results: Result[]): Map<number, { indexes: number[]; slots: number[] }> {
    const byShard = new Map<number, { indexes: number[]; slots: number[] }>()
    const byInstrument = new Map<string, number[]>()
    for (let index = 0; index < commands.length; index++) {
      const name = commands[index]?.instrument
      let indexes = byInstrument.get(name)
      if (indexes === undefined) {
        try {
          assertInstrumentName(name)
        } catch (error) {
          results[index] = { error: toPlainError(error) }
          continue
        }
        const slot = slotOfInstrument(name)
        const shard = this.#router.slots.shardOfSlot(slot)
        const group = byShard.get(shard) ?? { indexes: [], slots: [] }
        byShard.set(shard, group)
        group.slots.push(slot)
        indexes = group.indexes
        byInstrument.set(name, indexes)
      }
      indexes.push(index)
    }
    return byShard
  }

  async #call<Value>(instrument: string, request: OrdersRequest, options: CallOptions): Promise<Value> {
    this.assertOpen()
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
    this.assertOpen()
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
