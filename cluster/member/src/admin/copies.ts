/**
 * A node's side of a forced recovery: it offers its best copy of a shard, or makes one from a backup, from its
 * replica of the shard's parent, or from nothing.
 * Spec: docs/formats/peer-v1.md
 *
 * A node that has lost its coordinator cannot join, and must still answer these calls.
 */

import { Mutex, OrbitError } from '@orbitkv/base'
import { lastLoggedRevision, replicationErrors, type SalvagedCopy } from '@orbitkv/replication'
import type { ClusterClient } from '../client.ts'
import type { CutRequest, NodeOptions } from '../options.ts'
import { copyWhole } from '../split/whole-copy.ts'
import type { Supervisor } from '../supervisor.ts'
import type { Workers } from '../workers.ts'

/** Where a shard without a usable replica can start from. */
export type NewSource = 'backup' | 'nothing'

type RestartSource = NewSource | { readonly parent: number }

export interface CopiesOptions extends Pick<NodeOptions, 'nodeId' | 'path' | 'storage' | 'backups'> {
  readonly client: ClusterClient
  readonly workers: Workers
  readonly supervisors: ReadonlyMap<number, Supervisor>
  /** Returns the shard's supervisor, which it creates if need be. */
  readonly supervise: (shard: number) => Supervisor
}

export function serveCopies(options: CopiesOptions): void {
  const { client, workers } = options
  const shardOf = ([shard]: readonly [number, ...unknown[]]): number => shard
  const mutex = new Mutex()
  workers.handleShard<[number, { dryRun: boolean }]>('salvage', shardOf, ([shard, { dryRun }]) =>
    salvage(options, shard, dryRun),
  )
  workers.handleShard('backup-point', Number, (shard: number) =>
    options.backups?.newest(client.peers.name.cluster!, shard, client.metadata.cluster?.slots),
  )
  workers.handleShard<CutRequest>(
    'backup-cut',
    ({ shards }) => shards[0],
    (request) => options.backups?.cut?.(client.peers.name.cluster!, request, client.metadata.cluster?.slots),
  )
  // A command that is run again waits for the download of the first.
  workers.handleShard<[number, RestartSource, number?]>('restart', shardOf, ([shard, source, revision]) =>
    mutex.run(() => restart(options, shard, source, revision)),
  )
}

async function salvage({ supervisors }: CopiesOptions, shard: number, dryRun: boolean): Promise<SalvagedCopy> {
  const replica = supervisors.get(shard)?.replica
  if (replica === undefined) throw replicationErrors.not_ready({ shard })
  const copy = await replica.salvage({ dryRun })
  if (!replica.isHealthy || replica.store.publishedRevision !== copy.revision) return copy
  const snapshot = replica.store.snapshot({ name: 'recovery' })
  try {
    return { ...copy, time: snapshot.time, revisionLogged: await lastLoggedRevision(replica.store) }
  } catch (error) {
    // The revision only informs the operator, so a failed read must not keep the shard down.
    if (!(error instanceof OrbitError)) throw error
    const problem = [copy.problem ?? [], `the end of its log cannot be read: ${error.message}`].flat().join('; ')
    return { ...copy, time: snapshot.time, problem }
  } finally {
    snapshot.close()
  }
}

/**
 * The shard's record must name this node, or the supervisor would delete the replica. To restore, the node must have
 * answered `backup-point` with a backup.
 */
async function restart(
  options: CopiesOptions,
  shard: number,
  source: RestartSource,
  cutAt?: number,
): Promise<SalvagedCopy> {
  const { client, storage } = options
  await client.metadata.refresh()
  const supervisor = options.supervise(shard)
  await supervisor.open()
  const path = `${options.path}/replicas/${shard}/restoring`
  if (source === 'backup') await options.backups!.restore(client.config.id, shard, path, client.config.slots, cutAt)
  else {
    await storage.remove(path)
    if (source === 'nothing') await (await storage.open(shard, path, true)).close()
    else await copyWhole(options, { shard, parent: source.parent, path })
  }
  await supervisor.replica.restartFrom(path)
  const { head, revision } = supervisor.replica.status()
  return { head, revision, losses: [], problem: undefined }
}
