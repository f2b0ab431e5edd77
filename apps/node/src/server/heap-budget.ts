/**
 * Fits V8's heaps to a small memory budget on a large machine. See docs/decisions/memory.md.
 *
 * V8 sizes each thread's heap from the machine's memory, so a busy worker may hold 400 MiB of garbage whatever the budget.
 *
 * Invariant: only the frequency of collections changes. No heap gets a limit that live data could exceed.
 */

import { setFlagsFromString } from 'node:v8'
import type { ResourceLimits } from 'node:worker_threads'
import { GiB } from '@orbitkv/base'
import { type Clock, memoryBytes } from '@orbitkv/runtime'
import type { Configuration } from '../config/load.ts'
import { limitYoungGeneration } from './young-generation.ts'

/** Call it on the main thread, before the workers start. */
export function fitHeapsToBudget(config: Configuration, clock: Clock, signal: AbortSignal): void {
  if (!isBudgetSmall(config)) return
  // An old generation may otherwise grow to four times its live data.
  setFlagsFromString('--heap-growing-percent=50')
  if (config.get('server.workers') === 1) limitYoungGeneration(clock, signal)
}

export function workerHeapLimits(config: Configuration): ResourceLimits {
  return isBudgetSmall(config) ? { maxYoungGenerationSizeMb: 12 } : {}
}

/** In a small container, V8 chooses small heaps by itself. */
function isBudgetSmall(config: Configuration): boolean {
  const workerBytes = config.get('store.memory_bytes_max') / config.get('server.workers')
  return workerBytes > 0 && workerBytes < GiB && memoryBytes() > 2 * GiB
}
