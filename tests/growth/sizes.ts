/** Runs a job at sizes that grow tenfold, and checks that its costs grow no faster. */

import assert from 'node:assert/strict'
import type { TestContext } from 'node:test'

/** The largest size takes minutes, so it runs with the new seeds of `test:all`. */
export const sizes: readonly number[] = process.env.TEST_SEEDS === 'new' ? [100, 1000, 10_000] : [100, 1000]

export type Costs = Readonly<Record<string, number>>

export function upTo(length: number): number[] {
  return Array.from({ length }, (_, index) => index)
}

/** Each tenfold step may cost twenty times as much, which allows for logarithms. A quadratic job costs a hundred times. */
export function assertLinear(t: TestContext, costs: readonly Costs[]): void {
  t.diagnostic(JSON.stringify(costs))
  for (const [step, larger] of costs.slice(1).entries()) {
    for (const [name, before] of Object.entries(costs[step]))
      assert.ok(larger[name] <= 20 * before + 100, `${name} grew from ${before} to ${larger[name]}`)
  }
}
