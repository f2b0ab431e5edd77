/**
 * The component that exports the `[monitoring.alerts]` thresholds as a metric, so that the same Prometheus alert rules
 * work with every configuration.
 */

import { type Family, nodeGauge } from '@orbitkv/metrics'
import { alertSettings, thresholdPath } from '../../config/monitoring-keys.ts'
import type { Component, WorkerContext } from '../component.ts'

export function start({ config }: WorkerContext): Component {
  const thresholds: Family = nodeGauge(
    'orbit_alert_threshold',
    'Settings of [monitoring.alerts], in seconds, as a ratio or as a count.',
    Object.entries(alertSettings).map(([signal, { kind }]) => {
      const divisor = kind === 'duration' ? 1000 : kind === 'text' ? 100 : 1
      return { labels: { signal }, value: Number.parseFloat(String(config.get(thresholdPath(signal)))) / divisor }
    }),
  )
  return { metrics: () => [thresholds] }
}
