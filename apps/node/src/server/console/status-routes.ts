/** Routes that report on every node. They never call the coordinator, and therefore work while it is down. */

import type { ClusterNode, NodeCondition, ShardStatus } from '@orbitkv/cluster'
import type { NodeProblem } from '@orbitkv/cluster/health'
import { type Route, route, type ServerInfo } from '@orbitkv/http'
import type { Family } from '@orbitkv/metrics'
import * as v from 'valibot'
import { unusedKeyWarnings } from '../../config/unused-keys.ts'
import { clusterOf } from '../cluster/handle.ts'
import type { WorkerContext } from '../component.ts'
import { http2Of } from '../http2-metrics.ts'
import { healthOf } from '../monitoring/problems.ts'
import { nodeWarnings } from '../monitoring/warnings.ts'
import { type Activity, activityOf, activitySchema, latencyBounds } from './activity.ts'
import { onEveryNode, sortedNodes } from './every-node.ts'

export type NodeInfo = Pick<ServerInfo, 'version' | 'nodes'> & { metrics(): Promise<Family[]> }

interface Report {
  readonly activity: Activity
  readonly hasFailed: boolean
  /** The shards that the node leads. */
  readonly shards: readonly ShardStatus[]
  /** The node's own report of its condition. Absent outside a cluster. */
  readonly condition?: NodeCondition | undefined
  /** Those of `condition`, and those that need no cluster. */
  readonly problems?: NodeProblem[]
  readonly warnings?: string[]
  readonly http2?: ReturnType<typeof http2Of>
}

const number = v.number()
const replicaSchema = v.object({
  node: v.string(),
  role: v.picklist(['leader', 'follower', 'learner']),
  state: v.string(),
  ...v.entriesFromList(['lagMs', 'lagBatches', 'snapshotProgress'], v.optional(number)),
})
const statusSchema = v.object({
  version: v.string(),
  self: v.string(),
  health: v.string(),
  isCluster: v.boolean(),
  hasCoordinator: v.optional(v.boolean()),
  latencyBounds: v.pipe(v.array(number), v.description('Seconds')),
  nodes: v.array(
    v.object({
      id: v.string(),
      state: v.picklist(['up', 'draining', 'drained', 'down']),
      zone: v.string(),
      url: v.optional(v.string()),
      activity: v.optional(activitySchema),
      http2: v.optional(v.pipe(v.picklist(['native', 'node']), v.description('What serves gRPC, if anything does'))),
      problems: v.optional(v.array(v.object({ kind: v.string(), text: v.string() }))),
      warnings: v.optional(
        v.pipe(v.array(v.string()), v.description('Settings that have no effect, and other warnings')),
      ),
    }),
  ),
  shards: v.array(
    v.object({
      id: number,
      health: v.string(),
      epoch: number,
      leader: v.optional(v.string()),
      revision: v.optional(number),
      problem: v.optional(v.string()),
      replicas: v.array(replicaSchema),
    }),
  ),
})

type Status = v.InferInput<typeof statusSchema>

export function statusRoutes(worker: WorkerContext, info: NodeInfo): Route[] {
  return [statusRoute(worker, info), metricsRoute(worker, info)]
}

function statusRoute(worker: WorkerContext, info: NodeInfo): Route {
  const node = clusterOf(worker)
  const unused = unusedKeyWarnings(worker.config.values, worker.env)
  const ledByWorker = node?.workers.gather<void, ShardStatus[]>('led-shards', () => ledShards(node))
  const askAll = onEveryNode(worker, 'status-report', async (): Promise<Report> => {
    const families = await info.metrics()
    const condition = await node?.nodeCondition()
    const own = healthOf(worker)?.problems ?? []
    return {
      activity: activityOf(families, worker.clock.now()),
      http2: http2Of(families),
      hasFailed: families.some(
        ({ name, samples }) => /^orbit_store_(failed|damaged)$/.test(name) && samples[0].value > 0,
      ),
      shards: (await ledByWorker?.())?.flat() ?? [],
      condition,
      warnings: [...unused, ...worker.shared(nodeWarnings).texts],
      problems:
        condition === undefined ? [...own] : [...condition.problems, ...own.filter(({ kind }) => kind === 'quota')],
    }
  })
  return route({
    method: 'GET',
    path: '/v1/status',
    name: 'status',
    summary: 'Get the state and activity of every node, and the leader and lag of every shard',
    reply: statusSchema,
    async handle({ caller }) {
      caller.authorize('info')
      const reports = await askAll(undefined)
      const state = node === undefined ? standaloneState(reports) : await clusterState(node, info, reports)
      return { json: { version: info.version, isCluster: node !== undefined, latencyBounds, ...state } }
    },
  })
}

type State = Omit<Status, 'version' | 'isCluster' | 'latencyBounds'>

function standaloneState(reports: ReadonlyMap<string, Report>): State {
  const [[id, { activity, http2, hasFailed, problems = [], warnings }]] = reports
  const isHung = problems.some(({ kind }) => kind === 'disk-hung')
  return {
    self: id,
    health: hasFailed || isHung ? 'failed' : problems.length > 0 ? 'degraded' : 'healthy',
    nodes: [{ id, state: 'up', zone: '', activity, http2, problems, warnings }],
    shards: [],
  }
}

/** Those of one worker. The workers' whole descriptions are not gathered, since each has the record of every node. */
async function ledShards(node: ClusterNode): Promise<ShardStatus[]> {
  const { shardStatus } = await import('@orbitkv/cluster')
  const shards = Array.from(node.describe().replicas, ([id, status]) => shardStatus(node.client, id, status))
  return shards.filter(({ leader }) => leader !== undefined)
}

async function clusterState(node: ClusterNode, info: NodeInfo, reports: ReadonlyMap<string, Report>): Promise<State> {
  const { shardStatus, summarize } = await import('@orbitkv/cluster')
  const urls = new Map(info.nodes().map(({ id, url }) => [id, url]))
  // A deposed leader may still report its shard. Sort by epoch, so that the newest leader's report wins.
  const claims = [...reports.values()].flatMap(({ shards }) => shards).sort((a, b) => a.epoch - b.epoch)
  const led = new Map(claims.map((shard) => [shard.id, shard]))
  const { health, shards } = summarize(
    node.client,
    Array.from(node.client.plan.keys(), (id) => led.get(id) ?? shardStatus(node.client, id, undefined)),
    new Map([...reports].flatMap(([id, { condition }]) => (condition ? [[id, condition]] : []))),
  )
  const holders = new Set(shards.flatMap(({ replicas }) => replicas.map((replica) => replica.node)))
  const stateOf = (id: string, isDraining: boolean): Status['nodes'][number]['state'] => {
    if (isDraining && !holders.has(id)) return 'drained'
    if (!reports.has(id)) return 'down'
    return isDraining ? 'draining' : 'up'
  }
  return {
    self: node.nodeId,
    health,
    hasCoordinator: node.describe().hasCoordinator,
    nodes: sortedNodes(node).map(({ id, zone, state }) => ({
      id,
      zone,
      state: stateOf(id, state === 'draining'),
      url: urls.get(id),
      activity: reports.get(id)?.activity,
      http2: reports.get(id)?.http2,
      warnings: reports.get(id)?.warnings,
      problems: reports.get(id)?.problems ?? reports.get(id)?.condition?.problems.slice(),
    })),
    shards: shards.map((shard) => ({ ...shard, replicas: [...shard.replicas] })),
  }
}

function metricsRoute(worker: WorkerContext, info: NodeInfo): Route {
  const askAll = onEveryNode(worker, 'metric-samples', async (prefixes: string[]) =>
    (await info.metrics())
      .filter(({ name, type }) => type !== 'histogram' && prefixes.some((prefix) => name.startsWith(prefix)))
      .flatMap(({ name, samples }) => samples.map(({ labels, value }) => ({ name, labels, value }))),
  )
  return route({
    method: 'GET',
    path: '/v1/metrics',
    name: 'metrics',
    summary: 'Get gauges and counters of every responding node, labelled by node',
    query: v.strictObject({
      prefix: v.pipe(v.string(), v.maxLength(1024), v.description('Comma-separated prefixes of metric names')),
    }),
    reply: v.object({
      samples: v.array(v.object({ name: v.string(), labels: v.record(v.string(), v.string()), value: number })),
    }),
    async handle({ caller, query }) {
      caller.authorize('info')
      const byNode = [...(await askAll(query.prefix.split(',')))]
      const samples = byNode.flatMap(([node, own]) =>
        own.map((sample) => ({ ...sample, labels: { ...sample.labels, node } })),
      )
      return { json: { samples } }
    },
  })
}
