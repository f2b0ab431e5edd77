/**
 * Seeded randomness (splitmix32): the same seed gives the same run on every machine.
 * For tests, simulation and workloads; never for secrets.
 */

import { assert } from './assert.ts'

export class Random {
  readonly seed: number
  #state: number

  constructor(seed: number) {
    this.seed = seed >>> 0
    this.#state = this.seed
  }

  /** The seed of a generator that continues as this one will. */
  get state(): number {
    return this.#state
  }

  /** An integer in [0, 2^32). */
  uint32(): number {
    this.#state = (this.#state + 0x9e3779b9) | 0
    let mixed = this.#state ^ (this.#state >>> 16)
    mixed = Math.imul(mixed, 0x21f0aaad)
    mixed ^= mixed >>> 15
    mixed = Math.imul(mixed, 0x735a2d97)
    return (mixed ^ (mixed >>> 15)) >>> 0
  }

  /** An integer in [0, bound). */
  below(bound: number): number {
    assert(bound > 0, 'the bound of a random number is positive')
    return Math.floor((this.uint32() / 2 ** 32) * bound)
  }

  /** An integer in [min, max]. */
  between(min: number, max: number): number {
    return min + this.below(max - min + 1)
  }

  /** True with probability 1 / `oneIn`. */
  chance(oneIn: number): boolean {
    return this.below(oneIn) === 0
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[this.below(items.length)]
  }

  bytes(length: number): Uint8Array {
    const out = new Uint8Array(length)
    for (let i = 0; i < length; i++) out[i] = this.uint32() & 0xff
    return out
  }
}

/** The base from which test seeds are derived by default. Changing it changes the seeds of every random test. */
const fixedSeed = 20_813

/**
 * Returns the seeds for a random test: the `kept` seeds, which once exposed a failure, then `fresh` generated ones. By
 * default the generated seeds depend only on `name`, so a commit that passes once passes again. A test prints its seed,
 * so that a failure can be replayed.
 *
 * ORBIT_SEED=N runs only seed N. TEST_SEEDS=new generates different seeds on each run. ORBIT_FUZZ_SEEDS=N does the
 * same, and generates at least N of them.
 */
export function seedsFor(name: string, { kept, fresh }: { kept: readonly number[]; fresh: number }): number[] {
  const { ORBIT_SEED: only, ORBIT_FUZZ_SEEDS: count, TEST_SEEDS: mode } = process.env
  if (only !== undefined) return [Number(only) >>> 0]
  let seed = count !== undefined || mode === 'new' ? Date.now() : fixedSeed
  for (const char of name) seed = (Math.imul(seed, 31) + char.charCodeAt(0)) >>> 0
  const random = new Random(seed)
  return [...kept, ...Array.from({ length: Math.max(fresh, Number(count ?? 0)) }, () => random.uint32())]
}
