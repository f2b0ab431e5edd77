/** The order flow that every contestant gets: random placements, and cancels of random live orders. */

import { Random } from '@orbitkv/base'
import type { Command, Placement, Result } from 'orbitkv/orders'

export const instruments = Array.from({ length: 8 }, (_, index) => `SYM${index}`)
export const rules = { tick: '0.01', lot: '1', priceMax: '1000', notionalMax: '1000000', openOrdersMax: 1000 }
export const batchPlacements = 200
/** Nine in ten orders are cancelled. */
export const batchCancels = 180
const ordersPerUser = 100

export interface WorkloadState {
  /** Each is `id * instruments.length + instrument`. */
  readonly live: number[]
  placed: number
}

export class Workload {
  readonly state: WorkloadState
  readonly users: readonly string[]
  readonly #random: Random
  readonly #prices = Array.from({ length: 2000 }, (_, tick) => (90 + tick / 100).toFixed(2))

  constructor(liveOrders: number, state: WorkloadState = { live: [], placed: 0 }) {
    this.state = state
    this.users = Array.from({ length: Math.ceil(liveOrders / ordersPerUser) }, (_, index) => `user-${index}`)
    this.#random = new Random(state.placed + 1)
  }

  /** Placements first. */
  batch(placements = batchPlacements, cancels = batchCancels): Command[] {
    const random = this.#random
    const { live } = this.state
    const commands: Command[] = []
    for (let i = 0; i < placements; i++) {
      const tick = random.below(this.#prices.length)
      commands.push({
        type: 'place',
        instrument: random.pick(instruments),
        user: random.pick(this.users),
        clientOrderId: `o-${++this.state.placed}`,
        side: tick < this.#prices.length / 2 ? 'buy' : 'sell',
        price: this.#prices[tick]!,
        quantity: String(random.between(1, 500)),
      })
    }
    for (let i = 0; i < cancels; i++) {
      const index = random.below(live.length)
      const order = live[index]!
      live[index] = live.at(-1)!
      live.pop()
      const instrument = instruments[order % instruments.length]!
      commands.push({ type: 'cancel', instrument, id: Math.floor(order / instruments.length) })
    }
    return commands
  }

  /** Fails on any rejection. */
  accept(
    commands: readonly Command[],
    results: readonly { id?: number; error?: { message: string } | undefined }[] | Result[],
  ): void {
    for (let index = 0; index < commands.length; index++) {
      const command = commands[index]!
      const result = results[index] as { id: number; error?: { message: string } }
      if (result.error !== undefined) throw new Error(result.error.message)
      if (command.type === 'place') this.notePlaced(command, result.id)
    }
  }

  notePlaced({ instrument }: Placement, id: number): void {
    this.state.live.push(id * instruments.length + instruments.indexOf(instrument))
  }
}

/** Runs batches for a time, with some in flight, and returns placements per second. Generating them is timed too. */
export async function measure(
  workload: Workload,
  seconds: number,
  inFlight: number,
  run: (batch: Command[]) => unknown,
): Promise<number> {
  const start = performance.now()
  let batchCount = 0
  const senders = Array.from({ length: inFlight }, async () => {
    for (; performance.now() - start < seconds * 1000; batchCount++) await run(workload.batch())
  })
  await Promise.all(senders)
  return (batchCount * batchPlacements * 1000) / (performance.now() - start)
}

export function percentile(values: number[], fraction: number): number {
  return values.sort((a, b) => a - b)[Math.ceil(values.length * fraction) - 1]!
}
