/**
 * One seed of a lasting sickness, which asserts progress. A minority of the nodes stays sick, and the writes that a sound
 * node takes must return to their normal latency within `recoveryMs`, after a bounded number of elections. If all nodes
 * are sick alike, no leader may move and no node may be blamed. Nothing may be lost either way.
 */

import assert from 'node:assert/strict'
import { Random } from '@orbitkv/base'
import { clusterStatus } from '@orbitkv/cluster'
import { SimulatedCluster, type SimulationOptions } from './cluster.ts'
import { impairments } from './faults.ts'
import type { Machine } from './machine.ts'
import { type RunResult, resultOf } from './random-run.ts'
import { RegisterWorkload, registerService } from './registers.ts'

/** From the start of a sickness, or from the first relapse of a node that flaps. */
const recoveryMs = 15_000
const observedMs = 6000
/** Less than any sync of a slow disk takes. */
const normalMsMax = 150
/** For each shard and sick node. An election may be interrupted, and a replacement takes two epochs of its own. */
const electionsMax = 3
const replacementEpochs = 2

interface Sickness {
  /** The problem that the status must name, if any one is certain. */
  readonly problem?: string
  /** Resolves when `recoveryMs` starts to count. Any fault that continues must end once `isOver` returns true. */
  readonly begin: (cluster: SimulatedCluster, victim: Machine, isOver: () => boolean) => unknown
}

const sicknesses: Readonly<Record<string, Sickness>> = {
  'slow disk': { problem: 'disk-slow', begin: impairments['slow disk'] },
  'hung disk': { problem: 'disk-hung', begin: impairments['hung disk'] },
  'failing disk': { problem: 'disk-failed', begin: impairments['failing disk'] },
  'large packets lost': { begin: impairments['large packets lost'] },
  freezes: {
    begin: (cluster, { workers }, isOver) =>
      flap(cluster, isOver, (isDown) => {
        for (const { process } of workers) process[isDown ? 'pause' : 'resume']()
      }),
  },
  'flapping link': {
    begin: (cluster, victim, isOver) =>
      flap(cluster, isOver, (isDown) => (isDown ? cluster.isolate(victim) : cluster.reconnect(victim))),
  },
}

/** Faults of all nodes at once, which no change of leader can cure. */
const epidemics: Readonly<Record<string, (cluster: SimulatedCluster, isOver: () => boolean) => unknown>> = {
  'all disks slow': ({ machines, random }) => {
    const [syncDelayMs, diskDelayMsMax] = [random.pick([0, 100, 300]), random.pick([3, 100, 300])]
    for (const machine of machines) Object.assign(machine, { syncDelayMs, diskDelayMsMax })
  },
  'overloaded machine': async ({ machines, random, clock }, isOver) => {
    const processes = machines.flatMap(({ workers }) => workers.map(({ process }) => process))
    while (!isOver()) {
      const stalled = random.chance(6) ? processes : [random.pick(processes)]
      for (const process of stalled) process.pause()
      await clock.sleep(random.below(stalled.length > 1 ? 3000 : 400))
      for (const process of stalled) process.resume()
      await clock.sleep(random.between(20, 300))
    }
  },
}

export async function sicknessRun(seed: number, options: Partial<SimulationOptions> = {}): Promise<RunResult> {
  const random = new Random(~seed)
  const nodes = random.pick([3, 3, 3, 4, 5])
  const replicas = nodes === 5 ? 5 : 3
  const shards = random.pick([1, 1, 2])
  const cluster = new SimulatedCluster({ seed, services: [registerService], nodes, replicas, shards, ...options })
  const names = [...Object.keys(sicknesses), ...Object.keys(epidemics)]
  const name = names[seed % names.length]
  const workload = new RegisterWorkload(cluster, 600)
  return resultOf(cluster, workload, async () => {
    await cluster.untilHealthy()
    // Peers vouch only for the time since their start, and their clocks may be much slower than the victim's.
    await cluster.clock.sleep(random.between(7000, 8000))
    await workload.runDuring(name in sicknesses ? endureSickness(cluster, name) : endureEpidemic(cluster, name))
    await cluster.verify()
    await workload.check()
  })
}

async function endureSickness(cluster: SimulatedCluster, name: string): Promise<void> {
  const { clock, random, machines, initial } = cluster
  const { problem, begin } = sicknesses[name]
  const victims = new Set([random.chance(4) ? random.pick(machines) : cluster.leaderOf(0)!])
  if (initial.replicas === 5 && random.chance(2)) victims.add(random.pick(machines))
  const client = random.pick(machines.filter((machine) => !victims.has(machine)))
  const before = leadership(cluster)
  let isOver = false
  const writes = writeUntil(cluster, client, () => isOver)
  for (const victim of victims) cluster.note(`FAULT ${name}: ${victim.name}`)
  await Promise.all(Array.from(victims, (victim) => begin(cluster, victim, () => isOver)))
  await clock.sleep(recoveryMs)
  const dueMs = clock.monotonic()
  await clock.sleep(observedMs)
  const after = leadership(cluster)
  const { nodes } = await clusterStatus(cluster.admin)
  isOver = true
  const late = (await writes).find(({ atMs, tookMs }) => atMs >= dueMs && tookMs > normalMsMax)
  cluster.heal()
  assert.equal(late, undefined, `${name}: a write was slow or failed: ${JSON.stringify(late)}`)
  const replacements = machines.length > initial.replicas ? replacementEpochs : 0
  for (const [shard, { leader, epoch }] of before.entries()) {
    const elections = after[shard].epoch - epoch
    // The loss of a node changes the plan, which spreads the leaders over the nodes that are left.
    const handovers = before.length > 1 ? nodes.filter(({ lost }) => lost).length : 0
    const limit = victims.has(leader) || replacements > 0 ? victims.size * (electionsMax + replacements) : handovers
    assert.ok(elections <= limit, `${name}: shard ${shard} had ${elections} elections; the limit is ${limit}`)
  }
  for (const { id, problems } of nodes) {
    const kinds: string[] = problems.map(({ kind }) => kind)
    if (![...victims].some((victim) => victim.name === id)) assert.deepEqual(kinds, [], `${name}: ${id} is blamed`)
    else if (problem !== undefined) assert.ok(kinds.includes(problem), `${name}: ${id} reports only [${kinds}]`)
  }
}

async function endureEpidemic(cluster: SimulatedCluster, name: string): Promise<void> {
  const { clock, trace } = cluster
  let isOver = false
  cluster.note(`FAULT ${name}`)
  const logged = trace.length
  const ended = epidemics[name](cluster, () => isOver)
  await clock.sleep(recoveryMs)
  isOver = true
  await ended
  cluster.heal()
  await clock.sleep(3000)
  const alarms = trace.slice(logged).filter((line) => /electing|has a problem/.test(line))
  assert.deepEqual(alarms, [], `${name}: ${alarms[0]}`)
}

/** Fails and recovers until it is over. Resolves at the first relapse. */
function flap(
  { clock, random }: SimulatedCluster,
  isOver: () => boolean,
  set: (isDown: boolean) => void,
): Promise<void> {
  const [downMs, upMs] = [random.between(3500, 5000), random.between(3000, 8000)]
  void (async () => {
    while (!isOver()) {
      set(true)
      await clock.sleep(downMs)
      set(false)
      await clock.sleep(upMs)
    }
  })()
  return clock.sleep(downMs + upMs)
}

/** Writes a value that is larger than a packet to each shard in turn. A write that fails takes for ever. */
async function writeUntil(
  { clock, initial }: SimulatedCluster,
  client: Machine,
  isOver: () => boolean,
): Promise<{ shard: number; atMs: number; tookMs: number }[]> {
  const writes = []
  for (let count = 0; !isOver(); count++, await clock.sleep(500)) {
    const [shard, atMs] = [count % initial.shards, clock.monotonic()]
    const write = client.call(shard, registerService.name, { key: 'large', value: String(count).padEnd(2000) })
    const tookMs = write.then(
      () => clock.monotonic() - atMs,
      () => Number.POSITIVE_INFINITY,
    )
    writes.push(tookMs.then((tookMs) => ({ shard, atMs, tookMs })))
  }
  return Promise.all(writes)
}

function leadership(cluster: SimulatedCluster): { leader: Machine; epoch: number }[] {
  return Array.from({ length: cluster.initial.shards }, (_, shard) => {
    const leader = cluster.leaderOf(shard)
    assert.ok(leader !== undefined, `shard ${shard} has no leader`)
    return { leader, epoch: leader.workerFor(shard)!.node.replica(shard).epoch }
  })
}
