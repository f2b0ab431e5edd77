/** Replica sets and their majorities. During a replica change, a quorum is a majority of both sets (rule 6). */

/** `NODE/INCARNATION`. A replica that loses its fence comes back under a new one (rule 7). */
export type ReplicaId = string

export interface ReplicaSet {
  readonly members: readonly ReplicaId[]
  readonly next?: readonly ReplicaId[] | undefined
}

export function nodeOf(replica: ReplicaId): string {
  return replica.slice(0, replica.lastIndexOf('/'))
}

export function votersOf({ members, next = [] }: ReplicaSet): ReplicaId[] {
  return [...new Set([...members, ...next])]
}

/** The highest value that a quorum has reached. */
export function quorumValue({ members, next }: ReplicaSet, valueOf: (replica: ReplicaId) => number): number {
  const value = majorityValue(members, valueOf)
  return next === undefined ? value : Math.min(value, majorityValue(next, valueOf))
}

export function isQuorum(set: ReplicaSet, replicas: readonly ReplicaId[]): boolean {
  return quorumValue(set, (replica) => Number(replicas.includes(replica))) === 1
}

/** It runs several times for each round, and counting among a few values is cheaper than sorting them. */
function majorityValue(replicas: readonly ReplicaId[], valueOf: (replica: ReplicaId) => number): number {
  const values = replicas.map(valueOf)
  let highest = 0
  for (const value of values) {
    let count = 0
    for (const other of values) if (other >= value) count++
    if (2 * count > values.length) highest = Math.max(highest, value)
  }
  return highest
}
