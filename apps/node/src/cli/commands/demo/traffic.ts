/** Generates sample data and a light, steady load through the HTTP API. */

import { randomInt, randomUUID } from 'node:crypto'
import { second } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'

/** The fictional instruments and their mid prices. */
export const midCents: Readonly<Record<string, number>> = { ACME: 18_420, ORBT: 4275 }

const restingOrders = 300
const orderMsMax = 120 * second
const products = 200
const sessions = 100
const customers = 40
const tickMs = 200
const requestMsMax = 5 * second
/** Ticks are skipped while this many requests are pending, for example when a shard has no leader. */
const pendingMax = 200
const materials = ['oak', 'steel', 'linen', 'copper', 'glass']
const articles = ['lamp', 'chair', 'kettle', 'shelf', 'clock', 'bowl', 'desk']

export class Traffic {
  readonly #urls: readonly string[]
  readonly #clock: Clock
  readonly #signal: AbortSignal
  #pending = 0

  constructor(urls: readonly string[], clock: Clock, signal: AbortSignal) {
    this.#urls = urls
    this.#clock = clock
    this.#signal = signal
  }

  async seed(): Promise<void> {
    const entries = [
      [
        'config:features',
        JSON.stringify({ checkout: true, recommendations: false, banner: 'Winter sale' }, undefined, 2),
      ],
      ['greeting', 'hello'],
      ...Array.from({ length: products }, (_, id) => [productKey(id), product(id)]),
    ]
    await this.#send('POST', 'batch', { operations: entries.map(([key, value]) => ({ op: 'put', key, value })) })
    await this.#placeOrders(restingOrders)
  }

  /** Sends traffic until the signal is aborted. */
  async run(): Promise<void> {
    for (let tick = 0; !this.#signal.aborted; tick++) {
      if (this.#pending < pendingMax) this.#tick(tick)
      await this.#clock.sleep(tickMs)
    }
  }

  #tick(tick: number): void {
    if (tick % 2 === 0) void this.#placeOrders(2)
    const reads = 14 + 6 * Math.sin(tick / 25)
    for (let i = 0; i < reads; i++) void this.#send('GET', `kv/${productKey(randomInt(products))}`)
    const id = Math.floor(products * Math.random() ** 4)
    void this.#send('PUT', `kv/${productKey(id)}`, product(id))
    void this.#send('PUT', `kv/session:${randomInt(sessions)}?ttl=5m`, { viewing: productKey(id) })
    const [type, actor, method] =
      tick % 2 === 0
        ? ['cart', `customer-${1 + ((tick / 2) % customers)}`, 'add']
        : ['counter', `views-${id % 10}`, 'increment']
    void this.#send('POST', `actors/${type}/${actor}/${method}`, { args: [productKey(id)] })
  }

  /** Places `count` orders for each instrument. They expire, so the books do not grow. */
  #placeOrders(count: number): Promise<void> {
    const place = (instrument: string): object => {
      const side = randomInt(2) === 0 ? 'buy' : 'sell'
      const cents = midCents[instrument] + (side === 'buy' ? -1 : 1) * (1 + randomInt(15) + randomInt(20))
      const expiresAt = this.#clock.now() + randomInt(10 * second, orderMsMax)
      const amounts = { price: (cents / 100).toFixed(2), quantity: String(10 * randomInt(1, 30)) }
      return { type: 'place', instrument, clientOrderId: randomUUID(), side, ...amounts, expiresAt }
    }
    const commands = Object.keys(midCents).flatMap((name) => Array.from({ length: count }, () => place(name)))
    return this.#send('POST', 'orders/batch', { commands })
  }

  /**
   * Sends a request to a random node, and tries the next if that node is down, as a client would. Error replies are
   * ignored here, but appear in the web console.
   */
  async #send(method: string, path: string, body?: unknown): Promise<void> {
    const text = typeof body === 'string' ? body : (JSON.stringify(body) ?? null)
    const first = randomInt(this.#urls.length)
    this.#pending++
    for (let i = 0; i < this.#urls.length && !this.#signal.aborted; i++) {
      const url = `${this.#urls[(first + i) % this.#urls.length]}/v1/${path}`
      const reply = fetch(url, { method, body: text, signal: AbortSignal.timeout(requestMsMax) })
      if (await reply.then((response) => response.arrayBuffer()).catch(() => undefined)) break
    }
    this.#pending--
  }
}

function productKey(id: number): string {
  return `product:${String(id).padStart(4, '0')}`
}

function product(id: number): string {
  const name = `${materials[id % materials.length]} ${articles[id % articles.length]}`
  return JSON.stringify({ name, inStock: randomInt(500), priceCents: 900 + 250 * (id % 40) })
}
