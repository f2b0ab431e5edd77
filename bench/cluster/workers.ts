/** Three nodes with two workers against three with one. The shards and the load are the same, and clients route by slot. */

import { readdirSync, readFileSync } from 'node:fs'
import { TestCluster } from '../../tests/cluster/harness.ts'
import { eventually } from '../../tests/support/wait.ts'
import { cpuSeconds } from '../harness/process-stats.ts'
import { Samples } from '../harness/samples.ts'
import { runLoad } from './load.ts'
import { atMost, fill, type Part } from './parts.ts'

const part = 'workers'
const shardCount = 6
const load = { inFlight: 768, durationMs: 1500 }
const mixes = { '70% reads': 0.3, writes: 1 }
/** Each worker compiles the hot code for itself, from its own share of the load. */
const warmUpMsPerWorker = 8000

export const workers: Part = async (scope, { quick, rounds = quick ? 1 : 5 }) => {
  const sides = await Promise.all([start(scope, 2), start(scope, 1)])
  for (const { count, ports } of sides) {
    await fill(ports)
    await runLoad({ ...load, ports, writeShare: 0.5, durationMs: count * warmUpMsPerWorker })
  }
  const before = sides[0].pids.map(threadTicks)
  const samples = new Samples()
  for (let round = 0; round < rounds; round++) {
    for (const [mix, writeShare] of Object.entries(mixes)) {
      for (const { count, pids, ports } of sides) {
        const seconds = (): number => pids.reduce((sum, pid) => sum + cpuSeconds(pid), 0)
        const secondsBefore = seconds()
        const { latenciesMs } = await runLoad({ ...load, ports, writeShare })
        samples.add(`${mix} ${count}`, (1e6 * (seconds() - secondsBefore)) / latenciesMs.length)
      }
    }
  }
  const imbalances = sides[0].pids.map((pid, node) => {
    const used = Array.from(threadTicks(pid), ([thread, ticks]) => ticks - (before[node].get(thread) ?? 0))
    // The two busiest threads are the workers.
    const [busier, other] = used.sort((a, b) => b - a)
    return busier / other
  })
  const label = { part, unit: 'µs/op', lessIsBetter: true, other: 'one worker', target: 0.83 }
  return {
    settings: { [part]: `${shardCount} shards on both sides, ${load.inFlight} requests in flight` },
    comparisons: Object.keys(mixes).map((mix) =>
      samples.compare({ ...label, name: `CPU of all nodes, ${mix}`, ours: `${mix} 2`, theirs: `${mix} 1` }),
    ),
    limits: [atMost(part, 'CPU imbalance in a node, busier worker / other worker', Math.max(...imbalances), 1.2, 'x')],
  }
}

/** Resolves once every shard has its planned leader. */
async function start(scope: Parameters<Part>[0], count: number) {
  const cluster = new TestCluster(scope, { workers: count, env: { ORBIT_CLUSTER_SHARDS: String(shardCount) } })
  await cluster.start()
  const admin = await cluster.admin()
  const shards = await eventually(async () => {
    const { shards, version } = await cluster.status()
    return version > 1 && shards.every(({ id, leader }) => leader === admin.plan.get(id)![0]) ? shards : undefined
  })
  const ports = shards.map(({ id, leader }) => {
    const node = cluster.nodes.find((one) => one.id === leader)!
    return count === 1 ? node.ports.redis : node.ports.redisWorker + admin.workerOf(node.id, id)
  })
  return { count, ports, pids: cluster.nodes.map(({ pid }) => pid) }
}

/** The CPU time of each thread of a process, in clock ticks. */
function threadTicks(pid: number): Map<string, number> {
  const entries = readdirSync(`/proc/${pid}/task`).map((thread): [string, number] => {
    const text = readFileSync(`/proc/${pid}/task/${thread}/stat`, 'utf8')
    const [user, system] = text
      .slice(text.lastIndexOf(')') + 2)
      .split(' ')
      .slice(11)
    return [thread, Number(user) + Number(system)]
  })
  return new Map(entries)
}
