/** How far each shard's backup is behind, and backups on request. */

import { useState } from 'preact/hooks'
import { type ApiError, api } from '../api.ts'
import { restorableUpTo, shardBackups, useBackupMetrics } from '../backup-state.ts'
import { Badge, Card, Empty, Loaded, Problem, Stats, Table } from '../components/parts.tsx'
import { bytes, integer, seconds } from '../format.ts'
import { type MetricSample, total } from '../metrics.ts'
import { shardName } from '../status.ts'

interface StoreBackup {
  readonly directory: string
  readonly kind: string
  readonly revision: number
  readonly bytesCopied: number
}

const backupMsMax = 24 * 3600 * 1000

export function Backups() {
  const metrics = useBackupMetrics()
  return <Loaded query={metrics}>{(samples) => <BackupState samples={samples} />}</Loaded>
}

function BackupState({ samples }: { samples: readonly MetricSample[] }) {
  const backups = shardBackups(samples)
  if (backups.length === 0)
    return (
      <Empty>
        No backups are running. Set <code>backup.target</code> to a directory or an S3 bucket.
      </Empty>
    )
  const rows = backups.map(({ shard, node, state, ageSeconds }) => [
    shardName(Number(shard)),
    <Badge key="state" state={state} />,
    node,
    seconds(Math.round(ageSeconds)),
    integer(total(samples, 'orbit_backup_failures_total', { shard })),
  ])
  return (
    <>
      <Stats
        items={{
          'Restorable up to': restorableUpTo(samples)?.toLocaleString() ?? 'A shard has no backup',
          'Furthest behind': seconds(Math.round(Math.max(...backups.map(({ ageSeconds }) => ageSeconds)))),
          'Stale after': seconds(backups[0].staleAfterSeconds),
          'Failed attempts': integer(total(samples, 'orbit_backup_failures_total')),
        }}
      />
      <Card title="Shards">
        <Table label="Backups" head={['Shard', 'State', 'Copied by', 'Age', 'Failures']} rows={rows} right={[3, 4]} />
        <p class="muted">
          A shard is failing until the kind of attempt that failed succeeds; the node's log has the cause. Age is the
          time since the log was last copied. Failures are counted anew when a shard gets a new leader;{' '}
          <code>orbit backup list</code> shows what can be restored.
        </p>
      </Card>
      <BackUpNow />
    </>
  )
}

function BackUpNow() {
  const [state, setState] = useState<{ isRunning?: boolean; stores?: StoreBackup[]; error?: ApiError }>({})
  const start = (full: boolean): void => {
    if (state.isRunning) return
    setState({ isRunning: true })
    api<{ stores: StoreBackup[] }>('v1/backups', { full }, backupMsMax).then(setState, (error) => setState({ error }))
  }
  const buttons = (
    <span class="row">
      <span class="muted" role="status">
        {state.isRunning ? 'Running…' : state.stores && 'Done'}
      </span>
      <button type="button" aria-disabled={state.isRunning} onClick={() => start(false)}>
        Incremental
      </button>
      <button type="button" aria-disabled={state.isRunning} onClick={() => start(true)}>
        Full
      </button>
    </span>
  )
  return (
    <Card title="Back up now" aside={buttons}>
      <Problem error={state.error} />
      {state.stores && (
        <Table
          label="Result"
          head={['Store', 'Kind', 'Revision', 'Copied']}
          rows={state.stores.map((one) => [
            one.directory || 'data',
            one.kind,
            integer(one.revision),
            bytes(one.bytesCopied),
          ])}
          right={[2, 3]}
        />
      )}
    </Card>
  )
}
