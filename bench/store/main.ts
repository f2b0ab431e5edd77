/** The store benchmark: transactions against their peers, and reads. */

import { type Bench, type BenchOptions, isSelected } from '../harness/bench.ts'
import { type Findings, joinFindings } from '../harness/report.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { keyBytes, seed, valueBytes } from './data.ts'
import { reads } from './reads.ts'
import { transactions } from './transactions.ts'

const parts = { transactions, reads }

export const store: Bench = {
  name: 'store',
  question: 'How fast are transactions and reads?',
  parts: Object.keys(parts),
  keysMin: 20_000,
  async run(options: BenchOptions): Promise<Findings> {
    const keys = options.keys ?? (options.quick ? 50_000 : 1_000_000)
    const rounds = options.rounds ?? (options.quick ? 2 : 5)
    const found: Partial<Findings>[] = []
    for (const [name, part] of Object.entries(parts)) {
      if (isSelected(options, name))
        found.push(await part({ keys, rounds, folder: temporaryFolder('orbit-store-').path }))
    }
    const keysDescription = `${keys} random ${keyBytes}-byte keys (seed ${seed}), ${valueBytes}-byte values`
    return joinFindings([{ settings: { keys: keysDescription } }, ...found])
  },
}
