/**
 * A store's share of the memory budget of its process. See docs/sizing.md.
 *
 * Half of the budget goes to the stores, in equal shares. The rest is for the runtime, requests and the page cache.
 * Stores of all threads are counted together, so a share shrinks when the process opens more stores than it expected.
 */

import { getEnvironmentData, setEnvironmentData } from 'node:worker_threads'
import { recentMemoryBytes } from './memory-info.ts'

const storesFraction = 1 / 2
const counterKey = 'orbitkv.openStores'

/** The number of open stores in the process, in shared memory. A worker thread inherits it from its parent thread. */
const openStores = (getEnvironmentData(counterKey) ?? new Int32Array(new SharedArrayBuffer(4))) as Int32Array
setEnvironmentData(counterKey, openStores)

/** The share of each of this many stores in a budget. */
export function shareOfBudget(budgetBytes: number, stores: number): number {
  return Math.floor((budgetBytes * storesFraction) / stores)
}

/** The memory of the machine or container, divided among the stores that have a share. */
export function memoryBytesPerStore(): number {
  return recentMemoryBytes() / Math.max(1, Atomics.load(openStores, 0))
}

export class MemoryShare {
  readonly #budgetBytes: number
  readonly #storesExpected: number
  #isReleased = false

  constructor(budgetBytes: number, storesExpected = 1) {
    this.#budgetBytes = budgetBytes
    this.#storesExpected = storesExpected
    Atomics.add(openStores, 0, 1)
  }

  get bytes(): number {
    return shareOfBudget(this.#budgetBytes, Math.max(this.#storesExpected, Atomics.load(openStores, 0)))
  }

  release(): void {
    if (!this.#isReleased) Atomics.sub(openStores, 0, 1)
    this.#isReleased = true
  }
}
