/** What a node tells `orbit cluster status`, the console and its own metrics about itself. Spec: docs/formats/peer-v1.md */

import type { Replica } from '@orbitkv/replication'
import { backupProblem, type Ownership, restorableUpTo, type Shard, type ShardRole } from '@orbitkv/shard'
import type { GuardedClock } from './guarded-clock.ts'
import type { NodeProblem } from './health/problems.ts'
import type { NodeOptions } from './options.ts'

export const conditionMethod = 'condition'

export interface ReplicaCondition {
  readonly epoch: number
  /** Undefined while it serves nothing. */
  readonly role: ShardRole['role'] | undefined
  readonly ownership: Ownership | undefined
  /** How far the shard's time is ahead of the cluster's, or 0 if that is within the allowed clock offset. */
  readonly timeAheadMs: number
  /** Set if it leads the shard and backs it up. */
  readonly restorableUpTo?: number | undefined
  /** Set if the node's backup target lacks something that was written. */
  readonly backupProblem?: string | undefined
  /** Set if it belongs to a standby, and gets no writes from the primary. */
  readonly standbyProblem?: string | undefined
}

export interface NodeCondition {
  readonly problems: readonly NodeProblem[]
  /** These do not change the cluster's health. */
  readonly warnings?: readonly string[] | undefined
  readonly replicas: ReadonlyMap<number, ReplicaCondition>
  /** Whether the node has a backup target. */
  readonly hasBackups?: boolean
  /** Whether it still has to read the stored users, and so tells them to try again. */
  readonly lacksUsers?: boolean | undefined
  /** Its `cluster.replicas`. */
  readonly replicasWanted?: number | undefined
}

export function replicaConditions(
  replicas: Iterable<{ readonly shard: number; readonly replica: Replica }>,
  { host, standbyProblem }: Pick<NodeOptions, 'host' | 'standbyProblem'>,
  clock: GuardedClock,
): Map<number, ReplicaCondition> {
  const conditions = new Map<number, ReplicaCondition>()
  for (const { shard: id, replica } of replicas) {
    if (!replica.isOpen) continue
    const shard = host.shard(id)
    const aheadMs = shard?.role === 'leader' ? timeAheadMs(shard, clock) : 0
    conditions.set(id, {
      epoch: replica.epoch,
      role: shard?.role,
      ownership: shard?.ownership,
      timeAheadMs: aheadMs,
      restorableUpTo: shard && restorableUpTo(shard),
      backupProblem: shard && backupProblem(shard),
      standbyProblem: standbyProblem?.(id),
    })
  }
  return conditions
}

/** Merges the workers' conditions. Every worker reports a problem of the machine, but it is listed once. */
export function mergeConditions(workers: readonly NodeCondition[]): NodeCondition {
  const isFirst = ({ kind }: NodeProblem, index: number, all: readonly NodeProblem[]): boolean =>
    kind === 'damaged' || all.findIndex((other) => other.kind === kind) === index
  return {
    problems: workers.flatMap(({ problems }) => problems).filter(isFirst),
    warnings: [...new Set(workers.flatMap(({ warnings = [] }) => warnings))],
    replicas: new Map(workers.flatMap(({ replicas }) => [...replicas])),
    replicasWanted: workers[0]?.replicasWanted,
    hasBackups: workers.some(({ hasBackups }) => hasBackups),
    lacksUsers: workers.some(({ lacksUsers }) => lacksUsers),
  }
}

export function timeAheadMs({ store: { owner } }: Shard, clock: GuardedClock): number {
  owner.beginTurn()
  const aheadMs = owner.now() - clock.now()
  return aheadMs > clock.offsetMsMax ? aheadMs : 0
}
