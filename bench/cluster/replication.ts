/** Quorum writes, strong reads, and what failures cost. */

import { execFileSync } from 'node:child_process'
import { MiB } from '@orbitkv/base'
import { connect } from '@orbitkv/client'
import { rpc } from '@orbitkv/etcd'
import { frame } from '@orbitkv/grpc'
import { startEtcd, TestCluster } from '../../tests/cluster/harness.ts'
import { startServer } from '../../tests/support/orbit.ts'
import { runLoad as runGrpcLoad } from '../etcd/load.ts'
import { busyMs, residentMemory } from '../harness/process-stats.ts'
import { startFloor } from './floor.ts'
import { keys, quantile, runLoad, value } from './load.ts'
import { atMost, compare, fill, leaderPorts, type Part, seededCluster, writing } from './parts.ts'

/** Three processes that share two cores take this long to compile their hot code. */
const warmUpMs = 8000
const oneShard = { env: { ORBIT_CLUSTER_SHARDS: '1' } }

export const writes: Part = async (scope, { quick, rounds = quick ? 1 : 5, floor: command }) => {
  const floor = command === undefined ? undefined : await startFloor(scope, command)
  const cluster = await new TestCluster(scope).start()
  const { members, urls } = await startEtcd(`${cluster.directory}/peer`, { members: 3 })
  scope.after(async () => void (await Promise.all(members.map((member) => member.kill()))))
  const status = execFileSync('etcdctl', [`--endpoints=${urls}`, 'endpoint', 'status'], { encoding: 'utf8' })
  const url = /^([^,\n]+),.*, true,/m.exec(status)![1]
  const requests = keys.map((key) => frame(rpc.put.request, { key: Buffer.from(key), value }))
  const ports = await leaderPorts(cluster)
  const puts = { ...writing, url, requests, path: rpc.put.path }
  await runGrpcLoad({ ...puts, durationMs: warmUpMs })
  await runLoad({ ...writing, ports, durationMs: warmUpMs })
  const comparison = await compare({ part: 'writes', name: 'quorum writes', other: 'etcd', target: 7 }, rounds, [
    () => runLoad({ ...writing, ports }),
    () => runGrpcLoad(puts),
  ])
  const comparisons = [comparison]
  if (floor !== undefined) {
    await runLoad({ ...writing, ports: floor.ports, durationMs: warmUpMs })
    const runs = [ports, floor.ports].map((ports) => () => runLoad({ ...writing, ports }))
    comparisons.push(
      await compare({ part: 'writes', name: 'quorum writes', other: 'floor', target: 0.85 }, rounds, runs),
    )
  }
  const rows: { name: string; values: number[] }[] = []
  const runAt = async (name: string, share: number, durationMs: number) => {
    const perSecond = share * comparison.ours.median
    const before = { busyMs: busyMs(), atMs: performance.now() }
    const { latenciesMs } = await runLoad({ ...writing, ports, durationMs, perSecond })
    const busyCores = (busyMs() - before.busyMs) / (performance.now() - before.atMs)
    rows.push({ name, values: [perSecond, busyCores, quantile(latenciesMs, 0.99)] })
    return latenciesMs
  }
  await runAt('after the peak', 1 / 2, 4000)
  // The nodes finish the upkeep that the peak has left.
  await runAt('a quarter', 1 / 4, quick ? 4000 : 8000)
  const latenciesMs = await runAt('half', 1 / 2, quick ? 4000 : 10_000)
  return {
    comparisons,
    grids: [{ part: 'writes', title: 'Below the peak', columns: ['writes/s', 'busy cores', 'p99 ms'], rows }],
    limits: Object.entries({ 50: 2, 95: 5, 99: 10, 99.9: 50 }).map(([rank, boundMs]) =>
      atMost('writes', `p${rank} at half load`, quantile(latenciesMs, Number(rank) / 100), boundMs, 'ms'),
    ),
  }
}

export const reads: Part = async (scope, { quick, rounds = quick ? 1 : 5 }) => {
  const cluster = await new TestCluster(scope).start()
  const single = await startServer(['--data', `${cluster.directory}/single`])
  scope.after(async () => void (await single.stop()))
  const leaders = await leaderPorts(cluster)
  const sides = [leaders, leaders.map(() => single.port)]
  for (const ports of sides) await fill(ports)
  for (const ports of sides) await runLoad({ ...writing, ports, writeShare: 0, durationMs: warmUpMs / 2 })
  const runs = sides.map((ports) => () => runLoad({ ...writing, ports, writeShare: 0 }))
  return {
    comparisons: [await compare({ part: 'reads', name: 'strong reads', other: 'one node', target: 0.7 }, rounds, runs)],
  }
}

/** Alternates between a leader that freezes and one that is killed, and times the next write through another node. */
export const failover: Part = async (scope, { quick, rounds = quick ? 2 : 20 }) => {
  const cluster = await new TestCluster(scope, oneShard).start()
  const timesMs: number[] = []
  for (let round = 0; round < rounds; round++) {
    const leader = await cluster.leaderOf(0)
    const client = await connect(cluster.nodes.find((node) => node !== leader)!.url, { discover: false })
    const startedMs = performance.now()
    leader.signal(round % 2 === 0 ? 'SIGSTOP' : 'SIGKILL')
    await client.put('key', value)
    timesMs.push(performance.now() - startedMs)
    await client.close()
    if (round % 2 === 0) leader.signal('SIGCONT')
    else await leader.start()
    await cluster.untilHealthy()
  }
  return { limits: [atMost('failover', `worst of ${rounds}`, Math.max(...timesMs), 5000, 'ms')] }
}

export const rebuild: Part = async (scope, { quick, keys: count = quick ? 20_000 : 1_270_000 }) => {
  const cluster = await seededCluster(scope, count)
  await cluster.nodes[2].wipe()
  const startedMs = performance.now()
  await cluster.nodes[2].start()
  await cluster.untilHealthy()
  return {
    limits: [atMost('rebuild', `a wiped replica of ${count} KiB`, (performance.now() - startedMs) / 1000, 300, 's')],
  }
}

export const stall: Part = async (scope) => {
  const cluster = await new TestCluster(scope, oneShard).start()
  const leader = await cluster.leaderOf(0)
  const growth = async (): Promise<number> => {
    const before = residentMemory(leader.pid).anonymousBytes
    await runLoad({ ...writing, ports: [leader.ports.redis], durationMs: 5000, perSecond: 20_000 })
    return (residentMemory(leader.pid).anonymousBytes - before) / MiB
  }
  await growth()
  const usual = await growth()
  cluster.nodes.find((node) => node !== leader)!.signal('SIGSTOP')
  return { limits: [atMost('stall', "extra growth of the leader's memory", (await growth()) - usual, 64, 'MiB')] }
}
