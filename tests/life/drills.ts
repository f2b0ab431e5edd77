/** Short lives without passing faults, in which the operator's choices are fixed. Each arranges the loss that it is about. */

import { backUp } from './backups.ts'
import type { Choices } from './fixed-choices.ts'
import type { Life } from './life.ts'
import { recover } from './recover.ts'
import { settle } from './settle.ts'
import { steps } from './steps.ts'

export interface Drill extends Choices {
  readonly steps: readonly ((life: Life) => Promise<unknown>)[]
}

const threeNodesWithTwoReplicas = [3, 2]
const twoShards = 2
/** Enough for every workload to write. */
const manyWrites = 40

/** By the fix whose absence it shows. */
export const drills: Readonly<Record<string, Drill>> = {
  'recovery-starts-no-history': { steps: [steps['lose a majority']], picks: [manyWrites] },
  'promotion-starts-no-history': { steps: [steps['lose the region']], takesEvenChances: true, waitsLongest: true },
  'restore-takes-the-longest-log': { steps: [abandonLongHistory, steps.restore] },
  'recovery-hides-a-better-backup': { steps: [abandonLongHistory] },
  'lost-shard-blocks-the-others': { steps: [steps['lose a shard']], picks: [threeNodesWithTwoReplicas, twoShards] },
  'recovery-ends-a-standby': {
    steps: [steps['start a standby'], steps['lose the coordinator']],
    takesEvenChances: true,
  },
  'forming-shard-is-not-restored-again': { steps: [steps.restore], takesEvenChances: true },
  'orders-repeat-their-numbers': { steps: [steps['lose a majority']], picks: [manyWrites] },
}

async function abandonLongHistory(life: Life): Promise<void> {
  const site = life.primary
  const survivor = site.machines.find((machine) => machine !== site.cluster.leaderOf(0))!
  site.switchOff(survivor)
  await life.clients.write(5 * manyWrites)
  await backUp(life)
  for (const machine of site.machines) machine.wipe()
  site.switchOn(survivor)
  site.cluster.heal()
  await life.clock.sleep(1000)
  await recover(life, site)
  await settle(life)
}
