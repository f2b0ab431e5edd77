/**
 * One simulation run of the whole cluster, with random failures, scheduled upgrades, and new nodes every month. Events
 * too rare to occur in such runs are estimated by rare.ts.
 */

import type { Random } from '@orbitkv/base'
import {
  type ClusterModel,
  failuresPerSecond,
  horizonSeconds,
  monthSeconds,
  nodeCountAt,
  upgradeStartsSeconds,
} from './model.ts'
import { growPlacement, placePartitions } from './placement.ts'
import { Replicas } from './replicas.ts'
import { exponential, unit } from './statistics.ts'

export interface ClusterRun {
  readonly replicas: Replicas
  readonly failures: number
  readonly nodeCountLast: number
}

/** Simulates the whole period, starting with all nodes up. */
export function runCluster(model: ClusterModel, random: Random): ClusterRun {
  const horizon = horizonSeconds(model)
  const placement = placePartitions(model, random)
  const replicas = new Replicas(model, placement, nodeCountAt(model, horizon), random)
  const upgrades = upgradeBatchesInOrder(model, unit(random), () => placement.nodeCount)
  let failures = 0
  let month = 1
  let upgradeAt = upgrades.at
  let failureAt = exponential(random, 1 / (failuresPerSecond(model) * placement.nodeCount))
  for (;;) {
    const joinAt = month * monthSeconds
    const at = Math.min(joinAt, upgradeAt, failureAt)
    if (at >= horizon) break
    if (at === joinAt) {
      month++
      const nodeCount = nodeCountAt(model, at + 1)
      growPlacement(model, placement, nodeCount, random, (replica) => replicas.isUp(replica, at))
      // The exponential distribution is memoryless, so the next failure can be redrawn when the rate changes.
      failureAt = at + exponential(random, 1 / (failuresPerSecond(model) * placement.nodeCount))
    } else if (at === upgradeAt) {
      for (const node of upgrades.nodes()) replicas.upgrade(node, at)
      upgradeAt = upgrades.advance()
    } else {
      const node = random.below(placement.nodeCount)
      failures++
      if (unit(random) < model.permanentShare) replicas.lose(node, at)
      else replicas.restart(node, at)
      failureAt = at + exponential(random, 1 / (failuresPerSecond(model) * placement.nodeCount))
    }
  }
  return { replicas, failures, nodeCountLast: placement.nodeCount }
}

/** Iterates over the restart batches of all rolling upgrades in time order, starting at time zero. */
function upgradeBatchesInOrder(model: ClusterModel, phase: number, nodeCountNow: () => number) {
  const starts = upgradeStartsSeconds(model, phase)
  let upgrade = 0
  let node = 0
  let at = starts[0] ?? Infinity
  const advance = (): number => {
    node += model.upgradeNodesAtOnce
    at += model.upgradeRestartSeconds
    if (node >= nodeCountNow()) {
      node = 0
      at = starts[++upgrade] ?? Infinity
    }
    return at
  }
  while (at < 0) advance()
  const nodes = (): number[] => {
    const count = Math.min(model.upgradeNodesAtOnce, nodeCountNow() - node)
    return Array.from({ length: count }, (_, index) => node + index)
  }
  return { at, nodes, advance }
}
