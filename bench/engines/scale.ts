/**
 * The parts that run all contestants at one key count: `small` (100 K), `core` (1 M, with most targets) and `large` (10 M).
 * Keys are 8 random bytes, and values are 100 incompressible bytes.
 */

import type { Comparison } from '../harness/report.ts'
import type { Samples } from '../harness/samples.ts'
import { contestants, type Roster } from './contestants/registry.ts'
import { medianGrid, medianOf, PartFindings } from './findings.ts'
import { type ReadStep, runTrial, type TrialPlan, type TrialResult } from './trial.ts'

export interface ScaleRun {
  readonly part: 'small' | 'core' | 'large'
  readonly findings: PartFindings
  readonly samples: Samples
  readonly keys: number
  /** Ratios to peers by comparison name, for the targets that relate two scales. */
  readonly ratios: ReadonlyMap<string, number>
}

export interface ScaleSize {
  readonly part: ScaleRun['part']
  readonly keys: number
  readonly rounds: number
}

const values = { valueBytes: 100, compressible: false }
/** Steps that only OrbitKV runs come after the shared ones, or they would warm its code and pages unfairly. */
const readSteps: readonly ReadStep[] = [
  'loop',
  'get',
  'view',
  'has',
  'zipf-get',
  'zipf-view',
  'seek',
  'scan10',
  'scan1000',
]
/** These values do not compress. */
const skipped = ['orbit-zstd']
const skippedInLarge = [...skipped, 'map', 'engine-log', 'lmdb-write-map']
/** Time limit for inserting the largest data set. The rate up to that point is reported, which favours a slow peer. */
const insertSecondsMax = 60

export async function runScale(size: ScaleSize, roster: Roster, note: (text: string) => void): Promise<ScaleRun> {
  const { part, keys, rounds } = size
  const isLarge = part === 'large'
  const plan: TrialPlan = {
    name: part,
    workload: { kind: 'random', count: keys, ...values },
    contestants: roster.names.filter((name) => !(isLarge ? skippedInLarge : skipped).includes(name)),
    rounds,
    reads: Math.min(isLarge ? 150_000 : 80_000, Math.floor(keys / 5)),
    slices: 3,
    steps: isLarge ? ['get', 'view', 'zipf-get', 'seek', 'scan1000'] : readSteps,
    mixed: Math.min(60_000, Math.floor(keys / 5)),
    memory: true,
    ...(isLarge ? { insertSecondsMax } : {}),
    ...(part === 'core'
      ? {
          compactedSteps: ['get', 'view', 'scan1000'] as const,
          reopen: true,
          mixedSynced: Math.min(10_000, Math.floor(keys / 20)),
          durableCommits: Math.min(200, Math.floor(keys / 1000)),
        }
      : {}),
  }
  const trial = await runTrial(plan, roster, note)
  const findings = new PartFindings(part)
  const ratios = compareAll(part, trial, findings, roster)
  show(plan, trial, findings)
  return { part, findings, samples: trial.samples, keys, ratios }
}

function peersOf(roster: Roster, ...excluded: string[]): string[] {
  return Object.keys(contestants).filter((name) => {
    const isWanted = roster.names.includes(name) || roster.missing[name] !== undefined
    return contestants[name]?.isPeer === true && isWanted && !excluded.includes(name)
  })
}

/** All comparisons of the part, with those that have targets first. */
function compareAll(
  part: ScaleSize['part'],
  { samples }: TrialResult,
  findings: PartFindings,
  roster: Roster,
): ReadonlyMap<string, number> {
  const ratios = new Map<string, number>()
  const compare = (
    what: string,
    unit: string,
    step: string,
    peer: string,
    more: { target?: number; ours?: string; why?: string } = {},
  ): void => {
    const found: Comparison | undefined = findings.compare(samples, roster, { what, unit, step, peer, ...more })
    if (found !== undefined) ratios.set(`${what}, ${contestants[peer]?.title}`, found.ratio.median)
  }
  const isCore = part === 'core'
  const coreTarget = (target: number): { target?: number } => (isCore ? { target } : {})
  const time = 'ns/op'
  const rate = 'records/s'
  const peers = peersOf(roster, 'lmdb-overlapping')

  for (const peer of peers) compare('get', time, 'get', peer, peer === 'lmdb' ? coreTarget(2) : {})
  compare('view', time, 'view', 'lmdb', coreTarget(2))
  compare('view', time, 'view', 'lmdb-c', coreTarget(1))
  compare('view', time, 'view', 'rocksdb-cpp', coreTarget(6))
  if (isCore) compare('view, RocksDB compacted', time, 'compacted view', 'rocksdb-cpp', { target: 4 })
  compare("view, against the peer's get", time, 'get', 'sqlite', { ours: 'view', ...coreTarget(8) })
  for (const peer of peers) {
    compare('bulk insert', rate, 'insert', peer, isCore ? { target: 2.5 } : part === 'large' ? { target: 1.5 } : {})
  }
  for (const peer of peers) compare('mixed 80/20', time, 'mixed 80/20', peer, coreTarget(4))
  if (isCore) {
    for (const peer of peers) {
      compare('mixed 80/20, each write synced', time, 'mixed synced', peer, { target: 1.3 })
    }
  }
  for (const peer of peers)
    compare('scan of 1,000', 'entries/s', 'scan1000', peer, peer === 'lmdb' ? coreTarget(3) : {})
  if (isCore) {
    const flareDb = 3_420_800
    limitOf(
      findings,
      samples,
      "scan of 1,000, against FlareDB's published rate",
      'entries/s',
      'scan1000 orbit',
      flareDb,
    )
    const compacts = medianOf(samples, 'orbit compacts') === 1
    const unsupported = 'the engine does not support compaction'
    if (compacts) {
      compare('scan of 1,000, both compacted', 'entries/s', 'compacted scan1000', 'rocksdb-cpp', { target: 1 })
    } else {
      const name = 'scan of 1,000, both compacted, RocksDB from C++'
      findings.limit({ name, unit: 'ratio', bound: 1, isAtMost: false, why: unsupported })
    }
    for (const peer of ['lmdb', 'lmdb-c']) {
      if (peersOf(roster).includes(peer)) compare('synced, 100 per commit', rate, 'durable100', peer, { target: 4 })
    }
    for (const peer of ['rocksdb-js', 'rocksdb-cpp']) {
      if (peersOf(roster).includes(peer)) compare('synced, 100 per commit', rate, 'durable100', peer, { target: 2 })
    }
    compare('synced, 100 per commit', rate, 'durable100', 'sqlite')
  }
  return ratios
}

function limitOf(
  findings: PartFindings,
  samples: Samples,
  name: string,
  unit: string,
  sample: string,
  bound: number,
): void {
  const value = medianOf(samples, sample)
  findings.limit({ name, unit, bound, isAtMost: false, ...(value === undefined ? {} : { value }) })
}

function show(plan: TrialPlan, trial: TrialResult, findings: PartFindings): void {
  const { samples } = trial
  const { count } = plan.workload
  const mebibyte = 2 ** 20
  const names = plan.contestants
  const put = (title: string, rows: Parameters<typeof medianGrid>[2]): void => {
    const grid = medianGrid(samples, names, rows)
    if (grid.columns.length > 0) findings.grid(title, grid.columns, grid.rows)
  }
  put(`${count.toLocaleString('en-US')} random keys, ns per operation`, [
    { label: 'empty loop', step: 'loop' },
    { label: 'has', step: 'has' },
    { label: 'get (copy)', step: 'get' },
    { label: 'view', step: 'view' },
    { label: 'get, Zipf', step: 'zipf-get' },
    { label: 'view, Zipf', step: 'zipf-view' },
    { label: 'get, compacted', step: 'compacted get' },
    { label: 'view, compacted', step: 'compacted view' },
    { label: 'range seek', step: 'seek' },
    { label: 'mixed 80/20', step: 'mixed 80/20' },
    { label: 'mixed 50/50', step: 'mixed 50/50' },
    { label: 'mixed 80/20, each write synced', step: 'mixed synced' },
  ])
  put('Records or entries per second', [
    { label: 'bulk insert', step: 'insert' },
    { label: 'scan of 10', step: 'scan10' },
    { label: 'scan of 1,000', step: 'scan1000' },
    { label: 'scan of 1,000, compacted', step: 'compacted scan1000' },
    { label: 'synced, 1 per commit', step: 'durable1' },
    { label: 'synced, 100 per commit', step: 'durable100' },
    { label: 'synced, 1 per commit, empty store', step: 'empty durable1' },
    { label: 'synced, 100 per commit, empty store', step: 'empty durable100' },
  ])
  put('Disk, memory and pauses', [
    { label: 'disk, bytes per key', step: 'disk', divisor: count },
    { label: 'disk, compacted, bytes per key', step: 'compacted disk', divisor: count },
    { label: 'resident memory, MiB', step: 'resident', divisor: mebibyte },
    { label: 'anonymous memory, MiB', step: 'anonymous', divisor: mebibyte },
    { label: 'index, bytes per key', step: 'index', divisor: count },
    { label: 'reopen with a warm cache, s', step: 'reopen' },
    { label: 'longest stall during the bulk insert, ms', step: 'stall' },
  ])
  for (const [name, text] of Object.entries(trial.settings)) findings.settings[name] = text
  for (const name of trial.unfinished) {
    findings.settings[`${plan.name}, ${name}`] =
      `could not finish inserting within ${insertSecondsMax} s: its rate covers the records inserted, and it skipped the other steps`
  }
}

/** Targets that relate the results at ten million keys to those at one million. */
export function relateScales(core: ScaleRun | undefined, large: ScaleRun): void {
  const { findings } = large
  if (core === undefined) {
    const why = 'needs the core part in the same run'
    findings.limit({
      name: 'ratios to peers, relative to 1 M keys',
      unit: 'ratio',
      bound: 0.7,
      isAtMost: false,
      why,
    })
    findings.limit({ name: 'get time, relative to 1 M keys', unit: 'ratio', bound: 2.5, isAtMost: true, why })
    return
  }
  for (const [what, ratio] of large.ratios) {
    const before = core.ratios.get(what)
    // Inserts at ten million keys have their own target.
    if (before === undefined || what.startsWith('bulk insert')) continue
    findings.limit({
      name: `${what}: ratio relative to 1 M keys`,
      unit: 'ratio',
      value: ratio / before,
      bound: 0.7,
      isAtMost: false,
    })
  }
  for (const step of ['get', 'view']) {
    const [small, big] = [core, large].map(({ samples }) => medianOf(samples, `${step} orbit`))
    if (small === undefined || big === undefined) continue
    findings.limit({
      name: `${step} time, relative to 1 M keys`,
      unit: 'ratio',
      value: big / small,
      bound: 2.5,
      isAtMost: true,
    })
  }
}
