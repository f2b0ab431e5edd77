/**
 * Checks each replica's files, and compares the replicas of a shard by content hash at one revision, while they serve.
 *
 * Every replica first pins its current revision. Each replica then either retains the highest of those revisions or has
 * yet to reach it.
 */

import { retryCold } from '@orbitkv/engine'
import { type Replica, replicationErrors } from '@orbitkv/replication'
import { findSlot, type Ownership, readOwnership } from '@orbitkv/shard'
import { type ClusterClient, isStandby, voterNodes } from '../client.ts'
import type { Workers } from '../workers.ts'
import { type ClusterStatus, clusterStatus } from './status.ts'

const pinMs = 10_000
const pollMs = 20
/** Housekeeping takes no revision, so the replicas' hashes of the newest revision can differ for a moment. */
const attemptsMax = 3
/** How long a shard with sound replicas may be between leaders. */
const electionMsMax = 15_000
const statusPollMs = 250

export interface ReplicaCheck {
  readonly node: string
  readonly state: 'ok' | 'damaged' | 'unreachable'
  readonly hash?: string
  readonly problem?: string
}

export interface ShardCheck {
  readonly id: number
  /** `overlapping`: it has keys whose slots belong to another shard. */
  readonly result: 'ok' | 'diverged' | 'damaged' | 'overlapping' | 'incomplete'
  readonly revision: number
  readonly replicas: readonly ReplicaCheck[]
}

/** Checks every shard, and returns the results with the status, which says whether every slot is served. */
export async function verifyCluster(
  client: ClusterClient,
  onProgress: (shardsDone: number) => void,
): Promise<{ shards: ShardCheck[]; status: ClusterStatus }> {
  const { clock } = client
  const shards: ShardCheck[] = []
  for (const id of client.plan.keys()) onProgress(shards.push(await verifyShard(client, id)))
  const areSound = shards.every(({ result }) => result === 'ok')
  for (const deadlineMs = clock.monotonic() + electionMsMax; ; await clock.sleep(statusPollMs)) {
    const status = await clusterStatus(client)
    const isBetweenLeaders = status.unservedSlots.length > 0 && status.shards.some(({ leader }) => leader === undefined)
    if (!areSound || !isBetweenLeaders || clock.monotonic() >= deadlineMs) return { shards, status }
  }
}

export async function verifyShard(client: ClusterClient, id: number): Promise<ShardCheck> {
  let check = await compare(client, id)
  for (let attempt = 1; attempt < attemptsMax && check.result === 'diverged'; attempt++)
    check = await compare(client, id)
  return check
}

async function compare(client: ClusterClient, id: number): Promise<ShardCheck> {
  const record = client.metadata.get('shards', id)
  const followers = isStandby(client.config) ? (client.plan.get(id) ?? []) : []
  const nodes = record === undefined ? followers : voterNodes(record)
  const pinned = await Promise.all(nodes.map((node) => client.call<number>(node, 'pin', id).catch(() => 0)))
  const revision = Math.max(0, ...pinned)
  const replicas = await Promise.all(
    nodes.map((node) =>
      client.call<ReplicaCheck>(node, 'verify', [id, revision]).then(
        (check): ReplicaCheck => ({ ...check, node }),
        (error: Error): ReplicaCheck => ({ node, state: 'unreachable', problem: error.message }),
      ),
    ),
  )
  const hashes = replicas.flatMap(({ hash }) => hash ?? [])
  let result: ShardCheck['result'] = 'ok'
  if (replicas.some(({ state }) => state === 'damaged')) result = 'damaged'
  else if (new Set(hashes).size > 1) result = 'diverged'
  else if (replicas.some(({ state, problem }) => state === 'ok' && problem)) result = 'overlapping'
  else if (hashes.length < Math.max(1, nodes.length)) result = 'incomplete'
  return { id, result, revision, replicas }
}

/** Serves the checks on a node. A store in which they find damage is marked, and then rebuilt from its peers. */
export function serveVerification(
  workers: Workers,
  client: ClusterClient,
  replicaOf: (shard: number) => Replica,
): void {
  const { clock } = client
  workers.handleShard('pin', Number, (shard: number) => {
    const snapshot = replicaOf(shard).store.snapshot({ name: 'cluster verify' })
    clock.after(pinMs, () => snapshot.close())
    return snapshot.revision
  })
  const shardOf = ([shard]: [number, number]): number => shard
  workers.handleShard(
    'verify',
    shardOf,
    async ([shard, revision]: [number, number]): Promise<Omit<ReplicaCheck, 'node'>> => {
      const { store } = replicaOf(shard)
      for (let waitedMs = 0; store.publishedRevision < revision; waitedMs += pollMs) {
        if (waitedMs > pinMs / 2) throw replicationErrors.not_ready({ shard })
        await clock.sleep(pollMs)
      }
      const snapshot = store.snapshot({ revision, name: 'cluster verify' })
      try {
        const [fault] = (await store.verify()).faults
        if (fault !== undefined)
          return { state: 'damaged', problem: `${fault.file} at byte ${fault.offset}: ${fault.problem}` }
        const problem = await findOverlap(client, shard, replicaOf(shard))
        return { state: 'ok', hash: await store.contentHash(revision), ...(problem && { problem }) }
      } finally {
        snapshot.close()
      }
    },
  )
}

/** Describes what a replica has of another shard's slots, unless a split is moving them. The key is user data, and is not named. */
async function findOverlap(
  client: ClusterClient,
  shard: number,
  { store, epoch }: Replica,
): Promise<string | undefined> {
  const { slots } = client.config
  const range = slots.ranges.find((one) => one.shard === shard)
  if (range === undefined || slots.version === 1 || epoch === 0) return undefined
  const describe = (slot: number): string | undefined => {
    const other = slots.ranges.find(({ first, last }) => first <= slot && slot <= last)!.shard
    if (other === shard) return undefined
    return `it claims keys of slot ${slot}, as shard ${other} does; see "Two shards claim a key" in the manual's page on disasters`
  }
  const ownership = async (): Promise<Ownership | undefined> => retryCold(() => readOwnership(store.owner))
  const owned = await ownership()
  if (owned !== undefined)
    return owned.freeze === undefined && owned.last > range.last ? describe(owned.last) : undefined
  // The shard has never been part of a split, unless it has gone back to a copy from before one.
  const slot = await findSlot(store.owner, client.clock, (one) => one < range.first || one > range.last)
  const hasSplitSince = (await ownership()) !== undefined
  return slot === undefined || hasSplitSince ? undefined : describe(slot)
}
