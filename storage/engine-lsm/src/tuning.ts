/** The flush and compaction parameters derived from the settings. Plain data, so that it can be sent to the worker. */

import { KiB, MiB } from '@orbitkv/base'
import type { LsmConfig } from './config.ts'

export interface Tuning {
  readonly strategy: 'leveled' | 'universal'
  /** The number of level 0 runs that triggers a compaction. */
  readonly runsPerMerge: number
  /** The same while memtables fill quickly. A merge of more runs rewrites the level below less often. */
  readonly busyRunsPerMerge: number
  /** With this many runs in level 0, flushes wait for compaction. */
  readonly runsMax: number
  readonly lastLevel: number
  /** The size ratio of the strategy. */
  readonly ratio: number
  /** Largest target size of the level that level 0 is merged into. */
  readonly baseLevelBytes: number
  /** The approximate maximum output of one routine compaction. */
  readonly jobBytesMax: number
  readonly fileBytes: number
  /** A smaller file is merged with its neighbours even if it overlaps none, and a smaller run is not split by section. */
  readonly keptBytesMin: number
  /** 0: no filter. */
  readonly bloomBitsPerKey: number
  readonly compresses: boolean
}

const presets = {
  mixed: { strategy: 'leveled', runsPerMerge: 4, bloomBitsPerKey: 10 },
  write_heavy: { strategy: 'universal', runsPerMerge: 6, bloomBitsPerKey: 10 },
  read_heavy: { strategy: 'leveled', runsPerMerge: 2, bloomBitsPerKey: 14 },
} as const

export function tuningOf(config: LsmConfig): Tuning {
  const preset = presets[config.lsmTuning]
  const strategy = config.lsmCompaction === 'auto' ? preset.strategy : config.lsmCompaction
  const mergedBytes = preset.runsPerMerge * config.lsmMemtableBytes
  const fileBytes = Math.min(64 * MiB, Math.max(8 * KiB, config.lsmMemtableBytes / 4))
  return {
    strategy,
    runsPerMerge: preset.runsPerMerge,
    busyRunsPerMerge: (strategy === 'leveled' ? 2 : 1) * preset.runsPerMerge,
    runsMax: (strategy === 'leveled' ? 6 : 4) * preset.runsPerMerge,
    lastLevel: config.lsmLevelsMax,
    ratio: (strategy === 'leveled' ? config.lsmLevelPercent : config.lsmUniversalPercent) / 100,
    // A level much smaller than one merge of level 0 would only add a rewrite.
    baseLevelBytes: 2 * mergedBytes,
    // Enough for level 0 and the level below it, even if level 0 is behind.
    jobBytesMax: strategy === 'leveled' ? 4 * mergedBytes : Number.POSITIVE_INFINITY,
    fileBytes,
    keptBytesMin: fileBytes / 8,
    bloomBitsPerKey: config.lsmBloomFilter ? config.lsmBloomBitsPerKey || preset.bloomBitsPerKey : 0,
    compresses: config.lsmCompression === 'lz4',
  }
}
