/** Faults that come from operators: a coordinator restored from a backup, and a machine with a far-off clock. */

import assert from 'node:assert/strict'
import { hour } from '@orbitkv/base'
import { clusterStatus, recoverCluster } from '@orbitkv/cluster'
import type { SimulatedCluster } from './cluster.ts'
import type { Machine } from './machine.ts'

const revisionsLostMax = 40
const farOffMs = 8 * hour

/** Call this once the cluster is healthy. No restore goes back before that point. */
export function operatorFaults(cluster: SimulatedCluster): Record<string, (_: unknown, victim: Machine) => void> {
  const { coordinator, streams } = cluster
  const oldest = coordinator.revision
  // A run always uses the same machine, because the cluster would trust a majority that agrees on a wrong time.
  let farOff: Machine | undefined
  let isWatched = false
  return {
    'coordinator rollback': () => {
      coordinator.restore(Math.max(oldest, coordinator.revision - streams.faults.between(1, revisionsLostMax)))
      if (!isWatched) void followRunbook(cluster)
      isWatched = true
    },
    'clock far off': (_, victim) => {
      farOff ??= victim
      const needsRestart = streams.faults.chance(2)
      if (needsRestart) farOff.crash('keep-all')
      farOff.wallOffsetMs = streams.faults.chance(4) ? -farOffMs : farOffMs
      if (needsRestart) farOff.start()
    },
  }
}

/** Call at the end of a run. */
export function assertNoShardRanAhead({ machines, clock }: SimulatedCluster): void {
  for (const { id, store } of machines.flatMap(({ workers }) => workers).flatMap(({ host }) => host.shards)) {
    store.owner.beginTurn()
    assert.ok(store.owner.now() < clock.now() + farOffMs / 2, `shard ${id} took the time of a far-off clock`)
  }
}

/** Runs `orbit cluster recover` whenever the status asks for it, until the simulation ends. */
async function followRunbook(cluster: SimulatedCluster): Promise<void> {
  const { admin, clock, streams } = cluster
  for (;;) {
    await clock.sleep(streams.faults.between(500, 4000))
    try {
      const { nodes, shards } = await clusterStatus(admin)
      const advice = [
        ...shards.map(({ problem }) => problem),
        ...nodes.flatMap(({ problems }) => problems.map(({ text }) => text)),
      ]
      if (!advice.some((text) => text?.includes('orbit cluster recover'))) continue
      cluster.note(`RECOVER ${JSON.stringify(await recoverCluster(admin, { peers: [], acceptDataLoss: false }))}`)
    } catch (error) {
      cluster.note(`recover: ${(error as Error).message}`)
    }
  }
}
