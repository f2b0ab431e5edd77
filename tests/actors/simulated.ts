/** The fault workload on a simulated cluster. Run it for many seeds with `node tools/run.mjs tests/actors/simulated.ts FIRST COUNT`. */

import { ActorGateway, actorService, Registry } from '@orbitkv/actors'
import { compareProgram, programTypes, RecordedOutside, type Subject } from '@orbitkv/actors/suite'
import { Random } from '@orbitkv/base'
import { routingErrors } from '@orbitkv/routing'
import { injectFaults, SimulatedCluster, type SimulationOptions } from '@orbitkv/simulation'
import * as bank from './bank.ts'
import { Sagas } from './sagas.ts'
import { retried, type Surroundings, Workload } from './workload.ts'

const attemptMs = 3000

export function simulatedActors(
  options: Omit<SimulationOptions, 'services'>,
): Surroundings & { cluster: SimulatedCluster; registry: Registry } {
  const registry = Registry.fromExports(bank)
  const cluster = new SimulatedCluster({ ...options, services: [actorService({ registry, idleTimeout: 2000 })] })
  const { clock, random, machines } = cluster
  return {
    cluster,
    registry,
    random,
    sleep: (ms) => clock.sleep(ms),
    attempt: (run) =>
      new Promise((resolve, reject) => {
        const { running } = random.pick(machines)
        const giveUp = (): void => reject(routingErrors.outcome_unknown({ reason: 'the node is down or silent' }))
        if (running === undefined) return giveUp()
        const timer = clock.after(attemptMs, giveUp)
        running.process.after(0.1, () => {
          void run(new ActorGateway(running.host.router, registry)).then(resolve, reject).finally(timer.cancel)
        })
      }),
  }
}

/** Runs sagas and generated programs while `faults` last, deploys a new version of the sagas every few seconds, and then checks them. */
export async function checkSagas(world: ReturnType<typeof simulatedActors>, faults: Promise<unknown>): Promise<void> {
  const sagas = new Sagas(world)
  const outside = new RecordedOutside(world.sleep)
  const programs = Object.values(programTypes(outside))
  const subject: Subject = {
    ask: (request) => retried(world, request),
    effectsOf: (actor) => outside.effectsOf(actor),
    delay: world.sleep,
  }
  let isOver = false
  const compare = async (): Promise<void> => {
    for (let count = 0; !isOver; count++) {
      await compareProgram(world.random.uint32(), `${count}`, subject)
      await world.sleep(500)
    }
  }
  const deploy = async (): Promise<void> => {
    for (let version = 1; !isOver; version++) {
      world.registry.replace([...Object.values(bank), ...programs, sagas.typeAt(version)])
      await world.sleep(500 + world.random.below(3000))
    }
  }
  await Promise.all([deploy(), compare(), sagas.runDuring(faults).finally(() => (isOver = true))])
  await sagas.check()
}

/** Resolves to the number of operations. */
export async function runSeed(seed: number): Promise<number> {
  const random = new Random(~seed)
  const world = simulatedActors({
    seed,
    nodes: random.pick([3, 3, 4]),
    shards: random.pick([1, 2, 3]),
    missShare: seed % 3 === 0 ? 0 : 0.2,
  })
  const { cluster } = world
  const workload = new Workload(world)
  await cluster.run(async () => {
    await cluster.untilHealthy()
    await workload.open()
    const faults = injectFaults(cluster, 12_000)
    await Promise.all([workload.runDuring(faults, 400), checkSagas(world, faults)])
    await cluster.untilHealthy()
    await workload.check()
    await cluster.verify()
  })
  for (const { failure } of cluster.machines) if (failure !== undefined) throw failure
  return workload.operations
}

if (process.argv[1] === import.meta.filename) {
  const [first = 1, count = 100] = process.argv.slice(2).map(Number)
  for (let seed = first; seed < first + count; seed++) {
    const outcome = await runSeed(seed).catch((error: Error) => {
      process.exitCode = 1
      return `FAILED: ${error.stack}`
    })
    console.log(`seed ${seed}: ${outcome}`)
  }
}
