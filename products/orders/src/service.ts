/**
 * The order service of one shard. The leader executes and archives; followers keep a copy in memory for eventual reads.
 */

import { KiB, second } from '@orbitkv/base'
import { Loads } from '@orbitkv/engine'
import type { Call } from '@orbitkv/routing'
import {
  loadAndRun,
  runInBackground,
  type Service,
  type ServiceDefinition,
  type Shard,
  sweepKeys,
} from '@orbitkv/shard'
import type { Store, Transaction } from '@orbitkv/store'
import type { Archive } from './archive/archive.ts'
import { ArchivedOrders } from './archive/archived-orders.ts'
import { Archiver } from './archive/archiver.ts'
import { Merger } from './archive/merger.ts'
import type { Book } from './book/book.ts'
import type { Instrument } from './book/instruments.ts'
import { type ListRequest, type ListSource, LostRows, listKept, listOpen, type Row } from './book/listings.ts'
import { Loader } from './book/loader.ts'
import { activeOrders, executionsOf, getOrder, orderHistoryOf, snapshotOf } from './book/queries.ts'
import { slotOfRetiredKey } from './book/retired.ts'
import { hasSettleMark, setSettleMark } from './book/settle-mark.ts'
import { Executor, type Settle } from './commands/executor.ts'
import { ArchivedRows, type RowSource } from './commands/late-fills.ts'
import { objectCall } from './commands/object-call.ts'
import {
  checkRules,
  entriesOf,
  type InstrumentRules,
  isInstrumentName,
  problemOf,
  type RuleSet,
} from './commands/rules.ts'
import { type EncodedRequest, runEncoded } from './encoded/run.ts'
import { asUnreadable, ordersErrors } from './errors.ts'
import { EventWaiters } from './events/event-waiters.ts'
import { readEvents } from './events/events.ts'
import { keyspaces, slotKeyspaces, slotOfInstrument } from './format/schema.ts'
import { IndexWriter } from './index/index-writer.ts'
import type {
  Ack,
  ActiveQuery,
  Command,
  Depth,
  EventPage,
  EventQuery,
  ExecutionQuery,
  InstrumentInfo,
  Order,
  OrderChange,
  OrderFilter,
  OrderHistoryPage,
  OrderHistoryQuery,
  OrderRef,
  Result,
  SnapshotQuery,
} from './types.ts'
import { type Retention, Upkeep } from './upkeep/upkeep.ts'

export const serviceName = 'orders'

/** The store must allow values of this size, to hold the largest event chunk, checkpoint part and index block. */
const valueBytesNeeded = 64 * KiB
/** A list reads about this many rows before it lets commands run. */
const rowsPerTurn = 64
const backfillStepsMax = 200

export interface OrdersOptions {
  readonly instruments: RuleSet
  /** Without an archive, finished orders stay in the store. */
  readonly archive?: Archive | undefined
  /** Default: 5 s. */
  readonly archiveIntervalMs?: number | undefined
  /** The minimum number of recent events to keep for each instrument. Default: 10 million. */
  readonly eventsKept?: number | undefined
  /**
   * How long the store remembers an archived order or execution. Afterwards only the archive has it, and its client order
   * id or trade id can be used again. Default: for ever.
   */
  readonly receiptsKeptMs?: number | undefined
  /**
   * The archive's retention rule: how long after an order has finished its row or file may be deleted. Histories leave
   * out a missing order that is older, and fail with `orders.archive_missing` for a younger one. Default: for ever.
   */
  readonly archiveKeptMs?: number | undefined
  /** How often the small files of a Parquet archive are merged. Default: never. */
  readonly archiveMergeIntervalMs?: number | undefined
}

/** A callback that runs inside an atomic batch's transaction. Only a caller on the shard's thread can pass one. */
export type Settlement = (tx: Transaction, acks: readonly Ack[], changes: readonly OrderChange[]) => unknown

interface ExecuteRequest {
  readonly kind: 'execute'
  readonly commands: readonly Command[]
  readonly atomic?: boolean | undefined
  readonly settle?: Settlement | undefined
}

export type OrdersRequest =
  | ExecuteRequest
  | { readonly kind: 'cancelAll'; readonly filter: OrderFilter }
  | { readonly kind: 'get'; readonly ref: OrderRef }
  | { readonly kind: 'active'; readonly query: ActiveQuery }
  | { readonly kind: 'depth'; readonly instrument: string; readonly levels: number }
  | { readonly kind: 'events'; readonly query: EventQuery; readonly wait: boolean }
  | { readonly kind: 'instruments' | 'archive' }
  | EncodedRequest
  | { readonly kind: 'snapshot'; readonly query: SnapshotQuery }
  | { readonly kind: 'orderHistory'; readonly query: OrderHistoryQuery }
  | { readonly kind: 'executions'; readonly query: ExecutionQuery }
  | { readonly kind: 'nextDepth'; readonly instrument: string; readonly levels: number; readonly after: number }
  | { readonly kind: 'rules'; readonly instrument: string }
  | { readonly kind: 'configure'; readonly instrument: string; readonly rules: InstrumentRules | undefined }
  | { readonly kind: 'halt'; readonly instrument: string; readonly isHalted: boolean }
  | ListRequest
  | { readonly kind: 'retire'; readonly instrument: string }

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

/** Who opens the orders: a server, a program that writes an embedded store, or one that only reads it. */
type Opener = 'server' | 'writer' | 'reader'

interface Settings extends Retention {
  readonly rules: ReadonlyMap<string, InstrumentRules>
  /** An error for each instrument whose configured rules are invalid. */
  readonly problems: readonly Error[]
  readonly archive: Archive | undefined
  readonly archiveIntervalMs: number
  readonly archiveKeptMs: number | undefined
  readonly archiveMergeIntervalMs: number | undefined
  readonly settle: Settle | undefined
  readonly dropsSettle: boolean
  readonly opener: Opener
  /**
   * Books saved across a change between leader and follower, so that a failover need not reload them. Only a book
   * without uncommitted state is saved.
   */
  readonly books: WeakMap<Store, Book>
}

/**
 * Defines the order service for a shard host. `valueBytesMax` is the stores' limit on value size. Throws
 * `orders.bad_config` for invalid options, but tolerates invalid rules as long as one instrument has valid ones.
 * With `dropsSettle`, a server takes over orders that had a `settle` function, which it can never have.
 * `settle` is for the embedded order store, whose only shard holds the caller's keys too. For a `reader`, the
 * service follows the process that writes the store.
 */
export function ordersService(
  options: OrdersOptions & { readonly dropsSettle?: boolean },
  valueBytesMax: number = valueBytesNeeded,
  settle?: Settle,
  opener: Opener = 'server',
): ServiceDefinition<OrdersService> {
  if (valueBytesMax < valueBytesNeeded) {
    const problem = `valueBytesMax (store.value_bytes_max) must be at least ${valueBytesNeeded}, not ${valueBytesMax}`
    throw ordersErrors.bad_config({ problem })
  }
  const {
    instruments,
    archive,
    archiveIntervalMs = 5 * second,
    eventsKept = 10_000_000,
    receiptsKeptMs,
    dropsSettle = false,
    archiveKeptMs,
    archiveMergeIntervalMs,
  } = options ?? {}
  if (archiveMergeIntervalMs !== undefined && archive?.mergeBatches === undefined)
    throw ordersErrors.bad_config({ problem: 'archiveMergeIntervalMs needs a Parquet archive' })
  const numbers = { archiveIntervalMs, archiveKeptMs, archiveMergeIntervalMs, eventsKept, receiptsKeptMs }
  for (const [name, value] of Object.entries(numbers)) {
    if (value === undefined || (Number.isSafeInteger(value) && value > 0)) continue
    throw ordersErrors.bad_config({ problem: `${name} must be a positive integer` })
  }
  const rules = new Map(entriesOf(instruments))
  const problems = [...rules].flatMap(([name, given]) => problemOf(name, given) ?? [])
  if (problems.length === rules.size) throw problems[0]
  const settings = { ...numbers, dropsSettle, rules, problems, archive, settle, opener, books: new WeakMap() }
  return {
    name: serviceName,
    onFollowers: true,
    slotKeyspaces,
    start: (shard) => new OrdersService(shard, settings),
  }
}

const restartableKinds = new Set(['encoded', 'cancelAll', 'configure', 'halt', 'retire'])
/** The reads of the store that the shard restarts, so that no later call overtakes them. */
const restartableReads = new Set(['get', 'orderHistory', 'executions', 'events'])

export class OrdersService implements Service<OrdersRequest> {
  readonly #shard: Shard
  readonly #settings: Settings
  readonly #waiters: EventWaiters
  readonly #loader: Loader
  readonly #lost: LostRows
  readonly #archived: ArchivedOrders
  /** The executor, background jobs and archiver exist only on a leader, once its book has loaded. */
  #executor: Executor | undefined
  #upkeep: Upkeep | undefined
  #archiver: Archiver | undefined
  #merger: Merger | undefined
  #eventCount = 0
  /** The book for which those were made. A read-only store gets a new one when it must load its orders again. */
  #servedBook: Book | undefined
  #hasSettleMark = false
  readonly #rowSource: RowSource = {
    find: (instrument, receipt) => this.#archived.find(instrument, receipt),
    resume: (step) => this.#read(step),
  }

  constructor(shard: Shard, settings: Settings) {
    const { store } = shard
    this.#shard = shard
    this.#settings = settings
    this.#lost = new LostRows(shard.clock)
    this.#archived = new ArchivedOrders(shard, settings)
    this.#waiters = new EventWaiters(shard.clock)
    const kept = settings.books.get(store)
    settings.books.delete(store)
    this.#loader = new Loader(shard, settings.rules, (book) => this.#onCurrent(book), settings.opener === 'reader')
    this.#loader.update(store.owner.revision === store.publishedRevision ? kept : undefined)
  }

  /** Resolves once the book is in memory. Calls that arrive earlier wait until then. */
  async loaded(): Promise<void> {
    await this.#loader.pending
  }

  /** The error for the first instrument whose configured rules are invalid. That instrument accepts no new orders. */
  get conflict(): Error | undefined {
    return this.#settings.problems[0]
  }

  isWrite({ kind }: OrdersRequest): boolean {
    return kind === 'execute' || restartableKinds.has(kind)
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

  /** A `settle` function is the user's code, which runs once. Lists load through `#read`. */
  isRestartable(request: OrdersRequest): boolean {
    if (restartableReads.has(request.kind)) return true
    if (this.#settings.settle !== undefined) return false
    return request.kind === 'execute' ? request.settle === undefined : restartableKinds.has(request.kind)
  }

  /** A stream keeps the order of its own batches. Other callers cannot be told apart, so they share one. */
  orderOf(request: OrdersRequest): number | undefined {
    return request.kind === 'encoded' ? request.turn?.stream : -1
  }

  tick(): void {
    this.#loader.tick()
    this.#follow()
    if (this.#executor === undefined || this.#settings.opener === 'reader') return
    this.#archiver?.tick()
    this.#merger?.tick()
    runInBackground(this.#shard, this, () => {
      if (this.#settings.settle !== undefined) Loads.forbidRestart()
      this.#updateSettleMark()
      if (this.#book.hidesDue) return
      const failure = this.#executor!.expireDue()
      if (failure !== undefined) this.#shard.reportError(failure)
    })
    this.#upkeep!.tick()
  }

  sweep(): Iterable<Promise<void> | undefined> {
    return sweepKeys(this.#shard, keyspaces.retiredIndex, () => [], slotOfRetiredKey)
  }

  drain(): void {
    this.#waiters.close()
  }

  stop(): void {
    const { reusable } = this.#loader
    this.#upkeep?.stop()
    this.#waiters.close()
    if (reusable !== undefined) this.#settings.books.set(this.#shard.store, reusable)
  }

  /** Returns the service's metrics, or undefined on a follower and while the book is loading. */
  stats(): OrdersStats | undefined {
    const executor = this.#executor
    if (executor === undefined) return undefined
    let [open, backlog] = [0, 0]
    for (const instrument of this.#book.instruments.busy()) {
      open += instrument.open.size
      backlog += instrument.counters.finished
    }
    const stats = { open, events: this.#eventCount, rejected: executor.rejectedCount }
    if (this.#archiver === undefined) return stats
    const { failure, archivedCount: archived, failureCount: failures } = this.#archiver
    return { ...stats, archive: { backlog, isUp: failure === undefined, archived, failures } }
  }

  get #book(): Book {
    return this.#loader.book
  }

  #onCurrent(book: Book): void {
    const shard = this.#shard
    const { archive, archiveIntervalMs, archiveMergeIntervalMs, problems, settle, opener } = this.#settings
    const isNew = book !== this.#servedBook
    this.#servedBook = book
    if (shard.role === 'follower' && (isNew || book.hidesDue)) book.hidesDue = hasSettleMark(book)
    if (shard.role === 'follower' || !isNew) return
    if (opener === 'reader') {
      book.onFollowed = ({ name }, chunk, event) => this.#waiters.notify(name, chunk, [event])
      this.#waiters.wakeAll()
    } else {
      this.#hasSettleMark = hasSettleMark(book)
      this.#updateSettleMark()
    }
    if (archiveMergeIntervalMs !== undefined) this.#merger = new Merger(shard, book, archive!, archiveMergeIntervalMs)
    const mayEvict = (one: Instrument): boolean =>
      archive === undefined || !(one.awaitsArchive || this.#merger?.isBehind(one))
    const upkeep = new Upkeep(shard, book, this.#settings, mayEvict)
    book.onChange = (instrument) => upkeep.noteChange(instrument)
    book.onEvents = (instrument) => {
      this.#eventCount += instrument.pending.length
      this.#waiters.notify(instrument.name, book.events.view, instrument.pending)
      upkeep.noteEvents(instrument)
    }
    this.#upkeep = upkeep
    this.#executor = new Executor(book, () => upkeep.work(), settle)
    this.#archiver = archive && new Archiver(shard, book, archive, archiveIntervalMs)
    for (const problem of problems) shard.reportError(problem)
  }

  /** A full store refuses the change of the mark, so each tick tries again. */
  #updateSettleMark(): void {
    const { settle, dropsSettle } = this.#settings
    const isWanted = settle !== undefined || (this.#hasSettleMark && !dropsSettle)
    if (isWanted !== this.#hasSettleMark && setSettleMark(this.#book, isWanted)) this.#hasSettleMark = isWanted
    this.#book.hidesDue = this.#hasSettleMark && settle === undefined
  }

  /** The executor, unless its changes would not be settled. */
  get #commands(): Executor {
    if (!this.#book.hidesDue) return this.#executor!
    const remedy =
      this.#settings.opener === 'server'
        ? 'to go on without it for good, add drops_settle = true to the orders file'
        : 'pass it to openOrders, or pass one that does nothing'
    throw ordersErrors.settle_missing({ remedy })
  }

  #follow(): void {
    const { store } = this.#shard
    if (!this.#loader.follows || this.#loader.pending !== undefined) return
    if (this.#book.revision !== store.owner.revision) Loads.outside(() => this.#loader.update(this.#book))
  }

  /**
   * Runs an eventually consistent read. A leader's book may hold uncommitted changes, and the shard host waits for the
   * commit only before strong replies, so this method waits for it instead.
   */
  async #runEventual(request: OrdersRequest): Promise<unknown> {
    const value = await this.#run(request)
    if (this.#book.revision > this.#shard.store.publishedRevision) await this.#shard.commit()
    return value
  }

  #run(request: OrdersRequest): unknown {
    const book = this.#book
    switch (request.kind) {
      case 'execute':
        return this.#execute(request)
      case 'encoded':
        return runEncoded(this.#commands, request, this.#rowSource)
      case 'cancelAll':
        return this.#commands.cancelAll(request.filter)
      case 'configure':
        return this.#configure(request.instrument, request.rules)
      case 'halt':
        return this.#halt(request.instrument, request.isHalted)
      case 'retire':
        return this.#retire(request.instrument)
      case 'archive':
        return this.#archiver?.run()
      case 'get':
        return this.#get(request.ref)
      case 'active':
        return activeOrders(book, request.query)
      case 'snapshot':
        return snapshotOf(book, request.query)
      case 'orderHistory':
        return this.#orderHistory(request.query)
      case 'list':
        return request.listing === 'open' ? listOpen(book, request) : this.#listKept(request)
      case 'executions':
        return executionsOf(book, request.query)
      case 'depth':
        return book.depth(request.instrument, request.levels)
      case 'nextDepth':
        return this.#nextDepth(request.instrument, request.levels, request.after)
      case 'events':
        return this.#events(book, request.query, request.wait)
      case 'rules':
        return structuredClone(book.instruments.loaded(request.instrument).source)
      case 'instruments':
        return this.#instruments()
    }
  }

  /** Runs a step that may read the store. A follower's book is brought up to date before each attempt. */
  #read<Result>(step: (book: Book) => Result): Result | Promise<Awaited<Result>> {
    return loadAndRun(this.#shard, () => {
      this.#follow()
      return this.#loader.pending?.then(() => this.#read(step)) ?? step(this.#book)
    }) as Result | Promise<Awaited<Result>>
  }

  #execute({ commands, atomic, settle }: ExecuteRequest): Result[] | Promise<Result[]> {
    const alongside = settle && ((tx: Transaction, acks: readonly Ack[]) => settle(tx, acks, this.#book.changes()))
    return new ArchivedRows().run(objectCall(this.#commands, commands, atomic, alongside), this.#rowSource)
  }

  #configure(name: string, rules: InstrumentRules | undefined): void {
    if (rules !== undefined) checkRules(name, rules)
    const instrument = this.#book.instruments.loaded(name, rules)
    this.#book.configure(instrument, { ...instrument.settings, rules })
  }

  #halt(name: string, isHalted: boolean): void {
    const instrument = this.#book.instruments.loaded(name)
    this.#book.configure(instrument, { ...instrument.settings, halted: isHalted || undefined })
  }

  #retire(name: string): void {
    const book = this.#book
    const instrument = book.instruments.loaded(name)
    if (instrument.isRetired) return
    // An order whose expiry is held back stays, so that it is still settled. The eviction waits for it.
    const count = instrument.open.size - (instrument.open.liveAt(book.hiddenUntilMs())?.dueCount ?? 0)
    if (count > 0) throw ordersErrors.has_open_orders({ instrument: name, count })
    book.configure(instrument, { rules: instrument.source, retiredAt: book.owner.now() })
  }

  async #get(ref: OrderRef): Promise<Order | undefined> {
    const found = getOrder(this.#book, ref)
    if (found === undefined || !('batch' in found)) return found
    const order = await this.#archived.find(ref.instrument, found)
    if (order === undefined) throw ordersErrors.archive_mismatch({ instrument: ref.instrument, id: found.id })
    return order
  }

  async #orderHistory(query: OrderHistoryQuery): Promise<OrderHistoryPage> {
    const { orders, next } = orderHistoryOf(this.#book, query)
    const found = orders.map((one) => ('batch' in one ? this.#archived.findListed(query.instrument, one) : one))
    return { orders: (await Promise.all(found)).filter((order) => order !== undefined), next }
  }

  async #listKept(request: ListRequest): Promise<Row[]> {
    const { clock } = this.#shard
    let turn = Promise.resolve()
    let rowCount = 0
    const read: ListSource['read'] = async (count, run) => {
      rowCount += count
      if (rowCount >= rowsPerTurn) [turn, rowCount] = [turn.then(() => clock.turn()), 0]
      await turn
      return this.#read(run)
    }
    // A leader indexes the trades of a small store of an earlier format at once, instead of failing the first list.
    for (let step = 0; request.listing === 'trades' && this.#executor !== undefined && step < backfillStepsMax; step++)
      if (!(await read(rowsPerTurn, (book) => backfillFor(book, request.instrument)))) break
    return listKept(
      { read, lost: this.#lost, find: (instrument, receipt) => this.#archived.findListed(instrument, receipt) },
      request,
    )
  }

  /** The wait starts in the step of the read, so that no event falls between them. */
  #events(book: Book, query: EventQuery, wait: boolean): EventPage | Promise<EventPage> {
    const page = readEvents(book, query)
    const { sequence: newest } = book.instruments.named(query.instrument).counters
    if (!wait || page.events.length > 0 || page.sequence < newest) return page
    return this.#waiters
      .wait(query.instrument, query.user)
      .then((skipped) => this.#read((book) => readEvents(book, { ...query, after: Math.max(page.sequence, skipped) })))
  }

  async #nextDepth(name: string, levels: number, after: number): Promise<Depth> {
    if (this.#book.instruments.loaded(name).counters.sequence === after) await this.#waiters.wait(name, undefined)
    return this.#read((book) => book.depth(name, levels))
  }

  #instruments(): InstrumentInfo[] {
    const { instruments } = this.#book
    const configured = [...this.#settings.rules.keys()].filter(isInstrumentName)
    const names = new Set(configured.filter((name) => this.#shard.owns(slotOfInstrument(name))))
    for (const { name } of instruments.stored()) names.add(name)
    const untilMs = this.#book.hiddenUntilMs()
    return Array.from(names, (name) => instruments.named(name)).flatMap((one) => {
      if (one.isRetired) return []
      const info = one.describe()
      return { ...info, openOrders: info.openOrders - (one.open.liveAt(untilMs)?.dueCount ?? 0) }
    })
  }
}

/** Does one step of indexing old trades, in the named instrument or any. Returns false if none is left. */
function backfillFor(book: Book, name: string | undefined): boolean {
  const { instruments } = book
  const all = name === undefined ? instruments.withHistory() : [instruments.loaded(name)]
  const behind = all.find((one) => !one.index.listsExecutions && !instruments.unloaded.has(one))
  try {
    return behind !== undefined && new IndexWriter(book, behind).backfill() > 0
  } catch (error) {
    throw asUnreadable(behind!.name, error)
  }
}
