/** The order service of one shard. The leader executes and archives; followers keep a copy in memory for eventual reads. */

import { KiB, minute, second } from '@orbitkv/base'
import type { Call } from '@orbitkv/routing'
import type { Service, ServiceDefinition, Shard } from '@orbitkv/shard'
import type { Store } from '@orbitkv/store'
import type { Archive } from './archive/archive.ts'
import { Archiver, asArchiveError } from './archive/archiver.ts'
import type { Book } from './book.ts'
import { asUnreadable, ordersErrors } from './errors.ts'
import { EventWaiters } from './event-waiters.ts'
import { readEvents, trimEvents } from './events.ts'
import { Executor } from './executor.ts'
import { type Instrument, slotOfInstrument } from './instruments.ts'
import { Loader } from './loader.ts'
import { type InstrumentRules, parseRuleSet, type RuleSet } from './rules.ts'
import { keyspaces } from './schema.ts'
import type {
  ActiveQuery,
  Command,
  EventPage,
  EventQuery,
  InstrumentInfo,
  Order,
  OrderFilter,
  OrderRef,
} from './types.ts'

export const serviceName = 'orders'

/** Holds the largest page, chunk of events and value of receipts. */
const valueBytesNeeded = 64 * KiB

export interface OrdersOptions {
  readonly instruments: RuleSet
  /** Without one, finished orders stay in the store. */
  readonly archive?: Archive | undefined
  /** Default: 5 s. */
  readonly archiveIntervalMs?: number | undefined
  /** How many of each instrument's newest events are kept at least. Default: 10 million. */
  readonly eventsKept?: number | undefined
}

export type OrdersRequest =
  | { readonly kind: 'execute'; readonly commands: readonly Command[] }
  | { readonly kind: 'cancelAll'; readonly filter: OrderFilter }
  | { readonly kind: 'get'; readonly ref: OrderRef }
  | { readonly kind: 'active'; readonly query: ActiveQuery }
  | { readonly kind: 'depth'; readonly instrument: string; readonly levels: number }
  | { readonly kind: 'events'; readonly query: EventQuery; readonly wait: boolean }
  | { readonly kind: 'instruments' | 'archive' }

export interface OrdersStats {
  readonly open: number
  readonly events: number
  readonly rejected: number
  readonly archive?: {
    readonly backlog: number
    readonly isUp: boolean
    readonly archived: number
    readonly failures: number
  }
}

interface Settings {
  readonly rules: ReadonlyMap<string, InstrumentRules>
  readonly archive: Archive | undefined
  readonly archiveIntervalMs: number
  readonly eventsKept: number
  /** Books that hold only committed state outlive a role change, so that a failover does not load them again. */
  readonly books: WeakMap<Store, Book>
}

/** `valueBytesMax` is that of the stores. Throws `orders.bad_config`. */
export function ordersService(
  options: OrdersOptions,
  valueBytesMax: number = valueBytesNeeded,
): ServiceDefinition<OrdersService> {
  if (valueBytesMax < valueBytesNeeded) {
    const problem = `valueBytesMax (store.value_bytes_max) must be at least ${valueBytesNeeded}, not ${valueBytesMax}`
    throw ordersErrors.bad_config({ problem })
  }
  const { instruments, archive, archiveIntervalMs = 5 * second, eventsKept = 10_000_000 } = options ?? {}
  for (const [name, value] of Object.entries({ archiveIntervalMs, eventsKept })) {
    if (Number.isSafeInteger(value) && value > 0) continue
    throw ordersErrors.bad_config({ problem: `${name} must be a positive integer` })
  }
  const settings = { rules: parseRuleSet(instruments), archive, archiveIntervalMs, eventsKept, books: new WeakMap() }
  return {
    name: serviceName,
    onFollowers: true,
    slotKeyspaces: Object.values(keyspaces),
    start: (shard) => new OrdersService(shard, settings),
  }
}

export class OrdersService implements Service<OrdersRequest> {
  readonly #shard: Shard
  readonly #settings: Settings
  readonly #waiters: EventWaiters
  readonly #loader: Loader
  /** Both exist only on a leader, once its book has loaded. */
  #executor: Executor | undefined
  #archiver: Archiver | undefined
  #trimAtMs = 0
  /** When to try again to trim the instruments with unreadable events. */
  readonly #trimRetries = new Map<Instrument, number>()

  constructor(shard: Shard, settings: Settings) {
    const { store } = shard
    this.#shard = shard
    this.#settings = settings
    this.#waiters = new EventWaiters(shard.clock)
    const kept = settings.books.get(store)
    settings.books.delete(store)
    this.#loader = new Loader(shard, settings.rules, (book) => this.#onCurrent(book))
    this.#loader.update(store.owner.revision === store.publishedRevision ? kept : undefined)
  }

  /** Resolves once the book is in memory. Calls wait for that. */
  async loaded(): Promise<void> {
    await this.#loader.pending
  }

  /** A named instrument's rule that its stored orders cannot follow. Such an instrument takes no new orders. */
  get conflict(): Error | undefined {
    const stored = [...this.#book.instruments.stored()]
    return stored.find(({ name, refusal }) => refusal !== undefined && this.#settings.rules.has(name))?.refusal
  }

  call(request: OrdersRequest, call: Call): unknown {
    this.#follow()
    const { pending } = this.#loader
    if (pending === undefined) return call.consistency === 'strong' ? this.#run(request) : this.#runEventual(request)
    return pending.then(() => {
      this.#shard.store.owner.beginTurn()
      return this.call(request, call)
    })
  }

  tick(): void {
    this.#loader.tick()
    this.#follow()
    this.#waiters.wakeOverdue()
    if (this.#executor === undefined) return
    this.#archiver?.tick()
    this.#executor.expireDue()
    this.#trim()
    this.#book.pages.tick()
  }

  drain(): void {
    this.#waiters.close()
  }

  stop(): void {
    const { reusable } = this.#loader
    this.#waiters.close()
    if (reusable !== undefined) this.#settings.books.set(this.#shard.store, reusable)
  }

  /** Undefined on a follower, and while the book loads. */
  stats(): OrdersStats | undefined {
    const executor = this.#executor
    if (executor === undefined) return undefined
    const { open, instruments } = this.#book
    const stats = { open: open.size, events: executor.eventCount, rejected: executor.rejectedCount }
    if (this.#archiver === undefined) return stats
    const { failure, archivedCount: archived, failureCount: failures } = this.#archiver
    let backlog = 0
    for (const instrument of instruments.stored()) backlog += instruments.get(instrument, 'finished')
    return { ...stats, archive: { backlog, isUp: failure === undefined, archived, failures } }
  }

  get #book(): Book {
    return this.#loader.book
  }

  #onCurrent(book: Book): void {
    const { instruments } = book
    const { archive, archiveIntervalMs } = this.#settings
    this.#waiters.wakeWhere((name, after) => instruments.get(instruments.named(name), 'sequence') > after)
    if (this.#shard.role === 'follower') return
    this.#executor = new Executor(book, (instrument) => this.#waiters.wake(instrument))
    this.#archiver = archive && new Archiver(this.#shard, book, archive, archiveIntervalMs)
  }

  #trim(): void {
    const nowMs = this.#shard.clock.monotonic()
    if (nowMs < this.#trimAtMs) return
    this.#trimAtMs = nowMs + second
    for (const instrument of this.#book.instruments.stored()) {
      if (nowMs < (this.#trimRetries.get(instrument) ?? 0)) continue
      try {
        trimEvents(this.#book, instrument, this.#settings.eventsKept)
      } catch (error) {
        this.#shard.reportError(asUnreadable(instrument.name, error))
        this.#trimRetries.set(instrument, nowMs + minute)
      }
    }
  }

  #follow(): void {
    const { role, store } = this.#shard
    if (role === 'leader' || this.#loader.pending !== undefined) return
    if (this.#book.revision !== store.owner.revision) this.#loader.update(this.#book)
  }

  /** A leader's memory is ahead of what has committed, and the host holds back only strong replies. */
  async #runEventual(request: OrdersRequest): Promise<unknown> {
    const value = await this.#run(request)
    if (this.#book.revision > this.#shard.store.publishedRevision) await this.#shard.commit()
    return value
  }

  #run(request: OrdersRequest): unknown {
    switch (request.kind) {
      case 'execute':
        return this.#executor!.execute(request.commands)
      case 'cancelAll':
        return this.#executor!.cancelAll(request.filter)
      case 'archive':
        return this.#archiver?.run()
      case 'get':
        return this.#get(request.ref)
      case 'active':
        return this.#book.active(request.query)
      case 'depth':
        return this.#book.depth(request.instrument, request.levels)
      case 'events':
        return this.#events(request.query, request.wait)
      case 'instruments':
        return this.#instruments()
    }
  }

  async #get(ref: OrderRef): Promise<Order | undefined> {
    const instrument = this.#book.instruments.loaded(ref.instrument)
    const found = this.#book.find(instrument, ref)
    if (typeof found === 'number') return this.#book.orderAt(found, instrument)
    if (found === undefined || found.order !== undefined) return found?.order
    const { id, batch } = found
    const { archive } = this.#settings
    if (archive === undefined) throw ordersErrors.archive_unavailable({ reason: 'none is configured' })
    const order = await archive.find({ instrument: instrument.name, batch, id }, this.#shard.signal).catch((error) => {
      throw asArchiveError(error)
    })
    if (order?.user === found.user && order.clientOrderId === found.clientOrderId) return order
    throw ordersErrors.archive_mismatch({ instrument: instrument.name, id })
  }

  async #events(query: EventQuery, wait: boolean): Promise<EventPage> {
    const page = readEvents(this.#book, query)
    if (!wait || page.sequence !== query.after) return page
    await this.#waiters.wait(query.instrument, page.sequence)
    this.#shard.signal.throwIfAborted()
    return readEvents(this.#book, query)
  }

  #instruments(): InstrumentInfo[] {
    const { instruments } = this.#book
    const configured = [...this.#settings.rules.keys()].filter((name) => name !== '*')
    const names = new Set(configured.filter((name) => this.#shard.owns(slotOfInstrument(name))))
    for (const { name } of instruments.stored()) names.add(name)
    return Array.from(names, (name) => instruments.describe(instruments.named(name)))
  }
}
