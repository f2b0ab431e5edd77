/**
 * Keys that the project's documents define and this version does not act upon yet. They are read and checked like any
 * other, so that a configuration written for the whole system is accepted; `orbit config check` notes each one that is
 * set. A key moves to keys.ts with the part that acts upon it.
 */

import { choice, count, duration, hour, type Setting, second } from '@orbitkv/base'
import { type ConfigKey, configKey } from './key.ts'

/** What a section waits for. */
const waits = {
  tiering: 'data tiering',
  monitoring: 'an exporter that pushes; Prometheus pulls /metrics, so set its scrape_interval instead',
}

export const laterKeys: readonly ConfigKey[] = [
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
