/** Plans and requests splits. The nodes complete a requested split even if the client that asked for it exits. */

import { hasCode, MiB } from '@orbitkv/base'
import type { ClusterRecord, SplitRecord } from '@orbitkv/coordination'
import { place } from '@orbitkv/placement'
import { type LogHead, nodeOf } from '@orbitkv/replication'
import { routingErrors, SlotMap, shardCountMax, workerCountOf } from '@orbitkv/routing'
import { type ClusterClient, voterNodes } from '../client.ts'
import { clusterErrors } from '../errors.ts'
import { isBusy, type ShardLoad, splitPoint } from '../split/plan.ts'

export interface PlannedSplit {
  readonly parent: number
  readonly child: number
  /** The slots that the child takes. */
  readonly first: number
  readonly last: number
}

export interface PlannedMove {
  readonly shard: number
  readonly from: readonly string[]
  readonly to: readonly string[]
}

/** Long enough for a failover. */
const leaderWaitMs = 15_000
const retryMs = 250
const noLeaderCodes = ['routing.unavailable', 'routing.not_leader', 'routing.disconnected', 'routing.outcome_unknown']

/** What the leader of each shard with slots has measured. Waits up to `leaderWaitMs` for shards that are between leaders. */
export async function shardLoads(client: ClusterClient): Promise<ShardLoad[]> {
  const { clock } = client
  for (const deadlineMs = clock.monotonic() + leaderWaitMs; ; await clock.sleep(retryMs)) {
    try {
      return await askLeadersForLoads(client)
    } catch (error) {
      if (!noLeaderCodes.some((code) => hasCode(error, code)) || clock.monotonic() >= deadlineMs) throw error
    }
  }
}

async function askLeadersForLoads(client: ClusterClient): Promise<ShardLoad[]> {
  await client.metadata.refresh()
  const loads = new SlotMap(client.config.slots).shards.map(async (shard) => {
    const leader = client.metadata.get('shards', shard)?.leader
    if (leader === undefined) throw routingErrors.unavailable({ shard })
    return client.call<ShardLoad>(nodeOf(leader), 'load', shard)
  })
  return Promise.all(loads)
}

/** Defaults to the busiest shard whose load can be divided, or else the largest. Throws `cluster.cannot_split`. */
export function planSplit(
  config: ClusterRecord,
  loads: readonly ShardLoad[],
  wanted: { readonly shard?: number | undefined; readonly first?: number | undefined } = {},
): PlannedSplit {
  const [busiest] = loads.filter(isBusy).sort((a, b) => b.operationsPerSecond - a.operationsPerSecond)
  const owner = wanted.first === undefined ? undefined : new SlotMap(config.slots).shardOfSlot(wanted.first)
  const parent = wanted.shard ?? owner ?? (busiest ?? largest(loads)).shard
  const load = loads.find(({ shard }) => shard === parent)
  if (load === undefined) throw clusterErrors.cannot_split({ shard: parent, reason: 'no such shard has slots' })
  const first = wanted.first ?? splitPoint(load, isBusy(load) ? 'load' : 'size') ?? load.slots.first
  const { child } = withSplit({ ...config, split: undefined }, parent, first).split!
  return { parent, child, first, last: load.slots.last }
}

/** Halves the largest shards until every worker can lead one, and lists the replicas that must then move. */
export function planRebalance(
  client: ClusterClient,
  loads: readonly ShardLoad[],
): { splits: PlannedSplit[]; moves: PlannedMove[] } {
  const { metadata, config } = client
  const nodes = [...metadata.all('nodes').values()].filter(({ state, lost }) => state === 'active' && !lost)
  const holders = new Map(Array.from(metadata.all('shards'), ([id, record]) => [Number(id), voterNodes(record)]))
  const splits: PlannedSplit[] = []
  const workerCount = nodes.reduce((sum, { endpoints }) => sum + workerCountOf(endpoints), 0)
  for (let shards = loads; shards.length < Math.min(workerCount, shardCountMax); ) {
    const parent = largest(shards)
    const first = splitPoint(parent, 'size') as number
    const { last } = parent.slots
    const child = shards.length
    const half = { ...parent, bytes: parent.bytes / 2 }
    shards = [
      ...shards.filter((one) => one !== parent),
      { ...half, slots: { first: parent.slots.first, last: first - 1 } },
      { ...half, shard: child, slots: { first, last } },
    ]
    splits.push({ parent: parent.shard, child, first, last })
    holders.set(child, holders.get(parent.shard) ?? [])
  }
  const placed = nodes.map(({ id, zone, endpoints }) => ({ id, zone, workers: workerCountOf(endpoints) }))
  const plan = place([...client.plan.keys(), ...splits.map(({ child }) => child)], placed, config.replicas)
  const moves = Array.from(plan, ([shard, planned]) => {
    const now = holders.get(shard) ?? []
    return {
      shard,
      from: now.filter((node) => !planned.includes(node)),
      to: planned.filter((node) => !now.includes(node)),
    }
  })
  return { splits, moves: moves.filter(({ to }) => to.length > 0) }
}

/**
 * Records a request to split. Repeating the request while that split runs has no effect. The split has ended once the
 * cluster record has no `split` with its child.
 */
export async function requestSplit(
  client: ClusterClient,
  { parent, first }: Pick<PlannedSplit, 'parent' | 'first'>,
): Promise<void> {
  await client.metadata.refresh()
  await client.metadata.update('cluster', 'config', () => {
    const { config } = client
    return config.split?.parent === parent && config.split.first === first ? config : withSplit(config, parent, first)
  })
}

/** Cancels the running split, even if no node is up. Returns its parent, or throws `cluster.cannot_cancel`. */
export async function cancelSplit(client: ClusterClient): Promise<number> {
  await client.metadata.refresh()
  const { split } = client.config
  if (split === undefined) throw clusterErrors.cannot_cancel({ reason: 'none is under way' })
  const { parent, child } = split
  await client.metadata.update('cluster', 'config', () => {
    const { config } = client
    if (isSplitPublished(config, split)) throw clusterErrors.cannot_cancel({ reason: `shard ${child} has its slots` })
    if (isCancelled(config, split)) return config
    return { ...config, split: undefined, cancelledAttempt: config.split?.attempt }
  })
  return parent
}

/** The first slot is compared too, because a cancelled split leaves its shard id to the next one. */
export function isSplitPublished(
  { slots }: ClusterRecord,
  { child, first }: Pick<SplitRecord, 'child' | 'first'>,
): boolean {
  return slots.ranges.some((range) => range.shard === child && range.first === first)
}

/** Whether an attempt was cancelled. The answer is valid only for a split that has not been published. */
export function isCancelled(
  { cancelledAttempt = 0 }: ClusterRecord,
  { attempt }: Pick<SplitRecord, 'attempt'>,
): boolean {
  return attempt <= cancelledAttempt
}

/** The first slot is compared too: after etcd is restored, another split may have the same child and attempt. */
export function isSameSplit(
  split: SplitRecord | undefined,
  { child, first }: Pick<SplitRecord, 'child' | 'first'>,
): boolean {
  return split?.child === child && split.first === first
}

/** Whether the record knows the attempt, decided or not. Only a record restored from a backup can lack it. */
export function isSplitKnown(
  config: ClusterRecord,
  attempt: Pick<SplitRecord, 'child' | 'first' | 'attempt'>,
): boolean {
  const isRunning = isSameSplit(config.split, attempt) && config.split!.attempt >= attempt.attempt
  return isRunning || isSplitPublished(config, attempt) || isCancelled(config, attempt)
}

/** The record that gives the child its slots, and names the copies that it starts from. */
export function published(config: ClusterRecord, split: SplitRecord, copies: readonly LogHead[]): ClusterRecord {
  const origin = { members: copies.map(({ replica }) => replica), epoch: copies[0].epoch + 1 }
  return {
    ...config,
    slots: new SlotMap(config.slots).split(split.first, split.child).toJSON(),
    split: { ...split, origin },
  }
}

/** Throws `cluster.cannot_split` or `cluster.split_running`. */
export function withSplit(config: ClusterRecord, parent: number, first: number): ClusterRecord {
  const map = new SlotMap(config.slots)
  const [range, another] = map.rangesOf(parent)
  const refuse = (reason: string): Error => clusterErrors.cannot_split({ shard: parent, reason })
  if (config.split !== undefined) throw clusterErrors.split_running({ shard: config.split.parent })
  if (map.shards.length >= shardCountMax)
    throw refuse(`the cluster has ${shardCountMax} shards already, which is the limit`)
  if (range === undefined || another !== undefined) throw refuse('it does not have one range of slots')
  if (range.first === range.last) throw refuse('it has only one slot')
  if (!Number.isInteger(first) || first <= range.first || first > range.last) {
    throw refuse(`the new shard must begin at a slot from ${range.first + 1} to ${range.last}`)
  }
  const attempt = (config.cancelledAttempt ?? 0) + 1
  return { ...config, split: { parent, child: Math.max(...map.shards) + 1, first, attempt } }
}

/** Returns the shard with the most data, in whole MiB. On a tie, the shard with the most slots wins. */
function largest(loads: readonly ShardLoad[]): ShardLoad {
  const width = ({ slots }: ShardLoad): number => slots.last - slots.first
  const size = (load: ShardLoad): number => (width(load) === 0 ? -1 : Math.floor(load.bytes / MiB))
  return loads.toSorted((a, b) => size(b) - size(a) || width(b) - width(a))[0]
}
