/**
 * Reduces a node's metrics to the few totals that the console's live charts need. The samples are selected in the same
 * way as in the Prometheus alert rules.
 */

import { Durations, type Family, histogramOf } from '@orbitkv/metrics'
import * as v from 'valibot'

const described = (description: string) => v.pipe(v.number(), v.description(description))
const histogram = v.pipe(v.array(v.number()), v.description('Requests that took at most each of latencyBounds'))

export const activitySchema = v.object({
  time: described("The node's clock in Unix milliseconds"),
  requests: described('Operations of every protocol since the node started'),
  errors: described('Redis error replies and the faults of the server on other protocols'),
  readLatency: histogram,
  writeLatency: histogram,
  ...v.entriesFromList(['cpuSeconds', 'connections', 'memoryBytes', 'diskBytes'], v.number()),
})

export type Activity = v.InferOutput<typeof activitySchema>

const bucketLabels = histogramOf(new Durations()).flatMap(({ labels }) => labels?.le ?? [])
/**
 * The upper bounds of the latency buckets, in seconds. The last bucket is unbounded, and is given twice the previous
 * bound.
 */
export const latencyBounds: number[] = bucketLabels.map((le, i) => Number(le) || 2 * Number(bucketLabels[i - 1]))

const readCommands = /^(get|mget|exists|hget|hmget|sismember|zscore)$/
const routineErrors = /^(MOVED|ASK|NOSCRIPT)$/

export function activityOf(families: readonly Family[], time: number): Activity {
  const samples = (name: string, isWanted: (labels: Readonly<Record<string, string>>) => boolean = () => true) =>
    families.find((family) => family.name === `orbit_${name}`)?.samples.filter(({ labels = {} }) => isWanted(labels)) ??
    []
  const total = (...lists: Family['samples'][]): number => lists.flat().reduce((sum, { value }) => sum + value, 0)
  const buckets = (...lists: Family['samples'][]): number[] =>
    bucketLabels.map((le) => total(lists.flat().filter(({ labels }) => labels?.le === le)))
  return {
    time,
    requests: total(samples('operations_total')),
    errors:
      total(
        samples('errors_total', ({ error }) => !routineErrors.test(error)),
        samples('operation_faults_total'),
      ) - total(samples('handshake_errors_total')),
    readLatency: buckets(
      samples('command_duration_seconds', ({ command }) => readCommands.test(command)),
      samples('read_duration_seconds'),
    ),
    writeLatency: buckets(samples('write_duration_seconds')),
    cpuSeconds: total(samples('cpu_seconds_total')),
    connections: total(samples('client_connections')),
    memoryBytes: total(samples('memory_usage_bytes')),
    diskBytes: total(samples('storage_used_bytes')),
  }
}
