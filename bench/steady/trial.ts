/** What the parts of the steady benchmark share: their sizes, the floor, and the form of their results. */

import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { freePort } from '../../tests/support/ports.ts'
import { Daemon } from '../../tests/support/process.ts'
import type { Findings, Grid, Limit } from '../harness/report.ts'
import { median } from '../harness/statistics.ts'
import { type Kind, kinds, percentileMs, runLoad, type Second, type Target } from './load.ts'
import type { Waits } from './waits.ts'

export interface Trial {
  readonly part: string
  readonly keys: number
  readonly perSecond: number
  readonly seconds: number
  readonly folder: string
  /** Those of the last measurement. */
  readonly waits: Waits
  readonly note: (text: string) => void
  /** Registers a cleanup for the end of the part. */
  after(cleanup: () => Promise<void>): void
}

export type Part = (trial: Trial) => Promise<Partial<Findings>>
export type Latency = (kind: Kind, percent: number) => number

/** How often the keys are written before a measurement, so that upkeep runs during it. */
export const fillRounds = 3
export const goalsMs: Readonly<Record<Kind, Record<number, number>>> = {
  reads: { 99: 2, 99.9: 10 },
  writes: { 99: 10, 99.9: 50 },
}
export const timelineTitle = 'p99 in ms, by the second at which an interval ends'

const percents = [50, 95, 99, 99.9, 100]
const floorRuns = 3
const quiet = { syncMsMax: 20, waitMsMax: 60_000 }
const timelinePoints = 30
const floors = new Map<number, Latency>()

/** The time for the compiler to adapt to a new load, which is not counted. */
export function warmUpSeconds({ seconds }: Trial): number {
  return Math.min(10, Math.ceil(seconds / 6))
}

/** Measures the load for the trial's time, or else while `during` runs. */
export async function measure(trial: Trial, target: Target, during?: () => Promise<unknown>): Promise<Second[]> {
  const seconds = await runLoad(target, trial.perSecond, async () => {
    await sleep(1000 * warmUpSeconds(trial) + 100)
    await trial.waits.during(during?.() ?? sleep(1000 * trial.seconds))
  })
  if (trial.part !== 'expiry' && seconds.some(({ absent }) => absent > 0)) throw new Error('a read found no key')
  return seconds.slice(warmUpSeconds(trial))
}

export function latencyOf(seconds: readonly Second[]): Latency {
  return (kind, percent) => percentileMs(seconds, kind, percent)
}

/** The host of a virtual machine may still be reclaiming the memory and blocks of the last part, which would slow the floor. */
async function untilDiskIsQuiet(trial: Trial): Promise<void> {
  const file = await open(join(trial.folder, 'probe'), 'w')
  const deadlineMs = performance.now() + quiet.waitMsMax
  for (
    let stalledMs = performance.now();
    performance.now() < Math.min(stalledMs + 500 * warmUpSeconds(trial), deadlineMs);
  ) {
    const startedMs = performance.now()
    await file.write('x', 0)
    await file.datasync()
    if (performance.now() - startedMs > quiet.syncMsMax) stalledMs = performance.now()
  }
  await file.close()
}

/** The median of three runs on floor-node.ts, which are made once. Call it before a server starts. */
export async function floorOf(trial: Trial, nodeCount: 1 | 3): Promise<Latency> {
  if (floors.has(nodeCount)) return floors.get(nodeCount)!
  trial.note('the floor')
  await untilDiskIsQuiet(trial)
  const first = await freePort(nodeCount * nodeCount)
  const ports = Array.from({ length: nodeCount }, (_, node) => first + node * nodeCount)
  const nodes = ports.map((port, node) => {
    const followers = ports.map((_, step) => ports[(node + step) % nodeCount] + step).slice(1)
    const command = [process.execPath, join(import.meta.dirname, 'floor-node.ts'), trial.folder, port, ...followers]
    return new Daemon(command.map(String), { data: trial.folder, ready: /listening/ })
  })
  const runs: Latency[] = []
  try {
    await Promise.all(nodes.map((node) => node.start()))
    const short = { ...trial, seconds: Math.ceil(trial.seconds / 20) }
    while (runs.length < floorRuns) runs.push(latencyOf(await measure(short, { ...trial, ports, sizes: 'fixed' })))
  } finally {
    await Promise.all(nodes.map((node) => node.kill()))
  }
  floors.set(nodeCount, (kind, percent) => median(runs.map((run) => run(kind, percent))))
  return floors.get(nodeCount)!
}

/** A latency must stay within a multiple of the floor's, or else within the design's own goal. */
export function limitsOf(part: string, ours: Latency, floor: Latency, factor: number, percent = 99): Limit[] {
  return kinds.map((kind) => ({
    part,
    name: `${kind} p${percent}`,
    unit: 'ms',
    value: ours(kind, percent),
    bound: Math.max(factor * floor(kind, percent), goalsMs[kind][percent]),
    isAtMost: true,
    why: `${(ours(kind, percent) / floor(kind, percent)).toFixed(1)} times the floor`,
  }))
}

/** Halves the rate until `isMet` says that a shorter measurement has kept the goals. The result is 0 if none has. */
export async function highestRate(trial: Trial, isMet: (trial: Trial) => Promise<boolean>): Promise<Grid> {
  let perSecond = trial.perSecond
  const seconds = Math.ceil(trial.seconds / 5)
  while (perSecond > 0 && !(await isMet({ ...trial, perSecond, seconds })))
    perSecond = perSecond >= trial.perSecond / 6 ? Math.round(perSecond / 2) : 0
  const rows = [
    { name: 'measured', values: [trial.perSecond] },
    { name: 'within the goals for p99', values: [perSecond] },
  ]
  return { part: trial.part, title: 'Rate', columns: ['per second'], rows }
}

export function gridsOf(part: string, seconds: readonly Second[], floor?: Latency): Grid[] {
  const rowsOf = (prefix: string, latency: Latency) =>
    kinds.map((kind) => ({ name: prefix + kind, values: percents.map((percent) => latency(kind, percent)) }))
  const step = Math.max(1, Math.round(seconds.length / timelinePoints))
  const intervals = Array.from({ length: Math.floor(seconds.length / step) }, (_, index) => ({
    name: String((index + 1) * step),
    values: kinds.map((kind) => percentileMs(seconds.slice(index * step, (index + 1) * step), kind, 99)),
  }))
  return [
    {
      part,
      title: 'Latency in ms',
      columns: percents.map((percent) => `p${percent}`),
      rows: [...rowsOf('', latencyOf(seconds)), ...(floor === undefined ? [] : rowsOf('floor ', floor))],
    },
    { part, title: timelineTitle, columns: kinds, rows: intervals },
  ]
}
