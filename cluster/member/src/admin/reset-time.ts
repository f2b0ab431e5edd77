/** Sets a shard's time back to the cluster's, after a clock that was ahead. Design: docs/decisions/health.md */

import { nodeOf } from '@orbitkv/replication'
import { routingErrors } from '@orbitkv/routing'
import { loadAndRun } from '@orbitkv/shard'
import type { ClusterClient } from '../client.ts'
import { timeAheadMs } from '../condition.ts'
import { clusterErrors } from '../errors.ts'
import type { GuardedClock } from '../guarded-clock.ts'
import type { NodeOptions } from '../options.ts'
import type { Workers } from '../workers.ts'

const method = 'reset-time'

/** Returns how far the time was set back in ms, or 0 if it was not ahead. Throws `cluster.cannot_reset_time`. */
export async function resetShardTime(client: ClusterClient, shard: number): Promise<number> {
  await client.metadata.refresh()
  if (!client.plan.has(shard)) throw clusterErrors.cannot_reset_time({ shard, reason: 'there is no such shard' })
  const leader = client.metadata.get('shards', shard)?.leader
  if (leader === undefined) throw routingErrors.unavailable({ shard })
  return client.call(nodeOf(leader), method, shard)
}

/** Serves the request on the shard's leader. */
export function serveTimeReset(workers: Workers, { host, report }: NodeOptions, clock: GuardedClock): void {
  workers.handleShard(method, Number, async (id: number): Promise<number> => {
    const shard = host.shard(id)
    if (shard?.role !== 'leader') throw routingErrors.not_leader({ shard: id })
    const refuse = (reason: string): Error => clusterErrors.cannot_reset_time({ shard: id, reason })
    if (clock.state === 'unchecked' || clock.offsetMs !== 0) throw refuse("its leader's clock is not confirmed")
    if (shard.ownership?.freeze !== undefined) throw refuse('it is being split')
    const aheadMs = timeAheadMs(shard, clock)
    if (aheadMs === 0) return 0
    while (!(await loadAndRun(shard, () => shard.store.owner.resetTime()))) {
      await shard.commit()
      shard.signal.throwIfAborted()
    }
    await shard.commit()
    report('warn', "set the shard's time back", { shard: id, aheadMs })
    return aheadMs
  })
}
