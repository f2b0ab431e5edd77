/** The interface between main.ts and a benchmark. */

import type { Findings } from './report.ts'

export interface BenchOptions {
  readonly quick: boolean
  readonly keys?: number
  readonly rounds?: number
  /** Run only these parts. */
  readonly parts?: readonly string[]
  /** Run only these peers, besides OrbitKV. */
  readonly peers?: readonly string[]
  /** Requests per second, for the parts that have a fixed rate. */
  readonly rate?: number
  /** The duration of each measurement of the `steady` benchmark. */
  readonly seconds?: number
  /** The command that starts a node of the baseline quorum log. See cluster/floor.ts. */
  readonly floor?: string
  /** The commit or checkout that the `release` benchmark compares with. */
  readonly release?: string
  /** Prints a progress message. */
  readonly note: (text: string) => void
}

/** Whether `--part` selects a part. By default all are selected. */
export function isSelected({ parts }: Pick<BenchOptions, 'parts'>, name: string): boolean {
  return parts?.includes(name) ?? true
}

export interface Bench {
  readonly name: string
  /** The question that the benchmark answers, in one line. */
  readonly question: string
  readonly parts: readonly string[]
  readonly keysMin: number
  /** The names that `--peers` accepts, if any. */
  readonly peers?: readonly string[]
  /** How to read the ratios in a chart, if they do not compare OrbitKV with a peer. */
  readonly note?: string
  run(options: BenchOptions): Promise<Findings>
}
