/** Asks the nodes for their condition, and compares it with the coordinator's records. */

import { coordinatorErrors } from '@orbitkv/coordination'
import type { ClusterClient } from '../client.ts'
import { conditionMethod, type NodeCondition } from '../condition.ts'
import { waitFor } from '../election.ts'
import type { NodeProblem } from '../health/problems.ts'

const waitMsMin = 1000
/** The caller connects to all nodes at once, so each answer takes longer in a large cluster. */
const waitMsPerNode = 50

/**
 * Returns the condition of each node that answers in time. Nodes without a lease are asked too, since a restored
 * coordinator may have lost their leases. The records are refreshed afterwards, so they are at least as new as the
 * answers.
 */
export async function askConditions(client: ClusterClient): Promise<Map<string, NodeCondition>> {
  await client.metadata.refresh()
  const answers = new Map<string, NodeCondition>()
  const nodes = [...client.metadata.all('nodes').values()].filter(({ state }) => state !== 'removed')
  const calls = nodes.map(async ({ id }) => answers.set(id, await client.call(id, conditionMethod)))
  await waitFor(client.clock, calls, Math.max(waitMsMin, waitMsPerNode * nodes.length))
  const answered = [...answers]
  await client.metadata.refresh()
  return new Map(answered.map(([node, condition]) => [node, withStaleEpochs(client, condition)]))
}

/** Throws `coordinator.outdated`. A change that is based on restored records could undo a split or a move. */
export async function checkCoordinator(client: ClusterClient): Promise<void> {
  for (const [node, condition] of await askConditions(client)) {
    if (condition.problems.some(({ kind }) => kind === 'coordinator-outdated') || hasReleasedSlots(client, condition)) {
      throw coordinatorErrors.outdated({ known: `what node ${node} knows` })
    }
  }
}

/** A parent releases slots only after the slot map reassigns them. If the map disagrees, it has lost a split. */
function hasReleasedSlots({ config }: ClusterClient, { replicas }: NodeCondition): boolean {
  return config.slots.ranges.some(({ shard, last }) => {
    const replica = replicas.get(shard)
    // Standby replicas have epoch 0 and are skipped, because a standby's slot map trails its replicas.
    return replica !== undefined && replica.epoch > 0 && (replica.ownership?.last ?? last) < last
  })
}

/**
 * Adds a problem if a replica's epoch is ahead of its shard record. A restarted node cannot notice that by comparing
 * records, because it does not save shard records.
 */
function withStaleEpochs({ metadata }: ClusterClient, condition: NodeCondition): NodeCondition {
  const ahead = [...condition.replicas].find(
    ([shard, { epoch }]) => epoch > (metadata.get('shards', shard)?.epoch ?? 0),
  )
  if (ahead === undefined || condition.problems.some(({ kind }) => kind === 'coordinator-outdated')) return condition
  const { message } = coordinatorErrors.outdated({ known: `the replica of shard ${ahead[0]}` })
  const problem: NodeProblem = { kind: 'coordinator-outdated', text: message }
  return { ...condition, problems: [...condition.problems, problem] }
}
