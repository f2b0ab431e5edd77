/** What the console says of backups when a node finds that its target lacks something. */

import assert from 'node:assert/strict'
import { test } from 'node:test'

// The console has its own type check, with the browser's globals, so this import must not bring it into ours.
const { restorableUpTo, shardBackups } = await import(import.meta.resolve('../../apps/console/web/backup-state.ts'))

/** Node a leads both shards, and its backups succeed. Node b follows shard 1. */
function displayed({ isIncomplete }: { isIncomplete: boolean }): unknown {
  const samples = [
    { name: 'orbit_alert_threshold', labels: { node: 'a', signal: 'backup_age' }, value: 600 },
    { name: 'orbit_backup_incomplete', labels: { node: 'b', shard: '1' }, value: Number(isIncomplete) },
    ...['0', '1'].flatMap((shard) => [
      { name: 'orbit_backup_age_seconds', labels: { node: 'a', shard }, value: 5 },
      { name: 'orbit_backup_working', labels: { node: 'a', shard }, value: 1 },
      { name: 'orbit_backup_restorable_timestamp_seconds', labels: { node: 'a', shard }, value: 100 + Number(shard) },
    ]),
  ]
  return { upTo: restorableUpTo(samples), states: shardBackups(samples).map(({ state }: { state: string }) => state) }
}

test('a follower that finds a backup incomplete withdraws the restorable time, and marks its shard as failing', () => {
  assert.deepEqual(displayed({ isIncomplete: false }), { upTo: new Date(100_000), states: ['current', 'current'] })
  assert.deepEqual(displayed({ isIncomplete: true }), { upTo: undefined, states: ['current', 'failing'] })
})
