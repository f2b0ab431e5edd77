/** Transactions of two keys with 100-byte values, on one shard or on two, each sent to the leader of its first key. */

import { connect } from '@orbitkv/client'
import { SlotMap, slotOf } from '@orbitkv/routing'
import { Redis } from 'ioredis'
import type { TestCluster, TestNode } from '../../tests/cluster/harness.ts'
import { residentMemory } from '../harness/process-stats.ts'

type Send = (leader: number, lane: number, pair: readonly string[]) => Promise<unknown>

const value = Buffer.alloc(100, 'v')
const slots = SlotMap.even(3)
const lanesPerShard = 32
const durationMs = 1500
const allKeys = Array.from({ length: 60_000 }, (_, index) => `key:${index}`)
const keysByShard = slots.shards.map((shard) => allKeys.filter((key) => slots.shardOfKey(Buffer.from(key)) === shard))

function pairOf(shard: number, shardCount: 1 | 2): string[] {
  return [shard, (shard + shardCount - 1) % 3].map(
    (its) => keysByShard[its][Math.floor(Math.random() * keysByShard[its].length)],
  )
}

export async function transactionSenders(
  leaders: readonly TestNode[],
): Promise<{ redis: Send; client: Send; close(): Promise<void> }> {
  const connections = leaders.map(({ ports }) => Array.from({ length: lanesPerShard }, () => new Redis(ports.redis)))
  const clients = await Promise.all(leaders.map(({ url }) => connect(url, { discover: false })))
  return {
    redis: (leader, lane, [a, b]) => connections[leader][lane].multi().set(a, value).set(b, value).exec(),
    client: (leader, _, [a, b]) => clients[leader].batch().put(a, value).put(b, value).commit(),
    async close() {
      for (const connection of connections.flat()) connection.disconnect()
      await Promise.all(clients.map((client) => client.close()))
    },
  }
}

export async function runTransactions(send: Send, shardCount: 1 | 2): Promise<{ perSecond: number }> {
  const startedMs = performance.now()
  let count = 0
  const lane = async (index: number): Promise<void> => {
    const shard = index % 3
    for (; performance.now() - startedMs < durationMs; count++)
      await send(shard, Math.floor(index / 3), pairOf(shard, shardCount))
  }
  await Promise.all(Array.from({ length: 3 * lanesPerShard }, (_, index) => lane(index)))
  return { perSecond: (1000 * count) / (performance.now() - startedMs) }
}

/** Starts two-shard transactions all at once on one coordinator, and returns how far the memory of all nodes together grew. */
export async function bytesForOpen(cluster: TestCluster, coordinator: TestNode, count: number): Promise<number> {
  const admin = await cluster.admin()
  const bytesNow = (): number => cluster.nodes.reduce((sum, { pid }) => sum + residentMemory(pid).anonymousBytes, 0)
  const before = bytesNow()
  let peak = before
  const sampler = setInterval(() => {
    peak = Math.max(peak, bytesNow())
  }, 20)
  const start = (): Promise<unknown> => {
    const mutations = pairOf(0, 2).map((key) => ({ op: 'put', key: Buffer.from(key), value }))
    const request = { kind: 'write', conditions: [], mutations }
    const [{ key }] = mutations
    const options = {
      consistency: 'strong',
      minRevision: 0,
      acknowledgement: 'quorum',
      slots: [slotOf(key, 0, key.length)],
    }
    return admin.call(coordinator.id, 'call', { shard: 0, service: 'kv', request, ...options })
  }
  await Promise.all(Array.from({ length: count }, start)).finally(() => clearInterval(sampler))
  return peak - before
}
