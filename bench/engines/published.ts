/**
 * Published results of AlexStorage against RocksDB and SQLite (M3 Max, 2025), next to the results
 * measured here. The machines differ, so compare only ratios within one machine.
 */

import { medianOf, type PartFindings } from './findings.ts'
import type { ScaleRun } from './scale.ts'

const columns = [
  'AlexStorage*',
  'RocksDB*',
  'SQLite*',
  'OrbitKV',
  'RocksDB from C++',
  'better-sqlite3',
  'RocksDB* / AlexStorage*',
  'RocksDB / OrbitKV',
]

interface Published {
  readonly name: string
  readonly step: string
  /** AlexStorage, RocksDB, SQLite. */
  readonly figures: readonly (number | undefined)[]
}

const published: Readonly<Record<ScaleRun['part'], readonly Published[]>> = {
  small: [
    { name: 'insert', step: 'insert', figures: [3873, 884, undefined] },
    { name: 'query', step: 'get', figures: [525, 1169, undefined] },
    { name: 'mixed 80/20', step: 'mixed 80/20', figures: [997, 7004, undefined] },
  ],
  core: [
    { name: 'insert', step: 'insert', figures: [3970, 1481, undefined] },
    { name: 'query', step: 'get', figures: [1051, 3642, 2173] },
    { name: 'mixed 80/20', step: 'mixed 80/20', figures: [2268, 71_966, 6524] },
  ],
  large: [
    { name: 'query (* is a forecast)', step: 'get', figures: [2100, 11_000, undefined] },
    { name: 'mixed 80/20 (* is a forecast)', step: 'mixed 80/20', figures: [4500, 215_000, undefined] },
  ],
}

/** Adds the published results for this scale. */
export function addPublishedTables(run: ScaleRun): void {
  const rows = published[run.part].map(({ name, step, figures }) => {
    const here = ['orbit', 'rocksdb-cpp', 'sqlite'].map((who) => nanoseconds(run, step, who))
    const ratio = (theirs: number | undefined, ours: number | undefined) =>
      theirs === undefined || ours === undefined ? undefined : theirs / ours
    return { name, values: [...figures, ...here, ratio(figures[1], figures[0]), ratio(here[1], here[0])] }
  })
  run.findings.grid('Time per operation, ns (* published for AlexStorage, on another machine)', columns, rows)
  if (run.part === 'core') addBreakdown(run.findings, run)
}

function nanoseconds({ samples }: ScaleRun, step: string, who: string): number | undefined {
  const figure = medianOf(samples, `${step} ${who}`)
  if (figure === undefined || step !== 'insert') return figure
  return 1e9 / figure
}

/** Breaks a read down into stages, from the differences between reads that each do one more step. */
function addBreakdown(findings: PartFindings, { samples, keys }: ScaleRun): void {
  const [loop, has, view, get] = ['loop', 'has', 'view', 'get'].map((step) => medianOf(samples, `${step} orbit`))
  if (loop === undefined || has === undefined || view === undefined || get === undefined) return
  findings.grid(
    `Stages of a read among ${keys.toLocaleString('en-US')} keys, ns (* published, with 1,000,000 keys)`,
    ['AlexStorage*', 'AlexStorage goal*', 'OrbitKV'],
    [
      { name: 'key preparation (empty loop)', values: [undefined, undefined, loop] },
      { name: 'index lookup and key check (has)', values: [350, 250, has - loop] },
      { name: 'value access, first and last bytes (view)', values: [250, 150, view - has] },
      { name: 'copy (get); for AlexStorage, other overhead', values: [451, 316, get - view] },
      { name: 'total', values: [1051, 716, get] },
    ],
  )
}
