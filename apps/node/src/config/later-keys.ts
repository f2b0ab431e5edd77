/**
 * Keys that the project's documents define and this version does not act upon yet. They are read and checked like any
 * other, so that a configuration written for the whole system is accepted; `orbit config check` notes each one that is
 * set. A key moves to keys.ts with the part that acts upon it.
 */

import { choice, count, duration, flag, hour, type Setting, second, text } from '@orbitkv/base'
import { type ConfigKey, configKey } from './key.ts'

/** What a section waits for. */
const waits = {
  lsm: 'the engine lsm_tree',
  tiering: 'data tiering',
  monitoring: 'an exporter that pushes; Prometheus pulls /metrics, so set its scrape_interval instead',
}

export const laterKeys: readonly ConfigKey[] = [
  ...section('persistence.lsm_tree', waits.lsm, {
    type: choice({ default: 'lsm_tree', choices: ['lsm_tree'], why: 'names the engine that the section is for' }),
    data_dir: text({ default: './data', why: 'the folder of the store' }),
    memtable_size_mb: count({
      default: 256,
      min: 1,
      max: 65_536,
      why: 'a larger table in memory means fewer and larger files',
    }),
    max_levels: count({ default: 8, min: 1, max: 16, why: 'levels of sorted files' }),
    level_size_multiplier: count({
      default: 10,
      min: 2,
      max: 100,
      why: 'how much larger each level is than the one above',
    }),
    compaction_strategy: compactionStrategy(),
    bloom_filter_enabled: flag({ default: true, why: 'spares reads of files that cannot hold the key' }),
    compression: text({ default: 'Lz4', why: 'compression of sorted files' }),
    enable_snapshots: flag({ default: true, why: 'takes snapshots from time to time' }),
    snapshot_interval_secs: count({ default: 300, min: 1, max: 86_400, why: 'time between snapshots' }),
  }),
  ...section('data_tiering', waits.tiering, {
    hot_data_threshold_hours: count({
      default: 24,
      min: 1,
      max: 87_600,
      why: 'younger data stays on the fastest disk',
    }),
    warm_data_threshold_days: count({ default: 30, min: 1, max: 3650, why: 'older data goes to cold storage' }),
    cold_storage_backend: choice({ default: 's3', choices: ['s3'], why: 'where cold data goes' }),
  }),
  ...section('monitoring', waits.monitoring, {
    export_interval: duration({
      default: 30 * second,
      min: 1 * second,
      max: 1 * hour,
      why: 'time between two exports',
    }),
  }),
]

function section(path: string, later: string, settings: Readonly<Record<string, Setting<unknown>>>): ConfigKey[] {
  return Object.entries(settings).map(([name, setting]) => configKey(`${path}.${name}`, setting, { later }))
}

function compactionStrategy(): Setting<unknown> {
  const fields: Record<string, string> = { Leveled: 'size_ratio', Universal: 'ratio_threshold' }
  const expected = {
    fault: 'must be { type = "Leveled", size_ratio = 10.0 } or { type = "Universal", ratio_threshold = 4.0 }',
  }
  return {
    kind: 'text',
    default: 'Leveled, size_ratio 10',
    why: 'how sorted files are merged',
    parse(raw) {
      if (typeof raw !== 'object' || raw === null) return expected
      const { type, ...rest } = raw as Record<string, unknown>
      const field = typeof type === 'string' ? fields[type] : undefined
      if (field === undefined || Object.keys(rest).some((name) => name !== field)) return expected
      const ratio = rest[field] ?? (type === 'Leveled' ? 10 : 4)
      return typeof ratio === 'number' && ratio > 1 ? { value: `${type}, ${field} ${ratio}` } : expected
    },
  }
}
