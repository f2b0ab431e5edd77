/** Evaluates the shipped alert rules with promtool, on series that were scraped from real servers. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { root } from '../support/files.ts'

export const rulesFile: string = join(root, 'deploy/helm/orbitkv/files/alerts.yml')
export const noPromtool: string | false =
  spawnSync('promtool', ['--version']).status !== 0 && 'promtool is not installed (Debian: prometheus)'

/** The value of each series, named with the labels that Prometheus would add. */
export type Scrape = ReadonlyMap<string, number>

/** Longer than any rule waits. */
const minutes = 20

/** Scrapes the metrics URL of each instance. One that does not answer has only `up`, which is 0. */
export async function scrape(urls: Readonly<Record<string, string>>): Promise<Scrape> {
  const series = new Map<string, number>()
  for (const [instance, url] of Object.entries(urls)) {
    const page = await fetch(url).then(
      async (reply) => (reply.ok ? `up 1\n${await reply.text()}` : 'up 0'),
      () => 'up 0',
    )
    for (const [, name, labels = '', value] of page.matchAll(/^(\w+)(?:\{(.*)\})? (\S+)$/gm)) {
      series.set(`${name}{job="orbitkv",instance="${instance}",${labels}}`, Number(value))
    }
  }
  return series
}

/** The largest value among the series whose name and labels match. */
export function highest(series: Scrape, pattern: RegExp): number {
  return Math.max(...Array.from(series, ([name, value]) => (pattern.test(name) ? value : Number.NEGATIVE_INFINITY)))
}

/**
 * The alerts that fire if the state of a scrape lasts: its gauges stay as they are, and its counters rise each minute as
 * they have since `before`. An alert with a `kind` label is returned as `NAME/KIND`.
 */
export function firingAlerts(now: Scrape, before: Scrape = now): string[] {
  const input_series = Array.from(now, ([series, value]) => {
    const step = /_(total|bucket|sum|count)\{/.test(series) ? value - (before.get(series) ?? 0) : 0
    // The clock of promtool starts at 0.
    if (series.startsWith('orbit_certificate_expiry')) value -= Date.now() / 1000
    return { series, values: `${value.toFixed(6)}+${Math.max(0, step).toFixed(6)}x${minutes}` }
  })
  // promtool only compares. Expecting nothing makes it print what it got, which is at least the `vector(1)`.
  const expr = 'group by (alertname, kind) (ALERTS{alertstate="firing"}) or vector(1)'
  const promql_expr_test = [{ expr, eval_time: `${minutes}m`, exp_samples: [] }]
  const input = JSON.stringify({ rule_files: [rulesFile], tests: [{ interval: '1m', input_series, promql_expr_test }] })
  const { stdout, stderr } = spawnSync('sh', ['-c', 'cat | promtool test rules /dev/stdin'], {
    input,
    encoding: 'utf8',
  })
  const got = /got: *(.*)/.exec(stdout + stderr)
  assert.ok(got !== null, stdout + stderr)
  return Array.from(got[1].matchAll(/alertname="(\w+)"(?:, ?kind="([\w-]+)")?/g), ([, name, kind]) =>
    kind === undefined ? name : `${name}/${kind}`,
  ).sort()
}

/** Asserts that these alerts are among those that fire. A busy machine may rightly raise others, such as latency. */
export function assertFires(expected: readonly string[], now: Scrape, before?: Scrape): void {
  const firing = firingAlerts(now, before)
  assert.deepEqual(
    expected.filter((alert) => !firing.includes(alert)),
    [],
    `firing: ${firing.join(', ')}`,
  )
}
