/**
 * Compares OrbitKV's embedded engine with LMDB, RocksDB, LevelDB and SQLite.
 *
 * The parts are `core` (1 M keys, all operations, most targets), `small` (100 K) and `large` (10 M) with fewer operations,
 * `kinds` and `sizes` with other keys and values, and four for OrbitKV alone: `memory`, `reopen`, `overwrites` and `cold`.
 */

import { type Bench, type BenchOptions, isSelected } from '../harness/bench.ts'
import { withPageCache } from '../harness/page-cache.ts'
import type { Findings } from '../harness/report.ts'
import { contestants, prepareRoster } from './contestants/registry.ts'
import { keySeed } from './data/keys.ts'
import type { PartFindings } from './findings.ts'
import { addPublishedTables } from './published.ts'
import { relateScales, runScale, type ScaleRun, type ScaleSize } from './scale.ts'
import { runCold, runMemory, runOverwrites, runReopen } from './solo.ts'
import { runKinds, runSizes } from './variety.ts'

const scales = { core: 1_000_000, small: 100_000, large: 10_000_000 } as const
const solos = {
  memory: { run: runMemory, keys: 1_000_000 },
  reopen: { run: runReopen, keys: 10_000_000 },
  overwrites: { run: runOverwrites, keys: 10_000_000 },
  // The memory limit is a quarter of the data and must also fit Node itself, so the data set cannot be small.
  cold: { run: runCold, keys: 3_000_000, keysMin: 2_000_000 },
} as const
const varieties = { kinds: runKinds, sizes: runSizes } as const
const varietyKeys = 100_000
/** These parts have no targets, and one round is enough to show the trend. */
const varietyRounds = 1
/** A quick run divides the key count by this, down to a minimum. */
const quickDivisor = 20
const quickKeysMin = 10_000

export const engines: Bench = {
  name: 'engines',
  question: 'How does the embedded store compare with LMDB, RocksDB, LevelDB and SQLite?',
  parts: [...Object.keys(scales), ...Object.keys(varieties), ...Object.keys(solos)],
  peers: Object.keys(contestants).filter((name) => name !== 'orbit'),
  keysMin: 5000,
  run: (options) => withPageCache(options, () => run(options)),
}

async function run(options: BenchOptions): Promise<Findings> {
  // Exit normally on a signal, so that the exit handlers remove the temporary folders.
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(1))
  const { note, peers } = options
  const keysFor = (standard: number): number =>
    options.keys ?? (options.quick ? Math.max(quickKeysMin, standard / quickDivisor) : standard)
  const roundsFor = (standard: number): number => options.rounds ?? (options.quick ? 1 : standard)
  const asked = (name: string): boolean => isSelected(options, name)
  const found: PartFindings[] = []
  const needsPeers = Object.keys({ ...scales, ...varieties }).some(asked)
  const roster = needsPeers ? prepareRoster(peers, note) : { names: [], missing: {}, programs: {}, settings: {} }

  const runs: Partial<Record<ScaleSize['part'], ScaleRun>> = {}
  for (const [name, keys] of Object.entries(scales) as [ScaleSize['part'], number][]) {
    if (!asked(name)) continue
    const rounds = roundsFor(name === 'core' ? 2 : 1)
    runs[name] = await runScale({ part: name, keys: keysFor(keys), rounds }, roster, note)
  }
  if (runs.large !== undefined) relateScales(runs.core, runs.large)
  for (const one of Object.values(runs)) {
    addPublishedTables(one)
    found.push(one.findings)
  }
  for (const [name, runVariety] of Object.entries(varieties)) {
    if (!asked(name)) continue
    found.push(await runVariety({ keys: keysFor(varietyKeys), rounds: roundsFor(varietyRounds), roster, note }))
  }
  for (const [name, solo] of Object.entries(solos)) {
    if (!asked(name)) continue
    const { keysMin = 0 } = solo as { keysMin?: number }
    found.push(await solo.run({ keys: Math.max(keysFor(solo.keys), keysMin), note }))
  }
  return {
    settings: {
      keys: `8 random bytes (seed ${keySeed}) and values of 100 random bytes, unless stated otherwise`,
      insert: 'batches of 1,000, unsynced; the time includes a final scan of all records',
      reads:
        'the same shuffled order for all, with the key in a reused Buffer; median of successive slices of that order, after a warm-up slice',
      mixed:
        'single records, each write committed before the next operation; every fifth (80/20) or second (50/50) operation is a write; after a warm-up slice',
      durable:
        'sequential synced commits, into the loaded stores and into empty ones; median of alternating slices, after a warm-up slice',
      scans: 'start at a random key and return keys and values; OrbitKV and the JavaScript peers return copies',
      ...Object.fromEntries(Object.entries(roster.settings).filter(([name]) => name.endsWith(', package'))),
      ...Object.fromEntries(Object.entries(roster.missing).map(([name, why]) => [`left out: ${name}`, why])),
      ...Object.assign({}, ...found.map(({ settings }) => settings)),
    },
    comparisons: found.flatMap(({ comparisons }) => comparisons),
    figures: [],
    limits: found.flatMap(({ limits }) => limits),
    grids: found.flatMap(({ grids }) => grids),
  }
}
