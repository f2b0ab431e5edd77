/**
 * A small matching engine on the order store: price-time priority, rebuilt from the events, with both fills of a trade
 * in one batch. It is the only writer, so the orders cannot change between its match and its fills.
 *
 *   node examples/orders/matcher.ts
 */

import { open } from 'orbitkv'
import { type Order, openOrders, type Side } from 'orbitkv/orders'

const instrument = 'ACME'
const store = await open('exchange', { backend: 'memory' })
const orders = await openOrders(store, { instruments: { [instrument]: { tick: '1', lot: '1' } } })
const book = new Map<number, Order>()
let sequence = 0

async function catchUp(): Promise<void> {
  for (;;) {
    const page = await orders.history({ instrument, after: sequence })
    if (page.events.length === 0) return
    for (const { order } of page.events) {
      if (order.remaining === '0') book.delete(order.id)
      else book.set(order.id, order)
    }
    sequence = page.sequence
  }
}

function best(side: Side): Order | undefined {
  const sign = side === 'buy' ? -1n : 1n
  const candidates = [...book.values()].filter((order) => order.side === side)
  return candidates.sort((a, b) => Number(sign * (BigInt(a.price) - BigInt(b.price))) || a.id - b.id)[0]
}

async function submit(user: string, side: Side, quantity: string, price: string): Promise<void> {
  await orders.place({ instrument, user, clientOrderId: `order-${sequence}`, side, quantity, price })
  for (;;) {
    await catchUp()
    const [bid, ask] = [best('buy'), best('sell')]
    if (bid === undefined || ask === undefined || BigInt(bid.price) < BigInt(ask.price)) return
    const trade = {
      quantity: BigInt(bid.remaining) < BigInt(ask.remaining) ? bid.remaining : ask.remaining,
      price: bid.id < ask.id ? bid.price : ask.price,
    }
    await orders.execute([bid, ask].map(({ id, version }) => ({ type: 'fill', instrument, id, version, ...trade })))
    console.log(`${bid.user} buys ${trade.quantity} from ${ask.user} at ${trade.price}`)
  }
}

await submit('ann', 'sell', '10', '101')
await submit('bob', 'sell', '5', '100')
await submit('cem', 'buy', '8', '102')
console.log(await orders.top(instrument))
await orders.close()
await store.close()
