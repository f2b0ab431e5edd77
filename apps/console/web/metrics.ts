/** Reads metrics of every node through /v1/metrics. */

import { api } from './api.ts'
import { sum } from './format.ts'
import { type Query, useQuery } from './hooks.ts'

export interface MetricSample {
  readonly name: string
  /** Includes `node`. */
  readonly labels: Readonly<Record<string, string>>
  readonly value: number
}

const pollMs = 2000

export function useMetrics(...prefixes: string[]): Query<MetricSample[]> {
  const load = async () => (await api<{ samples: MetricSample[] }>(`v1/metrics?prefix=${prefixes.join(',')}`)).samples
  return useQuery(load, prefixes, pollMs)
}

/** The sum of the matching samples; undefined if there are none. */
export function total(
  samples: readonly MetricSample[] | undefined,
  name: string,
  labels: Readonly<Record<string, string>> = {},
): number | undefined {
  const matching = (samples ?? []).filter(
    (sample) =>
      sample.name === name && Object.entries(labels).every(([label, value]) => sample.labels[label] === value),
  )
  return matching.length === 0 ? undefined : sum(matching.map(({ value }) => value))
}
