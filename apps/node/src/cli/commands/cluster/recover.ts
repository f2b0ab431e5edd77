/** `orbit cluster recover`. It says what each shard would lose before it changes anything. */

import {
  type ClusterClient,
  type ForcedPlan,
  type LostShard,
  type NewSource,
  recoverCluster,
  type ShardRecovery,
} from '@orbitkv/cluster'
import { nodeErrors } from '@orbitkv/cluster/directory'
import { serviceShardMin } from '@orbitkv/routing'
import { cliErrors } from '../../../errors.ts'
import { configuredPeers } from '../../../server/cluster/connect.ts'
import { escapeBytes, table } from '../../../text.ts'
import type { Context } from '../../context.ts'
import { parseShard } from './shard-actions.ts'
import { shardName } from './summary.ts'

export async function recover(context: Context, client: ClusterClient): Promise<{ document: object; lines: string[] }> {
  const { args, config, notes } = context
  const note = (lines: readonly string[]): void => {
    for (const line of lines) notes.line(escapeBytes(Buffer.from(line)))
  }
  const acceptDataLoss = args.on('accept-data-loss')
  const recovered: ShardRecovery[] = []
  const sources = sourcesOf(context)
  const fromCopy = shardsIn(context, 'from-copy', [...sources.keys()])
  try {
    const shards = await recoverCluster(client, {
      peers: configuredPeers(config),
      acceptDataLoss,
      sources,
      onForced(plans) {
        const undecided = plans.filter((plan) => isBehindBackup(plan) && !fromCopy.includes(plan.id))
        const proceeds = acceptDataLoss && undecided.length === 0
        note([...plans.flatMap((plan) => planLines(plan, proceeds)), ...(proceeds ? unusedBackupLines(plans) : [])])
        if (acceptDataLoss && !proceeds)
          throw cliErrors.source_needed({ shards: undecided.map(({ id }) => shardName(id)).join(',') })
      },
      onLost: (shards) => note(shards.flatMap(lostLines)),
      onRecovered: (shard) => recovered.push(shard),
    })
    return { document: { shards }, lines: resultLines(shards) }
  } catch (error) {
    if (recovered.some(({ action }) => action !== 'unchanged')) note(resultLines(recovered))
    throw error
  }
}

function isBehindBackup({ source, backup, revision, revisionLogged = revision }: ForcedPlan): boolean {
  return source === 'replica' && backup !== undefined && backup.revision > revisionLogged
}

function sourcesOf(context: Context): Map<number, NewSource> {
  const restored = shardsIn(context, 'restore', [])
  const emptied = shardsIn(context, 'empty', restored)
  return new Map<number, NewSource>([
    ...restored.map((shard) => [shard, 'backup'] as const),
    ...emptied.map((shard) => [shard, 'nothing'] as const),
  ])
}

function shardsIn({ args }: Context, flag: string, named: readonly number[]): number[] {
  const shards: number[] = []
  for (const shard of args.text(flag)?.split(',').map(parseShard) ?? []) {
    if (shard === undefined || named.includes(shard) || shards.includes(shard)) {
      const argument = 'the numbers of shards, or etcd, separated by commas and each named once'
      throw nodeErrors.missing_argument({ action: `recover --${flag}`, argument })
    }
    shards.push(shard)
  }
  return shards
}

function planLines(plan: ForcedPlan, isAccepted: boolean): string[] {
  const { id, source, node, losses, parent, revisionLogged, noBackupReason, tornWith } = plan
  const start = {
    replica: `from the copy on ${node}, at ${pointText(plan)}`,
    backup: `from its backup, at ${pointText(plan)}, on ${node}`,
    nothing: `empty, on ${node}`,
  }[source]
  return [
    `A forced recovery starts shard ${shardName(id)} ${start}.`,
    ...(parent === undefined ? [] : [`  That is the state of shard ${parent} from before their split.`]),
    ...(revisionLogged === undefined
      ? []
      : [`  It also keeps the rest of that log, up to revision ${revisionLogged}.`]),
    ...losses.map((loss) => `  lost: ${loss}`),
    ...(tornWith === undefined
      ? []
      : [
          `  Its transactions with shard ${tornWith.join(', ')} may stay half applied, because they are not cut together.`,
        ]),
    ...(source === 'nothing' || id >= serviceShardMin
      ? []
      : [
          '  Any actors of this shard may repeat the steps and messages of the lost writes.',
          '  The messages that they took in those writes may be lost.',
        ]),
    ...(noBackupReason === undefined ? [] : [`  No backup is compared, because ${noBackupReason}.`]),
    ...(isAccepted ? [] : backupLines(plan)),
    ...standbyLines(plan),
  ]
}

function lostLines(shard: LostShard): string[] {
  return [
    `Shard ${shardName(shard.id)} has nothing to start from, and stays unavailable.`,
    ...backupLines(shard),
    ...standbyLines(shard),
  ]
}

function backupLines({ id, backup }: ForcedPlan | LostShard): string[] {
  if (backup === undefined) return []
  return [`  Its backup reaches ${pointText(backup)}; to start from that, add --restore ${shardName(id)}.`]
}

/** Once the shard serves again, `--restore` is refused. */
function unusedBackupLines(plans: readonly ForcedPlan[]): string[] {
  const unused = plans.flatMap(({ id, backup }) => (backup === undefined ? [] : { id, ...backup }))
  if (unused.length === 0) return []
  const at = new Date(Math.max(...unused.map(({ time }) => time))).toISOString()
  return [
    ...unused.map((one) => `The backup of shard ${shardName(one.id)} reaches ${pointText(one)}, and is not used.`),
    `To read those writes, run orbit restore --at ${at} into a new directory, and start a new cluster on it.`,
  ]
}

function standbyLines({ standby }: ForcedPlan | LostShard): string[] {
  if (standby === undefined) return []
  const remedy = 'to continue from that, stop this cluster and run orbit region promote on the standby'
  return [`  The standby's copy on ${standby.node} reaches revision ${standby.revision}; ${remedy}.`]
}

function pointText({ revision, time }: Pick<ForcedPlan, 'revision' | 'time'>): string {
  return time ? `revision ${revision} of ${new Date(time).toISOString()}` : `revision ${revision}`
}

function resultLines(shards: readonly ShardRecovery[]): string[] {
  const lines = table([
    ['SHARD', 'ACTION', 'NODES'],
    ...shards.map(({ id, action, nodes }) => [shardName(id), action, nodes.join(', ')]),
  ])
  if (shards.every(({ action }) => action === 'unchanged' || action === 'rebuilt')) return lines
  return [
    ...lines,
    '',
    'Forced shards may have lost acknowledged writes. The former copies stay in DATA/cluster/replicas/*.kept-*.',
  ]
}
