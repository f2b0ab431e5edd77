/** Chooses which replica of each shard leads, so that nodes and workers lead equal shares. The leader is the first replica. */

import { workerOfShard } from '@orbitkv/routing'
import { hashes } from './ring.ts'

/** A node or a worker, with the number of shards that it leads. */
export interface Unit {
  led: number
}

export interface Holder extends Unit {
  readonly id: string
  readonly zone: string
  readonly workers: readonly Unit[]
}

type Plan = ReadonlyMap<number, Holder[]>

export function workerOf({ workers }: Holder, shard: number): Unit {
  return workers[workerOfShard(shard, workers.length)]
}

/** The first replica leads, unless its unit leads more than its share. */
export function chooseLeaders(plan: Plan, mean: number, unitOf: (node: Holder, shard: number) => Unit): void {
  const placed = [...plan].filter(([, own]) => own.length > 0)
  for (const [shard, own] of placed) unitOf(own[0], shard).led++
  for (let isChanged = true; isChanged; ) {
    isChanged = false
    for (const [shard, own] of placed) {
      const first = unitOf(own[0], shard)
      if (first.led < 2) continue
      const units = own.map((node) => unitOf(node, shard))
      const least = units.reduce((best, unit) => (unit.led < best.led ? unit : best))
      if (first.led - least.led < 2) continue
      if (first.led <= Math.ceil(mean) && least.led >= Math.floor(mean)) continue
      first.led--
      least.led++
      own.unshift(...own.splice(units.indexOf(least), 1))
      isChanged = true
    }
  }
}

/** A node takes the lead of a shard. */
interface Takeover {
  readonly node: Holder
  readonly shard: number
  /** The takeover that leaves this node's worker without a shard. */
  readonly cause?: Takeover
}

/**
 * Gives each worker that leads nothing a shard, for as long as another worker leads several. Leadership passes along
 * existing replicas wherever it can, as in a maximum matching. Each remaining worker takes over the replica in its zone of
 * a shard that it chooses by hash, so that a change elsewhere seldom changes its choice.
 */
export function employWorkers(plan: Plan, nodes: readonly Holder[]): void {
  const held = new Map(nodes.flatMap(({ workers }) => workers.map((worker) => [worker, [] as number[]])))
  for (const [shard, own] of plan) for (const node of own) held.get(workerOf(node, shard))!.push(shard)
  /** The workers from which no chain of takeovers reaches a worker with a shard to spare. */
  const exhausted = new Set<Unit>()

  /** Searches breadth first, so that few leaders change. */
  function takeOneOf(node: Holder, shards: readonly number[]): boolean {
    const queue: Takeover[] = shards.map((shard) => ({ node, shard }))
    const visited = new Set<Unit>()
    for (const takeover of queue) {
      const leader = plan.get(takeover.shard)![0]
      const worker = workerOf(leader, takeover.shard)
      if (visited.has(worker) || exhausted.has(worker)) continue
      if (worker.led > 1) {
        for (let step: Takeover | undefined = takeover; step; step = step.cause) lead(plan.get(step.shard)!, step)
        return true
      }
      visited.add(worker)
      for (const shard of held.get(worker)!)
        if (plan.get(shard)!.includes(leader)) queue.push({ node: leader, shard, cause: takeover })
    }
    for (const worker of visited) exhausted.add(worker)
    return false
  }

  const idle = nodes
    .toSorted((a, b) => (a.id < b.id ? -1 : 1))
    .flatMap((node) => node.workers.map((worker) => ({ node, worker })))
    .filter(({ node, worker }) => worker.led === 0 && !takeOneOf(node, held.get(worker)!))
  const counts = new Set(nodes.map(({ workers }) => workers.length))
  const byWorker = new Map(
    Array.from(counts, (count) => [count, Map.groupBy(plan.keys(), (shard) => workerOfShard(shard, count))]),
  )
  for (const { node, worker } of idle) {
    const [salt] = hashes(`worker/${node.id}`, 1)
    const rank = (shard: number): number => Math.imul(salt ^ shard, 0x9e3779b1) >>> 0
    const fitting = byWorker.get(node.workers.length)!.get(node.workers.indexOf(worker)) ?? []
    fitting.toSorted((a, b) => rank(a) - rank(b)).some((shard) => takeOneOf(node, [shard]))
  }
}

function lead(own: Holder[], { node, shard }: Takeover): void {
  workerOf(own[0], shard).led--
  workerOf(node, shard).led++
  const replaced = own.includes(node) ? node : (own.find(({ zone }) => zone === node.zone) ?? own[0])
  own.splice(own.indexOf(replaced), 1)
  own.unshift(node)
}
