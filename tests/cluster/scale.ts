/**
 * Prints the simulated figures of docs/scale.md.
 *
 *   scale.ts placement                            balance and movement of the placement alone
 *   scale.ts idle NODES [SHARDS [WORKERS]]        sockets, packets and the coordinator's load, before and after traffic
 *   scale.ts calculated NODES [SHARDS [WORKERS]]  those sockets and packets for each node, without running any
 *   scale.ts failures NODES [SHARDS [WORKERS]]    on 6 or more nodes: a status, the loss of a zone and a node, a join
 */

import { registerHooks } from 'node:module'
import { place } from '@orbitkv/placement'
import type { Machine } from '@orbitkv/simulation'
import type { CountedCluster as Counted } from './counted-cluster.ts'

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
const { CountedCluster, range, zoneOf } = await import('./counted-cluster.ts')
const { calculatedWork } = await import('./calculated-work.ts')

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

/** A lease lasts 5 s and `replaceAfterMs` follows it, so no replica is replaced within this time. */
const outageMs = 6000
const idleSeconds = 30

type Phase = (name: string, run: () => Promise<unknown>, per?: number) => Promise<void>

/** Each phase prints a line. Its counts are those of the whole cluster, divided by `per`. */
function phasesOf(counted: Counted): Phase {
  const { clock } = counted.cluster
  return async (phase, run, per = 1) => {
    const startedMs = clock.monotonic()
    const counts = Object.entries(await counted.count(run)).map(([name, count]) => [name, Math.round(count / per)])
    const seconds = Number(((clock.monotonic() - startedMs) / 1000).toFixed(2))
    const { sockets, watches, coordinatorClients } = counted
    const open = { sockets, watches: watches.size, coordinatorClients: coordinatorClients.size }
    console.log(JSON.stringify({ phase, seconds, ...Object.fromEntries(counts), ...open }))
  }
}

async function idle(counted: Counted, phase: Phase): Promise<void> {
  const { clock, machines } = counted.cluster
  await phase('formation', async () => {
    await counted.form()
    // Worker 0 calls the other workers every 20 s. This opens those connections now.
    await Promise.all([...machines.map(({ running }) => running!.node.nodeCondition()), clock.sleep(5000)])
  })
  await phase('an idle second', () => clock.sleep(1000 * idleSeconds), idleSeconds)
  await phase('every worker writes to every shard', () => counted.writeAllFromAll().then(() => clock.sleep(3000)))
  await phase('an idle second after that', () => clock.sleep(1000 * idleSeconds), idleSeconds)
}

async function failures(counted: Counted, phase: Phase): Promise<void> {
  const { clock, admin, machines } = counted.cluster
  const lose = async (lost: readonly Machine[]): Promise<void> => {
    for (const machine of lost) machine.crash()
    await Promise.all([counted.writeAll(machines[1]), clock.sleep(outageMs)])
  }
  const untilReplaced = (lost: readonly Machine[]): Promise<void> =>
    counted.untilPlaced(() => lost.every(({ name }) => admin.metadata.get('nodes', name)!.lost))
  await phase('formation', () => counted.form().then(() => counted.cluster.untilHealthy()))
  await phase('a status', () => counted.status())
  await phase('a refresh of the console', () => counted.refreshConsole(machines[1]))
  await phase('a scrape', async () => console.log(JSON.stringify({ series: counted.seriesOf(machines[1]) })))
  await phase('a zone is lost', () => lose(counted.machinesOf('z0')))
  await phase('its nodes are replaced', () => untilReplaced(counted.machinesOf('z0')))
  await phase('a node is lost', () => lose([machines[2]]))
  await phase('it is replaced', () => untilReplaced([machines[2]]))
  await phase('a join', async () => {
    counted.addNode()
    await counted.untilPlaced(() => admin.metadata.all('nodes').size === machines.length)
  })
}

const [mode, nodes, shards = 3 * Number(nodes), workers = 1] = process.argv.slice(2)
const size = { nodes: Number(nodes), shards: Number(shards), workers: Number(workers) }
if (mode === 'placement') {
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
} else if (mode === 'calculated' && size.nodes >= 3) {
  const totals = Object.entries(calculatedWork(size))
  console.log(JSON.stringify(Object.fromEntries(totals.map(([name, total]) => [name, Math.round(total / size.nodes)]))))
} else if ((mode === 'idle' && size.nodes >= 3) || (mode === 'failures' && size.nodes >= 6)) {
  const counted = new CountedCluster({ ...size, replaceAfterMs: 3000 })
  await counted.cluster.run(() => ({ idle, failures })[mode](counted, phasesOf(counted)))
  if (mode === 'idle') console.log(JSON.stringify({ phase: 'calculated', ...calculatedWork(size) }))
} else {
  console.error('usage: scale.ts placement, or scale.ts idle|calculated|failures NODES [SHARDS [WORKERS]]')
  process.exitCode = 2
}
