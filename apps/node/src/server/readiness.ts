/** Whether a worker should receive traffic. The probes on the HTTP port and the metrics port report it. */

import type { WorkerContext } from './component.ts'
import { healthOf } from './monitoring/problems.ts'

export interface Readiness {
  /** The reason to report while the worker is starting or stopping; undefined otherwise. */
  transition: string | undefined
  /** Returns why the worker should receive no traffic, or undefined if it is ready. */
  notReady(): string | undefined
}

/** Creates a worker's readiness state. Components get it with `worker.shared(readiness)`. */
export function readiness(worker: WorkerContext): Readiness {
  const state: Readiness = {
    transition: 'it is starting',
    notReady: () => state.transition ?? healthOf(worker)?.notReady(),
  }
  return state
}
