/**
 * A transaction over three shards has voted on two, and waits for the third. Each drill then writes a key on which it has
 * voted. That write must wait, or the transaction would commit on a condition that no longer holds.
 */

import assert from 'node:assert/strict'
import { requestTransfer } from '@orbitkv/cluster'
import { KvSession, kvService } from '@orbitkv/kv'
import { slotOf } from '@orbitkv/routing'
import { SimulatedCluster } from '@orbitkv/simulation'
import { transactionService } from '@orbitkv/transactions'
import { RedisClient, serveRedis } from './simulated-redis.ts'

/** It gets one key of each shard, starts to write `later`, and returns that write. */
type LockDrill = (
  cluster: SimulatedCluster,
  keys: readonly Buffer[],
) => Promise<{ key: Buffer; written: Promise<unknown> }>

function put(cluster: SimulatedCluster, keys: readonly Buffer[], value: string, ifAbsent = false) {
  const conditions = ifAbsent ? keys.map((key) => ({ key, revisionIn: [0] })) : []
  const mutations = keys.map((key) => ({ op: 'put' as const, key, value: Buffer.from(value) }))
  return cluster.leaderOf(0)!.request((router) => new KvSession(router).write({ kind: 'write', conditions, mutations }))
}

export const lockDrills: Readonly<Record<string, LockDrill>> = {
  async "a write meets the coordinator's part"(cluster, [key]) {
    return { key, written: put(cluster, [key], 'later') }
  },
  async 'a write meets a prepared part'(cluster, [, key]) {
    return { key, written: put(cluster, [key], 'later') }
  },
  async 'a new leader inherits a prepared part'(cluster, [, key]) {
    const next = cluster.machines.find((machine) => machine !== cluster.leaderOf(1))!
    await requestTransfer(cluster.admin, 1, next.name)
    while (cluster.leaderOf(1) !== next) await cluster.clock.sleep(10)
    return { key, written: put(cluster, [key], 'later') }
  },
  async 'a Redis command meets a prepared part'(cluster, [, key]) {
    const client = await RedisClient.connect(cluster, cluster.leaderOf(1)!)
    return { key, written: client.run(['SET', String(key), 'later']) }
  },
}

export function runLockDrill(drill: LockDrill, seed: number): Promise<void> {
  const cluster: SimulatedCluster = new SimulatedCluster({
    seed,
    shards: 3,
    services: [transactionService({ randomUint32: () => cluster.streams.ids.uint32() }), kvService()],
    onWorker: (worker) => serveRedis(cluster, worker),
  })
  return cluster.run(async () => {
    await cluster.untilHealthy()
    const { slots } = cluster.machines[0].running!.host.router
    const candidates = Array.from({ length: 30 }, (_, index) => Buffer.from(`key-${index}`))
    const keys = [0, 1, 2].map(
      (shard) => candidates.find((key) => slots.shardOfSlot(slotOf(key, 0, key.length)) === shard)!,
    )
    const { locks } = cluster.leaderOf(2)!.running!.host.shard(2)!
    const acquire = locks.acquire.bind(locks)
    const lastVote = Promise.withResolvers<void>()
    locks.acquire = (wanted) => lastVote.promise.then(() => acquire(wanted))
    const transaction = put(cluster, keys, 'transaction', true)
    await cluster.clock.sleep(200)
    const { key, written } = await drill(cluster, keys)
    await cluster.clock.sleep(300)
    lastVote.resolve()
    const [{ failedCondition }] = await Promise.all([transaction, written])
    assert.equal(failedCondition, -1, 'the transaction had not voted yet')
    const entry = await cluster.machines[0].request((router) => new KvSession(router).get(key))
    assert.equal(String(Buffer.from(entry!.value)), 'later', 'a transaction overwrote a write that broke its condition')
  })
}
