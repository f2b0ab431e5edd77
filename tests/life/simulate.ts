/** Runs the life of one seed: a new cluster, then random steps of its operator, with every check after each. */

// The product loads these on first use, which takes real time and would make a seed depend on the seeds before it.
import '@orbitkv/engine-lsm'
import '@orbitkv/engine-table'
import { day, Random } from '@orbitkv/base'
import { realRandomUint32 } from '@orbitkv/runtime'
import { SimulatedCluster } from '@orbitkv/simulation'
import type { Drill } from './drills.ts'
import { intrusions } from './intruders.ts'
import { Life } from './life.ts'
import { watchArchives } from './oracle.ts'
import { settle } from './settle.ts'
import { closingSteps, steps as plainSteps } from './steps.ts'
import { constantWorkloads, optionalWorkloads } from './workloads/index.ts'
import type { Workload } from './workloads/workload.ts'

const stepCount = 10

export interface Outcome {
  readonly failure: Error | undefined
  readonly story: readonly string[]
  /** The story with the log of every node. */
  readonly trace: readonly string[]
  readonly counts: ReadonlyMap<string, number>
}

/** With a `script`, the operator takes those steps instead of random ones, and every workload runs. A `drill` follows them. */
export function simulateLife(seed: number, script?: readonly string[], drill?: Drill): Promise<Outcome> {
  return simulate(seed, false, script, drill)
}

/** A life whose target has an owner, and meets intruders. Its restores name no store. */
export function simulateOwnedLife(seed: number, script?: readonly string[]): Promise<Outcome> {
  return simulate(seed, true, script)
}

/** An owner deletes the backups of its predecessors, so the same backup cannot be restored twice. */
const { 'restore twice': _, ...ownedSteps } = { ...plainSteps, ...intrusions }

async function simulate(seed: number, hasOwner: boolean, script?: readonly string[], drill?: Drill): Promise<Outcome> {
  const steps = hasOwner ? ownedSteps : plainSteps
  seedRealRandomness(seed)
  const world = new SimulatedCluster({ seed, services: [], nodes: 0 })
  // Order ids after a restore follow the time since 2024, when the simulated clock starts.
  world.clock.stepWall(365 * day)
  const { random } = world
  const workloads: Workload[] = []
  for (const create of [
    ...constantWorkloads,
    ...optionalWorkloads.filter(() => script !== undefined || !random.chance(3)),
  ]) {
    workloads.push(await create(world))
  }
  const life = new Life(world, workloads, drill)
  life.bucket.hasOwner = hasOwner
  // Each life draws on a subset, so that some lives repeat a few steps often.
  const names = Object.keys(steps).filter(
    (name) => name === 'back up' || (!closingSteps.includes(name) && !random.chance(3)),
  )
  const closing = closingSteps.filter((_, index) => index === seed % 3)
  const chosen = script ?? [...Array.from({ length: stepCount }, () => random.pick(names)), ...closing]
  const live = async (): Promise<undefined> => {
    void life.clients.run()
    void watchArchives(life)
    await settle(life)
    for (const [index, name] of chosen.entries()) {
      await life.clients.write(random.between(2, 8))
      life.tell(`step ${index + 1}: ${name}`)
      life.count(name)
      await steps[name](life)
      life.check()
    }
    for (const step of drill?.steps ?? []) {
      await life.clients.write(8)
      await step(life)
      life.check()
    }
    await settle(life, { isFinal: true })
  }
  const failure = await world.run(live).catch((error: Error) => error)
  life.counts.set('acknowledged writes', life.clients.model.writes.filter(({ state }) => state === 'kept').length)
  life.counts.set('simulated seconds', Math.round(world.clock.monotonic() / 1000))
  return { failure, story: life.story, trace: world.trace, counts: life.counts }
}

/** The order store draws the seeds of its hashes itself. They change the size of compressed files, and so the timing of a life. */
function seedRealRandomness(seed: number): void {
  const random = new Random(seed)
  let isSeeded = false
  Object.assign(crypto, {
    getRandomValues(words: Uint32Array): Uint32Array {
      isSeeded = true
      words.set(words.map(() => random.uint32()))
      return words
    },
  })
  while (!isSeeded) realRandomUint32()
}
