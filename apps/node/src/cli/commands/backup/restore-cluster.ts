/** `orbit restore --cluster`: restores this node's part of a new cluster, together with the other nodes. */

import { rm } from 'node:fs/promises'
import { type Moment, WithheldObjects } from '@orbitkv/backup'
import { formatBytes, formatDuration, messageOf } from '@orbitkv/base'
import { etcdStoreOptions } from '@orbitkv/etcd'
import {
  type ClusterProgress,
  ClusterRestore,
  describeLoss,
  type Loss,
  pickSet,
  type RestoredShardOptions,
  resolveSetMoment,
} from '@orbitkv/restore'
import { etcdShard } from '@orbitkv/routing'
import { realDisk, realRandomUint32 } from '@orbitkv/runtime'
import { tierErrors } from '@orbitkv/tiering'
import { open, type Store, tiersOf } from 'orbitkv'
import { storeOptions } from '../../../config/store-options.ts'
import { openColdTier, Repository } from '../../../directory/backup/repository.ts'
import { nodeIdOf } from '../../../directory/cluster.ts'
import { total } from '../../../directory/stores.ts'
import { cliErrors } from '../../../errors.ts'
import { clientOptions } from '../../../server/cluster/connect.ts'
import { shareOfMachine } from '../../../server/components/shards.ts'
import { counted, thousands } from '../../../text.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'
import { assertMayTakeOver, takeOver } from './adopt.ts'
import { verifyCold } from './verify.ts'

const coldProbesMax = 3

export async function restoreCluster(context: Context, moment: Moment): Promise<number> {
  const { args, config, clock, output, progress, json } = context
  const endpoints = config.get('cluster.coordinator')
  if (endpoints === '')
    throw cliErrors.flag_needs_flag({ flag: '--cluster', other: '--coordinator (cluster.coordinator)' })
  const path = config.get('persistence.mmap.data_dir')
  const size = config.get('cluster.size')
  const node = nodeIdOf(config)
  const peer = { host: config.get('cluster.advertise') || config.get('cluster.host'), port: config.get('cluster.port') }
  const unchecked = new Set<string>()
  const losses: Loss[] = []
  const startedMs = clock.monotonic()
  const withheld = new WithheldObjects()
  const repository = await Repository.open(context, '--from', { isPatient: true, onWithheld: withheld.add })
  const { coordinator } = await clientOptions(config, clock, endpoints)
  const coldTier = await openColdTier(config, clock)
  const restore = new ClusterRestore({
    repository,
    coldTier,
    moment,
    path,
    coordinator,
    size,
    clock,
    disk: realDisk(),
    randomUint32: realRandomUint32,
    remove: (directory) => rm(directory, { recursive: true, force: true }),
    setId: args.text('store'),
    async checkSource(set) {
      // A node that is restored late finds the other nodes of its own cluster running.
      if (args.on('take-over') && (await repository.ownership.read())?.owner === set.id)
        await assertMayTakeOver(context, repository)
      // It refuses a time that the backups do not cover.
      if (moment !== undefined && 'time' in moment)
        await resolveSetMoment({ repository, set, moment }, undefined, () => {})
    },
    patienceMs: config.get('cluster.join_timeout'),
    replicas: Math.min(size, config.get('cluster.replicas')),
    node: {
      id: node,
      zone: config.get('node.zone'),
      endpoints: { peer },
      serviceShards: config.get('etcd.port') >= 0 ? [etcdShard] : [],
    },
    open: (store, count) => openRestored(context, store, count, unchecked),
    warn: (error) => progress.write(`${error.message}; trying again\n`),
    onDropped(shard, since) {
      losses.push({ shard, since })
      progress.write(`${describeLoss({ shard, since })}\n`)
    },
    report: (state) => progress.write(`${progressLine(state)}\n`),
  })
  const run = async (): ReturnType<typeof restore.run> => {
    const result = await restore.run()
    // A node may repeat the command at each start, long after another cluster has taken the target over.
    if (
      args.on('take-over') &&
      result.shards.length > 0 &&
      (await repository.ownership.read())?.owner !== result.cluster
    )
      await takeOver(context, repository, result.cluster, (await pickSet(repository, args.text('store'), moment)).id)
    return result
  }
  const { cluster, shards, ...restored } = await run().finally(() => {
    coldTier?.close()
    coordinator.close()
    repository.close()
  })
  const warnings = [...(restored.warnings ?? []), ...withheld.warnings]
  for (const warning of warnings) progress.write(`${warning}\n`)
  const bytes = total(shards, 'bytes')
  const seconds = (clock.monotonic() - startedMs) / 1000
  if (json)
    await output.json({
      path,
      target: repository.where,
      cluster,
      node,
      shards,
      bytes,
      ...(unchecked.size > 0 && { unchecked: [...unchecked] }),
      ...(losses.length > 0 && { losses }),
      ...(warnings.length > 0 && { warnings }),
      seconds,
    })
  else if (shards.length === 0)
    await output.lines([`nothing was restored: cluster ${cluster} exists, and needs no more shards from node ${node}`])
  else {
    await output.lines([
      ...shards.map((one) => `shard ${one.shard}: revision ${thousands(one.revision)}, ${formatBytes(one.bytes)}`),
      `${output.styles.good('restored')}: ${counted(shards.length, 'shard')} of cluster ${cluster} in ${path}; now start node ${node} with orbit serve`,
      ...Array.from(unchecked, (what) => `not checked: ${what}`),
    ])
  }
  return exitCodes.ok.code
}

/** Opens a restored store, and adds to `unchecked` what it cannot confirm of its cold values. */
async function openRestored(
  context: Context,
  { shard, path, coldObjects }: Parameters<RestoredShardOptions['open']>[0],
  count: number,
  unchecked: Set<string>,
): Promise<Store> {
  const options = shareOfMachine(storeOptions(context.config), count)
  // If all of a few objects are lost, the bucket is the wrong one.
  const sample = coldObjects.slice(0, coldProbesMax)
  const cold = await verifyCold(context, sample)
  if (sample.length > 0 && cold.faults.length === sample.length)
    throw tierErrors.wrong_bucket({ path, object: cold.faults[0].object })
  if (cold.unchecked.length > 0) unchecked.add(`the cold values of shard ${shard}: data_tiering.cold_bucket is not set`)
  const store = await open(path, { ...options, ...(shard === etcdShard && etcdStoreOptions), createIfMissing: false })
  const { status, reason } = store.health
  if (status !== 'ok') {
    await store.close()
    throw cliErrors.restored_damaged({ path, reason })
  }
  // The credentials of a restore may be read-only, and the server claims the cold objects again.
  const warn = (error: unknown): unknown =>
    unchecked.add(`that the cold objects are kept for shard ${shard}: ${messageOf(error)}`)
  if (options.tiering?.coldTarget) await tiersOf(store).claim().catch(warn)
  return store
}

function progressLine({ own, all, awaited }: ClusterProgress): string {
  const share = ({ bytesDone, bytesTotal }: typeof own): string =>
    `${formatBytes(bytesDone)} of ${formatBytes(bytesTotal)}`
  const left = all.leftMs === undefined ? '' : `, ${formatDuration(all.leftMs)} left`
  const waiting = awaited === '' ? '' : `; waiting for ${awaited}`
  return `restoring: ${share(own)} on this node, ${share(all)} in the cluster${left}${waiting}`
}
