/**
 * Runs the life test, and prints the story of the first seed that fails.
 *
 *   npm run test:life -- [--first 1] [--seeds 2000] [--story | --trace] [--keep-going] [--steps A,B] [--break FIX] [--owner]
 *
 * --story prints every story, and --trace adds the logs of the nodes. With --keep-going a failure prints only one line.
 * With --owner the backup target has an owner, and the steps of intruders.ts are drawn too.
 */

import assert from 'node:assert/strict'
import { parseArgs } from 'node:util'
import { prepareGuards } from '../cluster/broken-rules.ts'
import { firstSeed } from '../support/first-seed.ts'
import { drilledFixes, revertedFixes } from './reverted-fixes.ts'

const { values } = parseArgs({
  options: {
    first: { type: 'string' },
    seeds: { type: 'string', default: '2000' },
    story: { type: 'boolean' },
    trace: { type: 'boolean' },
    'keep-going': { type: 'boolean' },
    steps: { type: 'string' },
    break: { type: 'string' },
    owner: { type: 'boolean' },
  },
})
if (values.break !== undefined) {
  const fixes = { ...revertedFixes, ...drilledFixes }
  assert.ok(values.break in fixes, `--break must be one of ${Object.keys(fixes).join(', ')}`)
  prepareGuards(fixes)(values.break)
}
const { simulateLife, simulateOwnedLife } = await import('./simulate.ts')
const simulate = values.owner ? simulateOwnedLife : simulateLife

// Faults raise many errors, whose stacks are a good part of the run time.
if (!values.trace) Error.stackTraceLimit = 0
const first = firstSeed(values.first)
const last = first + Number(values.seeds) - 1
const totals: Record<string, number> = {}
let failures = 0
for (let seed = first; seed <= last; seed++) {
  const { failure, story, trace, counts } = await simulate(seed, values.steps?.split(','))
  if (values.trace) console.log(trace.join('\n'))
  else if (values.story || (failure !== undefined && !values['keep-going'])) console.log(story.join('\n'))
  if (failure !== undefined) {
    console.log(`seed ${seed} failed: ${values.trace ? failure.stack : failure.message}`)
    if (!values['keep-going']) process.exit(1)
    failures++
  }
  if (seed % 25 === 0) console.log(`ran up to seed ${seed}`)
  for (const [name, count] of counts) totals[name] = (totals[name] ?? 0) + count
}
console.log(`seeds ${first} to ${last}: ${failures} failed; ${JSON.stringify(totals)}`)
process.exitCode = failures === 0 ? 0 : 1
