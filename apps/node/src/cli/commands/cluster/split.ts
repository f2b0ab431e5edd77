/** `orbit cluster split` and `rebalance`. */

import { hour, MiB } from '@orbitkv/base'
import {
  type ClusterClient,
  cancelSplit,
  clusterErrors,
  clusterStatus,
  isHot,
  isSplitPublished,
  type PlannedSplit,
  planRebalance,
  planSplit,
  requestSplit,
  type ShardLoad,
  setReplicas,
  shardLoads,
} from '@orbitkv/cluster'
import { nodeErrors } from '@orbitkv/cluster/directory'
import { partitionedTuple, toReadable } from '@orbitkv/codecs'
import { cliErrors } from '../../../errors.ts'
import { escapeBytes, escapeText, shortText, table, thousands } from '../../../text.ts'
import type { Context } from '../../context.ts'
import { Progress } from '../../terminal/progress.ts'
import { shardName } from './summary.ts'

const pollMs = 250
const partitionCharsMax = 60

export async function split(context: Context, client: ClusterClient): Promise<{ document: object; lines: string[] }> {
  const { args } = context
  if (args.on('cancel')) return cancel(context, client)
  const operand = args.operand(1)
  if (operand !== undefined && !/^\d{1,5}$/.test(operand)) {
    throw nodeErrors.missing_argument({ action: 'split', argument: 'the number of a shard, or nothing' })
  }
  const loads = await shardLoads(client)
  const shard = operand === undefined ? undefined : Number(operand)
  const running = client.config.split
  const isResumed = running !== undefined && (shard ?? running.parent) === running.parent
  const planned = isResumed
    ? { parent: running.parent, child: running.child, first: running.first, last: lastSlotOf(loads, running.first) }
    : planSplit(client.config, loads, { shard, first: args.number('at') })
  if (!args.on('dry-run')) {
    if (!isResumed) await requestSplit(client, planned)
    await waitUntil(context, deadlineOf(context), () => hasEnded(client, planned))
  }
  return report(context, loads, [planned], [])
}

export async function rebalance(
  context: Context,
  client: ClusterClient,
): Promise<{ document: object; lines: string[] }> {
  const { args, progress: surface, clock } = context
  const replicas = args.number('replicas')
  if (replicas !== undefined) return replicate(context, client, replicas)
  const loads = await shardLoads(client)
  if (client.config.split !== undefined) throw clusterErrors.split_running({ shard: client.config.split.parent })
  const { splits, moves } = planRebalance(client, loads)
  if (args.on('dry-run')) return report(context, loads, splits, moves)
  const deadlineMs = deadlineOf(context)
  const progress = new Progress({ surface, clock, label: 'splitting', unit: 'shards', total: splits.length })
  try {
    for (const [index, planned] of splits.entries()) {
      await requestSplit(client, planned)
      await waitUntil(context, deadlineMs, () => hasEnded(client, planned))
      progress.update(index + 1, index + 1)
    }
  } finally {
    progress.finish()
  }
  await waitUntil(context, deadlineMs, async () => (await clusterStatus(client)).health === 'healthy')
  return report(context, loads, splits, moves)
}

async function replicate(
  context: Context,
  client: ClusterClient,
  replicas: number,
): Promise<{ document: object; lines: string[] }> {
  if (context.args.on('dry-run'))
    throw cliErrors.flag_not_here({ flag: '--dry-run', what: 'orbit cluster rebalance --replicas' })
  await setReplicas(client, replicas)
  await waitUntil(context, deadlineOf(context), async () =>
    (await clusterStatus(client)).shards.every(({ health }) => health === 'healthy' || health === 'standby'),
  )
  return {
    document: { dryRun: false, shards: [], splits: [], moves: [] },
    lines: [`replicas of each shard: ${replicas}`],
  }
}

async function cancel({ args }: Context, client: ClusterClient): Promise<{ document: object; lines: string[] }> {
  const other = args.on('dry-run') ? '--dry-run' : args.number('at') === undefined ? args.operand(1) : '--at'
  if (other !== undefined) throw cliErrors.flag_not_here({ flag: other, what: 'orbit cluster split --cancel' })
  const parent = await cancelSplit(client)
  return {
    document: { dryRun: false, cancelled: parent, shards: [], splits: [], moves: [] },
    lines: [`cancelled the split of shard ${parent}`],
  }
}

function lastSlotOf(loads: readonly ShardLoad[], slot: number): number {
  return (loads.find(({ slots }) => slots.first <= slot && slot <= slots.last) as ShardLoad).slots.last
}

function deadlineOf({ args, clock }: Context): number {
  return clock.monotonic() + (args.number('wait') ?? hour)
}

async function hasEnded(client: ClusterClient, planned: PlannedSplit): Promise<boolean> {
  await client.metadata.refresh()
  const { config } = client
  if (config.split?.child === planned.child && config.split.first === planned.first) return false
  if (!isSplitPublished(config, planned)) throw nodeErrors.split_cancelled({ shard: planned.parent })
  return true
}

async function waitUntil({ clock }: Context, deadlineMs: number, isDone: () => Promise<boolean>): Promise<void> {
  while (!(await isDone())) {
    if (clock.monotonic() >= deadlineMs) throw nodeErrors.still_splitting()
    await clock.sleep(pollMs)
  }
}

function report(
  { args }: Context,
  loads: readonly ShardLoad[],
  splits: readonly PlannedSplit[],
  moves: ReturnType<typeof planRebalance>['moves'],
): { document: object; lines: string[] } {
  const dryRun = args.on('dry-run')
  const hot = loads.filter(isHot)
  const rows = loads.map(({ shard, slots, operationsPerSecond, bytes }) => [
    String(shard),
    `${slots.first}-${slots.last}`,
    thousands(operationsPerSecond),
    thousands(Math.round(bytes / MiB)),
  ])
  const actions = [
    ...splits.map(
      ({ parent, child, first, last }) => `split shard ${parent}: slots ${first}-${last} to shard ${child}`,
    ),
    ...moves.map(
      ({ shard, from, to }) =>
        `${dryRun ? 'move' : 'moved'} shard ${shardName(shard)}: from ${from.join(', ') || '-'} to ${to.join(', ')}`,
    ),
  ].map((line) => (dryRun ? `would ${line}` : line))
  const shards = loads.map((load) => ({
    id: load.shard,
    ...load.slots,
    operationsPerSecond: load.operationsPerSecond,
    bytes: load.bytes,
    ...(isHot(load) && {
      hotSlot: load.hotSlot?.slot,
      hotKey: load.hotKey && escapeBytes(load.hotKey.key),
      hotPartition: partitionOf(load),
      hotShare: load.hotSlot?.share,
    }),
  }))
  return {
    document: { dryRun, shards, splits, moves },
    lines: [
      ...table([['SHARD', 'SLOTS', 'OP/S', 'MIB'], ...rows], [2, 3]),
      '',
      ...hot.map(hotLine),
      ...(actions.length === 0 ? ['the cluster is balanced'] : actions),
    ],
  }
}

/** The hot key as the JSON of a tuple's first element, if it is a partition. */
function partitionOf({ hotKey }: ShardLoad): string | undefined {
  const text = hotKey && toReadable(partitionedTuple, hotKey.key)
  return text?.[0] === '[' ? text.slice(1, -1) : undefined
}

/** `shortText` would double the backslashes, and the text would then be another value's JSON. */
function shortJson(json: string): string {
  const chars = [...escapeText(json)]
  return chars.length > partitionCharsMax ? `${chars.slice(0, partitionCharsMax).join('')}…` : chars.join('')
}

function hotLine(load: ShardLoad): string {
  const { shard, hotSlot, hotKey } = load
  const partition = partitionOf(load)
  const name = partition === undefined ? hotKey && `key ${shortText(hotKey.key)}` : `partition ${shortJson(partition)}`
  const key = name === undefined ? '' : `, mostly on the ${name}`
  return `shard ${shard} has ${Math.round(100 * hotSlot!.share)}% of its load in slot ${hotSlot!.slot}${key}; a slot cannot be split`
}
