/** Runs the drills and the simulated seeds that the flags of simulate.ts select. */

import { parseArgs } from 'node:util'
import { firstSeed } from '../support/first-seed.ts'
import { breakRule } from './broken-rules.ts'

type Print = (line: string) => void
type Flags = ReturnType<typeof parseArgs<{ options: typeof options }>>['values']

const options = {
  first: { type: 'string' },
  seeds: { type: 'string', default: '5000' },
  trace: { type: 'boolean' },
  transactions: { type: 'boolean' },
  sickness: { type: 'boolean' },
  redis: { type: 'boolean' },
  snapshots: { type: 'boolean' },
  wide: { type: 'boolean' },
  'old-copies': { type: 'boolean' },
  'late-copies': { type: 'boolean' },
  tenants: { type: 'boolean' },
  shards: { type: 'string' },
  workers: { type: 'boolean' },
  mixed: { type: 'boolean' },
  'keep-going': { type: 'boolean' },
  break: { type: 'string' },
  drills: { type: 'string', default: '' },
} as const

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

/** Resolves to whether all passed. `--break` rewrites modules as they load, so it needs a process of its own. */
export async function simulate(args: string[], print: Print): Promise<boolean> {
  const { values } = parseArgs({ args, options })
  if (values.break !== undefined) breakRule(values.break)
  // Faults raise many errors, whose stacks are a good part of the run time.
  if (!values.trace) Error.stackTraceLimit = 0
  const kinds = [
    'transactions',
    'sickness',
    'redis',
    'wide',
    'snapshots',
    'old-copies',
    'late-copies',
    'tenants',
  ] as const
  const skipsDrills = kinds.some((kind) => values[kind])
  return (skipsDrills || (await runDrills(values.drills, print))) && runSeeds(values, print)
}

async function runDrills(text: string, print: Print): Promise<boolean> {
  const { drills, runDrill } = await import('./drills.ts')
  const { lockDrills, runLockDrill } = await import('./lock-drills.ts')
  const all = [
    ...Object.entries(drills).map(([name, drill]) => ({ name, run: (seed: number) => runDrill(drill, seed) })),
    ...Object.entries(lockDrills).map(([name, drill]) => ({ name, run: (seed: number) => runLockDrill(drill, seed) })),
  ]
  for (const { name, run } of all.filter(({ name }) => name.includes(text))) {
    try {
      for (const seed of [1, 2]) await run(seed)
    } catch (error) {
      print(`drill "${name}" failed: ${(error as Error).message}`)
      return false
    }
  }
  return true
}

async function runSeeds(values: Flags, print: Print): Promise<boolean> {
  const { oldCopyRun, randomRun, sicknessRun, transactionRun } = await import('@orbitkv/simulation')
  const redis = values.redis ? await import('./redis-run.ts') : undefined
  const wide = values.wide ? await import('./wide-run.ts') : undefined
  const snapshots = values.snapshots ? await import('./snapshot-run.ts') : undefined
  const late = values['late-copies'] ? await import('./late-copies-run.ts') : undefined
  const tenants = values.tenants ? await import('./tenants-run.ts') : undefined
  const first = firstSeed(values.first)
  const last = first + Number(values.seeds) - 1
  const layout = values.workers
    ? { shards: 2, workers: [1, 2, 2, 3] }
    : values.shards
      ? { shards: Number(values.shards) }
      : {}
  const totals: Record<string, number> = { operations: 0 }
  let hasPassed = true
  for (let seed = first; seed <= last; seed++) {
    const hasTransactions = values.transactions || (values.mixed && seed % 2 === 0)
    const registerRun = values['old-copies'] ? oldCopyRun : randomRun
    const run = values.sickness ? sicknessRun : hasTransactions ? transactionRun : registerRun
    const ownRun =
      redis?.redisRun ?? wide?.wideRun ?? snapshots?.snapshotRun ?? late?.lateCopiesRun ?? tenants?.tenantsRun
    const { trace, answered, failure } = await (ownRun ?? run)(seed, layout)
    if (values.trace) print(trace.join('\n'))
    if (failure !== undefined) {
      print(`seed ${seed} failed: ${values.trace ? failure.stack : failure.message}`)
      if (!values['keep-going']) return false
      hasPassed = false
    }
    if (seed % 100 === 0) print(`ran up to seed ${seed}`)
    totals.operations += answered
    for (const [name, text] of Object.entries(events))
      totals[name] = (totals[name] ?? 0) + trace.filter((line) => line.includes(text)).length
  }
  print(`seeds ${first} to ${last} ${hasPassed ? 'passed' : 'ran'}: ${JSON.stringify(totals)}`)
  return hasPassed
}
