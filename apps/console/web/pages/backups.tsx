/** How far each shard's backup is behind, the backups in the target, and backups on request. */

import { useState } from 'preact/hooks'
import { type ApiError, api } from '../api.ts'
import { restorableUpTo, shardBackups, useBackupMetrics } from '../backup-state.ts'
import { Badge, Card, Empty, Loaded, Problem, Stats, Table } from '../components/parts.tsx'
import { bytes, dateTime, integer, seconds } from '../format.ts'
import { useQuery } from '../hooks.ts'
import { type MetricSample, total } from '../metrics.ts'
import { Allowed } from '../rights.tsx'
import { shardName } from '../status.ts'

interface StoreBackup {
  readonly directory: string
  readonly kind: string
  readonly revision: number
  readonly finishedAt: number
  readonly bytesCopied: number
  readonly bytesTotal: number
}

interface Listing {
  readonly id: string
  readonly owner?: string
  readonly backups: readonly StoreBackup[]
  readonly hasOlder: boolean
  readonly unreadable: number
}

const backupMsMax = 24 * 3600 * 1000
/** A listing costs requests to the target, which a cloud bills. */
const listPollMs = 60_000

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
  const restorable = restorableUpTo(samples)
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
          'Restorable up to': restorable ? dateTime(restorable.getTime()) : 'A shard has no backup',
          'Furthest behind': seconds(Math.round(Math.max(...backups.map(({ ageSeconds }) => ageSeconds)))),
          'Stale after': seconds(backups[0].staleAfterSeconds),
          'Failed attempts': integer(total(samples, 'orbit_backup_failures_total')),
        }}
      />
      <Card title="Shards">
        <Table label="Backups" head={['Shard', 'State', 'Copied by', 'Age', 'Failures']} rows={rows} right={[3, 4]} />
        <p class="muted">
          A shard is failing until the kind of attempt that failed succeeds; the node's log has the cause. Age is the
          time since the log was last copied. Failures are counted anew when a shard gets a new leader.
        </p>
      </Card>
      <BackupList />
    </>
  )
}

function BackupList() {
  const query = useQuery(() => api<Listing>('v1/backups'), [], listPollMs)
  const [state, setState] = useState<{ isRunning?: boolean; isDone?: boolean; error?: ApiError }>({})
  const start = (full: boolean): void => {
    if (state.isRunning) return
    setState({ isRunning: true })
    void api('v1/backups', { full }, backupMsMax)
      .then(
        () => setState({ isDone: true }),
        (error) => setState({ error }),
      )
      .finally(query.reload)
  }
  const buttons = (
    <Allowed to={[{ command: 'orbit.backup' }]}>
      <span class="row wrap">
        <span class="muted" role="status">
          {state.isRunning ? 'Running…' : state.isDone ? 'Done' : 'Back up now:'}
        </span>
        <button type="button" aria-disabled={state.isRunning} onClick={() => start(false)}>
          Incremental
        </button>
        <button type="button" aria-disabled={state.isRunning} onClick={() => start(true)}>
          Full
        </button>
      </span>
    </Allowed>
  )
  const rowOf = (one: StoreBackup) => [
    <time key="time">{dateTime(one.finishedAt)}</time>,
    ...[one.kind, bytes(one.bytesTotal), bytes(one.bytesCopied), integer(one.revision), one.directory || 'data'],
  ]
  return (
    <Card title="Backups" aside={buttons}>
      <Problem error={state.error} />
      <Loaded query={query}>
        {({ id, owner, backups, hasOlder, unreadable }) => (
          <>
            {owner === undefined || owner === id ? (
              <p class="muted">
                Owner of the target:{' '}
                {owner === undefined ? (
                  'none yet'
                ) : (
                  <>
                    this store, <code class="id">{owner}</code>
                  </>
                )}
              </p>
            ) : (
              <p class="notice bad">
                The target belongs to <code>{owner}</code>, and refuses the backups of this store, <code>{id}</code>.
                See <code>orbit backup adopt</code>.
              </p>
            )}
            {unreadable > 0 && (
              <p class="notice bad">
                {integer(unreadable)} of the newest backups cannot be read. Run <code>orbit backup verify</code>.
              </p>
            )}
            {backups.length === 0 ? (
              <Empty>This store has no backup in the target yet.</Empty>
            ) : (
              <Table
                label="Stored backups"
                head={['Time', 'Kind', 'Size', 'Copied', 'Revision', 'Store']}
                rows={backups.map(rowOf)}
                right={[2, 3, 4]}
              />
            )}
            {hasOlder && (
              <p class="muted">
                These are the newest of each store. <code>orbit backup list</code> shows all.
              </p>
            )}
          </>
        )}
      </Loaded>
    </Card>
  )
}
