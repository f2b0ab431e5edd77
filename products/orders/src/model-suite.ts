/**
 * A reference model of the order store, as a list of plain objects, and a generator of random commands. Quantities here
 * are small numbers of lots.
 */

import type { Random } from '@orbitkv/base'

export const users = ['ann', 'bob', 'çem'.repeat(20)]
export const names = ['A', 'b/c']
/** The quantities of `b/c` lie on both sides of 2^53, and its prices on both sides of 0. */
const lots: Record<string, bigint> = { A: 1n, 'b/c': 2n * 10n ** 15n }
const firstRules = { tick: 1, lot: 1, priceMin: -20, priceMax: 20, quantityMin: 1, quantityMax: 20, notionalMax: 400 }
type PlainRules = typeof firstRules

export function rulesOf(name: string, rules: PlainRules = firstRules) {
  const text = (rule: keyof PlainRules) =>
    /^(tick|price)/.test(rule) ? `${rules[rule]}` : quantityText(name, rules[rule])
  return Object.fromEntries(Object.keys(rules).map((rule) => [rule, text(rule as 'lot')])) as Record<
    keyof PlainRules,
    string
  >
}

export function randomRules(random: Random): PlainRules {
  const changes = {
    tick: [0.001, 0.5, 2],
    lot: [2, 3],
    priceMin: [-3],
    priceMax: [4],
    quantityMin: [3],
    quantityMax: [4],
    notionalMax: [20],
  }
  const changed = Object.entries(changes).filter(([rule]) => random.chance(rule === 'lot' ? 2 : 4))
  return { ...firstRules, ...Object.fromEntries(changed.map(([rule, values]) => [rule, random.pick(values)])) }
}

export const quantityText = (instrument: string, count: number) => String(BigInt(count) * lots[instrument]!)

interface Plain {
  instrument: string
  id: number
  clientOrderId: string
  user: string
  side: string
  state: string
  price: number
  quantity: number
  filled: number
  version: number
  data: string | undefined
  placed: { side: string; price: number; quantity: number; data: string | undefined }
  priority: number
  /** The sequence number of the order's last event. */
  sequence: number
  executions: string[]
  /** A retention rule has removed it from the archive. */
  isRemoved?: boolean
  /** It was placed with an expiry, which no random command repeats. */
  expires?: boolean
}

// biome-ignore lint/suspicious/noExplicitAny: commands of every type, valid or not
type Loose = Record<string, any>

export const isOpen = ({ state }: Plain) => state === 'open' || state === 'partially_filled'
export const remainingOf = ({ quantity, filled }: Plain) => quantity - filled
const isWithinLimit = (order: Plain, price: number) =>
  order.side === 'buy' ? price <= order.price : price >= order.price

export class Model {
  orders: Plain[] = []
  events = new Map<string, [number, number][]>(names.map((name) => [name, []]))
  trades: Loose[] = []
  halted = new Set<string>()
  rules = new Map(names.map((name) => [name, firstRules]))

  /** Runs a command, and returns the order's id or the error code. */
  run(command: Loose): number | string {
    const { type, instrument, user, clientOrderId, price, quantity } = command
    if (type === 'trade') return this.#trade(command)
    const order = this.orders.find(
      (one) =>
        one.instrument === instrument &&
        one.user === user &&
        (command.id ? one.id === command.id : one.clientOrderId === clientOrderId),
    )
    if (type === 'place') return this.#place(command, order)
    if (order === undefined || !isOpen(order)) return 'not open'
    if (command.version !== undefined && command.version !== order.version) return 'stale_version'
    if (this.halted.has(instrument) && (type === 'amend' || type === 'fill')) return 'halted'
    if (type === 'amend') {
      const broken = this.#brokenRule(instrument, price, quantity)
      if (broken !== undefined) return broken
      if (quantity <= order.filled) return 'below_filled'
      if (price !== order.price || quantity > order.quantity) order.priority = this.events.get(instrument)!.length + 1
      Object.assign(order, { price, quantity })
    } else if (type === 'cancel' || type === 'expire') order.state = type === 'cancel' ? 'cancelled' : 'expired'
    else if (quantity > remainingOf(order)) return 'overfill'
    else if (!this.#takesLots([order], quantity)) return 'off_lot'
    else if (type === 'fill') return this.#fill(order, { price: order.price, quantity })
    else if (quantity === remainingOf(order)) order.state = 'cancelled'
    else order.quantity -= quantity
    return this.record(order)
  }

  #place({ instrument, user, clientOrderId, side, price, quantity, data }: Loose, earlier: Plain | undefined) {
    const placed = { side, price, quantity, data }
    if (earlier?.expires) return 'client_id_reused'
    if (earlier) return JSON.stringify(earlier.placed) === JSON.stringify(placed) ? earlier.id : 'client_id_reused'
    if (this.halted.has(instrument)) return 'halted'
    const broken = this.#brokenRule(instrument, price, quantity)
    if (broken !== undefined) return broken
    const id = this.events.get(instrument)!.length + 1
    const progress = { state: 'open', filled: 0, version: 0, priority: id, sequence: id, executions: [] }
    this.orders.push({ instrument, id, user, clientOrderId, ...placed, placed, ...progress })
    return this.record(this.orders.at(-1)!)
  }

  #trade(trade: Loose) {
    const { instrument, tradeId, buyId, sellId, price, quantity } = trade
    const earlier = this.trades.find((one) => one.instrument === instrument && one.tradeId === tradeId)
    if (earlier) return JSON.stringify(earlier) === JSON.stringify(trade) ? buyId : 'trade_id_reused'
    if (this.halted.has(instrument)) return 'halted'
    const both = [buyId, sellId].map((id) => this.orders.find((one) => one.instrument === instrument && one.id === id)!)
    if (!both.every((order) => order && isOpen(order))) return 'not open'
    for (const order of both) {
      if (quantity > remainingOf(order)) return 'overfill'
      if (!this.#takesLots(both, quantity)) return 'off_lot'
      if (!isWithinLimit(order, price)) return 'fill_price'
    }
    for (const order of both) this.#fill(order, trade)
    this.trades.push(trade)
    return buyId
  }

  #brokenRule(instrument: string, price: number, quantity: number): string | undefined {
    const rules = this.rules.get(instrument)!
    if (rules.tick > 1 && price % rules.tick !== 0) return 'off_tick'
    if (price < rules.priceMin || price > rules.priceMax) return 'price_band'
    if (quantity % rules.lot !== 0) return 'off_lot'
    if (quantity < rules.quantityMin || quantity > rules.quantityMax) return 'quantity_limit'
    return Math.abs(price) * quantity > rules.notionalMax ? 'notional_limit' : undefined
  }

  #takesLots(orders: Plain[], quantity: number): boolean {
    const { lot } = this.rules.get(orders[0]!.instrument)!
    return [quantity, ...orders.map((order) => remainingOf(order) - quantity)].some((count) => count % lot === 0)
  }

  /** Forgets the finished orders and all executions, as pruning does once they are archived. */
  prune(): void {
    this.orders = this.orders.filter(isOpen)
    for (const order of this.orders) order.executions = []
    this.trades = []
  }

  #fill(order: Plain, { price, quantity, tradeId }: Loose): number {
    order.filled += quantity
    order.state = remainingOf(order) === 0 ? 'filled' : 'partially_filled'
    this.record(order)
    order.executions.push([order.sequence, price, quantityText(order.instrument, quantity), tradeId].join())
    return order.id
  }

  record(order: Plain): number {
    order.sequence = this.events.get(order.instrument)!.push([order.id, ++order.version])
    return order.id
  }

  /** The open orders of one side, in priority order. */
  queue(instrument: string, side: string): Plain[] {
    const open = this.orders.filter((one) => isOpen(one) && one.instrument === instrument && one.side === side)
    return open.sort((a, b) => (side === 'buy' ? b.price - a.price : a.price - b.price) || a.priority - b.priority)
  }

  levels(instrument: string, side: string) {
    const open = this.queue(instrument, side)
    return [...new Set(open.map(({ price }) => price))].map((price) => {
      const level = open.filter((one) => one.price === price)
      const quantity = quantityText(
        instrument,
        level.reduce((sum, one) => sum + remainingOf(one), 0),
      )
      return { price: String(price), quantity, orders: level.length }
    })
  }

  randomCommand(random: Random): Loose {
    const type = random.pick(['place', 'place', 'place', 'amend', 'reduce', 'fill', 'trade', 'cancel', 'expire'])
    const [price, quantity] = [random.between(-8, 8), random.between(1, 6)]
    if (type === 'trade') return this.#randomTrade(random, quantity)
    const old =
      this.orders.length > 0 && !random.chance(20)
        ? random.pick(this.orders.slice(random.chance(4) ? 0 : -30))
        : undefined
    const fresh = { instrument: random.pick(names), user: random.pick(users), clientOrderId: `c${random.uint32()}` }
    const known = old && { instrument: old.instrument, user: random.chance(10) ? fresh.user : old.user }
    if (type === 'place') {
      const data = random.chance(4) ? 'x'.repeat(random.between(1, 40)) : undefined
      if (!old || !random.chance(4))
        return { type, ...fresh, side: random.pick(['buy', 'sell']), price, quantity, data }
      return {
        type,
        ...known,
        clientOrderId: old.clientOrderId,
        ...old.placed,
        ...random.pick([{}, {}, { quantity }, { data }]),
      }
    }
    const isTaking = type === 'fill' || type === 'reduce'
    return {
      type,
      ...(old ? { ...known, ...(random.chance(2) ? { id: old.id } : { clientOrderId: old.clientOrderId }) } : fresh),
      quantity: type === 'cancel' || type === 'expire' ? undefined : quantity,
      price: type !== 'amend' ? undefined : old && random.chance(2) ? old.price : price,
      ...(random.chance(4) ? { version: random.between(1, 2) } : isTaking && { version: old?.version ?? 1 }),
    }
  }

  #randomTrade(random: Random, quantity: number): Loose {
    if (this.trades.length > 0 && random.chance(4))
      return { ...random.pick(this.trades), ...(random.chance(3) && { quantity }) }
    const instrument = random.pick(names)
    const [buy, sell] = ['buy', 'sell'].map((side) => this.queue(instrument, side)[random.below(3)])
    const ids = { buyId: buy?.id ?? 1e9, sellId: sell?.id ?? 1e9 }
    return {
      type: 'trade',
      instrument,
      tradeId: `t${random.uint32()}`,
      ...ids,
      price: sell?.price ?? 0,
      quantity: Math.ceil(quantity / 2),
    }
  }
}

/** A copy with the amounts as decimal strings, as the store takes and returns them. */
export function inText<Value extends Loose>(value: Value): Loose {
  const { instrument, price, quantity, filled } = value
  return {
    ...value,
    price: price?.toString(),
    quantity: quantity && quantityText(instrument, quantity),
    filled: filled === undefined ? undefined : quantityText(instrument, filled),
  }
}
