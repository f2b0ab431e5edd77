/** The order store on an open store in this process: a shard host with one shard. */

import { type Clock, realClock } from '@orbitkv/runtime'
import { hostStore, type ShardHost } from '@orbitkv/shard'
import type { Store } from '@orbitkv/store'
import { ordersErrors } from './errors.ts'
import { Orders } from './orders.ts'
import { type OrdersOptions, ordersService } from './service.ts'

export interface EmbeddedOptions extends OrdersOptions {
  /** Receives failures of archiving and expiry. Default: a process warning. */
  readonly onError?: (error: unknown) => void
  readonly clock?: Clock
}

/** Two books on one store would give out the same ids. */
const openStores = new WeakSet<Store>()

/** Loads the open orders. Fails with `orders.bad_config`, `orders.scale_changed` or `orders.already_open`. */
export async function openOrders(store: Store, options: EmbeddedOptions): Promise<EmbeddedOrders> {
  if (openStores.has(store)) throw ordersErrors.already_open()
  const definition = ordersService(options, store.valueBytesMax)
  const host = hostStore(store, options.clock ?? realClock, options.onError)
  openStores.add(store)
  try {
    host.register(definition)
    const service = host.service(0, definition)!
    if (service.conflict !== undefined) throw service.conflict
    await service.loaded()
  } catch (error) {
    openStores.delete(store)
    host.stop()
    throw error
  }
  return new EmbeddedOrders(host, async () => {
    openStores.delete(store)
    await options.archive?.close()
  })
}

export class EmbeddedOrders extends Orders implements AsyncDisposable {
  readonly #host: ShardHost
  readonly #release: () => Promise<void>
  #closing: Promise<void> | undefined

  constructor(host: ShardHost, release: () => Promise<void>) {
    super(host.router)
    this.#host = host
    this.#release = release
  }

  /** Waits for calls in progress and closes the archive. The store stays open. */
  close(): Promise<void> {
    this.#closing ??= this.#host.drain(0).then(() => {
      this.#host.stop()
      return this.#release()
    })
    return this.#closing
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  protected override assertOpen(): void {
    if (this.#closing !== undefined) throw ordersErrors.closed()
  }
}
