/** Routes about the server itself: probes, node discovery, statistics and the OpenAPI document. */

import { second } from '@orbitkv/base'
import { KvSession } from '@orbitkv/kv'
import type { Router } from '@orbitkv/routing'
import * as v from 'valibot'
import { httpErrors } from '../errors.ts'
import { integer } from '../fields.ts'
import { openApiDocument } from '../openapi.ts'
import { type Route, route } from '../route.ts'

export interface ClusterNode {
  readonly id: string
  /** The advertised origin of its HTTP API. */
  readonly url: string
}

export interface ClusterView {
  readonly id: string
  /** The id of this node. */
  readonly self: string
  readonly shards: readonly { readonly id: number; readonly leader: string | undefined }[]
}

export interface ServerInfo {
  readonly version: string
  /** The members of the cluster, including those that are restarting; none for a standalone server. */
  nodes(): readonly ClusterNode[]
  /** Undefined for a standalone server. */
  cluster?(): ClusterView | undefined
  /** The services that may keep data outside the shards of the keys, such as `etcd`. */
  readonly services?: readonly string[]
  /** Why this node should get no traffic; undefined while it is ready. */
  notReady(): string | undefined
  /** This node's metric families, as /metrics has them. */
  metrics(): Promise<readonly { readonly name: string }[]>
}

/** An unavailable shard must not hold up the statistics of the others for long. */
const statsTimeoutMs = second

export function serverRoutes(router: Router, info: ServerInfo, allRoutes: readonly Route[]): Route[] {
  const probe = { method: 'GET', isPublic: true, reply: v.object({ status: v.string() }) } as const
  const ok = { json: { status: 'ok' } }
  let document: object | undefined
  return [
    route({ ...probe, path: '/livez', name: 'live', summary: 'Check that the process responds', handle: () => ok }),
    route({
      ...probe,
      path: '/readyz',
      name: 'ready',
      summary: 'Check that the node can serve requests',
      handle() {
        const reason = info.notReady()
        if (reason !== undefined) throw httpErrors.unavailable({ reason })
        return ok
      },
    }),
    route({
      method: 'GET',
      path: '/v1/openapi.json',
      name: 'openApi',
      summary: 'Get this document',
      reply: v.unknown(),
      handle() {
        document ??= openApiDocument(allRoutes, info.version)
        return { json: document }
      },
    }),
    clusterRoute(router, info),
    statsRoute(router, info),
  ]
}

function clusterRoute(router: Router, info: ServerInfo): Route {
  const optionalText = v.optional(v.string())
  return route({
    method: 'GET',
    path: '/v1/cluster',
    name: 'cluster',
    summary: 'List the nodes, the slot map and the leaders',
    // Every client starts here, including that of an administrator.
    exemptRight: 'client|list',
    reply: v.object({
      version: v.string(),
      nodes: v.array(v.object({ id: v.string(), url: v.string() })),
      slots: v.array(v.object({ first: integer(), last: integer(), shard: integer(), leader: optionalText })),
      clusterVersion: integer(),
      time: integer(),
      id: optionalText,
      self: optionalText,
    }),
    handle() {
      const { id, self, shards = [] } = info.cluster?.() ?? {}
      const leaders = new Map(shards.map((shard) => [shard.id, shard.leader]))
      const slots = router.slots.ranges.map((range) => ({ ...range, leader: leaders.get(range.shard) }))
      const { clusterVersion } = router
      const time = Math.floor(router.clock.now())
      return { json: { version: info.version, nodes: [...info.nodes()], slots, clusterVersion, time, id, self } }
    },
  })
}

function statsRoute(router: Router, info: ServerInfo): Route {
  const count = integer()
  const shardSchema = v.object({
    shard: count,
    backend: v.string(),
    ...v.entriesFromList(['keys', 'revision', 'oldestRevision', 'diskBytes', 'indexBytes', 'watches', 'leases'], count),
  })
  return route({
    method: 'GET',
    path: '/v1/stats',
    name: 'stats',
    summary: 'Get the size of every shard, and metrics of this node',
    query: v.strictObject({
      metrics: v.optional(v.pipe(v.string(), v.description('Comma-separated prefixes of the metric names to include'))),
    }),
    reply: v.object({
      shards: v.array(shardSchema),
      unavailableShards: v.array(count),
      metrics: v.array(v.object({ name: v.string() })),
    }),
    async handle({ caller, query }) {
      caller.authorize('info')
      const session = new KvSession(router, { consistency: 'eventual', timeoutMs: statsTimeoutMs })
      const { shards } = router.slots
      const results = await Promise.allSettled(shards.map((shard) => session.stats(shard)))
      const prefixes = query.metrics?.split(',') ?? []
      const families = prefixes.length === 0 ? [] : await info.metrics()
      return {
        json: {
          shards: results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : [])),
          unavailableShards: shards.filter((_, i) => results[i]?.status === 'rejected'),
          metrics: families.filter(({ name }) => prefixes.some((prefix) => name.startsWith(prefix))),
        },
      }
    },
  })
}
