/** The latency of a fixed load on a store that has been overwritten, and so has upkeep to do. Every write is synced. */

import { type Bench, isSelected } from '../harness/bench.ts'
import { type Findings, joinFindings } from '../harness/report.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { cluster } from './cluster.ts'
import { orders } from './orders.ts'
import { backup, expiry, lsmTree, mmap, rate, sizes, throttled, valkey } from './server.ts'
import { Waits } from './waits.ts'

const parts = { mmap, valkey, backup, expiry, lsm_tree: lsmTree, sizes, rate, throttled, cluster, orders }

export const steady: Bench = {
  name: 'steady',
  question: 'Does the tail latency hold while the store compacts, checkpoints and backs up?',
  parts: Object.keys(parts),
  keysMin: 20_000,
  async run(options) {
    const { quick, keys = quick ? 20_000 : 1_000_000, seconds = quick ? 2 : 300, rate: perSecond = 20_000 } = options
    const load = `70% reads at ${perSecond}/s for ${seconds} s, on ${keys} values of 1 KB that were written three times`
    const found: Partial<Findings>[] = [{ settings: { load } }]
    for (const [part, measure] of Object.entries(parts).filter(([name]) => isSelected(options, name))) {
      const { path: folder, remove } = temporaryFolder('orbit-steady-')
      const cleanups: (() => unknown)[] = [remove]
      const note = (text: string): void => options.note(`${part}: ${text}`)
      const waits = new Waits(folder)
      try {
        found.push(
          await measure({ part, keys, perSecond, seconds, folder, waits, note, after: (one) => cleanups.unshift(one) }),
        )
      } finally {
        for (const cleanup of cleanups) await cleanup()
      }
    }
    return joinFindings(found)
  },
}
