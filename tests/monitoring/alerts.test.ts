/** Every alert fires on bad data and stays silent on good data, under promtool, and has a runbook entry. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { parse } from 'yaml'
import { root, temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'
import { noPromtool, rulesFile } from './prometheus.ts'

const alerts: { alert: string; labels: object }[] = parse(readFileSync(rulesFile, 'utf8'))
  .groups.flatMap(({ rules }: { rules: object[] }) => rules)
  .filter((rule: object) => 'alert' in rule)

const steady = (value: number) => `${value}+0x30`
const rising = (step: number) => `0+${step}x30`
/** A histogram with all observations below `le`. */
const histogram = (name: string, labels: string, le: number) => ({
  [`${name}_bucket{${labels}le="${le}"}`]: rising(100),
  [`${name}_bucket{${labels}le="+Inf"}`]: rising(100),
})
const node = { instance: 'a' }

/** Each case: alert, summary, labels besides the job, series as a function of a value, a bad value, a good value. */
const cases: [string, string, object, (value: number) => Record<string, string>, number, number][] = [
  ['NodeDown', 'a does not answer scrapes', node, (v) => ({ 'up{}': steady(v) }), 0, 1],
  ['AllNodesDown', 'no node answers scrapes', {}, (v) => ({ 'up{}': v === 0 ? '1+0x5 stale' : steady(1) }), 0, 1],
  ['StoreFailed', 'a refuses writes after a disk failure', node, (v) => ({ 'orbit_store_failed{}': steady(v) }), 1, 0],
  ['StoreDamaged', 'a has damaged or missing data', node, (v) => ({ 'orbit_store_damaged{}': steady(v) }), 1, 0],
  [
    'WriteLatencyHigh',
    'Writes on a take 380ms',
    node,
    (v) => histogram('orbit_write_duration_seconds', '', v),
    0.4,
    0.2,
  ],
  [
    'WriteLatencyHigh',
    'Writes on a take 380ms',
    node,
    (v) => histogram('orbit_http_request_duration_seconds', 'route="put",', v),
    0.4,
    0.2,
  ],
  [
    'ReadLatencyHigh',
    'p95 read latency on a is 19ms',
    node,
    (v) => histogram('orbit_command_duration_seconds', 'command="get",', v),
    0.02,
    0.01,
  ],
  [
    'ErrorRateHigh',
    '1% of the requests to a fail',
    node,
    (v) => ({
      'orbit_operations_total{command="get"}': rising(10_000),
      'orbit_errors_total{error="MISCONF"}': rising(v),
      'orbit_errors_total{error="MOVED"}': rising(5000),
    }),
    100,
    5,
  ],
  [
    'ErrorRateHigh',
    '50% of the requests to a fail',
    node,
    (v) => ({
      'orbit_http_requests_total{route="get",status="404"}': rising(100),
      'orbit_http_requests_total{route="get",status="503"}': rising(v),
    }),
    100,
    0,
  ],
  [
    'MemoryHigh',
    'a uses 81% of its memory',
    node,
    (v) => ({ 'orbit_memory_usage_bytes{}': steady(v), 'orbit_memory_total_bytes{}': steady(100) }),
    81,
    79,
  ],
  [
    'DiskHigh',
    'a uses 51% of its disk',
    node,
    (v) => ({ 'orbit_storage_used_bytes{}': steady(v), 'orbit_storage_total_bytes{}': steady(100) }),
    51,
    49,
  ],
  [
    'QuorumLost',
    'Shards of orbitkv without a leader: 2',
    {},
    (v) => ({
      'orbit_cluster_leaderless_shards{}': steady(v),
      'orbit_cluster_leaderless_shards{pod="cut-off"}': steady(6),
    }),
    2,
    0,
  ],
  [
    'UnderReplicated',
    'Shards of orbitkv with too few replicas: 1',
    {},
    (v) => ({ 'orbit_cluster_under_replicated_shards{}': steady(v) }),
    1,
    0,
  ],
  ['CoordinatorDown', 'a cannot reach etcd', node, (v) => ({ 'orbit_cluster_coordinator_up{}': steady(v) }), 0, 1],
  [
    'NodeProblem',
    'a reports clock',
    { ...node, kind: 'clock' },
    (v) => ({ 'orbit_cluster_node_problem{kind="clock"}': steady(v) }),
    1,
    0,
  ],
  [
    'DiskFailing',
    'a can store nothing: disk-hung',
    { ...node, kind: 'disk-hung' },
    (v) => ({ 'orbit_node_problem{kind="disk-hung"}': steady(v) }),
    1,
    0,
  ],
  [
    'MemoryHigh',
    'a uses 95% of its maxmemory',
    { ...node, kind: 'maxmemory' },
    (v) => ({ 'orbit_maxmemory_held_ratio{}': steady(v) }),
    0.95,
    0.3,
  ],
  [
    'QuotaHigh',
    'A store on a uses 51% of its quota',
    node,
    (v) => ({ 'orbit_storage_quota_used_ratio{}': steady(v) }),
    0.51,
    0.49,
  ],
  ['WriteLatencyHigh', 'Writes on a take 3s', node, (v) => ({ 'orbit_durable_lag_seconds{}': steady(v) }), 3, 0.1],
  [
    'ShardTimeAhead',
    'The time of shard 0 is 8h 0m 0s ahead',
    { shard: '0' },
    (v) => ({ 'orbit_shard_time_ahead_seconds{shard="0"}': steady(v) }),
    28_800,
    10,
  ],
  [
    'ReplicationLagHigh',
    'b is 2s behind',
    { follower: 'b' },
    (v) => ({ 'orbit_replication_lag_seconds{shard="0",follower="b"}': steady(v) }),
    2,
    0.5,
  ],
  [
    'BackupStale',
    'The newest backup of orbitkv is 20m 0s old',
    {},
    (v) => ({ 'orbit_backup_age_seconds{shard="0"}': steady(v) }),
    1200,
    60,
  ],
  [
    'BackupStale',
    'The newest backup of orbitkv is +Inf old',
    {},
    (v) => ({ 'orbit_backup_age_seconds{shard="0"}': steady(60), 'orbit_backup_incomplete{shard="0"}': steady(v) }),
    1,
    0,
  ],
  [
    'BackupStale',
    'The newest backup of orbitkv is +Inf old',
    {},
    (v) => ({ 'orbit_backup_age_seconds{shard="0"}': steady(60), [`orbit_shard_leader{shard="${v}"}`]: steady(1) }),
    1,
    0,
  ],
  [
    'CertificateExpiring',
    'The TLS certificates of a expire in 1d 0h 0m 0s',
    { ...node, use: 'TLS certificates' },
    (days) => ({ 'orbit_certificate_expiry_seconds{use="TLS certificates"}': steady(1200 + days * 86_400) }),
    1,
    15,
  ],
  [
    'ReadLatencyHigh',
    'p95 read latency on a is 19ms',
    node,
    (v) => histogram('orbit_read_duration_seconds', '', v),
    0.02,
    0.01,
  ],
  [
    'ErrorRateHigh',
    '1% of the requests to a fail',
    node,
    (v) => ({
      'orbit_read_duration_seconds_count{}': steady(0),
      'orbit_operations_total{command="http|put"}': rising(10_000),
      'orbit_operation_faults_total{command="http|put"}': rising(v),
      'orbit_http_requests_total{route="put",status="503"}': rising(v),
    }),
    100,
    6,
  ],
  [
    'ErrorRateHigh',
    '1% of the requests to a fail',
    node,
    (v) => ({
      'orbit_operations_total{command="get"}': rising(10_000),
      'orbit_errors_total{error="ERR"}': rising(500 + v),
      'orbit_handshake_errors_total{}': rising(500),
    }),
    100,
    0,
  ],
  [
    'DiskHigh',
    'a uses 51% of its disk',
    node,
    (v) => ({ 'orbit_disk_used_bytes{}': steady(v), 'orbit_disk_total_bytes{}': steady(100) }),
    51,
    49,
  ],
  [
    'NodeWarning',
    'a reports backups-lost',
    { ...node, kind: 'backups-lost' },
    (v) => ({ 'orbit_node_warning{kind="backups-lost"}': steady(v), 'orbit_node_warning{kind="settings"}': steady(1) }),
    1,
    0,
  ],
  [
    'WritesRefused',
    'a keeps refusing writes',
    { ...node, kind: 'writes-refused' },
    (v) => ({ 'orbit_node_warning{kind="writes-refused"}': steady(v) }),
    1,
    0,
  ],
  [
    'StandbyBehind',
    'The standby orbitkv is 1m 0s behind its primary',
    {},
    (v) => ({ 'orbit_region_standby{}': steady(1), 'orbit_region_lag_seconds{shard="0"}': steady(v) }),
    60,
    1,
  ],
  [
    'StandbyBehind',
    'The standby orbitkv is +Inf behind its primary',
    {},
    (v) => ({ 'orbit_region_standby{}': steady(v) }),
    1,
    0,
  ],
  ['TierFailing', 'Tiering fails on a', node, (v) => ({ 'orbit_tier_failing{shard="0"}': steady(v) }), 1, 0],
  [
    'ArchiveBacklog',
    '2M finished orders of one shard wait for the archive',
    {},
    (v) => ({ 'orbit_orders_archive_backlog{shard="0"}': steady(v) }),
    2e6,
    1e4,
  ],
]

test('alerts fire beyond the thresholds that a server is configured with', { skip: noPromtool }, async (t) => {
  const folder = temporaryFolder(t).path
  const config = '[monitoring.alerts]\nwrite_latency_p95_threshold = "250ms"\ndisk_usage_threshold = "50%"\n'
  writeFileSync(join(folder, 'orbit.toml'), config)
  const server = await startServer(['--workers', '2'], { folder })
  t.after(() => server.stop())
  const [line] = await server.run.says(/^.*\n/)
  const page = await (await fetch(JSON.parse(line).metrics)).text()
  const thresholds = Array.from(page.matchAll(/^(orbit_alert_threshold\S+) (.+)$/gm), ([, name, value]) => [
    name,
    steady(Number(value)),
  ])

  const tests = cases.flatMap(([name, summary, labels, seriesOf, bad, good]) =>
    [bad, good].map((value) => {
      const alertname = `Orbit${name}`
      const exp_labels = { job: 'orbitkv', ...labels, ...alerts.find(({ alert }) => alert === alertname)?.labels }
      return {
        interval: '1m',
        input_series: [...thresholds, ...Object.entries(seriesOf(value))].map(([series, values]) => ({
          series: series.replace('{', '{job="orbitkv",instance="a",'),
          values,
        })),
        alert_rule_test: [
          {
            eval_time: '20m',
            alertname,
            exp_alerts: value === bad ? [{ exp_labels, exp_annotations: { summary } }] : [],
          },
        ],
      }
    }),
  )
  writeFileSync(join(folder, 'tests.json'), JSON.stringify({ rule_files: [rulesFile], tests }))
  const { status, stdout, stderr } = spawnSync('promtool', ['test', 'rules', 'tests.json'], { cwd: folder })
  assert.equal(status, 0, `${stdout}${stderr}`)
})

test('every alert has a case here, a test that causes it, and a runbook entry', () => {
  const names = alerts.map(({ alert }) => alert).sort()
  const runbook = readFileSync(join(root, 'docs/operating/runbook.md'), 'utf8')
  assert.deepEqual([...new Set(cases.map(([name]) => `Orbit${name}`))].sort(), names)
  const causing = ['server-problems.test.ts', 'cluster-problems.ts'].map((name) =>
    readFileSync(join(import.meta.dirname, name), 'utf8'),
  )
  assert.deepEqual([...new Set(causing.join('').match(/(?<=')Orbit\w+/g))].sort(), names)
  assert.deepEqual(runbook.match(/(?<=^## )Orbit\w+/gm)?.sort(), names)
})
