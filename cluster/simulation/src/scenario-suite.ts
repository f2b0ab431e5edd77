/** What the scenarios about restored coordinators, clocks and readiness share. */

import { clusterStatus } from '@orbitkv/cluster'
import { KvSession, kvService } from '@orbitkv/kv'
import { transactionService } from '@orbitkv/transactions'
import { SimulatedCluster, type SimulationOptions } from './cluster.ts'
import type { Machine } from './machine.ts'

type Scenario = (cluster: SimulatedCluster, leader: Machine, ...others: Machine[]) => Promise<void>

/** By name. operating.test.ts runs them all, and guards.test.ts some with a guard removed. */
export const scenarios = new Map<string, () => Promise<void>>()

/** Adds a scenario that starts from a healthy cluster with the key-value service. `leader` leads shard 0. */
export function scenario(name: string, run: Scenario, options: Partial<SimulationOptions> = {}): void {
  scenarios.set(name, async () => {
    const services = [transactionService({ randomUint32: () => cluster.streams.ids.uint32() }), kvService()]
    const cluster: SimulatedCluster = new SimulatedCluster({ seed: 1, services, ...options })
    const start = async (): Promise<void> => {
      await cluster.untilHealthy()
      const leader = cluster.leaderOf(0)!
      await run(cluster, leader, ...cluster.machines.filter((machine) => machine !== leader))
    }
    await cluster.run(start).catch((cause: unknown) => {
      throw new Error(`the scenario failed after:\n${cluster.trace.slice(-30).join('\n')}`, { cause })
    })
  })
}

export async function put(machine: Machine, keys: readonly string[], ttl?: number): Promise<void> {
  const mutations = keys.map((key) => ({ op: 'put' as const, key: Buffer.from(key), value: Buffer.from(key), ttl }))
  await machine.request((router) => new KvSession(router).write({ kind: 'write', conditions: [], mutations }))
}

/** Returns the keys that exist. */
export async function present(machine: Machine, keys: readonly string[]): Promise<string[]> {
  const found = await machine.request((router) =>
    Promise.all(keys.map((key) => new KvSession(router).get(Buffer.from(key)))),
  )
  return keys.filter((_, index) => found[index] !== undefined)
}

/** The health that `orbit cluster status` shows, then each node's problems as `NODE KIND`. */
export async function diagnosis({ admin }: SimulatedCluster): Promise<string[]> {
  const { health, nodes } = await clusterStatus(admin)
  return [health, ...nodes.flatMap(({ id, problems }) => problems.map(({ kind }) => `${id} ${kind}`))]
}

export async function until({ clock }: SimulatedCluster, holds: () => unknown, stepMs = 100): Promise<void> {
  while (!holds()) await clock.sleep(stepMs)
}
