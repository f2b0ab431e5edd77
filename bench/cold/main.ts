/** Stores of five times the memory that their process may use. Each subject has a file, which lists its parts. */

import { type Bench, type BenchOptions, isSelected } from '../harness/bench.ts'
import { type Findings, joinFindings } from '../harness/report.ts'
import { type ColdOptions, type ColdParts, limitBytesFor, valueBytes } from './data.ts'
import { servedParts } from './served.ts'
import { tableParts } from './tables.ts'
import { upkeepParts } from './upkeep.ts'
import { contestantNames, ycsbParts } from './ycsb.ts'

const subjects: readonly ColdParts[] = [ycsbParts, servedParts, upkeepParts, tableParts]

export const cold: Bench = {
  name: 'cold',
  question: 'How fast is a store that is five times larger than memory?',
  parts: subjects.flatMap(({ names }) => names),
  keysMin: 500_000,
  peers: contestantNames,
  async run(options: BenchOptions) {
    const keys = options.keys ?? 1_300_000
    const found: Partial<Findings>[] = []
    const cold: ColdOptions = { ...options, keys, rounds: options.rounds ?? (options.quick ? 1 : 3) }
    for (const { names, run } of subjects) {
      if (names.some((name) => isSelected(options, name))) found.push(await run(cold))
    }
    const data = `${keys} keys in random order, with ${valueBytes} random bytes each`
    const memory = `a cgroup of ${Math.round(limitBytesFor(keys) / 2 ** 20)} MiB for each process, page cache included`
    return joinFindings([{ settings: { data, memory } }, ...found])
  },
}
