/** Whether a worker should receive traffic. The probes on the HTTP port and the metrics port report it. */

import type { WorkerContext } from './component.ts'
import { httpExtensions } from './http-extensions.ts'

export interface Readiness {
  /** The reason to report while the worker is starting or stopping; undefined otherwise. */
  transition: string | undefined
  /** Returns why the worker should receive no traffic, or undefined if it is ready. */
  notReady(): string | undefined
}

/** Creates a worker's readiness state. Components get it with `worker.shared(readiness)`. */
export function readiness(worker: WorkerContext): Readiness {
  const { readinessChecks } = worker.shared(httpExtensions)
  const state: Readiness = {
    transition: 'it is starting',
    notReady: () => state.transition ?? failedShard(worker) ?? readinessChecks.map((check) => check()).find(Boolean),
  }
  return state
}

function failedShard({ host }: WorkerContext): string | undefined {
  const failed = host.shards.find(({ store }) => store.health.status !== 'ok')
  return failed && `shard ${failed.id} ${failed.store.health.status === 'failed' ? 'cannot write' : 'is damaged'}`
}
