/** Uses every product through one client, remembers what was acknowledged, and checks it later. Any failed call fails the test. */

import assert from 'node:assert/strict'
import type { Client } from 'orbitkv/client'

const keyCount = 200
const counters = ['a', 'b', 'c', 'd']
const instruments = ['ACME', 'ORBT', 'ZINC']
const text = (bytes: Uint8Array | undefined): string | undefined => bytes && Buffer.from(bytes).toString()

export class Workload {
  readonly #values = new Map<string, string>()
  readonly #counts = new Map<string, number>()
  readonly #orders: { instrument: string; clientOrderId: string; state: string }[] = []
  #rounds = 0
  /** The servers' HTTP addresses. The client has no calls for orders. */
  urls: readonly string[] = []

  get rounds(): number {
    return this.#rounds
  }

  /** The lanes touch different data, so each knows exactly what it must read. */
  async round(client: Client): Promise<void> {
    const round = this.#rounds
    await Promise.all([
      this.#writeKeys(client, round),
      this.#transfer(client),
      this.#callActor(client, counters[round % counters.length]),
      this.#trade(round),
    ])
    this.#rounds++
  }

  async check(client: Client): Promise<void> {
    const stored = new Map<string | undefined, string | undefined>()
    for await (const { key, value } of client.range({ prefix: 'key:' })) stored.set(text(key), text(value))
    assert.deepEqual(stored, this.#values)
    const balances = (await client.getMany(['from', 'to'])).map(text)
    assert.deepEqual(balances, [String(-this.#rounds), String(this.#rounds)], 'each transfer applies once')
    for (const [id, count] of this.#counts) assert.equal(await callCounter(client, id, 'count'), count)
    for (const { instrument, clientOrderId, state } of this.#orders) {
      const path = `/v1/instruments/${instrument}/client-orders/${clientOrderId}`
      assert.equal((await this.#request(path)).state, state)
    }
  }

  /** Overwrites and deletes, so that the store ages. */
  async #writeKeys(client: Client, round: number): Promise<void> {
    const writes = Array.from({ length: 20 }, async (_, index) => {
      const key = `key:${(round * 37 + index) % keyCount}`
      if (index % 5 === 0) {
        assert.equal(await client.delete(key), this.#values.delete(key), key)
        return
      }
      const value = String(round).padEnd(1000, '.')
      await client.put(key, value, index % 2 === 0 ? { ttl: 86_400_000 } : {})
      this.#values.set(key, value)
      assert.equal(text(await client.get(key)), value)
    })
    await Promise.all(writes)
  }

  /** The two keys are in different slots. */
  #transfer(client: Client): Promise<void> {
    return client.transact(async (transaction) => {
      transaction.put('from', String(Number(text(await transaction.get('from')) ?? 0) - 1))
      transaction.put('to', String(Number(text(await transaction.get('to')) ?? 0) + 1))
    })
  }

  async #callActor(client: Client, id: string): Promise<void> {
    const count = (this.#counts.get(id) ?? 0) + 1
    assert.equal(await callCounter(client, id, 'increment'), count, 'each call applies once')
    this.#counts.set(id, count)
  }

  /** Orders stay open, since a repeated command with an expected version is refused rather than answered again. */
  async #trade(round: number): Promise<void> {
    const order = { instrument: instruments[round % instruments.length], clientOrderId: `order-${round}` }
    const body = { ...order, side: 'buy', price: `${10 + (round % 7)}.25`, quantity: '5' }
    await this.#request('/v1/orders', body)
    this.#orders.push({ ...order, state: 'open' })
  }

  /** Finishes or partly fills the orders so far. Not for a time when nodes stop. */
  async settleOrders(): Promise<void> {
    for (const [index, order] of this.#orders.entries()) {
      if (order.state !== 'open') continue
      const { instrument, clientOrderId } = order
      const command = [{ type: 'cancel' }, { type: 'fill', quantity: '2' }, { type: 'fill', quantity: '5' }][index % 3]
      const body = { commands: [{ ...command, instrument, clientOrderId, version: 1 }] }
      await this.#request('/v1/orders/batch', body)
      order.state = ['cancelled', 'partially_filled', 'filled'][index % 3]
    }
  }

  /** At most one node is down, so one of the others must succeed. */
  async #request(path: string, body?: object): Promise<{ state?: string }> {
    const failures: string[] = []
    for (const url of this.urls) {
      try {
        const response = await fetch(url + path, body && { method: 'POST', body: JSON.stringify(body) })
        if (response.ok) return (await response.json()) as { state?: string }
        failures.push(await response.text())
      } catch (error) {
        failures.push(String(error))
      }
    }
    return assert.fail(`${path}: ${failures.join('; ')}`)
  }
}

async function callCounter(client: Client, id: string, method: string): Promise<number> {
  const path = `/v1/actors/counter/${id}/${method}`
  return (await client.api.write<{ result: number }>({ method: 'POST', path, body: { args: [] } })).result
}

/** Calls the etcd API through its JSON gateway. */
export async function etcdCall(url: string, method: 'put' | 'range', request: object): Promise<{ kvs?: object[] }> {
  const fields = Object.entries(request).map(([name, value]) => [name, btoa(value)])
  const body = JSON.stringify(Object.fromEntries(fields))
  const response = await fetch(`${url}/v3/kv/${method}`, { method: 'POST', body })
  assert.equal(response.status, 200)
  return (await response.json()) as { kvs?: object[] }
}
