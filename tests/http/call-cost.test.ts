/** Counts what one awaited call costs a client and a server together. */

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

/** An insert's promises include its share of the log's upkeep, which varies with the machine's load. */
const budgets = {
  get: { promises: 3, timers: 0, bytes: 27_000 },
  'look-up': { promises: 12, timers: 0, bytes: 45_000 },
  insert: { promises: 24, timers: 1, bytes: 78_000 },
}

test('a lone call stays within its promises, timers and allocated bytes', async (t) => {
  const child = fileURLToPath(new URL('call-cost-child.ts', import.meta.url))
  // Without the optimizing compilers, the bytes do not depend on when those finish.
  const { stdout } = await promisify(execFile)(process.execPath, ['--conditions=orbit-source', '--max-opt=0', child])
  t.diagnostic(stdout)
  const costs = JSON.parse(stdout)
  for (const [call, budget] of Object.entries(budgets))
    for (const [unit, max] of Object.entries(budget))
      assert.ok(costs[call][unit] <= max, `${call} takes ${costs[call][unit]} ${unit}, and may take ${max}`)
})
