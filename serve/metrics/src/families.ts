/**
 * Metric families, and their Prometheus text format (version 0.0.4). Spec:
 * https://prometheus.io/docs/instrumenting/exposition_formats/
 */

import { assert } from '@orbitkv/base'
import type { Durations } from './durations.ts'

export type Labels = Readonly<Record<string, string>>

export interface Sample {
  /** Appended to the family's name: `_bucket`, `_sum` or `_count` for a histogram. */
  readonly suffix?: string
  readonly labels?: Labels
  readonly value: number
}

export interface Family {
  readonly name: string
  readonly type: 'counter' | 'gauge' | 'histogram'
  readonly help: string
  /**
   * Merge by taking the maximum instead of the sum (merge.ts): all workers report the same value, or only the largest
   * matters.
   */
  readonly isOfAll?: boolean
  readonly samples: readonly Sample[]
}

/** A number stands for one sample without labels. */
export function gauge(name: string, help: string, samples: number | readonly Sample[]): Family {
  return { name, type: 'gauge', help, samples: typeof samples === 'number' ? [{ value: samples }] : samples }
}

export function counter(name: string, help: string, samples: number | readonly Sample[]): Family {
  return { ...gauge(name, help, samples), type: 'counter' }
}

/** The samples come from `histogramOf`. */
export function histogram(name: string, help: string, samples: readonly Sample[]): Family {
  return { name, type: 'histogram', help, samples }
}

/** Makes a gauge of the whole node, which is not summed over its workers (see `isOfAll`). */
export function nodeGauge(name: string, help: string, samples: number | readonly Sample[]): Family {
  return { ...gauge(name, help, samples), isOfAll: true }
}

export function nodeCounter(name: string, help: string, samples: number | readonly Sample[]): Family {
  return { ...counter(name, help, samples), isOfAll: true }
}

/** Returns one sample for each entry, with the entry's name as the value of `label`. */
export function samplesBy(label: string, values: Readonly<Record<string, number>>): Sample[] {
  return Object.entries(values).map(([name, value]) => ({ labels: { [label]: name }, value }))
}

export function writeMetrics(families: readonly Family[]): string {
  const seen = new Set<string>()
  const lines: string[] = []
  for (const { name, type, help, samples } of families) {
    assert(/^[a-z_:][a-z0-9_:]*$/.test(name), 'the metric name is valid for Prometheus')
    assert(!seen.has(name), 'each metric family appears once')
    seen.add(name)
    if (samples.length === 0) continue
    lines.push(`# HELP ${name} ${help.replaceAll('\\', '\\\\').replaceAll('\n', '\\n')}`, `# TYPE ${name} ${type}`)
    for (const { suffix = '', labels = {}, value } of samples) {
      lines.push(`${name}${suffix}${labelText(labels)} ${numberText(value)}`)
    }
  }
  return `${lines.join('\n')}\n`
}

function labelText(labels: Labels): string {
  const parts = Object.entries(labels).map(([name, value]) => {
    const escaped = value.replaceAll('\\', '\\\\').replaceAll('"', '\\"').replaceAll('\n', '\\n')
    return `${name}="${escaped}"`
  })
  return parts.length === 0 ? '' : `{${parts.join(',')}}`
}

function numberText(value: number): string {
  if (Number.isFinite(value)) return String(value)
  return Number.isNaN(value) ? 'NaN' : value > 0 ? '+Inf' : '-Inf'
}

/** The exported bucket bounds, in microseconds. Powers of two coincide with bucket boundaries of `Durations`. */
const bounds = Array.from({ length: 23 }, (_, exponent) => 2 ** exponent)

/** Converts durations to the samples of a histogram in seconds. */
export function histogramOf(durations: Durations, labels: Labels = {}): Sample[] {
  const below = durations.below(bounds)
  const samples: Sample[] = bounds.map((bound, i) => ({
    suffix: '_bucket',
    labels: { ...labels, le: String(bound / 1e6) },
    value: below[i],
  }))
  return [
    ...samples,
    { suffix: '_bucket', labels: { ...labels, le: '+Inf' }, value: durations.count },
    { suffix: '_sum', labels, value: durations.sumMicroseconds / 1e6 },
    { suffix: '_count', labels, value: durations.count },
  ]
}
