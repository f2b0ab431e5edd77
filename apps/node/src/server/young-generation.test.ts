/** The young generation limit, tested in a process without the semi-space flag that the test runner sets. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'
import { MiB } from '@orbitkv/base'

const program = `
  import { getHeapSpaceStatistics } from 'node:v8'
  import { limitYoungGeneration } from ${JSON.stringify(import.meta.resolve('./young-generation.ts'))}
  const size = () => getHeapSpaceStatistics().find(({ space_name }) => space_name === 'new_space').space_size
  let check
  limitYoungGeneration({ after: (_, run) => (check = run) }, new AbortController().signal)
  const survivors = []
  let largest = 0
  for (let round = 0; round < 150; round++) {
    survivors[round % 20] = Array.from({ length: 20_000 }, (_, i) => ({ i }))
    check?.()
    largest = Math.max(largest, size())
  }
  console.log(String(largest))`

function largestBytes(...extraFlags: string[]): number {
  const flags = ['--conditions=orbit-source', '--disable-warning=ExperimentalWarning', '--input-type=module']
  // V8 may otherwise decide to allocate the survivors in the old generation, after which the young one stops growing.
  flags.push('--no-allocation-site-pretenuring')
  return Number(execFileSync(process.execPath, [...flags, ...extraFlags, '--eval', program], { env: {} }))
}

test('the young generation grows to its limit and no further', () => {
  const largest = largestBytes()
  assert.ok(largest >= 16 * MiB && largest <= 33 * MiB, String(largest))
})

test("the user's own flag lifts the limit", () => {
  assert.ok(largestBytes('--max-semi-space-size=32') > 33 * MiB)
})
