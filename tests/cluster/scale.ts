/**
 * Prints the simulated figures of docs/scale.md.
 *
 *   scale.ts placement                balance and movement of the placement alone
 *   scale.ts NODES SHARDS [WORKERS]   production nodes on simulated time: coordinator load, a join, and the loss of a zone
 */

import { registerHooks } from 'node:module'
import { KiB } from '@orbitkv/base'
import type { Coordinator } from '@orbitkv/coordination'
import { openLogEngine } from '@orbitkv/engine-log'
import { place } from '@orbitkv/placement'
import { MemoryDisk } from '@orbitkv/runtime'
import type { SimulatedCluster } from '@orbitkv/simulation'
import { EngineStore, storeConfig } from '@orbitkv/store'

// Every node computes the same plan from the same inputs. Here they share one processor, so they share the result too.
registerHooks({
  load(url, context, nextLoad) {
    const loaded = nextLoad(url, context)
    if (!url.endsWith('member/src/client.ts')) return loaded
    const call = 'place([...shards], nodes, replicas)'
    const source = String(loaded.source).replace(call, `plans.get(inputs) ?? plans.set(inputs, ${call}).get(inputs)`)
    return { ...loaded, source: `${source}\nconst plans = new Map()` }
  },
})
const simulation = await import('@orbitkv/simulation')

const zoneOf = (index: number): string => `z${index % 3}`
const range = (length: number): number[] => Array.from({ length }, (_, index) => index)
const joinsSampled = 10
// Elections raise many errors, whose stacks are a good part of the run time.
Error.stackTraceLimit = 0

function placementRow(nodeCount: number, shardCount: number, workers = 1): object {
  const nodes = range(nodeCount).map((index) => ({ id: `n${index + 1}`, zone: zoneOf(index), workers }))
  const shards = range(shardCount)
  const plan = place(shards, nodes, 3)
  const fullest = (ids: string[]): number => {
    const counts = new Map<string, number>()
    for (const id of ids) counts.set(id, (counts.get(id) ?? 0) + 1)
    return Number((Math.max(...counts.values()) / (ids.length / nodeCount)).toFixed(2))
  }
  const meanMoved = (change: (index: number) => typeof nodes): number => {
    const plans = range(joinsSampled).map((index) => place(shards, change(index), 3))
    const moved = plans.flatMap((next) =>
      shards.flatMap((id) => next.get(id)!.filter((node) => !plan.get(id)!.includes(node))),
    )
    return moved.length / joinsSampled
  }
  return {
    nodeCount,
    workers,
    shardCount,
    replicasPerNode: (3 * shardCount) / nodeCount,
    fullest: fullest([...plan.values()].flat()),
    mostLeaders: fullest([...plan.values()].map(([leader]) => leader)),
    workersThatLead: new Set(Array.from(plan, ([shard, [leader]]) => `${leader}/${shard % workers}`)).size,
    movedByJoin: meanMoved((index) => [...nodes, { id: `new${index}`, zone: zoneOf(index), workers }]),
    movedByLoss: meanMoved((index) => nodes.toSpliced(index, 1)),
  }
}

const engineConfig = { segmentBytes: 16 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0, scrubBytesPerSecond: 0 }

/** No node restarts, so the stores need no disk that can lose writes, and one in memory is much cheaper. */
const openStore: SimulatedCluster['openStore'] = async (path, options) => {
  const { clock, randomUint32 } = options
  const engine = await openLogEngine(path, { ...options, disk: new MemoryDisk(), config: engineConfig })
  return new EngineStore(engine, { path, clock, randomUint32, config: storeConfig.parse({}) })
}

/** Counts what all clients ask of the coordinator. */
function meter({ coordinator }: SimulatedCluster): () => Record<string, number> {
  let counts = { renewals: 0, swaps: 0, lists: 0, listedBytes: 0, watchEvents: 0 }
  const connect = coordinator.connect.bind(coordinator)
  coordinator.connect = (...args): Coordinator => {
    const client = connect(...args)
    return {
      ...client,
      renew: (lease) => client.renew(lease).finally(() => counts.renewals++),
      swap: (swap) => client.swap(swap).finally(() => counts.swaps++),
      async list(after) {
        const listed = await client.list(after)
        counts.lists++
        for (const { key, value = '' } of listed.entries) counts.listedBytes += key.length + value.length
        return listed
      },
      watch(revision, onEntries, onBreak) {
        const count: typeof onEntries = (entries) => {
          counts.watchEvents += entries.length
          onEntries(entries)
        }
        return client.watch(revision, count, onBreak)
      },
    }
  }
  return () => {
    const taken = counts
    counts = { renewals: 0, swaps: 0, lists: 0, listedBytes: 0, watchEvents: 0 }
    return taken
  }
}

async function simulate(nodeCount: number, shards: number, workers: number): Promise<void> {
  const cluster = new simulation.SimulatedCluster({
    seed: 1,
    services: [simulation.registerService],
    nodes: 0,
    shards,
    openStore,
  })
  const { clock, admin, machines } = cluster
  cluster.workers = [workers]
  // These checks compare every log at every election, which would take longer than all the rest.
  cluster.checksInvariants = false
  const takeCounts = meter(cluster)
  const initial = { size: nodeCount, shards, replicas: 3 }
  const add = (index: number): unknown => cluster.addMachine({ zone: zoneOf(index), initial, replaceAfterMs: 1000 })
  const members = (): string[] =>
    [...admin.metadata.all('shards')].flatMap(([id, record]) => record.members.map((replica) => `${id} ${replica}`))
  const until = async (isDone: () => boolean): Promise<void> => {
    do await clock.sleep(250)
    while (!isDone())
  }
  const isSettled = (): boolean =>
    admin.metadata.cluster !== undefined &&
    [...admin.plan].every(([id, planned]) => {
      const record = admin.metadata.get('shards', id)
      const isPlaced = record?.members.every((replica) => planned.includes(replica.split('/')[0]))
      return isPlaced && record?.members.length === 3 && record.next === undefined && cluster.leaderOf(id) !== undefined
    })
  const phase = async (name: string, run: () => Promise<unknown>): Promise<void> => {
    const [before, startedMs, cpu] = [new Set(members()), clock.monotonic(), process.cpuUsage()]
    await run()
    const replicasCreated = members().filter((replica) => !before.has(replica)).length
    const seconds = (clock.monotonic() - startedMs) / 1000
    const cpuSeconds = Math.round(process.cpuUsage(cpu).user / 1e5) / 10
    const residentMiB = Math.round(process.memoryUsage.rss() / 2 ** 20)
    console.log(JSON.stringify({ phase: name, seconds, cpuSeconds, residentMiB, replicasCreated, ...takeCounts() }))
  }
  const writeAll = (value: string): Promise<unknown> =>
    Promise.all(
      range(shards).map((id) =>
        machines[1].call(id, 'registers', { key: 'k', value }, { idempotent: true, timeoutMs: 60_000 }),
      ),
    )

  await cluster.run(async () => {
    await admin.metadata.watch()
    range(nodeCount).forEach(add)
    await phase('formation', () => until(isSettled))
    await phase('every shard takes a write', () => writeAll('before'))
    await phase('idle', () => clock.sleep(1000))
    await phase('join', async () => {
      add(nodeCount)
      await until(() => admin.metadata.all('nodes').size > nodeCount && isSettled())
    })
    const lost = machines.filter((_, index) => zoneOf(index) === 'z0')
    for (const machine of lost) machine.crash()
    await phase('zone lost: every shard takes a write', () => writeAll('after'))
    await phase('zone lost: three replicas again', () =>
      until(() => lost.every(({ name }) => admin.metadata.get('nodes', name)!.lost) && isSettled()),
    )
  })
}

const [first, second, third = 1] = process.argv.slice(2)
if (first === 'placement') {
  const sizes = [
    [100, 100],
    [100, 300],
    [100, 1000],
    [500, 500],
    [500, 1024],
    [100, 3200, 32],
    [100, 4096, 32],
  ]
  console.table(sizes.map(([nodes, shards, workers]) => placementRow(nodes, shards, workers)))
} else await simulate(Number(first), Number(second), Number(third))
