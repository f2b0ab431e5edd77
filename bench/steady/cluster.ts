/** The part of the steady benchmark that runs three nodes, with half the keys and half the rate. */

import { setTimeout as sleep } from 'node:timers/promises'
import { TestCluster } from '../../tests/cluster/harness.ts'
import { leaderPorts } from '../cluster/parts.ts'
import { fill, type Target } from './load.ts'
import { fillRounds, floorOf, gridsOf, latencyOf, limitsOf, measure, type Part } from './trial.ts'

const pollMs = 1000
const rebuildPollsMax = 600

export const cluster: Part = async (whole) => {
  const trial = { ...whole, keys: Math.ceil(whole.keys / 2), perSecond: whole.perSecond / 2 }
  const floor = await floorOf(trial, 3)
  const nodes = await new TestCluster(trial, { env: trial.waits.env }).start()
  const target: Target = { ports: await leaderPorts(nodes), keys: trial.keys, sizes: 'fixed' }
  trial.note('filling')
  await fill(target, fillRounds)
  trial.note('measuring')
  const usual = await measure(trial, target)
  const usualWaits = trial.waits.grid('cluster')

  trial.note('rebuilding a node')
  const lost = nodes.nodes[2]
  await lost.wipe()
  const leaders = await Promise.all([0, 1, 2].map((shard) => nodes.leaderOf(shard)))
  const rebuilding = await measure(trial, { ...target, ports: leaders.map(({ ports }) => ports.redis) }, async () => {
    await lost.start()
    for (let polls = 0; (await nodes.status()).health !== 'healthy'; polls++) {
      if (polls === rebuildPollsMax) throw new Error('the rebuild did not end')
      await sleep(pollMs)
    }
  })
  return {
    limits: [
      ...limitsOf('cluster', latencyOf(usual), floor, 1.5),
      ...limitsOf('rebuild', latencyOf(rebuilding), floor, 3),
    ],
    grids: [
      ...gridsOf('cluster', usual, floor),
      usualWaits,
      ...gridsOf('rebuild', rebuilding),
      trial.waits.grid('rebuild'),
    ],
  }
}
