/**
 * Moves shard leaders from the busiest worker to a quieter replica. Placement alone evens out their number, not their load.
 *
 * The live node with the lowest id collects the loads and records a preferred leader in a shared document. The
 * preference only reorders the plan, and supervisors hand over as usual, so a wrong or duplicate decision costs an
 * election but no data.
 */

import { second } from '@orbitkv/base'
import { nodeOf } from '@orbitkv/replication'
import type { ClusterClient } from './client.ts'
import type { NodeOptions } from './options.ts'
import { preferLeader } from './preferred-leaders.ts'
import type { Workers } from './workers.ts'

export interface ShardLoad {
  readonly shard: number
  readonly leader: string
  readonly operationsPerSecond: number
}

export interface LeaderMove {
  readonly shard: number
  readonly from: string
  readonly to: string
}

const method = 'leader-loads'
/** A round is longer than the window of a load report, so that two rounds never measure the same burst. */
const roundMs = 20 * second
/** A node with less load than this is not worth an election. */
const operationsPerSecondMin = 100
/** After a move, both sides must be below this share of the earlier peak, so that noise does not undo the move. */
const peakShareMax = 0.85

export class LeaderBalancer {
  readonly #client: ClusterClient
  readonly #node: string
  readonly #report: NodeOptions['report']
  #nextRoundMs: number
  /** The worker that was too busy in the previous round. */
  #overloaded: string | undefined

  constructor(client: ClusterClient, { nodeId: node, host, report }: NodeOptions, workers: Workers) {
    this.#client = client
    this.#node = node
    this.#report = report
    this.#nextRoundMs = workers.index === 0 ? client.clock.monotonic() + roundMs : Number.POSITIVE_INFINITY
    const loads = workers.gather<void, ShardLoad[]>(method, () =>
      host.shards
        .filter(({ role }) => role === 'leader')
        .map(
          ({ id, load }): ShardLoad => ({
            shard: id,
            leader: node,
            operationsPerSecond: load.report().operationsPerSecond,
          }),
        ),
    )
    client.peers.handle(method, async () => (await loads()).flat())
  }

  async tick(): Promise<void> {
    const { clock, metadata } = this.#client
    if (clock.monotonic() < this.#nextRoundMs) return
    this.#nextRoundMs = clock.monotonic() + roundMs
    const live = [...metadata.all('live').keys()].sort()
    const before = this.#overloaded
    this.#overloaded = undefined
    if (live[0] !== this.#node) return
    const move = await this.#propose(live)
    if (move === undefined) return
    if (move.from === before) await this.#record(move)
    else this.#overloaded = move.from
  }

  /**
   * Proposes a move between workers, named `NODE/INDEX`. It proposes none while a node is silent or a leader is not
   * where the plan puts it.
   */
  async #propose(live: readonly string[]): Promise<LeaderMove | undefined> {
    const { plan } = this.#client
    if (plan.size < 2) return undefined
    const replies = await Promise.allSettled(live.map((node) => this.#client.call<ShardLoad[]>(node, method)))
    const loads = replies.flatMap((reply) => (reply.status === 'fulfilled' ? reply.value : []))
    const isSettled = loads.length === plan.size && loads.every(({ shard, leader }) => plan.get(shard)?.[0] === leader)
    if (!isSettled || replies.some(({ status }) => status === 'rejected')) return undefined
    const workerOf = (node: string, shard: number): string => `${node}/${this.#client.workerOf(node, shard)}`
    return bestMove(
      loads.map((load) => ({ ...load, leader: workerOf(load.leader, load.shard) })),
      (shard) => plan.get(shard)!.flatMap((node) => (live.includes(node) ? workerOf(node, shard) : [])),
    )
  }

  async #record({ shard, from, to }: LeaderMove): Promise<void> {
    await preferLeader(this.#client.metadata, shard, nodeOf(to))
    this.#report('info', 'moving a leader off a busy node', { shard, from: nodeOf(from), to: nodeOf(to) })
  }
}

/** The single move off the busiest node that lowers the load of the two nodes involved the most. */
export function bestMove(
  loads: readonly ShardLoad[],
  replicasOf: (shard: number) => readonly string[],
): LeaderMove | undefined {
  const byNode = new Map<string, number>()
  for (const { leader, operationsPerSecond } of loads)
    byNode.set(leader, (byNode.get(leader) ?? 0) + operationsPerSecond)
  const [from, busiest] = [...byNode].reduce((a, b) => (b[1] > a[1] ? b : a), ['', 0])
  if (busiest < operationsPerSecondMin) return undefined
  let best: LeaderMove | undefined
  let lowestPeak = peakShareMax * busiest
  for (const { shard, operationsPerSecond } of loads.filter(({ leader }) => leader === from)) {
    for (const to of replicasOf(shard)) {
      const peak = Math.max(busiest - operationsPerSecond, (byNode.get(to) ?? 0) + operationsPerSecond)
      if (peak >= lowestPeak) continue
      lowestPeak = peak
      best = { shard, from, to }
    }
  }
  return best
}
