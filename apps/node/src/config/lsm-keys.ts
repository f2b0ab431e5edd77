/** The `[persistence.lsm_tree]` section, and its mapping to engine settings. */

import { choice, count, flag, MiB, type Setting, second, text } from '@orbitkv/base'
import { type LsmConfig, lsmConfig } from '@orbitkv/engine-lsm/config'
import { keysOf } from './key.ts'
import type { ValueOf } from './keys.ts'

const section = 'persistence.lsm_tree'
const { settings } = lsmConfig
const ratioFields: Readonly<Record<string, string>> = { Leveled: 'size_ratio', Universal: 'ratio_threshold' }

export const lsmKeys = keysOf(`${section}.`, {
  type: choice({ default: 'lsm_tree', choices: ['lsm_tree'], why: 'the engine that this section configures' }),
  data_dir: text({
    default: './data',
    why: 'the data directory with this backend, unless persistence.mmap.data_dir overrides it',
  }),
  memtable_size_mb: count({
    default: 256,
    min: 1,
    max: 65_536,
    why: 'size of each of the two memtables; values above 1024 act as 1024',
  }),
  block_cache_size: settings.lsmCacheBytes,
  block_cache_size_mb: count({
    default: 0,
    min: 0,
    max: 65_536,
    why: 'the same in MiB; 0 leaves it to block_cache_size',
  }),
  tuning: settings.lsmTuning,
  max_levels: settings.lsmLevelsMax,
  level_size_multiplier: count({
    default: 10,
    min: 2,
    max: 100,
    why: 'size of a level relative to the one above, unless compaction_strategy has a size_ratio',
  }),
  compaction_strategy: compactionStrategy(),
  bloom_filter_enabled: settings.lsmBloomFilter,
  bloom_filter_bits_per_key: settings.lsmBloomBitsPerKey,
  compression: compression(),
  enable_snapshots: flag({ default: true, why: 'save the memtable periodically, which shortens recovery' }),
  snapshot_interval_secs: count({ default: 300, min: 1, max: 86_400, why: 'time between snapshots' }),
})

export function lsmSettings(valueOf: ValueOf): LsmConfig {
  const [strategy = 'auto', , ratio] = valueOf(`${section}.compaction_strategy`).split(/,? /)
  const percent = (fallback: unknown): number => Math.round(100 * Number(ratio ?? fallback))
  return lsmConfig.parse({
    lsmMemtableBytes: Math.min(valueOf(`${section}.memtable_size_mb`) * MiB, Number(settings.lsmMemtableBytes.max)),
    lsmCacheBytes: valueOf(`${section}.block_cache_size_mb`) * MiB || valueOf(`${section}.block_cache_size`),
    lsmTuning: valueOf(`${section}.tuning`),
    lsmCompaction: strategy.toLowerCase(),
    lsmLevelsMax: valueOf(`${section}.max_levels`),
    lsmLevelPercent: percent(valueOf(`${section}.level_size_multiplier`)),
    lsmUniversalPercent: percent(4),
    lsmBloomFilter: valueOf(`${section}.bloom_filter_enabled`),
    lsmBloomBitsPerKey: valueOf(`${section}.bloom_filter_bits_per_key`),
    lsmCompression: valueOf(`${section}.compression`).toLowerCase(),
    lsmSnapshotIntervalMs: valueOf(`${section}.enable_snapshots`)
      ? valueOf(`${section}.snapshot_interval_secs`) * second
      : 0,
  })
}

function compression(): Setting<string> {
  const { why } = settings.lsmCompression
  const known = choice({ default: 'Lz4', choices: ['Lz4', 'None'], why })
  const capitalized = (name: string): string => name.charAt(0).toUpperCase() + name.slice(1).toLowerCase()
  return { ...known, parse: (raw) => known.parse(typeof raw === 'string' ? capitalized(raw) : raw) }
}

/**
 * The compaction strategy setting. It accepts a TOML table or just the strategy's name, and yields text such as
 * `Leveled, size_ratio 10`.
 */
function compactionStrategy(): Setting<string> {
  const expected = {
    fault: 'must be { type = "Leveled", size_ratio = 10.0 } or { type = "Universal", ratio_threshold = 4.0 }',
  }
  return {
    kind: 'text',
    default: 'auto',
    why: 'Leveled or Universal; auto follows the tuning',
    parse(raw) {
      if (raw === 'auto') return { value: raw }
      const { type, ...rest } = (typeof raw === 'object' ? { ...raw } : { type: raw }) as Record<string, unknown>
      if (typeof type !== 'string' || !Object.hasOwn(ratioFields, type)) return expected
      const field = ratioFields[type]
      if (Object.keys(rest).some((name) => name !== field)) return expected
      const ratio = rest[field]
      if (ratio === undefined) return { value: type }
      if (typeof ratio === 'number' && ratio >= 1.01 && ratio <= 100) return { value: `${type}, ${field} ${ratio}` }
      return { fault: `${field} must be a number from 1.01 to 100` }
    },
  }
}
