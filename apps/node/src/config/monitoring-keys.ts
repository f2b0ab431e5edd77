/**
 * The `[monitoring.alerts]` and `[monitoring.traces]` sections. server/monitoring/thresholds.ts exports the alert
 * thresholds as a metric, which the Prometheus alert rules read.
 */

import { count, day, duration, minute, type Setting, second } from '@orbitkv/base'
import { configKey } from './key.ts'
import type { ValueOf } from './keys.ts'
import type { Env } from './load.ts'

const latency = { min: 1, max: 10 * minute }

/** The alert thresholds, keyed by the `signal` label of `orbit_alert_threshold`. */
export const alertSettings = {
  write_latency_p95: duration({
    ...latency,
    default: 100,
    why: 'write latency above which OrbitWriteLatencyHigh fires',
  }),
  read_latency_p95: duration({ ...latency, default: 10, why: 'read latency above which OrbitReadLatencyHigh fires' }),
  memory_usage: percent('80%', 'use of memory or of maxmemory above which OrbitMemoryHigh fires'),
  disk_usage: percent('85%', 'use of the disk or the quota above which OrbitDiskHigh or OrbitQuotaHigh fires'),
  error_rate: percent('0.1%', 'share of failed requests above which OrbitErrorRateHigh fires'),
  replication_lag: duration({
    ...latency,
    default: second,
    why: 'follower lag above which OrbitReplicationLagHigh fires',
  }),
  backup_age: duration({
    default: 15 * minute,
    min: second,
    max: 366 * day,
    why: 'backup age above which OrbitBackupStale fires; keep it above backup.archive_every',
  }),
  certificate_expiry: duration({
    default: 14 * day,
    min: second,
    max: 366 * day,
    why: 'remaining life of a certificate below which OrbitCertificateExpiring fires',
  }),
  archive_backlog: count({
    default: 1_000_000,
    min: 1,
    max: 1e12,
    why: 'unarchived finished orders on one shard above which OrbitArchiveBacklog fires',
  }),
}

type ThresholdPath = `monitoring.alerts.${keyof typeof alertSettings}_threshold`

export const alertKeys = Object.entries(alertSettings).map(([signal, setting]) =>
  configKey<ThresholdPath, number | string>(thresholdPath(signal), setting),
)

export function thresholdPath(signal: string): ThresholdPath {
  return `monitoring.alerts.${signal}_threshold` as ThresholdPath
}

const collectorUrl: Setting<string> = {
  kind: 'text',
  default: '',
  why: 'URL of the OpenTelemetry collector that receives traces by OTLP over HTTP; empty: OTEL_EXPORTER_OTLP_ENDPOINT, or no tracing',
  parse(raw) {
    if (raw === '') return { value: '' }
    const url = URL.parse(String(raw))
    if (url === null || !/^https?:$/.test(url.protocol)) return { fault: 'must be a URL such as http://localhost:4318' }
    if (url.username + url.password === '') return { value: String(raw) }
    return { fault: 'must have no user or password; put credentials in OTEL_EXPORTER_OTLP_HEADERS' }
  },
}

export const traceKeys = [
  configKey('monitoring.traces.endpoint', collectorUrl),
  configKey(
    'monitoring.traces.sample',
    percent('1%', 'share of the requests without a traceparent that start a trace'),
  ),
]

/** Whether the setting or one of OpenTelemetry's standard variables names a collector. */
export function hasCollector(valueOf: ValueOf, env: Env): boolean {
  return Boolean(
    valueOf('monitoring.traces.endpoint') || env.OTEL_EXPORTER_OTLP_TRACES_ENDPOINT || env.OTEL_EXPORTER_OTLP_ENDPOINT,
  )
}

function percent(fallback: string, why: string): Setting<string> {
  return {
    kind: 'text',
    default: fallback,
    why,
    parse(raw) {
      const match = typeof raw === 'string' ? /^(\d+(?:\.\d+)?)%$/.exec(raw) : null
      if (match === null || Number(match[1]) > 100) return { fault: 'must be a share such as 80%' }
      return { value: raw as string }
    },
  }
}
