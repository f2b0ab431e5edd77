/** What the order tests share: an embedded order store and HTTP calls. */

import type { TestContext } from 'node:test'
import { type OpenOptions, open, type Store } from 'orbitkv'
import { type Orders, type OrdersOptions, openOrders, type Placement } from 'orbitkv/orders'
import { temporaryFolder } from '../support/files.ts'

export const instruments = { BTC: { tick: '0.01', lot: '0.001' }, ETH: { tick: '0.05', lot: '1' } }

export function placement(clientOrderId: string, more: Partial<Placement> = {}): Placement & { type: 'place' } {
  return {
    type: 'place',
    instrument: 'BTC',
    user: 'ann',
    clientOrderId,
    side: 'buy',
    price: '100',
    quantity: '2',
    ...more,
  }
}

export class Embedded {
  store!: Store
  orders!: Orders
  path = ''
  #storeOptions: OpenOptions = {}

  static async open(
    t: TestContext,
    options: Partial<OrdersOptions> = {},
    storeOptions: OpenOptions = {},
  ): Promise<Embedded> {
    const embedded = new Embedded()
    t.after(() => embedded.close())
    embedded.path = temporaryFolder(t).path
    embedded.#storeOptions = storeOptions
    return embedded.reopen(options)
  }

  async reopen(options: Partial<OrdersOptions> = {}): Promise<this> {
    await this.close()
    this.store = await open(this.path, { durability: 'none', ...this.#storeOptions })
    this.orders = await openOrders(this.store, { instruments, ...options })
    return this
  }

  async close(): Promise<void> {
    await this.orders?.close()
    await this.store?.close()
  }
}

/** Returns a function that keeps things open until the test ends, and then closes them, the last one first. */
export function closeAtEnd(t: TestContext): <Thing extends { close(): unknown }>(thing: Thing) => Thing {
  const things: { close(): unknown }[] = []
  t.after(async () => {
    for (const thing of things.reverse()) await thing.close()
  })
  return (thing) => {
    things.push(thing)
    return thing
  }
}

export function basic(user: string): string {
  return `Basic ${btoa(`${user}:${user}-password`)}`
}

/** A GET, or with a body a POST. */
export async function call(url: string, body?: unknown, user?: string) {
  const headers = { 'content-type': 'application/json', ...(user && { authorization: basic(user) }) }
  const response = await fetch(url, {
    headers,
    ...(body !== undefined && { method: 'POST', body: JSON.stringify(body) }),
  })
  return { status: response.status, json: JSON.parse(await response.text()) }
}
