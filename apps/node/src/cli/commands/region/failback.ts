/**
 * `orbit region failback`: reads the replicas of a stopped node of the former primary. It does not modify their data.
 */

import { OrbitError } from '@orbitkv/base'
import type { ClusterClient } from '@orbitkv/cluster'
import { type LostWrite, lostWrites, readRegion, regionErrors } from '@orbitkv/regions'
import { readStateFile } from '@orbitkv/replication'
import { clusterVersionMax, serviceShardMin } from '@orbitkv/routing'
import { realDisk } from '@orbitkv/runtime'
import { jsonFromBytes } from '@orbitkv/transfer/basics'
import { open } from 'orbitkv'
import { storeOptions } from '../../../config/store-options.ts'
import { clusterPath } from '../../../directory/cluster.ts'
import { counted, shortText } from '../../../text.ts'
import type { Context } from '../../context.ts'
import { lockDirectory } from '../../open-target.ts'

export async function failback(context: Context, client: ClusterClient): Promise<void> {
  const { config, output, notes } = context
  await client.metadata.refresh()
  const { role, peer, cut } = readRegion(client)
  if (role !== 'primary' || cut === undefined) throw regionErrors.not_promoted({ cluster: client.config.id })
  const disk = realDisk()
  const root = config.get('persistence.mmap.data_dir')
  const path = clusterPath(root)
  if (readStateFile<{ cluster?: { id: string } }>(disk, `${path}/node.json`, clusterVersionMax)?.cluster?.id !== peer) {
    throw regionErrors.not_former_primary({ path: root, cluster: peer })
  }
  const lock = lockDirectory(context, path)
  try {
    const revisions = new Map(cut)
    const local = disk.exists(`${path}/replicas`) ? disk.list(`${path}/replicas`).map(Number) : []
    let failure: OrbitError | undefined
    for (const shard of local.sort((a, b) => a - b)) {
      try {
        const state = readStateFile<{ store: string }>(disk, `${path}/replicas/${shard}/replica.json`)
        if (state === undefined) continue
        await reportShard(context, shard, `${path}/replicas/${shard}/${state.store}`, revisions)
      } catch (error) {
        // The other replicas of this node may hold the only copies of their lost writes.
        if (!(error instanceof OrbitError)) throw error
        failure ??= error
        notes.line(`shard ${shard}: its replica cannot be read (${error.code}); run it on the shard's other nodes`)
      }
    }
    const others = [...revisions.keys()].filter((shard) => !local.includes(shard))
    if (others.length > 0)
      notes.line(`this node has no replica of shards ${others.join(', ')}; run it on their nodes too`)
    await output.flush()
    if (failure !== undefined) throw failure
  } finally {
    lock.release()
  }
}

async function reportShard(
  context: Context,
  shard: number,
  path: string,
  cut: ReadonlyMap<number, number>,
): Promise<void> {
  const { config, output, notes, json } = context
  const own = shard >= serviceShardMin ? (await import('@orbitkv/etcd')).etcdStoreOptions : {}
  const store = await open(path, { ...storeOptions(config), ...own, replica: true, createIfMissing: false })
  try {
    const writes = lostWrites(shard, store.log, cut)
    let count = 0
    let next = writes.next()
    for (; !next.done; next = writes.next(), count++) {
      const line = json ? JSON.stringify(documentOf(shard, next.value)) : lineOf(shard, next.value)
      if (output.add(`${line}\n`)) await output.flush()
    }
    await output.flush()
    const isComplete = next.value || store.stats().revision <= (cut.get(shard) ?? 0)
    const caveat = isComplete ? '' : '; earlier ones are no longer in the log'
    notes.line(`shard ${shard}: ${counted(count, 'write')} never reached the promoted region${caveat}`)
  } finally {
    await store.close()
  }
}

function documentOf(shard: number, { revision, time, isCommitted, kind, keyspace, key, value }: LostWrite): object {
  const when = { shard, revision, time: new Date(time).toISOString(), committed: isCommitted }
  return { ...when, kind, keyspace, key: jsonFromBytes(key), value: jsonFromBytes(value) }
}

function lineOf(shard: number, { revision, time, kind, keyspace, key }: LostWrite): string {
  const where = keyspace === 0 ? '' : ` in keyspace ${keyspace}`
  return `${new Date(time).toISOString()} shard ${shard} revision ${revision}: ${kind} ${shortText(key)}${where}`
}
