/** What more shards cost the same three nodes: CPU while idle, and CPU for a write at a fixed rate. */

import { connect } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { SlotMap } from '@orbitkv/routing'
import { TestCluster } from '../../tests/cluster/harness.ts'
import { cpuSeconds } from '../harness/process-stats.ts'
import { median, ratiosOf } from '../harness/statistics.ts'
import { value } from './load.ts'
import { atMost, type Part } from './parts.ts'

const shardCounts = [3, 48]
const keyCount = 10_000
const roundMs = 2000
const ok = '+OK\r\n'

export const shards: Part = async (scope, { quick, rounds = quick ? 3 : 5, rate = 10_000, note }) => {
  const sides = []
  for (const count of shardCounts) {
    const cluster = await new TestCluster(scope, { env: { ORBIT_CLUSTER_SHARDS: String(count) } }).start()
    const write = await writer(scope, cluster, count)
    await write(rate, 2 * roundMs)
    const cpuUs = async (run: () => Promise<unknown>): Promise<number> => {
      const usedUs = (): number => cluster.nodes.reduce((sum, { pid }) => sum + 1e6 * cpuSeconds(pid), 0)
      const beforeUs = usedUs()
      await run()
      return usedUs() - beforeUs
    }
    sides.push({ name: `${count} shards`, write, cpuUs, idlePercent: [] as number[], writeUs: [] as number[] })
  }
  for (let round = 0; round < rounds; round++) {
    for (const { name, write, cpuUs, idlePercent, writeUs } of sides) {
      idlePercent.push((await cpuUs(() => sleep(roundMs))) / (3 * 10 * roundMs))
      writeUs.push((await cpuUs(() => write(rate, roundMs))) / ((rate * roundMs) / 1000))
      note(`${name}: ${idlePercent.at(-1)!.toFixed(1)}% idle, ${writeUs.at(-1)!.toFixed(1)} µs a write`)
    }
  }
  const rows = sides.map(({ name, idlePercent, writeUs }) => ({ name, values: [median(idlePercent), median(writeUs)] }))
  const ratio = median(ratiosOf(sides[1].writeUs, sides[0].writeUs, false))
  const columns = ['idle CPU of a node, %', 'CPU µs/write on three nodes']
  return {
    grids: [{ part: 'shards', title: `idle, and ${rate} writes/s`, columns, rows }],
    limits: [atMost('shards', 'CPU for a write: 48 shards / 3', ratio, 2, 'x')],
  }
}

/** Sends each key to its leader over one connection for each node, so that the clients are the same for any shard count. */
async function writer(
  scope: Parameters<Part>[0],
  cluster: TestCluster,
  shardCount: number,
): Promise<(perSecond: number, durationMs: number) => Promise<void>> {
  const { shards: statuses } = await cluster.status()
  const slots = SlotMap.even(shardCount)
  let [dueBytes, failure] = [0, undefined as Error | undefined]
  const sockets = new Map(cluster.nodes.map(({ id, ports }) => [id, connect(ports.redis, '127.0.0.1').setNoDelay()]))
  for (const socket of sockets.values()) {
    scope.after(async () => void socket.destroy())
    socket.on('data', (chunk: Buffer) => {
      dueBytes -= chunk.length
      if (chunk.includes('-')) socket.destroy(new Error(`unexpected reply: ${chunk.subarray(0, 100)}`))
    })
    socket.on('error', (error) => {
      failure = error
    })
  }
  const requests = Array.from({ length: keyCount }, (_, index) => {
    const key = `k:${keyCount + index}`
    const { leader } = statuses.find(({ id }) => id === slots.shardOfKey(Buffer.from(key)))!
    const bytes = Buffer.from(`*3\r\n$3\r\nSET\r\n$${key.length}\r\n${key}\r\n$${value.length}\r\n${value}\r\n`)
    return { socket: sockets.get(leader!)!, bytes }
  })
  return async (perSecond, durationMs) => {
    const startedMs = performance.now()
    for (let sent = 0; sent < (perSecond * durationMs) / 1000 || dueBytes > 0; await sleep(1)) {
      if (failure !== undefined) throw failure
      for (const socket of sockets.values()) socket.cork()
      for (; sent < (Math.min(durationMs, performance.now() - startedMs) * perSecond) / 1000; sent++) {
        const { socket, bytes } = requests[Math.floor(Math.random() * keyCount)]
        socket.write(bytes)
        dueBytes += ok.length
      }
      for (const socket of sockets.values()) socket.uncork()
    }
  }
}
