/** The fault of a disk that is put back from a snapshot, and a random run in which it meets the other faults. */

import { hasCode, Random } from '@orbitkv/base'
import { type Disk, fileBytes, withFile } from '@orbitkv/runtime'
import { SimulatedCluster, type SimulationOptions } from './cluster.ts'
import { injectFaults } from './faults.ts'
import type { Machine } from './machine.ts'
import { type RunResult, resultOf } from './random-run.ts'
import { RegisterWorkload, registerService } from './registers.ts'

/** The manual's window of 7 seconds, on the slowest simulated clock. */
export const unnoticedMsMax = 9000
/** These could destroy the other copy of a write, or the coordinator's evidence. */
const secondLosses = /wipe|bit flip|rollback/

/** Takes a snapshot of a machine's disk. The result cuts the machine's power, and puts the snapshot back. */
export function snapshotDisk(machine: Machine): () => void {
  const entries = [...readTree(machine.disk, machine.path)]
  return () => {
    machine.wipe()
    for (const [path, bytes] of entries) {
      if (bytes === undefined) machine.disk.makeDirectory(path)
      else writeNow(machine.disk, path, bytes)
    }
    // This makes the files durable.
    machine.disk.crash({ mode: 'keep-all' })
  }
}

function writeNow(disk: Disk, path: string, bytes: Uint8Array): void {
  const file = disk.open(path, 'create')
  file.write(bytes, 0, bytes.length, 0)
  file.close()
  // The disk queues writes, and opening a file for reading waits for them.
  disk.open(path, 'read').close()
}

/** A directory has no bytes. */
function* readTree(disk: Disk, path: string): Generator<[path: string, bytes?: Uint8Array]> {
  let names: string[]
  try {
    names = disk.list(path)
  } catch (error) {
    // A running node may have removed or renamed the file since the listing.
    if (hasCode(error, 'disk.not_found')) return
    if (!hasCode(error, 'disk.not_a_directory')) throw error
    const bytes = new Uint8Array(fileBytes(disk, path))
    withFile(disk, path, (file) => file.read(bytes, 0, bytes.length, 0))
    return yield [path, bytes]
  }
  yield [path]
  // A directory that `removeDirectory` has renamed counts as gone, with any damage in it.
  for (const name of names) if (!name.startsWith('removed-')) yield* readTree(disk, `${path}/${name}`)
}

export async function oldCopyRun(seed: number, options: Partial<SimulationOptions> = {}): Promise<RunResult> {
  const random = new Random(~seed)
  const shape = { nodes: random.pick([3, 3, 4]), shards: random.pick([1, 2]), workers: random.pick([[1], [1], [1, 2]]) }
  const cluster = new SimulatedCluster({ seed, services: [registerService], ...shape, ...options })
  const workload = new RegisterWorkload(cluster, 300)
  return resultOf(cluster, workload, async () => {
    await cluster.untilHealthy()
    await workload.runDuring(revertAmidFaults(cluster, random))
    await cluster.verify()
    await workload.check()
  })
}

async function revertAmidFaults(cluster: SimulatedCluster, random: Random): Promise<void> {
  const { clock, machines } = cluster
  const victim = random.pick(machines)
  await clock.sleep(random.below(1000))
  const isLive = random.chance(2)
  if (!isLive) await (random.chance(2) ? victim.stop() : victim.crash())
  const putBack = snapshotDisk(victim)
  victim.start()
  await (isLive ? clock.sleep(unnoticedMsMax) : cluster.untilHealthy())
  const revert = (): void => {
    cluster.note(`FAULT old copy: ${victim.name}`)
    putBack()
    victim.start()
  }
  if (random.chance(2)) clock.after(random.below(6000), revert)
  else {
    // The old copy does most harm if it first meets a node that has missed the same writes.
    const behind = random.pick(machines.filter((machine) => machine !== victim))
    behind.crash()
    await clock.sleep(random.between(500, 5000))
    for (const machine of machines) machine.crash(random.pick(['keep-all', 'drop-all', 'random']))
    revert()
    behind.start()
    await clock.sleep(random.below(6000))
  }
  await injectFaults(cluster, 8000, secondLosses)
}
