/**
 * Turns feed events into order commands, in file order. It tracks the feed's open orders, since feeds omit what a
 * command needs: the instrument, the side, and whether a new quantity is a fill.
 *
 * Every change carries the expected order version, so replaying the same events again has no effect.
 */

import { type Command, limits, type Orders, type Result, type Side } from '@orbitkv/orders'
import { formatUnits } from '@orbitkv/records'
import { fromPlainError } from '@orbitkv/routing'
import type { Feed, FeedEvent } from './feed.ts'

const user = 'replay'
/** At least this many finished orders are remembered, to distinguish late events from events of unknown orders. */
const endedMin = 500_000

interface Tracked {
  readonly instrument: string
  readonly side: Side
  price: number
  remaining: number
  filled: number
  version: number
  /** The order was placed by an earlier run. */
  isRepeated: boolean
}

export class Replayer {
  readonly counts = { records: 0, applied: 0, unknownOrders: 0, outOfOrder: 0, ignored: 0, repeated: 0, rejected: 0 }
  firstRejection: string | undefined
  readonly #feed: Feed
  readonly #open = new Map<string, Tracked>()
  #ended = [new Set<string>(), new Set<string>()] as const
  #time = Number.NEGATIVE_INFINITY
  #isOutOfOrder = false
  #pending: { command: Exclude<Command, { type: 'trade' }>; record: number; order: Tracked }[] = []

  constructor(feed: Feed) {
    this.#feed = feed
  }

  add(event: FeedEvent): void {
    this.counts.records++
    if (event.type === 'other') return void this.counts.ignored++
    this.#isOutOfOrder = event.time < this.#time
    this.#time = event.time
    const order = this.#open.get(event.order)
    if (event.type === 'add') this.#place(event.order, event)
    else if (order !== undefined) this.#change(order, event)
    else {
      if (this.#hasEnded(event.order)) this.#isOutOfOrder = true
      else this.counts.unknownOrders++
      if (event.type === 'delete' || event.type === 'replace') this.#end(event.order)
    }
    if (this.#isOutOfOrder) this.counts.outOfOrder++
  }

  /** Stores the pending commands. Throws if the store fails. */
  async flush(orders: Orders): Promise<void> {
    const pending = this.#pending.splice(0)
    const results: Result[] = []
    while (results.length < pending.length) {
      const part = pending.slice(results.length, results.length + limits.batchCommandsMax)
      for (const result of await orders.execute(part.map(({ command }) => command))) {
        if (result.error && !result.error.code?.startsWith('orders.')) throw fromPlainError(result.error)
        results.push(result)
      }
    }
    for (const [index, { command, record, order }] of pending.entries()) {
      const result = results[index]!
      const { error } = result
      if (error === undefined && result.duplicate) order.isRepeated = true
      // A record that produced two commands is counted by the result of the second.
      if (pending[index + 1]?.record === record) continue
      if (error === undefined) this.counts[result.duplicate ? 'repeated' : 'applied']++
      else if (order.isRepeated && /stale_version|illegal_transition/.test(error.code!)) this.counts.repeated++
      else {
        this.counts.rejected++
        this.firstRejection ??= `order ${command.clientOrderId}: ${error.message}`
      }
    }
  }

  #place(
    id: string,
    { instrument, side, price, quantity }: Pick<Tracked, 'instrument' | 'side' | 'price'> & { quantity: number },
  ): void {
    if (this.#open.has(id)) {
      this.#isOutOfOrder = true
      return
    }
    this.#isOutOfOrder ||= this.#hasEnded(id)
    const order = { instrument, side, price, remaining: quantity, filled: 0, version: 1, isRepeated: false }
    if (quantity > 0) this.#open.set(id, order)
    const terms = { side, price: this.#price(price), quantity: this.#quantity(quantity) }
    const command = { type: 'place', instrument, user, clientOrderId: id, ...terms } as const
    this.#pending.push({ command, record: this.counts.records, order })
  }

  #change(order: Tracked, event: Exclude<FeedEvent, { type: 'add' | 'other' }>): void {
    const id = event.order
    if (event.type === 'delete') this.#take(id, order, event.isFilled ? 'fill' : 'reduce', order.remaining)
    else if (event.type === 'replace') {
      this.#take(id, order, 'reduce', order.remaining)
      this.#place(event.newOrder, { ...order, price: event.price, quantity: event.quantity })
    } else if (event.type !== 'change') {
      this.#isOutOfOrder ||= event.quantity > order.remaining
      this.#take(id, order, event.type === 'execute' ? 'fill' : 'reduce', Math.min(event.quantity, order.remaining))
    } else if (event.quantity === 0 || (event.price === order.price && event.quantity <= order.remaining)) {
      this.#take(id, order, 'fill', order.remaining - event.quantity)
    } else {
      order.price = event.price
      order.remaining = event.quantity
      this.#send(id, order, 'amend', order.filled + order.remaining, this.#price(order.price))
    }
  }

  #take(id: string, order: Tracked, type: 'fill' | 'reduce', quantity: number): void {
    if (quantity === 0) return void this.counts.ignored++
    order.remaining -= quantity
    if (type === 'fill') order.filled += quantity
    if (order.remaining === 0) this.#end(id)
    this.#send(id, order, type, quantity)
  }

  #send(
    clientOrderId: string,
    order: Tracked,
    type: 'amend' | 'fill' | 'reduce',
    quantity: number,
    price?: string,
  ): void {
    const { instrument } = order
    const command = {
      type,
      instrument,
      user,
      clientOrderId,
      version: order.version++,
      quantity: this.#quantity(quantity),
      price,
    }
    this.#pending.push({ command, record: this.counts.records, order })
  }

  #end(id: string): void {
    this.#open.delete(id)
    const [recent] = this.#ended
    if (recent.add(id).size >= endedMin) this.#ended = [new Set(), recent]
  }

  #hasEnded(id: string): boolean {
    return this.#ended[0].has(id) || this.#ended[1].has(id)
  }

  #price(units: number): string {
    return formatUnits(units, this.#feed.priceScale)
  }

  #quantity(units: number): string {
    return formatUnits(units, this.#feed.quantityScale)
  }
}
