/** Every warning, and every counter of refusals or failures, leads to a shipped alert or has a stated reason for none. */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { warningKinds, watchedCounters } from '@orbitkv/node/warning-parts'
import { root } from '../support/files.ts'
import { firingAlerts, noPromtool, rulesFile } from './prometheus.ts'

const read = (path: string): string => readFileSync(join(root, path), 'utf8')
const rules = readFileSync(rulesFile, 'utf8')

/** Why no rule reads a counter or a warning. A reason may name the alert that reports the same trouble. */
const reasons: Readonly<Record<string, string>> = {
  orbit_backup_failures_total: 'OrbitBackupStale fires once failures have left the backups behind',
  orbit_connections_cut_total: "one client's protocol error or limit ends only its own connection",
  orbit_disk_errors_total: 'OrbitDiskFailing fires at the first',
  orbit_disk_unreadable_blocks_total: 'OrbitStoreDamaged fires for the store that has the block',
  orbit_operation_failures_total: 'OrbitErrorRateHigh reads those of Redis, and the faults of the other protocols',
  orbit_orders_rejected_total: 'a rejection is the right answer to an invalid order',
  orbit_tier_failures_total: 'OrbitTierFailing fires while they last',
  orbit_actor_calls_total: "an actor's error goes to its caller, and work without a caller ends as a dead letter",
  settings: 'it describes a choice, and nothing fails',
  'disk-high': 'OrbitDiskHigh reads the size itself',
  'certificate-expiring': 'OrbitCertificateExpiring reads the time itself',
}

/** The counters that count no refusal or failure. A new counter must be listed here, or be covered. */
const ofWork = `actor_activations blocked_reads cluster_elections cold_fetches connections_received cpu_seconds
  event_loop_busy_seconds keys_expired keyspace_hits keyspace_misses orders_archived orders_events read_misses
  received_bytes sent_bytes slow_turns syncs`
  .split(/\s+/)
  .map((name) => `orbit_${name}_total`)

test('every counter of refusals or failures has an alert, or a reason for none', () => {
  const counters = read('docs/operating/metrics.md').match(/(?<=^\| `)\w+(?=` \| counter)/gm)!
  const watched = watchedCounters.map(({ counter }) => counter)
  const uncovered = counters.filter((name) => ![...ofWork, ...watched].includes(name) && !rules.includes(name))
  assert.deepEqual(
    uncovered.sort(),
    Object.keys(reasons)
      .filter((name) => name.startsWith('orbit_'))
      .sort(),
  )
  for (const name of watched) assert.ok(counters.includes(name), name)
  for (const alert of Object.values(reasons)
    .join()
    .match(/Orbit\w+/g)!)
    assert.ok(rules.includes(`alert: ${alert}\n`), alert)
})

test('every warning has an alert with a remedy in the runbook, or a reason for none', { skip: noPromtool }, () => {
  const series = new Map(
    warningKinds.map((kind) => [`orbit_node_warning{job="orbitkv",instance="a",kind="${kind}"}`, 1]),
  )
  const firing = firingAlerts(series).map((alert) => alert.split('/'))
  const silent = warningKinds.filter((kind) => !firing.some(([, its]) => its === kind))
  assert.deepEqual(
    silent.sort(),
    Object.keys(reasons)
      .filter((name) => !name.startsWith('orbit_'))
      .sort(),
  )
  for (const [alert, kind] of firing)
    if (alert === 'OrbitNodeWarning') assert.ok(read('docs/operating/runbook.md').includes(`| \`${kind}\` |`), kind)
})

test("every query of the dashboard selects one namespace's series", () => {
  const { panels } = JSON.parse(read('deploy/helm/orbitkv/files/dashboard.json'))
  for (const { expr } of panels.flatMap(({ targets }: { targets: object[] }) => targets))
    for (const selector of expr.match(/\{.*?\}/g)) assert.ok(selector.includes('namespace=~"$namespace|"'), expr)
})
