/** Queries every node over the peer connections, since a browser may only contact the node that served its page. */

import { hostname } from 'node:os'
import type { ClusterNode } from '@orbitkv/cluster'
import { clusterOf } from '../cluster/handle.ts'
import type { WorkerContext } from '../component.ts'
import { channelOver, type PeerPorts } from '../workers/ports.ts'

/** How long to wait for each node, so that an unresponsive one does not hold back the results of the others. */
const peerWaitMsMax = 1000

/** Returns a function that runs `answer` on every node, and collects the results of those that reply in time. */
export function onEveryNode<Request, Result>(
  worker: WorkerContext,
  method: string,
  answer: (request: Request) => Promise<Result>,
): (request: Request) => Promise<Map<string, Result>> {
  const node = clusterOf(worker)
  if (node === undefined) return async (request) => new Map([[ownNodeId(worker), await answer(request)]])
  node.handle(method, answer)
  const ask = (id: string, request: Request): Promise<[string, Result][]> =>
    new Promise((resolve) => {
      const timer = worker.clock.after(peerWaitMsMax, () => resolve([]))
      node
        .callNode<Result>(id, method, request)
        .then(
          (result) => resolve([[id, result]]),
          () => resolve([]),
        )
        .finally(() => timer.cancel())
    })
  return async (request) => new Map((await Promise.all(sortedNodes(node).map(({ id }) => ask(id, request)))).flat())
}

/** `unreachableNodes` did not answer within a second, or run a release without the method. */
export type Gathered<Result> = Result & { readonly unreachableNodes: string[] }

/** As `onEveryNode`, for state that each worker keeps. `ports` must serve no other method. */
export function onEveryWorker<Request, Result>(
  worker: WorkerContext,
  ports: PeerPorts,
  method: string,
  answer: (request: Request) => Result,
  merge: (parts: readonly Result[], request: Request) => Result,
): (request: Request) => Promise<Gathered<Result>> {
  const node = clusterOf(worker)
  const workers = ports.filter((port) => port !== undefined).map((port) => channelOver(port, answer))
  const inCluster = onEveryNode(worker, method, async (request: Request) =>
    merge([answer(request), ...(await Promise.all(workers.map((other) => other.call(request))))], request),
  )
  return async (request) => {
    const byNode = await inCluster(request)
    const asked = (node === undefined ? [] : sortedNodes(node)).map(({ id }) => id)
    return { ...merge([...byNode.values()], request), unreachableNodes: asked.filter((id) => !byNode.has(id)) }
  }
}

export function ownNodeId(worker: WorkerContext): string {
  return clusterOf(worker)?.topology().self ?? (worker.config.get('node.id') || hostname())
}

export function sortedNodes(node: ClusterNode): ReturnType<ClusterNode['topology']>['nodes'] {
  return node.topology().nodes.toSorted((a, b) => a.id.localeCompare(b.id, 'en', { numeric: true }))
}
