/** Routes for the history of every node: recent activity and slow requests. */

import { minute, second } from '@orbitkv/base'
import { fields, type Route, route } from '@orbitkv/http'
import type { Family } from '@orbitkv/metrics'
import * as v from 'valibot'
import { clusterOf } from '../cluster/handle.ts'
import type { WorkerContext } from '../component.ts'
import { type Activity, activityOf, activitySchema } from './activity.ts'
import { onEveryNode } from './every-node.ts'
import { runnerOf } from './redis-routes.ts'

type SlowEntry = [id: number, timeSeconds: number, microseconds: number, args: Uint8Array[], client: Uint8Array]

const sampleMs = 10 * second
const samplesMax = (15 * minute) / sampleMs + 1
const slowRequestsMax = 100

export function historyRoutes(worker: WorkerContext, metrics: () => Promise<Family[]>): Route[] {
  return [activityRoute(worker, metrics), slowRoute(worker)]
}

function activityRoute(worker: WorkerContext, metrics: () => Promise<Family[]>): Route {
  const { clock } = worker
  const samples: Activity[] = []
  const sample = (): void => {
    timer = clock.after(sampleMs, sample)
    // If collecting the metrics fails, the sample is skipped, which leaves a gap in the charts.
    const add = (families: Family[]): void => {
      if (samples.push(activityOf(families, clock.now())) > samplesMax) samples.shift()
    }
    metrics().then(add, () => {})
  }
  // In a cluster, only worker 0 takes samples, since it reports for the whole node.
  let timer = worker.index === 0 || clusterOf(worker) === undefined ? clock.after(second, sample) : undefined
  worker.onStop(() => timer?.cancel())
  const askAll = onEveryNode(worker, 'activity-history', async () => samples)
  return route({
    method: 'GET',
    path: '/v1/activity',
    name: 'consoleActivity',
    summary: 'Get the last 15 minutes of activity of every responding node, sampled every 10 seconds',
    reply: v.object({ nodes: v.array(v.object({ id: v.string(), samples: v.array(activitySchema) })) }),
    async handle({ caller }) {
      caller.authorize('info')
      return { json: { nodes: Array.from(await askAll(undefined), ([id, own]) => ({ id, samples: own })) } }
    },
  })
}

function slowRoute(worker: WorkerContext): Route {
  const askAll = onEveryNode(worker, 'slow-requests', async () =>
    (await runnerOf(worker)<SlowEntry[]>('slowlog', 'get', `${slowRequestsMax}`)).map(
      ([, seconds, microseconds, args, client]) => ({
        time: seconds * second,
        durationMs: microseconds / 1000,
        arguments: args.map(fields.toJsonBytes),
        client: String(client),
      }),
    ),
  )
  const requestSchema = v.object({
    ...v.entriesFromList(['node', 'client'], v.string()),
    ...v.entriesFromList(['time', 'durationMs'], v.number()),
    arguments: v.array(v.union([v.string(), v.object({ base64: v.string() })])),
  })
  return route({
    method: 'GET',
    path: '/v1/slow',
    name: 'consoleSlow',
    summary: 'Get the latest slow log entries of all responding nodes',
    reply: v.object({ requests: v.array(requestSchema) }),
    async handle({ caller }) {
      caller.authorize('slowlog|get')
      const all = [...(await askAll(undefined))].flatMap(([node, own]) => own.map((request) => ({ node, ...request })))
      const newest = all.sort((a, b) => b.time - a.time).slice(0, slowRequestsMax)
      if (caller.mayRead('get', new Uint8Array(0), true)) return { json: { requests: newest } }
      const hide = ([name, ...rest]: (typeof all)[number]['arguments']) =>
        rest.length === 0 ? [name] : [name, '(hidden)']
      return { json: { requests: newest.map((request) => ({ ...request, arguments: hide(request.arguments) })) } }
    },
  })
}
