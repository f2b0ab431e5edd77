/** One worker, several workers and a cluster under planned changes, in simulation and behind one interface. */

import assert from 'node:assert/strict'
import { Random } from '@orbitkv/base'
import { drainNode, requestSplit, requestTransfer } from '@orbitkv/cluster'
import { startTestServer, startTestWorkers } from '@orbitkv/redis/simulation-suite'
import type { Clock } from '@orbitkv/runtime'
import { SimulatedCluster } from '@orbitkv/simulation'
import { transactionService } from '@orbitkv/transactions'
import { RedisClient, serveRedis } from '../cluster/simulated-redis.ts'

/** A scenario's clients are spread over the workers and nodes. */
export type Scenario<Result> = (clients: RedisClient[], clock: Clock) => Promise<Result>

const clientCount = 8
const replyMsMax = 30_000

export function onOneWorker<Result>(seed: number, scenario: Scenario<Result>, missShare = 0): Promise<Result> {
  return startTestServer({ seed, missShare }).then((server) => drive(server, () => server.connect(), scenario))
}

export async function onWorkers<Result>(seed: number, scenario: Scenario<Result>): Promise<Result> {
  const limits = { orderedEffects: true }
  const workers = await startTestWorkers({ seed, workers: 3, shards: 4, limits, missShare: (seed % 2) * 0.2 })
  return drive(workers, (index) => workers.connect(index % 3), scenario)
}

type Standalone = Awaited<ReturnType<typeof startTestServer>>

async function drive<Result>(
  { clock, close }: Pick<Standalone, 'clock' | 'close'>,
  connect: (index: number) => ReturnType<Standalone['connect']>,
  scenario: Scenario<Result>,
): Promise<Result> {
  const clients: RedisClient[] = []
  while (clients.length < clientCount) clients.push(new RedisClient((await connect(clients.length)).connection, clock))
  for (const client of clients) client.replyMsMax = replyMsMax
  let isDone = false
  const result = scenario(clients, clock).finally(() => {
    isDone = true
  })
  result.catch(() => {})
  while (!isDone) await clock.advanceSettling(10)
  await close()
  return result
}

/** Leaders hand over throughout. A shard also splits, and the replicas of one node move away. */
export function onCluster<Result>(seed: number, scenario: Scenario<Result>): Promise<Result> {
  const random = new Random(~seed)
  const cluster: SimulatedCluster = new SimulatedCluster({
    seed,
    services: [transactionService({ randomUint32: () => random.uint32() })],
    nodes: 4,
    shards: 2,
    workers: [1, 2],
    missShare: (seed % 2) * 0.2,
    onWorker: (worker) => serveRedis(cluster, worker, { orderedEffects: true, clusterTimeoutMs: 10_000 }),
  })
  const { admin, clock, machines } = cluster
  let isDone = false
  const change = async (): Promise<void> => {
    for (let step = 0; !isDone; step++) {
      await clock.sleep(random.between(200, 900))
      if (step === 1) await requestSplit(admin, { parent: 1, first: 12_000 })
      if (step === 8) await drainNode(admin, random.pick(machines).name)
      // A node without a replica of the shard is refused.
      await requestTransfer(admin, random.below(2), random.pick(machines).name).catch(() => {})
    }
  }
  return cluster.run(async () => {
    await cluster.untilHealthy()
    const clients: RedisClient[] = []
    while (clients.length < clientCount) clients.push(await RedisClient.connect(cluster, machines[clients.length % 4]))
    for (const client of clients) client.replyMsMax = replyMsMax
    const running = scenario(clients, clock).finally(() => {
      isDone = true
    })
    const [result] = await Promise.all([running, change()])
    const { shards } = await cluster.untilHealthy()
    assert.ok(
      shards.some(({ id, epoch }) => id < 2 && epoch > 1),
      'a leader has changed',
    )
    assert.ok(
      shards.some(({ id }) => id === 2),
      'a shard has split',
    )
    for (const { failure } of machines) assert.ifError(failure)
    return result
  })
}
