/** Keys that are accepted and validated, so that existing files load, but have no effect. */

import { duration, hour, second } from '@orbitkv/base'
import { configKey } from './key.ts'

export const laterKeys = [
  configKey(
    'monitoring.export_interval',
    duration({ default: 30 * second, min: 1 * second, max: 1 * hour, why: 'interval between exports' }),
    { later: 'Prometheus pulls /metrics at its own scrape_interval' },
  ),
]
