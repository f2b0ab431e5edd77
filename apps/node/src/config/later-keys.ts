/**
 * Keys that the project's documents define and this version does not act upon yet. They are read and checked like any
 * other, so that a configuration written for the whole system is accepted; `orbit config check` notes each one that is
 * set. A key moves to keys.ts with the part that acts upon it.
 */

import { duration, hour, type Setting, second } from '@orbitkv/base'
import { type ConfigKey, configKey } from './key.ts'

/** What a section waits for. */
const waits = {
  monitoring: 'an exporter that pushes; Prometheus pulls /metrics, so set its scrape_interval instead',
}

export const laterKeys: readonly ConfigKey[] = [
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
