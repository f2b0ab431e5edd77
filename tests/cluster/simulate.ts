/**
 * Runs the drills and simulated seeds, and stops at the first failure.
 *
 *   npm run test:simulation -- [--first 1] [--seeds 5000] [--trace] [--break RULE] [--transactions | --sickness | --mixed | --redis | --wide | --snapshots | --old-copies] [--workers] [--keep-going]
 *
 * With --transactions the seeds run transactions across shards while shards split, and no drills. With --mixed every
 * second seed does. With --sickness some nodes stay sick, and the seeds assert progress; there are no drills either.
 * With --redis the seeds run Redis commands and transactions on several workers, without drills.
 * With --wide they run wide transactions and races for unique values, with late and repeated messages, without drills.
 * With --shards N such a seed starts on N shards. One shard is the oracle, and is never split.
 * With --old-copies one node's disk is put back from a snapshot amid the other faults, without drills.
 * With --snapshots they run snapshots, counts and read-only transactions beside writers, without drills.
 * With --drills TEXT only the drills run whose name contains that text.
 * With --workers there are two shards, and each start of a node has one to three workers.
 */

import { parseArgs } from 'node:util'
import { firstSeed } from '../support/first-seed.ts'
import { breakRule } from './broken-rules.ts'

const { values } = parseArgs({
  options: {
    first: { type: 'string' },
    seeds: { type: 'string', default: '5000' },
    trace: { type: 'boolean' },
    transactions: { type: 'boolean' },
    sickness: { type: 'boolean' },
    redis: { type: 'boolean' },
    snapshots: { type: 'boolean' },
    wide: { type: 'boolean' },
    'old-copies': { type: 'boolean' },
    shards: { type: 'string' },
    workers: { type: 'boolean' },
    mixed: { type: 'boolean' },
    'keep-going': { type: 'boolean' },
    break: { type: 'string' },
    drills: { type: 'string', default: '' },
  },
})
if (values.break !== undefined) breakRule(values.break)
const { oldCopyRun, randomRun, sicknessRun, transactionRun } = await import('@orbitkv/simulation')
const redis = values.redis ? await import('./redis-run.ts') : undefined
const wide = values.wide ? await import('./wide-run.ts') : undefined
const snapshots = values.snapshots ? await import('./snapshot-run.ts') : undefined
const { drills, runDrill } = await import('./drills.ts')
const { lockDrills, runLockDrill } = await import('./lock-drills.ts')

async function runDrills<Drill>(
  all: Readonly<Record<string, Drill>>,
  run: (drill: Drill, seed: number) => Promise<void>,
): Promise<void> {
  for (const [name, drill] of Object.entries(all)) {
    if (!name.includes(values.drills)) continue
    for (const seed of [1, 2]) {
      await run(drill, seed).catch((error: Error) => {
        console.log(`drill "${name}" failed: ${error.message}`)
        process.exit(1)
      })
    }
  }
}

// Faults raise many errors, whose stacks are a good part of the run time.
if (!values.trace) Error.stackTraceLimit = 0

if (!values.transactions && !values.sickness && !values.redis && !values.wide && !snapshots && !values['old-copies']) {
  await runDrills(drills, runDrill)
  await runDrills(lockDrills, runLockDrill)
}

const first = firstSeed(values.first)
const last = first + Number(values.seeds) - 1
const events = {
  faults: 'FAULT',
  leaders: ': leading',
  snapshots: 'sending a snapshot',
  moves: 'has moved',
  splits: ': split {',
  retriedSplits: 'tried again',
  recoveries: 'RECOVER',
  wrongClocks: 'the clock differs',
  oldCopies: 'is an old copy',
  flips: 'FLIP',
  damaged: 'is damaged',
  patches: 'patched the log',
  cutTails: 'cut a torn',
  resignations: 'giving up leadership',
  problems: 'has a problem',
}
const options = values.workers
  ? { shards: 2, workers: [1, 2, 2, 3] }
  : values.shards
    ? { shards: Number(values.shards) }
    : {}
const totals: Record<string, number> = { operations: 0 }
for (let seed = first; seed <= last; seed++) {
  const hasTransactions = values.transactions || (values.mixed && seed % 2 === 0)
  const registerRun = values['old-copies'] ? oldCopyRun : randomRun
  const run = values.sickness ? sicknessRun : hasTransactions ? transactionRun : registerRun
  const { trace, answered, failure } = await (redis?.redisRun ?? wide?.wideRun ?? snapshots?.snapshotRun ?? run)(
    seed,
    options,
  )
  if (values.trace) console.log(trace.join('\n'))
  if (failure !== undefined) {
    console.log(`seed ${seed} failed: ${values.trace ? failure.stack : failure.message}`)
    if (!values['keep-going']) process.exit(1)
    process.exitCode = 1
  }
  if (seed % 100 === 0) console.log(`ran up to seed ${seed}`)
  totals.operations += answered
  for (const [name, text] of Object.entries(events))
    totals[name] = (totals[name] ?? 0) + trace.filter((line) => line.includes(text)).length
}
console.log(`seeds ${first} to ${last} ${process.exitCode ? 'ran' : 'passed'}: ${JSON.stringify(totals)}`)
