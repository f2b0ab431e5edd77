/** What a node tells `orbit cluster status`, the console and its own metrics about itself. Spec: docs/formats/peer-v1.md */

import type { Replica } from '@orbitkv/replication'
import type { Ownership, Shard, ShardHost, ShardRole } from '@orbitkv/shard'
import type { GuardedClock } from './guarded-clock.ts'

export const conditionMethod = 'condition'
export const problemKinds = ['disk-full', 'damaged', 'clock', 'cut-off', 'coordinator-outdated'] as const

export interface NodeProblem {
  readonly kind: (typeof problemKinds)[number]
  readonly text: string
}

export interface ReplicaCondition {
  readonly epoch: number
  /** Undefined while it serves nothing. */
  readonly role: ShardRole['role'] | undefined
  readonly ownership: Ownership | undefined
  /** How far the shard's time is ahead of the cluster's. 0 within the limit for clocks. */
  readonly timeAheadMs: number
}

export interface NodeCondition {
  readonly problems: readonly NodeProblem[]
  readonly replicas: ReadonlyMap<number, ReplicaCondition>
}

interface Situation {
  readonly replicas: ReadonlyMap<number, Replica>
  readonly host: ShardHost
  readonly clock: GuardedClock
  readonly isCutOff: boolean
  /** What shows that the coordinator has lost records. */
  readonly outdated: Error | undefined
}

export function conditionOf({ replicas, host, clock, isCutOff, outdated }: Situation): NodeCondition {
  const problems: NodeProblem[] = []
  const conditions = new Map<number, ReplicaCondition>()
  if (outdated !== undefined) problems.push({ kind: 'coordinator-outdated', text: outdated.message })
  if (isCutOff) problems.push({ kind: 'cut-off', text: 'it is cut off from a majority of the nodes' })
  const wrongClock = clockProblem(clock)
  if (wrongClock !== undefined) problems.push({ kind: 'clock', text: wrongClock })
  let hasFullDisk = false
  for (const [id, replica] of replicas) {
    if (!replica.isOpen) continue
    const {
      head: { damage },
      isDiskFull,
    } = replica.status()
    hasFullDisk ||= isDiskFull === true
    if (damage !== undefined)
      problems.push({ kind: 'damaged', text: `its replica of shard ${id} is damaged: ${damage}` })
    const shard = host.shard(id)
    const aheadMs = shard?.role === 'leader' ? timeAheadMs(shard, clock) : 0
    conditions.set(id, { epoch: replica.epoch, role: shard?.role, ownership: shard?.ownership, timeAheadMs: aheadMs })
  }
  if (hasFullDisk) problems.push({ kind: 'disk-full', text: 'its disk is full' })
  return { problems, replicas: conditions }
}

/** Joins those of all workers. A problem of the machine, which each of them reports, is listed once. */
export function mergeConditions(workers: readonly NodeCondition[]): NodeCondition {
  const isFirst = ({ kind }: NodeProblem, index: number, all: readonly NodeProblem[]): boolean =>
    kind === 'damaged' || all.findIndex((other) => other.kind === kind) === index
  return {
    problems: workers.flatMap(({ problems }) => problems).filter(isFirst),
    replicas: new Map(workers.flatMap(({ replicas }) => [...replicas])),
  }
}

export function timeAheadMs({ store: { owner } }: Shard, clock: GuardedClock): number {
  owner.beginTurn()
  const aheadMs = owner.now() - clock.now()
  return aheadMs > clock.offsetMsMax ? aheadMs : 0
}

export function clockProblem({ offsetMs }: GuardedClock): string | undefined {
  if (offsetMs === 0) return undefined
  return `its clock is ${Math.round(Math.abs(offsetMs) / 1000)} s ${offsetMs > 0 ? 'ahead of' : 'behind'} the cluster's`
}
