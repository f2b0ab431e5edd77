/**
 * An exchange in one process. Each change of an order commits together with the balances that follow from it, so a kill
 * loses no money. Given a URL, the same matcher trades on a server, where cluster-matcher.ts shows how to keep balances.
 *
 *   node examples/orders/matcher.ts                         three orders, in memory
 *   node examples/orders/matcher.ts ./data                  random orders until it is killed; the next run goes on from there
 *   node examples/orders/matcher.ts http://127.0.0.1:7377   the same, on the gRPC port of `orbit serve --orders`
 */

import { randomInt, randomUUID } from 'node:crypto'
import { open, type Transaction } from 'orbitkv'
import { connectOrders, type Order, type OrderChange, openOrders, type Side } from 'orbitkv/orders'
import { Book, instrument, numberIn, rules } from './book.ts'

/** An open bid reserves its cost. The reserve returns however the order ends: filled, cancelled or expired. */
function settle(tx: Transaction, changes: readonly OrderChange[]): void {
  const reserveOf = (order?: Order) => (order?.side === 'buy' ? BigInt(order.price) * BigInt(order.remaining) : 0n)
  for (const { type, price, quantity, before, after } of changes) {
    const add = (account: string, amount: bigint): void => {
      const key = `{ledger}${account}:${after.user}`
      tx.put(key, String(numberIn(tx.get(key)) + amount))
    }
    add('reserved', reserveOf(after) - reserveOf(before))
    if (type !== 'filled') continue
    const bought = after.side === 'buy' ? BigInt(quantity!) : -BigInt(quantity!)
    add('shares', bought)
    add('cash', -bought * BigInt(price!))
  }
}

const place = process.argv[2]
const store = place?.includes('://') ? undefined : await open(place ?? 'exchange', place ? {} : { backend: 'memory' })
const orders = await (store
  ? openOrders(store, { instruments: { [instrument]: rules }, settle })
  : connectOrders(place!))
const book = await Book.load((cursor) => orders.snapshot({ instrument, cursor }))

async function matchAll(): Promise<void> {
  for await (const { buyer, seller, trade } of book.trades(orders))
    console.log(`${buyer} buys ${trade.quantity} from ${seller} at ${trade.price}`)
}

async function submit(user: string, side: Side, quantity: number, price: number): Promise<void> {
  await orders.place({
    instrument,
    user,
    clientOrderId: randomUUID(),
    side,
    quantity: `${quantity}`,
    price: `${price}`,
  })
  await matchAll()
}

if (place !== undefined) {
  console.log(`rebuilt a book of ${book.size} orders`)
  await matchAll()
  for (;;) await submit(`user-${randomInt(5)}`, randomInt(2) ? 'buy' : 'sell', randomInt(1, 20), randomInt(95, 106))
}
await submit('ann', 'sell', 10, 101)
await submit('bob', 'sell', 5, 100)
await submit('cem', 'buy', 8, 102)
console.log(await orders.top(instrument))
console.log(`cem has ${numberIn(store?.get('{ledger}cash:cem'))} in cash`)
await orders.close()
await store?.close()
