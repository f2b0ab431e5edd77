/** The standard run of one seed: registers under random faults, then healing and every check. */

import { Random } from '@orbitkv/base'
import { SimulatedCluster, type SimulationOptions } from './cluster.ts'
import { injectFaults } from './faults.ts'
import { assertNoShardRanAhead } from './operator-faults.ts'
import { RegisterWorkload, registerService } from './registers.ts'

const faultMs = 15_000

export interface RunResult {
  readonly trace: readonly string[]
  /** Strong operations that were answered. */
  readonly answered: number
  readonly failure: Error | undefined
}

export async function randomRun(seed: number, options: Partial<SimulationOptions> = {}): Promise<RunResult> {
  const random = new Random(~seed)
  const nodes = random.pick([3, 3, 4, 5])
  const replicas = nodes === 5 ? random.pick([3, 5]) : 3
  const cluster = new SimulatedCluster({
    seed,
    services: [registerService],
    nodes,
    replicas,
    shards: random.pick([1, 1, 1, 2]),
    node: { readLeases: !random.chance(4) },
    missShare: random.pick([0, 0.3]),
    ...options,
  })
  const workload = new RegisterWorkload(cluster)
  return resultOf(cluster, workload, async () => {
    await cluster.untilHealthy()
    await workload.runDuring(injectFaults(cluster, faultMs))
    await cluster.verify()
    assertNoShardRanAhead(cluster)
    await workload.check()
  })
}

export async function resultOf(
  cluster: SimulatedCluster,
  workload: RegisterWorkload,
  scenario: () => Promise<undefined>,
): Promise<RunResult> {
  const error = await cluster.run(scenario).catch((thrown: Error) => thrown)
  return {
    trace: cluster.trace,
    answered: workload.history.filter(({ call }) => call.result !== undefined).length,
    failure: cluster.machines.find(({ failure }) => failure !== undefined)?.failure ?? error,
  }
}
