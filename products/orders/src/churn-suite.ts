/**
 * Test helpers for books with a long history: a seeded order generator that records every order, and an in-memory
 * archive.
 */

import assert from 'node:assert/strict'
import { Random } from '@orbitkv/base'
import type { Ack, Archive, Command, Execution, Order, Orders } from './index.ts'
import { placement } from './orders-suite.ts'

export const anyInstrument = { '*': { tick: '1', lot: '1' } }

interface Known {
  readonly command: ReturnType<typeof placement>
  ack: Ack
  price: string
}

export class Churn {
  readonly all: Known[] = []
  readonly open: Known[] = []
  readonly #random: Random
  readonly #names: readonly string[]

  constructor(seed: number, names: readonly string[]) {
    this.#random = new Random(seed)
    this.#names = names
  }

  /** Runs one batch that places and cancels orders, and amends as many orders as it cancels. */
  async step(orders: Pick<Orders, 'execute'>, placements: number, cancels: number) {
    const random = this.#random
    const price = () => String(random.between(1, 50))
    const changed = Array.from({ length: Math.min(2 * cancels, this.open.length) }, () => {
      const index = random.below(this.open.length)
      return this.open.splice(index, 1)[0]!
    })
    const commands = changed.map((order, index): Command => {
      const target = { instrument: order.command.instrument, id: order.ack.id }
      if (index % 2 === 0) return { type: 'cancel', ...target }
      order.price = price()
      return { type: 'amend', ...target, price: order.price }
    })
    for (let i = 0; i < placements; i++) {
      const terms = { instrument: random.pick(this.#names), user: `u${random.below(3)}`, price: price() }
      const order = { command: placement(`c${this.all.length}`, terms), price: terms.price } as Known
      this.all.push(order)
      changed.push(order)
      commands.push(order.command)
    }
    for (const [index, result] of (await orders.execute(commands)).entries()) {
      assert.ok(result.error === undefined && !result.duplicate, JSON.stringify(result))
      changed[index]!.ack = result
      if (result.state === 'open') this.open.push(changed[index]!)
    }
  }

  /** Checks the store's open orders and their totals against the recorded ones. */
  async assertOpen(orders: Orders, consistency: 'strong' | 'eventual' = 'strong') {
    const found = []
    for (const user of ['u0', 'u1', 'u2'])
      found.push(...(await orders.active({ user, limit: 10_000 }, { consistency })))
    assert.deepEqual(
      found.map((order) => [order.clientOrderId, order.id, order.version, order.price].join()).sort(),
      this.open.map(({ command, ack, price }) => [command.clientOrderId, ack.id, ack.version, price].join()).sort(),
    )
    for (const name of this.#names) {
      const { bids } = await orders.depth(name, 100, { consistency })
      const total = bids.reduce((sum, { quantity }) => sum + Number(quantity), 0)
      assert.equal(total, 2 * this.open.filter(({ command }) => command.instrument === name).length)
    }
  }

  /** Checks that random earlier placements are still detected as duplicates, and that their orders can be found. */
  async assertRemembered(orders: Orders, count: number) {
    for (let i = 0; i < count; i++) {
      const { command, ack, price } = this.#random.pick(this.all)
      assert.deepEqual(await orders.place(command), { ...ack, sequence: ack.id, duplicate: true })
      const order = await orders.get({ instrument: command.instrument, id: ack.id })
      assert.deepEqual([order?.clientOrderId, order?.state, order?.price], [command.clientOrderId, ack.state, price])
    }
  }
}

/** An archive in memory, since tests with a simulated clock cannot wait for real files. */
export function memoryArchive() {
  const batches = new Map<string, readonly Order[]>()
  const executions = new Map<string, readonly Execution[]>()
  const archive: Archive = {
    async store(stored) {
      for (const { instrument, id, orders, ...more } of stored) {
        executions.set(`${instrument} ${id}`, (more as { executions: Execution[] }).executions)
        assert.deepEqual(batches.get(`${instrument} ${id}`) ?? orders, orders)
        batches.set(`${instrument} ${id}`, orders)
      }
    },
    find: async ({ instrument, batch, id }) => batches.get(`${instrument} ${batch}`)?.find((order) => order.id === id),
    close() {},
  }
  return { ...archive, batches, executions }
}
