/** Reports the metrics of requests, and gathers the slow requests and the busiest names of every worker and node. */

import { type BusyName, busiestKinds, type ClientProtocol, type SlowRequest } from '@orbitkv/access'
import { accessRegistry } from '../access.ts'
import type { Component, WorkerContext } from '../component.ts'
import { type Gathered, onEveryWorker, ownNodeId } from '../console/every-node.ts'
import { operationMetrics } from '../operation-metrics.ts'
import type { PeerPorts } from '../workers/ports.ts'

export { sharePortMesh as share } from '../workers/ports.ts'

export interface RequestsQuery {
  readonly of: 'slow' | 'busiest'
  /** Ranks the busiest by running time. An older node ignores it, and its names then lack `isByTime`. */
  readonly isByTime?: boolean
  readonly protocol?: ClientProtocol | undefined
  /** Filters only slow requests. It has one character per byte. */
  readonly user?: string | undefined
}

export type SlowRow = SlowRequest & { readonly node: string }

interface Found {
  /** Newest first. */
  readonly slow: SlowRow[]
  /** Busiest first within each kind. */
  readonly busiest: (BusyName & { readonly isByTime?: boolean | undefined })[]
}

/** The most slow requests, and names of each kind, that a node or cluster reports. */
export const rowsMax = 1000
/** How far two nodes' clocks may differ for both halves of a forwarded command to be recognized. */
const clockSkewMsMax = 100

/** Holds the worker's access to the requests of all nodes once it has started. Get it with `worker.shared(requestsHandle)`. */
export function requestsHandle(): { find?: (query: RequestsQuery) => Promise<Gathered<Found>> } {
  return {}
}

export function start(worker: WorkerContext, ports: PeerPorts): Component {
  const log = worker.shared(accessRegistry).requests
  const inWorker = ({ of, isByTime, protocol, user }: RequestsQuery): Found => {
    const isWanted = (one: BusyName | SlowRequest): boolean => one.protocol === (protocol ?? one.protocol)
    if (of === 'busiest') {
      const names = log.busiest.list(isByTime ? 'ms' : 'counts').filter(isWanted)
      return { slow: [], busiest: names.map((name) => ({ ...name, isByTime })) }
    }
    const slow = log.slow.filter((one) => isWanted(one) && (one.user === (user ?? one.user) || isReceived(one)))
    return { slow: slow.reverse().map((one) => ({ ...one, node: ownNodeId(worker) })), busiest: [] }
  }
  const inCluster = onEveryWorker(worker, ports, 'requests', inWorker, merge)
  worker.shared(requestsHandle).find = async (query) => {
    const found = await inCluster(query)
    return { ...found, slow: joinForwarded(found.slow).filter(({ user }) => user === (query.user ?? user)) }
  }
  const operations = worker.shared(operationMetrics)
  log.onServed = operations.served
  return { metrics: () => operations.families() }
}

function merge(parts: readonly Found[], { isByTime }: RequestsQuery): Found {
  const byName = new Map<string, BusyName>()
  for (const one of parts.flatMap(({ busiest }) => busiest)) {
    if (isByTime && !one.isByTime) continue
    const id = `${one.kind} ${one.protocol} ${one.name}`
    byName.set(id, { ...one, perSecond: one.perSecond + (byName.get(id)?.perSecond ?? 0) })
  }
  const names = [...byName.values()].sort((a, b) => b.perSecond - a.perSecond)
  const slow = parts.flatMap((part) => part.slow).sort((a, b) => b.time - a.time)
  return {
    slow: slow.slice(0, rowsMax),
    busiest: busiestKinds.flatMap((kind) => names.filter((one) => one.kind === kind).slice(0, rowsMax)),
  }
}

/**
 * A forwarded Redis command has two records: the client's worker knows the user, and the shard's worker knows the steps.
 * They become one row. A half whose other half was not recorded stays as it is.
 */
export function joinForwarded(rows: readonly SlowRow[]): SlowRow[] {
  const received = new Set(rows.filter(isReceived))
  const joined = rows.map((row) => {
    const half = row.forwarded === 'sent' ? [...received].find((other) => isPartOf(other, row)) : undefined
    if (half === undefined) return row
    received.delete(half)
    const { queuedMs, loadingMs, runningMs, committingMs } = half
    return { ...row, queuedMs: row.queuedMs + queuedMs, loadingMs, runningMs, committingMs }
  })
  return joined.filter((row) => !isReceived(row) || received.has(row))
}

function isReceived({ forwarded }: SlowRequest): boolean {
  return forwarded === 'received'
}

function isPartOf(half: SlowRow, whole: SlowRow): boolean {
  if (half.operation !== whole.operation || half.keys?.key !== whole.keys?.key) return false
  const slackMs = whole.durationMs - half.durationMs
  return slackMs >= 0 && half.time <= whole.time + clockSkewMsMax && half.time >= whole.time - slackMs - clockSkewMsMax
}
