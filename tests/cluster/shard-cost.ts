/**
 * Prints the measured figures of docs/scale.md: what each of three real nodes uses to form, keep and reopen a cluster of
 * empty shards. It needs Linux and etcd.
 *
 *   shard-cost.ts SHARDS
 */

import { readdirSync, readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { TestCluster, type TestNode } from './harness.ts'

const idleMs = 10_000
const shards = Number(process.argv[2])
const cluster = new TestCluster({ after: () => {} }, { env: { ORBIT_CLUSTER_SHARDS: String(shards) } })
const { nodes } = cluster

const read = ({ pid }: TestNode, name: string): string => readFileSync(`/proc/${pid}/${name}`, 'utf8')
const mean = (of: (node: TestNode) => number): number =>
  Math.round(nodes.reduce((sum, node) => sum + of(node), 0) / nodes.length)

function cpuMsOf(node: TestNode): number {
  const [userTicks, systemTicks] = read(node, 'stat').split(') ')[1].split(' ').slice(11).map(Number)
  return 10 * (userTicks + systemTicks)
}

async function phase(name: string, cpuMsBefore: number, run: () => Promise<unknown>): Promise<void> {
  const startedMs = performance.now()
  await run()
  const row = {
    phase: name,
    seconds: Math.round((performance.now() - startedMs) / 1000),
    cpuMs: mean(cpuMsOf) - cpuMsBefore,
    privateKiB: mean((node) => Number(/RssAnon:\s+(\d+)/.exec(read(node, 'status'))![1])),
    descriptors: mean(({ pid }) => readdirSync(`/proc/${pid}/fd`).length),
    epochs: (await cluster.status()).shards.reduce((sum, { epoch }) => sum + epoch, 0),
  }
  console.log(JSON.stringify(row))
}

/** It watches the records, since each request for the status would add to the nodes' work. */
async function start(): Promise<void> {
  const admin = await cluster.admin()
  await admin.metadata.watch()
  const before = new Map(admin.metadata.all('shards'))
  const electedCount = (): number =>
    [...admin.metadata.all('shards')].filter(
      ([id, { leader, members, next, epoch }]) =>
        leader && members.length === nodes.length && !next && epoch !== before.get(id)?.epoch,
    ).length
  await Promise.all(nodes.map((node) => node.start()))
  while (electedCount() < shards) await sleep(500)
  await cluster.untilHealthy()
}

try {
  await cluster.startCoordinator()
  while (nodes.length < 3) await cluster.addNode()
  await phase('formation', 0, start)
  await phase('idle', mean(cpuMsOf), () => sleep(idleMs))
  await Promise.all(nodes.map((node) => node.kill()))
  await phase('restart', 0, start)
} finally {
  await cluster.close()
}
