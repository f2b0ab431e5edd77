/** The embedded order store. It runs the order service as a single shard on a store that is open in this process. */

import { type Clock, realClock } from '@orbitkv/runtime'
import { hostStore, type ShardHost } from '@orbitkv/shard'
import type { Store, Transaction } from '@orbitkv/store'
import { badRequest } from './commands/checks.ts'
import type { Settle } from './commands/executor.ts'
import { ordersErrors } from './errors.ts'
import { checkOrderOptions } from './options.ts'
import { Orders } from './orders.ts'
import { type OrdersOptions, ordersService } from './service.ts'
import type { Ack, Command, OrderChange } from './types.ts'

export interface EmbeddedOptions extends OrdersOptions {
  /** Receives invalid rules and failures of background work. Default: a process warning. */
  readonly onError?: (error: unknown) => void
  readonly clock?: Clock
  /** Has no effect, because the name of a retired instrument is always kept. */
  readonly keepsRetiredNames?: true | undefined
  /**
   * Keeps the caller's own keys, such as balances, in step with the orders. It runs in the commit of every command, of
   * every atomic batch, and of every order that `cancelAll` or its expiry time ends. It is synchronous. If it throws,
   * that change alone is undone, and fails with `orders.not_settled`. The store records that it has this function. A program
   * that opens its orders without one can read them, but its commands fail with `orders.settle_missing`.
   *
   * @example
   * import type { OrdersOptions } from 'orbitkv/orders'
   *
   * const settle: OrdersOptions['settle'] = (tx, changes) => {
   *   for (const { after } of changes) tx.put(`latest-order:${after.user}`, String(after.id))
   * }
   */
  readonly settle?: Settle | undefined
}

/** Knows whether a `settle` function is running, since it must not call the order store. */
class SettleGuard {
  isSettling = false

  around<Args extends unknown[]>(settle: (...args: Args) => unknown): (...args: Args) => unknown {
    if (typeof settle !== 'function') throw badRequest('settle', 'a function')
    return (...args) => {
      this.isSettling = true
      try {
        return settle(...args)
      } finally {
        this.isSettling = false
      }
    }
  }
}

/** The stores whose orders are open. Opening one twice would assign the same order ids twice. */
const openStores = new WeakSet<Store>()

/**
 * Opens the order store and loads its open orders. Fails with `orders.bad_config` or `orders.already_open`.
 *
 * @example
 * import { openOrders } from 'orbitkv/orders'
 *
 * const orders = await openOrders(store, { instruments: { ACME: { tick: '0.01', lot: '1' } } })
 */
export async function openOrders(store: Store, options: EmbeddedOptions): Promise<EmbeddedOrders> {
  if (openStores.has(store)) throw ordersErrors.already_open()
  checkOrderOptions(options, 'openOrders')
  if ((options?.keepsRetiredNames ?? true) !== true)
    throw ordersErrors.bad_config({
      problem: 'keepsRetiredNames must be left out, because retired names are always kept',
    })
  const guard = new SettleGuard()
  const settle = options?.settle === undefined ? undefined : guard.around(options.settle)
  const opener = store.stats().details.readOnly ? 'reader' : 'writer'
  const definition = ordersService(options, store.valueBytesMax, settle, opener)
  const { clock = realClock } = options
  const host = hostStore(store, clock, options.onError)
  openStores.add(store)
  try {
    host.register(definition)
    await host.service(0, definition)!.loaded()
  } catch (error) {
    openStores.delete(store)
    host.stop()
    throw error
  }
  return new EmbeddedOrders(
    host,
    async () => {
      openStores.delete(store)
      await options.archive?.close()
    },
    clock,
    guard,
  )
}

export class EmbeddedOrders extends Orders implements AsyncDisposable {
  readonly #host: ShardHost
  readonly #release: () => Promise<void>
  readonly #guard: SettleGuard
  #closing: Promise<void> | undefined

  constructor(host: ShardHost, release: () => Promise<void>, clock?: Clock, guard?: SettleGuard) {
    super(host.router, clock, checkOrderOptions)
    this.#host = host
    this.#release = release
    this.#guard = guard ?? new SettleGuard()
  }

  /**
   * Runs commands and a transaction on the store's own keys as one atomic write: for example a trade and the balances
   * that it moves. `settle` is synchronous and runs after the commands. If it throws, or a command is rejected, nothing
   * changes. It is not called if every command is a duplicate, so repeating the whole call is safe. The `settle` of
   * the options runs before it.
   */
  async transact(
    commands: readonly Command[],
    settle: (tx: Transaction, acks: readonly Ack[], changes: readonly OrderChange[]) => unknown,
  ): Promise<Ack[]> {
    const guarded = this.#guard.around(settle)
    if (commands?.length === 0) throw badRequest('commands', 'at least one')
    return this.executeAtomically(commands, guarded)
  }

  /** Waits for calls in progress and closes the archive. The store stays open. */
  close(): Promise<void> {
    if (this.#closing === undefined) this.beginCall()
    this.#closing ??= this.awaitLongCalls().then(async () => {
      await this.#host.drain(0)
      this.#host.stop()
      return this.#release()
    })
    return this.#closing
  }

  /** Calls `close` at the end of an `await using` block. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  protected override assertOpen(): void {
    if (this.#closing !== undefined) throw ordersErrors.closed()
    if (this.#guard.isSettling) throw badRequest('a call of the order store', 'made outside a settle function')
  }
}
