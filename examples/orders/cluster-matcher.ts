/**
 * A matcher and a ledger for a server or cluster. It may be killed at any time, and so may any node.
 *
 * A trade cannot commit with keys over the network. So the ledger follows the events, and commits each trade's transfers
 * together with its position in them, which applies each trade exactly once.
 *
 *   orbit serve --orders examples/orders/orders.toml --http-port 8080
 *   node examples/orders/cluster-matcher.ts http://127.0.0.1:8080 [MORE_URLS...]
 */

import { setTimeout as sleep } from 'node:timers/promises'
import { connect, hasCode, type Watch } from 'orbitkv/client'
import type { Ack, OrderEvent, SnapshotPage, Top } from 'orbitkv/orders'
import { Book, instrument, numberIn, transfers } from './book.ts'

const path = `/v1/instruments/${instrument}`
const positionKey = '{ledger}position'
const client = await connect(process.argv.slice(2))
const { api } = client

function eventsAfter(after: number): Watch<OrderEvent> {
  return api.subscribe({ method: 'GET', path: `${path}/events`, query: { after } }, (event: OrderEvent) => event)
}

async function runMatcher(): Promise<void> {
  const book = await Book.load((cursor) =>
    api.call<SnapshotPage>({ method: 'GET', path: `${path}/snapshot`, query: { cursor } }),
  )
  console.log(`rebuilt a book of ${book.size} orders`)
  // The book is not exact before this event.
  let needed = (await api.call<Top>({ method: 'GET', path: `${path}/top` })).sequence
  const events = eventsAfter(book.sequence)
  try {
    for (;;) {
      const match = book.sequence >= needed ? book.match() : undefined
      if (match !== undefined) {
        const { instrument: _, ...body } = match.trade
        // The sell order's event follows the buy order's. If an order has changed, its event is on the way.
        needed = await api.call<Ack>({ method: 'POST', path: `${path}/trades`, body }).then(
          (ack) => ack.sequence + 1,
          (error) => {
            if (hasCode(error, 'orders.stale_version') || hasCode(error, 'orders.illegal_transition')) return 0
            throw error
          },
        )
      }
      book.apply((await events.next()).value)
    }
  } finally {
    events.close()
  }
}

async function runLedger(): Promise<void> {
  let buyer = ''
  for await (const event of eventsAfter(Number(numberIn(await client.get(positionKey))))) {
    const { sequence, tradeId, order, price = '', quantity = '' } = event
    if (tradeId === undefined) continue
    if (order.side === 'buy') {
      buyer = order.user
      continue
    }
    await client.transact(async (tx) => {
      if (numberIn(await tx.get(positionKey)) >= sequence) return
      for (const [key, change] of transfers(buyer, order.user, price, quantity))
        tx.put(key, String(numberIn(await tx.get(key)) + change))
      tx.put(positionKey, String(sequence))
    })
    console.log(`${buyer} buys ${quantity} from ${order.user} at ${price}`)
  }
}

/** Both start from what is stored, so starting again is the answer to every failure. */
async function keepRunning(run: () => Promise<void>): Promise<never> {
  for (;;) {
    await run().catch((error: Error) => console.error(error.message))
    await sleep(200)
  }
}

await Promise.all([keepRunning(runMatcher), keepRunning(runLedger)])
