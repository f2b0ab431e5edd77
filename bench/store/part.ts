/** The options and results of a part of the store benchmark. Each part runs in its own process. */

import type { Comparison, Grid, Limit } from '../harness/report.ts'

export interface PartOptions {
  readonly keys: number
  readonly rounds: number
  /** An empty folder, which is removed afterwards. */
  readonly folder: string
}

export interface PartFindings {
  readonly settings?: Readonly<Record<string, string>>
  readonly comparisons?: readonly Comparison[]
  readonly limits?: readonly Limit[]
  readonly grids?: readonly Grid[]
}

export interface Part {
  /** The number of rounds in a standard run. */
  readonly rounds: number
  readonly quickRounds: number
  run(options: PartOptions): Promise<PartFindings>
}

/** Calls `run` `count` times, awaiting each group together. Returns nanoseconds per call. */
export async function timePerRun(count: number, group: number, run: (i: number) => Promise<unknown>): Promise<number> {
  const startMs = performance.now()
  let pending: Promise<unknown>[] = []
  for (let i = 0; i < count; i++) {
    pending.push(run(i))
    if (pending.length < group) continue
    await Promise.all(pending)
    pending = []
  }
  await Promise.all(pending)
  return ((performance.now() - startMs) * 1e6) / count
}
