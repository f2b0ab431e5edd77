/** What both example matchers share: a book in price-time priority, and what a trade does to balances. */

import { setTimeout as sleep } from 'node:timers/promises'
import type { Order, OrderEvent, RemoteOrders, SnapshotPage, Trade } from 'orbitkv/orders'

export const instrument = 'ACME'
/** Whole numbers keep the arithmetic of the example short. */
export const rules = { tick: '1', lot: '1' }

export interface Match {
  readonly trade: Trade
  readonly buyer: string
  readonly seller: string
}

export class Book {
  /** Of the last event that it includes. */
  sequence = 0
  readonly #orders = new Map<number, Order>()

  /** A matcher keeps nothing across restarts. Its book is exact once it has applied the events up to now. */
  static async load(readPage: (cursor: string | undefined) => Promise<SnapshotPage>): Promise<Book> {
    const book = new Book()
    let cursor: string | undefined
    do {
      const page = await readPage(cursor)
      for (const order of page.orders) book.#orders.set(order.id, order)
      book.sequence = page.sequence
      cursor = page.next
    } while (cursor !== undefined)
    return book
  }

  get size(): number {
    return this.#orders.size
  }

  apply({ sequence, order }: OrderEvent): void {
    if (order.remaining === '0') this.#orders.delete(order.id)
    else this.#orders.set(order.id, order)
    this.sequence = sequence
  }

  /**
   * The next trade, at the price of the order that was resting. The versions make it fail if either order has changed meanwhile, and
   * they make its id the same in every matcher that finds it, so a repetition changes nothing.
   */
  match(): Match | undefined {
    const [bid, ask] = [this.#best('buy', -1n), this.#best('sell', 1n)]
    if (bid === undefined || ask === undefined || BigInt(bid.price) < BigInt(ask.price)) return undefined
    const trade = {
      instrument,
      tradeId: `${bid.id}.${bid.version}-${ask.id}.${ask.version}`,
      ...{ buyId: bid.id, buyVersion: bid.version, sellId: ask.id, sellVersion: ask.version },
      price: bid.priority! < ask.priority! ? bid.price : ask.price,
      quantity: BigInt(bid.remaining) < BigInt(ask.remaining) ? bid.remaining : ask.remaining,
    }
    return { trade, buyer: bid.user, seller: ask.user }
  }

  /** Catches up with the events, and trades until the book no longer crosses. `orders` is embedded or remote. */
  async *trades(orders: RemoteOrders): AsyncGenerator<Match> {
    for (;;) {
      const { events } = await orders.history({ instrument, after: this.sequence })
      for (const event of events) this.apply(event)
      if (events.length > 0) continue
      const match = this.match()
      if (match === undefined) return
      const [{ error }] = await orders.execute([{ type: 'trade', ...match.trade }])
      if (error === undefined) yield match
      // If one of the orders has changed or is about to expire, the next events show it.
      else if (error.code === 'orders.stale_version' || error.code === 'orders.illegal_transition') await sleep(10)
      else throw new Error(error.message)
    }
  }

  /** A real matcher would keep its levels sorted. */
  #best(side: Order['side'], sign: bigint): Order | undefined {
    const candidates = [...this.#orders.values()].filter((order) => order.side === side)
    return candidates.sort((a, b) => Number(sign * (BigInt(a.price) - BigInt(b.price))) || a.priority! - b.priority!)[0]
  }
}

/** The keys that a trade changes, and by how much. Balances start at 0 and may be negative. One hash tag puts them in one shard. */
export function transfers(buyer: string, seller: string, price: string, quantity: string): [key: string, bigint][] {
  const cost = BigInt(price) * BigInt(quantity)
  return [
    [`{ledger}cash:${buyer}`, -cost],
    [`{ledger}cash:${seller}`, cost],
    [`{ledger}shares:${buyer}`, BigInt(quantity)],
    [`{ledger}shares:${seller}`, -BigInt(quantity)],
  ]
}

export const numberIn = (value: Uint8Array | undefined): bigint => BigInt(value ? Buffer.from(value).toString() : 0)
