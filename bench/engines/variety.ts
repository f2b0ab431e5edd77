/** The parts `kinds` and `sizes`, which run a few operations on other key distributions and value sizes. */

import { contestants, type Roster } from './contestants/registry.ts'
import { isText, type KeyKind, keyKinds, recordedCount } from './data/keys.ts'
import { medianGrid, PartFindings } from './findings.ts'
import { type ReadStep, runTrial } from './trial.ts'

export interface VarietyOptions {
  readonly keys: number
  readonly rounds: number
  readonly roster: Roster
  readonly note: (text: string) => void
}

/** Omits the variants that add nothing to the `core` part. */
function contestantsOf(roster: Roster): string[] {
  const others = ['engine-log', 'lmdb-write-map', 'lmdb-overlapping', 'orbit-zstd']
  return roster.names.filter((name) => !others.includes(name))
}

export async function runKinds(options: VarietyOptions): Promise<PartFindings> {
  const findings = new PartFindings('kinds')
  // The `small` part already covers this many random keys.
  const generated: KeyKind[] = ['sequential', 'uuid', 'composite', 'time']
  for (const kind of generated) await runKind(findings, kind, options.keys, options)
  // There are few recorded keys, so the same number of random keys is measured for comparison.
  const recorded = Math.min(recordedCount('orders'), recordedCount('traces'), options.keys)
  if (recorded > 0) {
    for (const kind of ['random', 'orders', 'traces'] as const) await runKind(findings, kind, recorded, options)
  } else {
    findings.settings['kinds, recorded keys'] =
      'skipped: orders.csv and traces/ are missing; set ORBIT_SHARED_DATA to their folder'
  }
  return findings
}

async function runKind(
  findings: PartFindings,
  kind: KeyKind,
  count: number,
  { rounds, roster, note }: VarietyOptions,
): Promise<void> {
  const name = `${kind}, ${count.toLocaleString('en-US')} keys`
  const steps: ReadStep[] = [
    'get',
    'get-fresh',
    ...(isText(kind) ? (['get-text'] as const) : []),
    'view',
    'seek',
    'scan1000',
  ]
  const { samples } = await runTrial(
    {
      name: `kinds, ${name}`,
      workload: { kind, count, valueBytes: 100, compressible: false },
      contestants: contestantsOf(roster),
      rounds,
      reads: Math.floor(count / 5),
      slices: 3,
      steps,
    },
    roster,
    note,
  )
  findings.settings[`kinds, ${kind}`] = keyKinds[kind]
  const grid = medianGrid(samples, Object.keys(contestants), [
    { label: 'bulk insert, records/s', step: 'insert' },
    { label: 'get, ns', step: 'get' },
    { label: 'get, fresh Buffer, ns', step: 'get-fresh' },
    { label: 'get, string, ns', step: 'get-text' },
    { label: 'view, ns', step: 'view' },
    { label: 'range seek, ns', step: 'seek' },
    { label: 'scan of 1,000, entries/s', step: 'scan1000' },
  ])
  findings.grid(name, grid.columns, grid.rows)
}

/** The `small` part covers random 100-byte values. Compressible values are measured at a small and a large size. */
const sizes = [
  { valueBytes: 64, compressible: false },
  { valueBytes: 256, compressible: false },
  { valueBytes: 1024, compressible: false },
  { valueBytes: 100, compressible: true },
  { valueBytes: 1024, compressible: true },
] as const

export async function runSizes({ keys, rounds, roster, note }: VarietyOptions): Promise<PartFindings> {
  const findings = new PartFindings('sizes')
  for (const { valueBytes, compressible } of sizes) {
    const name = `values of ${valueBytes} bytes, ${compressible ? 'text' : 'random'}, ${keys.toLocaleString('en-US')} keys`
    const ours = compressible ? roster.names.filter((one) => one === 'orbit-zstd') : []
    const { samples } = await runTrial(
      {
        name: `sizes, ${name}`,
        workload: { kind: 'random', count: keys, valueBytes, compressible },
        contestants: [...contestantsOf(roster), ...ours],
        rounds,
        reads: Math.floor(keys / 5),
        slices: 2,
        steps: ['get', 'view', 'scan1000'],
        memory: true,
        compactedSteps: ['get'],
      },
      roster,
      note,
    )
    const grid = medianGrid(samples, Object.keys(contestants), [
      { label: 'bulk insert, records/s', step: 'insert' },
      { label: 'get, ns', step: 'get' },
      { label: 'view, ns', step: 'view' },
      { label: 'scan of 1,000, entries/s', step: 'scan1000' },
      { label: 'disk, bytes per key', step: 'disk', divisor: keys },
      { label: 'disk, compacted, bytes per key', step: 'compacted disk', divisor: keys },
      { label: 'get, compacted, ns', step: 'compacted get' },
    ])
    findings.grid(name, grid.columns, grid.rows)
  }
  return findings
}
