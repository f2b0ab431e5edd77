/**
 * A trial runs one workload on several contestants. Each round uses new processes and folders, and the contestants take
 * turns at each step.
 *
 * The order alternates between rounds. Read steps use disjoint slices of the access order, so that no contestant reads what
 * its previous pass cached. The first slice of each step is a warm-up. The benchmark fails if the contestants' checksums
 * differ.
 */

import { execFileSync } from 'node:child_process'
import { mkdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { folderDiskBytes } from '../harness/folders.ts'
import { LineChild } from '../harness/line-child.ts'
import { residentMemory } from '../harness/process-stats.ts'
import { Samples } from '../harness/samples.ts'
import { median } from '../harness/statistics.ts'
import { StepChild } from '../harness/steps.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import type { SyncMode } from './contestants/contestant.ts'
import { contestants, type Roster } from './contestants/registry.ts'
import { type WorkloadPlan, writeWorkload } from './data/workload.ts'

const childFile = fileURLToPath(new URL('child.ts', import.meta.url))
/** Ten million strings in a Map exceed Node's default heap limit. */
const nodeFlags = ['--max-old-space-size=8192']
/** The minimum size of the warm-up slice, so that the code is optimized even with few keys. */
const warmUpReads = 40_000
/** The same for the first step that reads values. */
const firstWarmUpReads = 150_000
/** The same for the first single writes. OrbitKV's code, optimized for batches, is recompiled until about write 70,000. */
const firstWarmUpMixed = 100_000
const durableSlices = 4
const stepDeadlineMs = 20 * 60_000
/** After this long, the insert rate shows whether the insert can finish in time: no store gets faster as it grows. */
const insertSecondsTried = 15

/** Read-only steps. `share` is the slice length as a fraction of the plan's `reads`. */
const readSteps = {
  loop: { share: 1 },
  has: { share: 1 },
  get: { share: 1 },
  view: { share: 1 },
  'get-fresh': { share: 1 },
  'get-text': { share: 1 },
  'zipf-get': { share: 1 },
  'zipf-view': { share: 1 },
  seek: { share: 0.2 },
  scan10: { share: 0.1, limit: 10 },
  scan1000: { share: 0.002, limit: 1000 },
} as const satisfies Record<string, { readonly share: number; readonly limit?: number }>
export type ReadStep = keyof typeof readSteps

export interface TrialPlan {
  readonly name: string
  readonly workload: WorkloadPlan
  readonly contestants: readonly string[]
  readonly rounds: number
  /** Reads in a slice. */
  readonly reads: number
  readonly slices: number
  readonly steps: readonly ReadStep[]
  /** Steps that are repeated after compaction, by the contestants that support it. */
  readonly compactedSteps?: readonly ReadStep[]
  /** Operations in each mixed workload. */
  readonly mixed?: number
  /** The same, with each write synced. */
  readonly mixedSynced?: number
  /** Commits per slice, for both single records and groups of a hundred. */
  readonly durableCommits?: number
  readonly memory?: boolean
  readonly reopen?: boolean
  /**
   * Time limit for a contestant's insert, which ends early if it cannot finish. The contestant's rate then covers the
   * records inserted, and it skips the other steps.
   */
  readonly insertSecondsMax?: number
}

/** Whether a contestant runs a step. */
function takesPart(name: string, step: string): boolean {
  if (name === 'lmdb-write-map') return step === 'insert'
  if (name === 'lmdb-overlapping') return step === 'durable1' || step === 'durable100'
  const isNative = contestants[name]?.program !== undefined
  switch (step) {
    case 'has':
      return name === 'orbit'
    case 'loop':
      return name === 'orbit' || name === 'lmdb-c'
    case 'view':
    case 'zipf-view':
      return !['level', 'sqlite', 'rocksdb-js'].includes(name)
    case 'get-fresh':
      return !isNative
    case 'get-text':
      return !isNative && name !== 'engine-log'
    case 'seek':
    case 'scan10':
    case 'scan1000':
    case 'disk':
    case 'reopen':
    case 'mixed synced':
    case 'durable1':
    case 'durable100':
      return name !== 'map'
    case 'compact':
      return ['orbit', 'orbit-zstd', 'rocksdb-cpp', 'level'].includes(name)
    default:
      return true
  }
}

/** One contestant's process, whatever its language. */
export interface Runner {
  readonly pid: number
  run(step: string, ...args: (string | number)[]): Promise<number[]>
  settings(): Promise<string>
  end(): Promise<void>
}

export function startRunner(roster: Roster, name: string, workloadFolder: string): Runner {
  const program = roster.programs[name]
  if (program !== undefined) {
    const child = new LineChild(program, [workloadFolder])
    return {
      pid: child.pid,
      run: (step, ...args) => child.run(step, args, stepDeadlineMs),
      settings: async () => roster.settings[name] ?? '',
      end: () => child.end(),
    }
  }
  const child = new StepChild(childFile, [name, workloadFolder], nodeFlags)
  return {
    pid: child.pid,
    run: (step, ...args) => child.run<number[]>(step, args, stepDeadlineMs),
    settings: () => child.run<string>('settings'),
    end: () => child.end(),
  }
}

export interface TrialResult {
  readonly samples: Samples
  readonly settings: Readonly<Record<string, string>>
  /** Contestants that did not finish inserting in time. */
  readonly unfinished: ReadonlySet<string>
}

export async function runTrial(plan: TrialPlan, roster: Roster, note: (text: string) => void): Promise<TrialResult> {
  const folder = temporaryFolder('orbit-bench-')
  const trial = new Trial(plan, roster, folder.path)
  try {
    const workloadFolder = join(folder.path, 'workload')
    mkdirSync(workloadFolder)
    writeWorkload(workloadFolder, plan.workload)
    for (let round = 0; round < plan.rounds; round++) {
      await trial.round(round, note)
    }
    return trial
  } finally {
    await trial.end()
    folder.remove()
  }
}

class Trial implements TrialResult {
  readonly samples = new Samples()
  readonly settings: Record<string, string> = {}
  readonly unfinished = new Set<string>()
  readonly #plan: TrialPlan
  readonly #roster: Roster
  readonly #folder: string
  /** The contestants in this round. */
  #names: readonly string[] = []
  readonly #runners = new Map<string, Runner>()
  #round = 0
  /** The next index in the access order. */
  #nextIndex = 0
  #version = 0

  constructor(plan: TrialPlan, roster: Roster, folder: string) {
    this.#plan = plan
    this.#roster = roster
    this.#folder = folder
  }

  async round(round: number, note: (text: string) => void): Promise<void> {
    this.#round = round
    // Contestants without targets run only in the first round.
    this.#names = this.#plan.contestants.filter((name) => {
      return (
        this.#roster.names.includes(name) && (round === 0 || name === 'orbit' || contestants[name]?.isPeer === true)
      )
    })
    this.#nextIndex = 0
    this.#version = 0
    const { mixed, mixedSynced, durableCommits, memory, reopen, compactedSteps = [] } = this.#plan
    const progress = (what: string): void =>
      note(`${this.#plan.name}, round ${round + 1} of ${this.#plan.rounds}: ${what}`)
    progress('insert')
    await this.#insert()
    for (const step of this.#plan.steps) {
      progress(step)
      await this.#read(step, step, this.#alive(step))
    }
    if (memory === true) await this.#measureSizes()
    if (mixed !== undefined) {
      progress('mixed')
      await this.#mix('mixed 80/20', mixed, 5, firstWarmUpMixed)
      await this.#mix('mixed 50/50', mixed, 2)
    }
    if (compactedSteps.length > 0) {
      progress('compaction, and reads after it')
      await this.#readCompacted(compactedSteps)
    }
    if (reopen === true || mixedSynced !== undefined)
      await this.#reopen(mixedSynced === undefined ? 'unsynced' : 'synced')
    if (mixedSynced !== undefined) {
      progress('mixed, synced')
      await this.#mix('mixed synced', mixedSynced, 5)
    }
    if (durableCommits !== undefined) {
      progress('synced writes into the loaded stores')
      await this.#commitDurably(this.#alive('durable100'), 'durable', durableCommits)
    }
    await this.end()
    this.#clear()
    if (durableCommits !== undefined) {
      progress('synced writes into empty stores')
      const names = this.#inRoundOrder(this.#names.filter((name) => takesPart(name, 'durable1')))
      for (const name of names) await this.#start(name, 'synced')
      await this.#commitDurably(names, 'empty durable', durableCommits)
      for (const name of names) await this.#drop(name)
    }
  }

  async end(): Promise<void> {
    for (const [name, runner] of this.#runners) {
      this.#runners.delete(name)
      await runner.end()
    }
  }

  #clear(): void {
    for (const name of this.#names) rmSync(this.#folderOf(name), { recursive: true, force: true })
  }

  #folderOf(name: string): string {
    return join(this.#folder, name)
  }

  /** The names in this round's order. */
  #inRoundOrder(names: readonly string[]): readonly string[] {
    return this.#round % 2 === 0 ? names : names.toReversed()
  }

  /** The running contestants that finished inserting and run this step. */
  #alive(step: string): readonly string[] {
    const names = this.#names.filter((name) => this.#runners.has(name) && !this.unfinished.has(name))
    return this.#inRoundOrder(names.filter((name) => takesPart(name, step)))
  }

  async #start(name: string, mode: SyncMode): Promise<Runner> {
    const runner = startRunner(this.#roster, name, join(this.#folder, 'workload'))
    this.#runners.set(name, runner)
    const path = this.#folderOf(name)
    mkdirSync(path, { recursive: true })
    await runner.run('open', path, mode)
    this.settings[name] ??= await runner.settings()
    return runner
  }

  #runner(name: string): Runner {
    const runner = this.#runners.get(name)
    if (runner === undefined) throw new Error(`${name} was not started`)
    return runner
  }

  async #insert(): Promise<void> {
    const { workload, insertSecondsMax = 3600 } = this.#plan
    for (const name of this.#inRoundOrder(this.#names.filter((one) => takesPart(one, 'insert')))) {
      const runner = await this.#start(name, 'unsynced')
      const insert = (from: number, secondsMax: number) => runner.run('insert', from, workload.count, secondsMax, 0)
      let [seconds = 0, records = 0, stallMs = 0] = await insert(0, insertSecondsTried)
      if (records < workload.count && (records / seconds) * insertSecondsMax >= workload.count) {
        const [more = 0, rest = 0, stall = 0] = await insert(records, Math.ceil(insertSecondsMax - seconds))
        seconds += more
        records += rest
        stallMs = Math.max(stallMs, stall)
      }
      this.samples.add(`insert ${name}`, records / seconds)
      this.samples.add(`stall ${name}`, stallMs)
      if (records < workload.count) this.unfinished.add(name)
      if (records < workload.count || !takesPart(name, 'get')) await this.#drop(name)
    }
    // Flush now, so that writeback does not slow down one contestant's reads.
    execFileSync('sync', ['-f', this.#folder])
  }

  async #drop(name: string): Promise<void> {
    await this.#runner(name).end()
    this.#runners.delete(name)
    rmSync(this.#folderOf(name), { recursive: true, force: true })
  }

  /** Adds each contestant's median over the slices as `label NAME`. */
  async #read(step: ReadStep, label: string, names: readonly string[]): Promise<void> {
    const { reads, slices, workload } = this.#plan
    const { share, limit } = readSteps[step] as { share: number; limit?: number }
    const count = Math.max(1, Math.min(Math.round(reads * share), Math.floor(workload.count / (slices + 1))))
    const taken = new Samples()
    const asked = limit === undefined ? step : 'scan'
    const warmUp = Math.round((step === 'get' ? firstWarmUpReads : warmUpReads) * share)
    for (let slice = 0; slice <= slices; slice++) {
      const length = slice === 0 ? Math.max(count, warmUp) : count
      const args = [this.#nextIndex, length, ...(limit === undefined ? [] : [limit])]
      this.#nextIndex = (this.#nextIndex + length) % workload.count
      const sums = new Map<string, number>()
      for (const name of names) {
        const [figure = 0, sum = 0] = await this.#runner(name).run(asked, ...args)
        sums.set(name, sum)
        if (slice > 0) taken.add(name, figure)
      }
      if (step !== 'has') assertSame(step, sums)
    }
    for (const name of names) this.samples.add(`${label} ${name}`, median(taken.of(name)))
  }

  async #measureSizes(): Promise<void> {
    for (const name of this.#alive('memory')) {
      const { allBytes, anonymousBytes } = residentMemory(this.#runner(name).pid)
      this.samples.add(`resident ${name}`, allBytes)
      this.samples.add(`anonymous ${name}`, anonymousBytes)
      if (takesPart(name, 'disk')) this.samples.add(`disk ${name}`, folderDiskBytes(this.#folderOf(name)))
    }
    for (const name of this.#alive('index')) {
      if (contestants[name]?.make === undefined) continue
      const [bytes = 0] = await this.#runner(name).run('index')
      if (bytes > 0) this.samples.add(`index ${name}`, bytes)
    }
  }

  /** Records each contestant's time as `label NAME`, after a warm-up slice. */
  async #mix(label: string, count: number, every: number, warmUpMin = 0): Promise<void> {
    await this.#mixSlice(label, Math.max(Math.round(count / 3), warmUpMin), every)
    for (const [name, nanoseconds] of await this.#mixSlice(label, count, every)) {
      this.samples.add(`${label} ${name}`, nanoseconds)
    }
  }

  async #mixSlice(label: string, count: number, every: number): Promise<ReadonlyMap<string, number>> {
    const { workload } = this.#plan
    const version = ++this.#version
    const from = this.#nextIndex
    this.#nextIndex = (this.#nextIndex + count) % workload.count
    const taken = new Map<string, number>()
    const sums = new Map<string, number>()
    for (const name of this.#alive(label)) {
      const [nanoseconds = 0, sum = 0] = await this.#runner(name).run('mixed', from, count, every, version)
      taken.set(name, nanoseconds)
      sums.set(name, sum)
    }
    assertSame(label, sums)
    return taken
  }

  async #readCompacted(steps: readonly ReadStep[]): Promise<void> {
    const compacted: string[] = []
    for (const name of this.#alive('compact')) {
      const [isDone = 0, seconds = 0] = await this.#runner(name).run('compact')
      if (isDone === 0) continue
      compacted.push(name)
      this.samples.add(`compacting ${name}`, seconds)
      this.samples.add(`compacted disk ${name}`, folderDiskBytes(this.#folderOf(name)))
    }
    for (const step of steps) {
      // OrbitKV reads even if it did not compact, so that both sides of each ratio are measured together.
      const readers = this.#alive(step).filter((name) => name === 'orbit' || compacted.includes(name))
      await this.#read(step, `compacted ${step}`, readers)
    }
    this.samples.add('orbit compacts', compacted.includes('orbit') ? 1 : 0)
  }

  /** Closes and reopens each store in the same process, with a warm cache. */
  async #reopen(mode: SyncMode): Promise<void> {
    for (const name of this.#alive('reopen')) {
      await this.#runner(name).run('close')
      const [seconds = 0] = await this.#runner(name).run('reopen', this.#folderOf(name), mode)
      this.samples.add(`reopen ${name}`, seconds)
    }
    // A Map is not persistent, so it cannot be reopened.
    await this.#dropWhere((name) => !takesPart(name, 'reopen'))
  }

  async #dropWhere(isGone: (name: string) => boolean): Promise<void> {
    for (const name of [...this.#runners.keys()]) if (isGone(name)) await this.#drop(name)
  }

  /**
   * Commits groups of a hundred records, then single records, awaiting each commit. Contestants alternate in slices because
   * disk latency varies over time. No record is written twice, and the first slice is a warm-up.
   */
  async #commitDurably(names: readonly string[], what: string, commits: number): Promise<void> {
    for (const group of [100, 1]) {
      const taken = new Samples()
      const version = ++this.#version
      for (let slice = 0; slice <= durableSlices; slice++) {
        const records = commits * group
        for (const name of names) {
          const [rate = 0] = await this.#runner(name).run('durable', slice * records, records, group, version)
          if (slice > 0) taken.add(name, rate)
        }
      }
      for (const name of names) this.samples.add(`${what}${group} ${name}`, median(taken.of(name)))
    }
  }
}

function assertSame(step: string, sums: ReadonlyMap<string, number>): void {
  if (new Set(sums.values()).size > 1) {
    throw new Error(`${step}: contestants read different data: ${JSON.stringify(Object.fromEntries(sums))}`)
  }
}
