/** Reads metrics of every node through /v1/metrics. */

import { api } from './api.ts'
import { type Query, useQuery } from './hooks.ts'

export interface MetricSample {
  readonly name: string
  /** Includes `node`. */
  readonly labels: Readonly<Record<string, string>>
  readonly value: number
}

const pollMs = 2000
/** For each reply, its sums by a metric's name and the names of some labels, and then by their values. */
const sums = new WeakMap<readonly MetricSample[], Map<string, Map<string, number>>>()

export function useMetrics(...prefixes: string[]): Query<MetricSample[]> {
  const load = async () => (await api<{ samples: MetricSample[] }>(`v1/metrics?prefix=${prefixes.join(',')}`)).samples
  return useQuery(load, prefixes, pollMs)
}

/** The sum of the matching samples; undefined if there are none. A page asks for each shard, so one pass answers all. */
export function total(
  samples: readonly MetricSample[] | undefined,
  name: string,
  labels: Readonly<Record<string, string>> = {},
): number | undefined {
  if (samples === undefined) return undefined
  const names = Object.keys(labels)
  const keyOf = (some: MetricSample['labels']): string => JSON.stringify(names.map((label) => some[label]))
  const known = sums.get(samples) ?? new Map<string, Map<string, number>>()
  const question = `${name} ${names}`
  if (!known.has(question)) {
    const groups = new Map<string, number>()
    for (const sample of samples.filter((one) => one.name === name))
      groups.set(keyOf(sample.labels), (groups.get(keyOf(sample.labels)) ?? 0) + sample.value)
    sums.set(samples, known.set(question, groups))
  }
  return known.get(question)!.get(keyOf(labels))
}
