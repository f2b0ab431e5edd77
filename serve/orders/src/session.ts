/**
 * The order store as one authenticated user may use it. Both protocols go through here.
 *
 * Invariant: every call of a user who is not an operator names that user, so the orders of others are never found.
 */

import { OrbitError } from '@orbitkv/base'
import type { Caller } from '@orbitkv/http'
import {
  type Ack,
  type ActiveQuery,
  type ArgumentKind,
  type Command,
  type Depth,
  type DepthQuery,
  EncodedCommands,
  type EncodedOrders,
  type EventPage,
  type EventQuery,
  type ExecuteOptions,
  type Execution,
  type ExecutionQuery,
  fieldsOf,
  type InstrumentInfo,
  type InstrumentRules,
  type ListQuery,
  type Order,
  type OrderFilter,
  type OrderHistoryPage,
  type OrderHistoryQuery,
  type OrderRef,
  type Orders,
  ordersErrors,
  type Pipeline,
  type ReadOptions,
  type Result,
  type SnapshotPage,
  type SnapshotQuery,
  type Top,
  withJob,
} from '@orbitkv/orders'
import type { Job } from '@orbitkv/routing'

export interface OrdersApi {
  readonly orders: Orders
  /** Without it, gRPC batches are decoded into objects, and those of a stream run one at a time. */
  readonly encoded?: EncodedOrders
  /** Users who may act for others, record executions, see whole books and manage instruments. */
  readonly operators: ReadonlySet<string>
}

/** A command as decoded from a request. The session sets its user, and the store validates the rest. */
export interface CommandInput {
  readonly type: unknown
  readonly instrument: string
  readonly id?: unknown
  user?: string | undefined
}

interface SessionOptions {
  readonly meansZeroExpiry?: boolean
  /** The job of the request or stream, which the session passes to its writes. */
  readonly job?: Job | undefined
}

const operatorCommands = ['fill', 'expire', 'trade'] as const

export class Session {
  readonly #orders: Orders
  readonly #caller: Caller
  readonly #user: string
  readonly #isOperator: boolean
  readonly #meansZeroExpiry: boolean
  readonly #job: Job | undefined

  constructor({ orders, operators }: OrdersApi, caller: Caller, { meansZeroExpiry = false, job }: SessionOptions = {}) {
    this.#job = job
    this.#meansZeroExpiry = meansZeroExpiry
    this.#orders = orders
    this.#caller = caller
    this.#user = Buffer.from(caller.user.name, 'latin1').toString()
    // A token starts from no rights, so it does not inherit its user's powers either.
    this.#isOperator = operators.has(this.#user) && (!caller.hasToken || caller.mayRunWithoutKey('orbit.operator'))
  }

  submit(command: CommandInput): Promise<Ack> {
    return this.#run([command], ([admitted]) => this.#orders.executeOne(admitted))
  }

  /** One forbidden command refuses the whole batch. */
  execute(commands: readonly CommandInput[], options: ExecuteOptions): Promise<Result[]> {
    const onError = this.#caller.noteBatch(commands.length)
    return this.#run(commands, (admitted) => this.#orders.execute(admitted, options)).then((results) => {
      for (const result of results) if (result.error !== undefined) onError(result.error)
      return results
    })
  }

  /** As `execute`, from an `ExecuteRequest` to an `ExecuteResponse`. It throws a refusal of the whole batch at once. */
  executeEncoded(encoded: EncodedOrders, request: Uint8Array, pipeline?: Pipeline): Promise<Uint8Array> {
    const commands = new EncodedCommands(request, {
      user: Buffer.from(this.#user),
      isOperator: this.#isOperator,
      meansZeroExpiry: this.#meansZeroExpiry,
    })
    for (const type of operatorCommands) if (commands.has(type)) this.#requireOperator(`${type} orders`)
    if (commands.namesOtherUser) this.#requireOperator('act for other users')
    for (const instrument of commands.instruments) this.#authorize('write', instrument)
    commands.onError = this.#caller.noteBatch(commands.count)
    commands.job = this.#job
    return encoded.execute(commands, pipeline)
  }

  cancelAll(filter: OrderFilter): Promise<number> {
    this.#authorize('write', filter.instrument)
    const { instrument } = filter
    this.#caller.noteDelete(
      instrument === undefined ? { key: 'orders:', isPrefix: true } : Buffer.from(`orders:${instrument}`),
    )
    const user = this.#userFor(filter.user, instrument !== undefined)
    return withJob(this.#job, (own) => this.#orders.cancelAll(own), argumentOf('cancelAll', { ...filter, user }))
  }

  async get(ref: OrderRef, options: ReadOptions): Promise<Order> {
    this.#authorize('read', ref.instrument)
    const user = this.#needsOwner(ref) ? await this.#ownerOf(ref, options) : this.#userFor(ref.user, isByIdAlone(ref))
    const order = await this.#orders.get(argumentOf('get', { ...ref, user }), options)
    if (order === undefined) throw ordersErrors.not_found({ instrument: ref.instrument })
    return order
  }

  active(
    query: Partial<Omit<ActiveQuery, 'user'>> & Pick<OrderFilter, 'user'>,
    options: ReadOptions,
  ): Promise<Order[]> {
    this.#authorize('read', query.instrument)
    return this.#orders.active(argumentOf('active', { ...query, user: this.#userFor(query.user, false)! }), options)
  }

  orderHistory(
    query: Omit<OrderHistoryQuery, 'user'> & Pick<OrderFilter, 'user'>,
    options: ReadOptions,
  ): Promise<OrderHistoryPage> {
    this.#authorize('read', query.instrument)
    return this.#orders.orderHistory(
      argumentOf('orderHistory', { ...query, user: this.#userFor(query.user, false)! }),
      options,
    )
  }

  /** Runs one of the three lists of a user's orders and trades. */
  list<Name extends 'listOpen' | 'listFinished' | 'listTrades'>(
    name: Name,
    query: Omit<ListQuery, 'user'> & Pick<OrderFilter, 'user'>,
    options: ReadOptions,
  ): ReturnType<Orders[Name]> {
    this.#authorize('read', query.instrument)
    return this.#orders[name](
      argumentOf('list', { ...query, user: this.#userFor(query.user, false)! }),
      options,
    ) as ReturnType<Orders[Name]>
  }

  executions(query: ExecutionQuery, options: ReadOptions): Promise<Execution[]> {
    this.#authorize('read', query.instrument)
    const read = (user: string | undefined): Promise<Execution[]> =>
      this.#orders.executions(argumentOf('executions', { ...query, user }), options)
    if (this.#needsOwner(query)) return this.#ownerOf(query, options).then(read)
    return read(this.#userFor(query.user, isByIdAlone(query)))
  }

  snapshot(query: SnapshotQuery, options: ReadOptions): Promise<SnapshotPage> {
    this.#requireOperator('read the orders of all users')
    this.#authorize('read', query.instrument)
    return this.#orders.snapshot(argumentOf('snapshot', query), options)
  }

  depth(instrument: string, levels: number | undefined, options: ReadOptions): Promise<Depth> {
    this.#authorizeDepth(instrument)
    return this.#orders.depth(instrument, levels, options)
  }

  top(instrument: string, options: ReadOptions): Promise<Top> {
    this.#authorizeDepth(instrument)
    return this.#orders.top(instrument, options)
  }

  instruments(options: ReadOptions): Promise<InstrumentInfo[]> {
    this.#authorize('read', undefined)
    return this.#orders.instruments(options)
  }

  history(query: EventQuery): Promise<EventPage> {
    this.#authorize('read', query.instrument)
    return this.#orders.history(argumentOf('events', { ...query, user: this.#userFor(query.user, true) }))
  }

  /** The protocol servers end this stream, and that of `depthChanges`, if the caller's rights are revoked. */
  pages(query: EventQuery, signal: AbortSignal): AsyncIterable<EventPage> {
    this.#authorize('read', query.instrument)
    return this.#orders.pages(argumentOf('events', { ...query, user: this.#userFor(query.user, true) }), { signal })
  }

  depthChanges(query: DepthQuery, signal: AbortSignal): AsyncIterable<Depth> {
    this.#authorizeDepth(query.instrument)
    return this.#orders.depthChanges(argumentOf('depth', query), { signal })
  }

  async rules(instrument: string): Promise<InstrumentRules> {
    this.#authorize('read', instrument)
    const rules = await this.#orders.rules(instrument)
    if (rules === undefined) throw ordersErrors.unknown_instrument({ instrument })
    return rules
  }

  configure(instrument: string, rules: InstrumentRules | undefined): Promise<void> {
    return this.#manage('configure', instrument, () => this.#orders.configure(instrument, rules))
  }

  halt(instrument: string): Promise<void> {
    return this.#manage('halt', instrument, () => this.#orders.halt(instrument))
  }

  resume(instrument: string): Promise<void> {
    return this.#manage('resume', instrument, () => this.#orders.resume(instrument))
  }

  retire(instrument: string): Promise<void> {
    return this.#manage('retire', instrument, () => this.#orders.retire(instrument))
  }

  archiveNow(): Promise<void> {
    this.#requireOperator('archive orders')
    this.#authorize('write', undefined)
    return this.#orders.archiveNow()
  }

  async #manage(action: string, instrument: string, change: () => Promise<unknown>): Promise<void> {
    let outcome: 'denied' | 'failed' | 'ok' = 'denied'
    try {
      this.#requireOperator(`${action} instruments`)
      this.#authorize('write', instrument)
      outcome = 'failed'
      await withJob(this.#job, change, undefined)
      outcome = 'ok'
    } finally {
      this.#caller.audit(`${action} instrument`, outcome, instrument)
    }
  }

  #run<Value>(commands: readonly CommandInput[], run: (admitted: Command[]) => Promise<Value>): Promise<Value> {
    const unowned = commands.filter((command) => command.type !== 'place' && this.#needsOwner(command))
    const admitted = this.#admit(commands)
    if (unowned.length === 0) return withJob(this.#job, run, admitted)
    this.#job?.noteWait()
    const findings = unowned.map(async (command) => Object.assign(command, { user: await this.#ownerOf(command) }))
    return Promise.all(findings).then(() => withJob(this.#job, run, admitted))
  }

  #admit(commands: readonly CommandInput[]): Command[] {
    const instruments = new Set<string>()
    for (const command of commands) {
      const { type } = command
      if (operatorCommands.some((one) => one === type)) this.#requireOperator(`${type} orders`)
      if (type !== 'trade') command.user = this.#userFor(command.user, type !== 'place' && isByIdAlone(command))
      // A decoded message has its absent fields as undefined, which the store refuses.
      for (const field of type === 'trade'
        ? ['buyVersion', 'sellVersion']
        : type === 'place'
          ? []
          : ['user', 'version'])
        if (Reflect.get(command, field) === undefined) Reflect.deleteProperty(command, field)
      instruments.add(command.instrument)
    }
    for (const instrument of instruments) this.#authorize('write', instrument)
    return commands as Command[]
  }

  /**
   * The user whom a call is for. Undefined stands for any user, and is returned only to an operator where `allowsAny` is
   * true.
   */
  #userFor(named: string | undefined, allowsAny: boolean): string | undefined {
    if (named === undefined) return this.#isOperator && allowsAny ? undefined : this.#user
    if (named !== this.#user) this.#requireOperator('act for other users')
    return named
  }

  /** An operator's id names anybody's order, but the store wants a user beside a client order id. */
  #needsOwner({ id, clientOrderId, user }: Named): boolean {
    return this.#isOperator && user === undefined && id !== undefined && clientOrderId !== undefined
  }

  async #ownerOf({ instrument, id }: Named, options?: ReadOptions): Promise<string> {
    const order = await this.#orders.get({ instrument, id } as OrderRef, options).catch((error: unknown) => {
      // The call itself reports a bad argument, and in a batch it fails only its own command.
      if (error instanceof OrbitError && error.retry === 'no') return undefined
      throw error
    })
    return order?.user ?? this.#user
  }

  /** The ACL treats an instrument as the key `orders:NAME`, and a call on all instruments as `orders:*`. */
  #authorize(use: 'read' | 'write', instrument: string | undefined): void {
    const command = use === 'read' ? 'get' : 'set'
    if (instrument === undefined) this.#caller.authorizeWildcard(command, 'orders:', use)
    else this.#caller.authorize(command, Buffer.from(`orders:${instrument}`), use)
  }

  /** The depth names no user or order, and so has a right of its own. Every rule for `get` applies to it too. */
  #authorizeDepth(instrument: string): void {
    this.#caller.authorize('orbit.depth', Buffer.from(`orders:${instrument}`))
  }

  #requireOperator(what: string): void {
    if (!this.#isOperator) throw ordersErrors.forbidden({ user: this.#user, what })
  }
}

interface Named {
  readonly instrument: string
  readonly id?: unknown
  readonly clientOrderId?: unknown
  readonly user?: unknown
}

/** The fields of a request that the order store takes, without the absent ones, which it would refuse. */
function argumentOf<Argument extends object>(kind: ArgumentKind, request: Argument): Argument {
  const argument: Record<string, unknown> = {}
  for (const field of fieldsOf[kind]) {
    const value: unknown = Reflect.get(request, field)
    if (value !== undefined) argument[field] = value
  }
  return argument as Argument
}

/** A client order id belongs to a user, who is the caller by default. */
function isByIdAlone({ id, clientOrderId }: Named): boolean {
  return id !== undefined && clientOrderId === undefined
}
