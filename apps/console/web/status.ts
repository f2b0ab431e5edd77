/** Polls /v1/status, and derives rates, percentiles and events from consecutive replies. */

import { useRef } from 'preact/hooks'
import { api } from './api.ts'
import { groupBy, sum } from './format.ts'
import { type Query, useQuery } from './hooks.ts'

export interface Activity {
  readonly time: number
  readonly requests: number
  readonly errors: number
  readonly readLatency: readonly number[]
  readonly writeLatency: readonly number[]
  readonly cpuSeconds: number
  readonly connections: number
  readonly memoryBytes: number
  readonly diskBytes: number
}

export interface NodeStatus {
  readonly id: string
  readonly state: 'up' | 'draining' | 'drained' | 'down'
  readonly zone: string
  readonly url?: string
  readonly activity?: Activity
  readonly warnings?: readonly string[]
  readonly problems?: readonly { readonly kind: string; readonly text: string }[]
}

export interface Replica {
  readonly node: string
  readonly role: 'leader' | 'follower' | 'learner'
  readonly state: string
  readonly lagMs?: number
  readonly lagBatches?: number
  readonly snapshotProgress?: number
}

export interface ShardStatus {
  readonly id: number
  readonly health: string
  readonly epoch: number
  readonly leader?: string
  readonly revision?: number
  readonly problem?: string
  readonly replicas: readonly Replica[]
}

export interface Status {
  readonly version: string
  readonly self: string
  readonly health: string
  readonly isCluster: boolean
  readonly hasCoordinator?: boolean
  readonly latencyBounds: readonly number[]
  readonly nodes: readonly NodeStatus[]
  readonly shards: readonly ShardStatus[]
}

export interface Sample {
  readonly timeMs: number
  /** Per second, by node; absent for a node that did not report twice in a row. */
  readonly rates: ReadonlyMap<string, { requests: number; errors: number; cpu: number }>
  readonly reads: Percentiles
  readonly writes: Percentiles
  /** The lag of each node's slowest follower replica. */
  readonly lagSeconds: ReadonlyMap<string, number>
}

export type Percentiles = Readonly<Record<'p50' | 'p99', number | undefined>>

export interface ClusterEvent {
  readonly timeMs: number
  readonly state: string
  readonly text: string
}

export interface Live {
  readonly status: Status
  readonly samples: readonly Sample[]
  /** Newest first. */
  readonly events: readonly ClusterEvent[]
}

const pollMs = 1000
const replyMsMax = 5000
const windowMs = 15 * 60_000
const pastStepMs = 10_000
const eventsMax = 100
/** On a large cluster, more events of one kind than this at once are shown as one. */
const alikeEventsMax = 3
const etcdShard = 32_768

export function useLive(): Query<Live> {
  const live = useRef<Live | undefined>(undefined)
  const polledAt = useRef(0)
  const load = async (): Promise<Live> => {
    const status = await api<Status>('v1/status', undefined, replyMsMax)
    const before = live.current
    // A hidden tab does not poll.
    const isRecent = before !== undefined && Date.now() - polledAt.current < replyMsMax
    const samples = isRecent ? [...before.samples, sampleOf(before.status, status)] : await pastSamples(status)
    polledAt.current = Date.now()
    live.current = {
      status,
      samples: samples.filter(({ timeMs }) => timeMs > Date.now() - windowMs),
      events: before ? [...eventsOf(before.status, status), ...before.events].slice(0, eventsMax) : [],
    }
    return live.current
  }
  return useQuery(load, [], pollMs)
}

/** `orbit cluster status` draws the same line. */
export function isLarge(status: Status): boolean {
  return hasManyNodes(status) || status.shards.length > 64
}

export function hasManyNodes({ nodes }: Status): boolean {
  return nodes.length > 16
}

function byId<Item extends { readonly id: unknown }>(items: readonly Item[]): Map<Item['id'], Item> {
  return new Map(items.map((item) => [item.id, item]))
}

export function shardName(id: number): string {
  return id === etcdShard ? 'etcd' : String(id)
}

/** Loads the samples that the nodes have kept. Their clocks may differ, so samples are aligned by their age. */
async function pastSamples(status: Status): Promise<Sample[]> {
  type Reply = { nodes: { id: string; samples: Activity[] }[] }
  const { nodes } = await api<Reply>('v1/activity', undefined, replyMsMax).catch(() => ({ nodes: [] }))
  const kept = byId<Reply['nodes'][number]>(nodes)
  const stateAt = (ageMs: number): Status => ({
    ...status,
    shards: [],
    nodes: status.nodes.map((node) => {
      const until = (node.activity?.time ?? 0) - ageMs
      return {
        ...node,
        activity: kept.get(node.id)?.samples.findLast(({ time }) => time <= until),
      }
    }),
  })
  const samples: Sample[] = []
  for (let ageMs = windowMs - pastStepMs; ageMs >= 0; ageMs -= pastStepMs) {
    const sample = sampleOf(stateAt(ageMs + pastStepMs), stateAt(ageMs))
    if (sample.rates.size > 0) samples.push({ ...sample, timeMs: Date.now() - ageMs })
  }
  return samples
}

/** A chart has a line for each node, or with many nodes for each zone, where `merge` joins the values of its nodes. */
export function linesOf(
  { status, samples }: Live,
  pick: (sample: Sample, node: string) => number | undefined,
  merge: (values: number[]) => number,
): { label: string; values: (number | undefined)[] }[] {
  const groups = groupBy(status.nodes, ({ id, zone }) => (hasManyNodes(status) ? `zone ${zone || '–'}` : id))
  return Array.from(groups, ([label, nodes]) => ({
    label,
    values: samples.map((sample) => {
      const values = nodes.flatMap(({ id }) => pick(sample, id) ?? [])
      return values.length === 0 ? undefined : merge(values)
    }),
  }))
}

export const highest = (values: number[]): number => Math.max(...values)

function sampleOf(before: Status, after: Status): Sample {
  const earlier = byId(before.nodes)
  const pairs = after.nodes.flatMap(({ id, activity: now }) => {
    const then = earlier.get(id)?.activity
    // Counters start again when a node restarts.
    const isComparable =
      now && then && now.time > then.time && now.cpuSeconds >= then.cpuSeconds && now.requests >= then.requests
    return isComparable ? [{ id, now, then }] : []
  })
  const percentiles = (name: 'readLatency' | 'writeLatency'): Percentiles => {
    const counts = after.latencyBounds.map((_, i) => sum(pairs.map(({ now, then }) => now[name][i] - then[name][i])))
    return { p50: quantile(0.5, after.latencyBounds, counts), p99: quantile(0.99, after.latencyBounds, counts) }
  }
  const rates = pairs.map(({ id, now, then }) => {
    const rate = (name: 'requests' | 'errors' | 'cpuSeconds'): number =>
      (1000 * (now[name] - then[name])) / (now.time - then.time)
    return [id, { requests: rate('requests'), errors: rate('errors'), cpu: rate('cpuSeconds') }] as const
  })
  const lagSeconds = new Map<string, number>()
  for (const { node, lagMs, state } of after.shards.flatMap(({ replicas }) => replicas)) {
    if (lagMs !== undefined && state !== 'unreachable')
      lagSeconds.set(node, Math.max(lagMs / 1000, lagSeconds.get(node) ?? 0))
  }
  return {
    timeMs: Date.now(),
    rates: new Map(rates),
    reads: percentiles('readLatency'),
    writes: percentiles('writeLatency'),
    lagSeconds,
  }
}

/** Interpolates within a bucket of a cumulative histogram, as Prometheus does. */
function quantile(share: number, bounds: readonly number[], counts: readonly number[]): number | undefined {
  const rank = share * (counts.at(-1) ?? 0)
  if (rank <= 0) return undefined
  const i = counts.findIndex((count) => count >= rank)
  const [lower, below] = [bounds[i - 1] ?? 0, counts[i - 1] ?? 0]
  return lower + ((bounds[i] - lower) * (rank - below)) / (counts[i] - below)
}

function eventsOf(before: Status, after: Status): ClusterEvent[] {
  const events: ClusterEvent[] = []
  const add = (state: string, text: string): void => void events.unshift({ timeMs: Date.now(), state, text })
  const addAll = (state: string, texts: readonly string[], together: string): void => {
    const isMany = isLarge(after) && texts.length > alikeEventsMax
    for (const text of isMany ? [`${texts.length} ${together}`] : texts) add(state, text)
  }
  const [nodes, shards] = [byId(before.nodes), byId(before.shards)]
  const changed = after.nodes.filter(({ id, state }) => nodes.get(id)?.state !== state)
  for (const [state, alike] of groupBy(changed, ({ state }) => state)) {
    const texts = alike.map(({ id }) => `${id} is ${state}`)
    addAll(state, texts, `nodes are ${state}`)
  }
  const moved = after.shards.filter(({ id, leader }) => shards.get(id)?.leader !== leader)
  const lost = moved.flatMap(({ id, leader }) => (leader ? [] : `Shard ${shardName(id)} has no leader`))
  const led = moved.flatMap(({ id, leader, epoch }) =>
    leader ? `${leader} leads shard ${shardName(id)} at epoch ${epoch}` : [],
  )
  addAll('unavailable', lost, 'shards have no leader')
  addAll('leader', led, 'shards have a new leader')
  if (before.health !== after.health)
    add(after.health, `The ${after.isCluster ? 'cluster' : 'server'} is ${after.health}`)
  return events
}
