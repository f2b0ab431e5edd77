/** A status, a refresh of the console, a scrape and the log of a failure grow no faster than the cluster. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { CountedCluster } from './counted-cluster.ts'

async function workOf(nodes: number): Promise<Record<string, number>> {
  const counted = new CountedCluster({ nodes, shards: nodes, workers: 2 })
  const { cluster } = counted
  const { clock, machines } = cluster
  return cluster.run(async () => {
    await counted.form()
    await cluster.untilHealthy()
    const status = await counted.count(() => counted.status())
    const refresh = await counted.count(async () => {
      const [{ health, shards }] = (await counted.refreshConsole(machines[1])) as [
        { health: string; shards: unknown[] },
      ]
      assert.deepEqual([health, shards.length], ['healthy', nodes])
    })
    assert.equal(refresh.lists + refresh.swaps, 0, 'the console works without the coordinator')
    const series = counted.seriesOf(machines[1])
    const loss = await counted.count(async () => {
      for (const machine of counted.machinesOf('z0')) machine.crash()
      await Promise.all([counted.writeAll(machines[1]), clock.sleep(4000)])
    })
    return {
      'calls of a status': status.calls,
      'bytes of a status': status.callBytes,
      'listings of a status': status.lists,
      'listed bytes of a status': status.listedBytes,
      'calls of a refresh': refresh.calls,
      'bytes of a refresh': refresh.callBytes,
      'series of a scrape': series,
      'log lines of a lost zone': loss.logLines,
    }
  })
}

test('three times the nodes and shards cost about three times the work, and not nine times', async () => {
  const [small, large] = [await workOf(3), await workOf(9)]
  // The node that is asked calls itself for free, and in a cluster of three all shards share the same partners.
  const grown = Object.keys(small).filter((name) => !(large[name] <= 4.5 * small[name] && small[name] > 0))
  assert.deepEqual(grown, [], JSON.stringify({ small, large }))
})
