/**
 * Random, overlapping faults. A cluster must survive all of them without losing an acknowledged write: any number of
 * machines may fail at once, but some copy of every batch survives. So a run has either one wiped disk or any number of
 * flipped bits and unreadable blocks, each in other batches.
 */

import { KiB } from '@orbitkv/base'
import { drainNode, requestTransfer, undrainNode } from '@orbitkv/cluster'
import type { SimulatedCluster } from './cluster.ts'
import type { Machine } from './machine.ts'
import { operatorFaults } from './operator-faults.ts'
import { electAmong } from './sudden-election.ts'

type Fault = (cluster: SimulatedCluster, victim: Machine) => unknown

const machinesMax = 6

/** Faults that leave a node running and answering. */
export const impairments: Readonly<Record<string, Fault>> = {
  'slow disk': ({ streams }, victim) => {
    victim.syncDelayMs = streams.faults.pick([200, 300, 1000])
  },
  'hung disk': (_, victim) => {
    victim.syncDelayMs = Number.POSITIVE_INFINITY
  },
  'failing disk': (_, victim) => victim.failSyncs(),
  'large packets lost': ({ streams }, victim) => {
    victim.packetBytesMax = streams.faults.pick([1400, 1400, 8000])
  },
}

export const faults: Readonly<Record<string, Fault>> = {
  kill: (_, victim) => victim.crash('keep-all'),
  'power cut': (_, victim) => victim.crash(),
  'power cut everywhere': ({ machines, streams }) => {
    for (const machine of machines) machine.crash(streams.faults.pick(['random', 'drop-all', 'prefix']))
    const late = streams.faults.pick(machines)
    for (const machine of machines) if (machine !== late) machine.start()
  },
  reboot: (_, victim) => {
    victim.crash('drop-all')
    victim.start()
  },
  shutdown: (_, victim) => victim.stop(),
  pause: async ({ clock, streams }, { running }) => {
    running?.process.pause()
    await clock.sleep(streams.faults.between(500, 5000))
    running?.process.resume()
  },
  suspend: async ({ clock, streams }, { running }) => {
    running?.process.suspend()
    await clock.sleep(streams.faults.between(500, 5000))
    running?.process.resume()
  },
  script: ({ streams }, victim) => victim.runScript(streams.faults.between(200, 6000)),
  'sudden election': (cluster, victim) => {
    cluster.isolate(victim)
    const others = cluster.machines.filter((machine) => machine !== victim)
    return electAmong(cluster, cluster.streams.faults.below(cluster.initial.shards), others)
  },
  handover: ({ admin, streams, initial }, victim) =>
    requestTransfer(admin, streams.faults.below(initial.shards), victim.name),
  isolate: (cluster, victim) => cluster.isolate(victim),
  'one-way partition': (cluster, victim) => {
    const isInbound = cluster.streams.faults.chance(2)
    for (const other of cluster.machines.filter(() => !cluster.streams.faults.chance(3))) {
      if (isInbound) cluster.block(other, victim)
      else cluster.block(victim, other)
    }
  },
  firewall: (cluster, victim) => {
    const isInbound = cluster.streams.faults.chance(2)
    for (const other of cluster.machines) {
      if (isInbound) cluster.firewall(other, victim)
      else cluster.firewall(victim, other)
    }
  },
  'reset connections': ({ network }, victim) => network.cut(victim.name),
  'cut off from the coordinator': (_, victim) => victim.blocked.add('coordinator'),
  'coordinator outage': ({ coordinator }) => {
    coordinator.isDown = true
  },
  'clock jump': ({ streams }, victim) => {
    victim.wallOffsetMs = streams.faults.between(-60_000, 60_000)
  },
  'slow disks': ({ machines, streams }, victim) => {
    for (const machine of machines) if (machine !== victim) machine.diskDelayMsMax = streams.faults.between(20, 300)
  },
  'stalled disk': (_, victim) => {
    victim.diskDelayMsMax = 10_000
  },
  ...impairments,
  'full coordinator': ({ coordinator }) => {
    coordinator.isFull = true
  },
  'full disk': ({ streams }, victim) => {
    if (streams.faults.chance(2)) victim.copyOnWrite()
    victim.setFreeBytes(streams.faults.pick([0, 8, 24, 64]) * KiB)
  },
  'bit flip': (cluster, victim) => flip(cluster, victim),
  'bit flip in a reboot': (cluster, victim) => {
    victim.crash(cluster.streams.faults.pick(['keep-all', 'random', 'drop-all']))
    flip(cluster, victim)
    victim.start()
  },
  'bit flips everywhere': (cluster) => {
    const { machines, streams } = cluster
    for (const machine of machines) machine.crash(streams.faults.pick(['keep-all', 'random', 'drop-all']))
    const late = streams.faults.pick(machines)
    for (const machine of machines) {
      if (!streams.faults.chance(4)) flip(cluster, machine)
      if (machine !== late) machine.start()
    }
  },
  compact: ({ machines }) =>
    Promise.all(
      machines.flatMap(({ workers }) => workers).flatMap(({ host }) => host.shards.map(({ store }) => store.compact())),
    ),
  'add nodes': (cluster) => {
    const count = Math.min(machinesMax, cluster.machines.length + cluster.streams.faults.between(1, 3))
    while (cluster.machines.length < count) cluster.addMachine()
  },
  drain: ({ admin, machines, streams }, victim) =>
    Promise.all([undrainNode(admin, streams.faults.pick(machines).name), drainNode(admin, victim.name)]),
  wipe: (_, victim) => {
    victim.wipe()
    victim.start()
  },
}

function flip(cluster: SimulatedCluster, machine: Machine): void {
  for (const place of cluster.flips.flipAtRandom(machine)) cluster.note(`FLIP ${machine.name}: ${place}`)
}

/**
 * Injects faults for a while, except those whose names match `without`, then heals the cluster. Call inside `run`, once
 * the cluster is healthy.
 */
export async function injectFaults(cluster: SimulatedCluster, durationMs: number, without?: RegExp): Promise<void> {
  const { clock, streams, machines, initial } = cluster
  const random = streams.schedule
  const all: Readonly<Record<string, Fault>> = { ...faults, ...operatorFaults(cluster) }
  // Each run draws on a subset, so that some runs repeat a few faults often.
  let names = Object.keys(all).filter((name) => name === 'isolate' || random.chance(2))
  const excluded = random.chance(3) ? 'bit flip' : 'wipe'
  names = names.filter((name) => !name.startsWith(excluded) && !without?.test(name))
  const endMs = clock.monotonic() + durationMs
  while (clock.monotonic() < endMs) {
    const name = random.pick(names)
    // It is drawn even if it is not used, so that the later draws do not depend on whether there is a leader.
    const anyMachine = random.pick(machines)
    const victim = (random.chance(2) && cluster.leaderOf(random.below(initial.shards))) || anyMachine
    if (name === 'wipe') names = names.filter((other) => other !== name)
    cluster.note(`FAULT ${name}: ${victim.name}`)
    // An operation may be refused, or be cut short by the next fault.
    Promise.resolve(all[name](cluster, victim)).catch((error: Error) => cluster.note(`${name}: ${error.message}`))
    await pause(cluster)
    if (random.chance(2)) continue
    cluster.note('HEAL')
    cluster.heal()
    if (random.chance(2)) await pause(cluster)
  }
  cluster.heal()
  // A graceful shutdown that was under way ends later.
  for (let second = 1; second <= 30; second++) clock.after(1000 * second, () => cluster.heal())
}

/** Waits a random time, or until just after an election has begun, when faults do most harm. */
async function pause({ clock, streams, trace }: SimulatedCluster): Promise<void> {
  const random = streams.schedule
  if (random.chance(2)) return clock.sleep(random.between(1, random.pick([300, 4000])))
  const seen = trace.length
  const endMs = clock.monotonic() + 3000
  while (clock.monotonic() < endMs && !trace.slice(seen).some((line) => line.includes('electing')))
    await clock.sleep(10)
  await clock.sleep(random.below(40))
}
