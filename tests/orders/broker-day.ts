/** A broker's generated day, and its plain model. Reports are repeated, reordered, and often later than the end of their order. */

import assert from 'node:assert/strict'
import type { Random } from '@orbitkv/base'
import type { Command, RemoteOrders } from 'orbitkv/orders'

export const dayRules = { '*': { tick: '1', lot: '1' } }

type Step = Command[] | { halt: string } | { resume: string } | 'archive'

export interface Day {
  readonly steps: Step[]
  /** What the other exchange has executed. The keys are `cash:USER` and `shares:USER:INSTRUMENT`. */
  readonly balances: Record<string, number>
  /** The filled quantity, by client order id. */
  readonly filled: Record<string, number>
}

export const dayUsers = ['ann', 'bob', 'cem']

export function addExecution(
  balances: Day['balances'],
  order: { user: string; instrument: string; side: string },
  price: number,
  quantity: number,
): void {
  const shares = order.side === 'buy' ? quantity : -quantity
  const [cashKey, sharesKey] = [`cash:${order.user}`, `shares:${order.user}:${order.instrument}`]
  balances[cashKey] = (balances[cashKey] ?? 0) - shares * price
  balances[sharesKey] = (balances[sharesKey] ?? 0) + shares
}

export function generateDay(random: Random, orderCount: number): Day {
  const day: Day = { steps: [], balances: {}, filled: {} }
  const batches = Array.from({ length: 40 }, (): Command[] => [])
  for (let number = 0; number < orderCount; number++) {
    const ref = { instrument: random.pick(['BTC', 'ETH']), user: random.pick(dayUsers), clientOrderId: `o${number}` }
    const side = random.pick(['buy', 'sell'] as const)
    const placedIn = random.between(0, 30)
    const sendLater = (command: Command) => batches[random.between(placedIn + 1, batches.length - 1)]!.push(command)
    let left = random.between(4, 20)
    batches[placedIn]!.push({ type: 'place', ...ref, side, price: '100', quantity: String(left) })
    sendLater({ type: random.pick(['cancel', 'expire'] as const), ...ref })
    day.filled[ref.clientOrderId] = 0
    for (let count = random.between(0, 5); count > 0 && left > 0; count--) {
      const quantity = Math.min(left, random.between(1, 6))
      const price = 100 + (side === 'buy' ? -1 : 1) * random.between(0, 3)
      const terms = { ...ref, quantity: String(quantity), reportId: `r${count}` }
      const report: Command = random.chance(5)
        ? { type: 'reduce', ...terms }
        : { type: 'fill', ...terms, price: String(price), allowLate: true }
      left -= quantity
      for (let copies = random.between(1, 3); copies > 0; copies--) sendLater(report)
      if (report.type !== 'fill') continue
      day.filled[ref.clientOrderId]! += quantity
      addExecution(day.balances, { ...ref, side }, price, quantity)
    }
  }
  for (const [index, batch] of batches.entries()) {
    // No order is placed in the last batches.
    if (index === 34) day.steps.push({ halt: 'BTC' })
    day.steps.push(batch)
    if (random.chance(4)) day.steps.push('archive')
  }
  day.steps.push({ resume: 'BTC' }, 'archive')
  return day
}

/** Runs a step, which may have run before. */
export async function runStep(orders: RemoteOrders, step: Step): Promise<void> {
  if (step === 'archive') return orders.archiveNow()
  if ('halt' in step) return orders.halt(step.halt)
  if ('resume' in step) return orders.resume(step.resume)
  for (const [index, { error }] of (await orders.execute(step)).entries()) {
    const mayFindFinished = step[index]!.type !== 'place' && step[index]!.type !== 'fill'
    assert.ok(error === undefined || (mayFindFinished && error.code === 'orders.illegal_transition'), error?.message)
  }
}

/** Compares the users' finished orders and executions with the model. */
export async function assertDay(orders: RemoteOrders, day: Day): Promise<void> {
  const balances: Day['balances'] = {}
  const filled: [string, number][] = []
  for (const user of dayUsers) {
    for (const execution of (await orders.listTrades({ user, limit: 1000 })).executions)
      addExecution(balances, execution, Number(execution.price), Number(execution.quantity))
    let cursor: string | undefined
    do {
      const page = await orders.listFinished({ user, cursor, limit: 7 })
      for (const order of page.orders) filled.push([order.clientOrderId, Number(order.filled)])
      cursor = page.next
    } while (cursor !== undefined)
  }
  assert.deepEqual(balances, day.balances)
  assert.deepEqual(filled.sort(), Object.entries(day.filled).sort())
}
