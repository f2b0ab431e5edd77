/** A life whose steps a test chooses. */

import { SimulatedCluster } from '@orbitkv/simulation'
import { Life, type Shape } from './life.ts'
import { watchArchives } from './oracle.ts'
import { settle } from './settle.ts'
import type { Site } from './site.ts'
import { keys } from './workloads/keys.ts'
import type { CreateWorkload } from './workloads/workload.ts'

export async function withLife(
  scenario: (life: Life) => Promise<void>,
  { workloads = [], ...shape }: Shape & { readonly workloads?: readonly CreateWorkload[] } = {},
): Promise<void> {
  const world = new SimulatedCluster({ seed: 1, services: [], nodes: 0 })
  const created = await Promise.all([keys, ...workloads].map((create) => create(world)))
  const life = new Life(world, created, {}, shape)
  await world.run(async () => {
    void watchArchives(life)
    await settle(life)
    await life.clients.write(8)
    await scenario(life)
    life.check()
  })
}

/** Ends the processes. Unlike a loss of power, that closes their connections. */
export function kill(site: Site): void {
  for (const machine of site.machines) {
    machine.crash('keep-all')
    site.switchOff(machine)
  }
}
