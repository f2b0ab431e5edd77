/** How much a disaster would lose now, for each shard. */

import { Badge, Card, Empty, Loaded, Stats, Table } from '../components/parts.tsx'
import { dateTime, integer, seconds } from '../format.ts'
import { type MetricSample, total, useMetrics } from '../metrics.ts'
import { shardName } from '../status.ts'

export function Backups() {
  return (
    <Loaded query={useMetrics('orbit_backup_', 'orbit_alert_threshold')}>
      {(samples) => <BackupState samples={samples} />}
    </Loaded>
  )
}

function BackupState({ samples }: { samples: readonly MetricSample[] }) {
  const ages = samples
    .filter(({ name }) => name === 'orbit_backup_age_seconds')
    .sort((a, b) => Number(a.labels.shard) - Number(b.labels.shard))
  if (ages.length === 0)
    return (
      <Empty>
        No backups are running. Set <code>backup.target</code> to a directory or an S3 bucket.
      </Empty>
    )
  const oldest = Math.max(...ages.map(({ value }) => value))
  const rows = ages.map(({ labels: { shard, node }, value }) => [
    shardName(Number(shard)),
    <Badge
      key="state"
      state={
        value > (total(samples, 'orbit_alert_threshold', { node, signal: 'backup_age' }) ?? 0) ? 'stale' : 'current'
      }
    />,
    node,
    seconds(Math.round(value)),
    integer(total(samples, 'orbit_backup_failures_total', { shard })),
  ])
  return (
    <>
      <Stats
        items={{
          'Restorable up to': dateTime(Date.now() - 1000 * oldest),
          'A disaster would lose': seconds(Math.round(oldest)),
          'Failed attempts': integer(total(samples, 'orbit_backup_failures_total')),
        }}
      />
      <Card title="Shards">
        <Table label="Backups" head={['Shard', 'State', 'Copied by', 'Age', 'Failures']} rows={rows} right={[3, 4]} />
      </Card>
    </>
  )
}
