/** The store benchmark: transactions against their peers. */

import type { Bench, BenchOptions } from '../harness/bench.ts'
import { type Findings, joinFindings } from '../harness/report.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { keyBytes, seed, valueBytes } from './data.ts'
import { transactions } from './transactions.ts'

export const store: Bench = {
  name: 'store',
  question: 'How fast are transactions?',
  parts: ['transactions'],
  keysMin: 20_000,
  async run(options: BenchOptions): Promise<Findings> {
    const keys = options.keys ?? (options.quick ? 50_000 : 1_000_000)
    const rounds = options.rounds ?? (options.quick ? 2 : 5)
    const found = await transactions({ keys, rounds, folder: temporaryFolder('orbit-store-').path })
    const keysDescription = `${keys} random ${keyBytes}-byte keys (seed ${seed}), ${valueBytes}-byte values`
    return joinFindings([{ settings: { keys: keysDescription } }, found])
  },
}
