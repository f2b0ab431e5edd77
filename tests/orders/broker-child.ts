/** An embedded broker that runs the steps of a day from a given one, and prints the number of each before it starts. */

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { open, type Transaction } from 'orbitkv'
import { type Order, type OrderChange, openOrders, parquetArchive } from 'orbitkv/orders'
import { addExecution, type Day, dayRules, runStep } from './broker-day.ts'

const reservedFor = (order?: Order) => (order?.side === 'buy' ? Number(order.price) * Number(order.remaining) : 0)

function settle(tx: Transaction, changes: readonly OrderChange[]): void {
  const balances = JSON.parse(Buffer.from(tx.get('balances') ?? Buffer.from('{}')).toString())
  for (const { type, price, quantity, before, after } of changes) {
    const key = `cash:${after.user}`
    balances[key] = (balances[key] ?? 0) + reservedFor(before) - reservedFor(after)
    if (type === 'filled') addExecution(balances, after, Number(price), Number(quantity))
  }
  tx.put('balances', JSON.stringify(balances))
}

const [folder, firstStep] = process.argv.slice(2) as [string, string]
const { steps }: Day = JSON.parse(readFileSync(join(folder, 'day.json'), 'utf8'))
const store = await open(join(folder, 'store'))
const archive = await parquetArchive(join(folder, 'archive'))
const orders = await openOrders(store, { instruments: dayRules, archive, archiveIntervalMs: 100, settle })
for (let index = Number(firstStep); index < steps.length; index++) {
  console.log(`step ${index}.`)
  await runStep(orders, steps[index]!)
}
await orders.close()
await store.close()
