/** Reports how busy a worker's event loop is, and how long garbage collection pauses it. */

import { constants, type PerformanceEntry, PerformanceObserver, performance } from 'node:perf_hooks'
import { counter, Durations, histogram, histogramOf } from '@orbitkv/metrics'
import type { Component, WorkerContext } from '../component.ts'

export function start(worker: WorkerContext): Component {
  const pauses = { minor: new Durations(), major: new Durations() }
  const observer = new PerformanceObserver((list) => {
    for (const entry of list.getEntries()) pauses[kindOf(entry)].add(entry.duration * 1000)
  })
  observer.observe({ entryTypes: ['gc'] })
  worker.onStop(() => observer.disconnect())
  return {
    metrics: () => [
      histogram(
        'orbit_gc_pause_seconds',
        'Pauses of the event loops for garbage collection, of the young generation (minor) or the whole heap (major).',
        Object.entries(pauses).flatMap(([kind, durations]) => histogramOf(durations, { kind })),
      ),
      counter(
        'orbit_event_loop_busy_seconds_total',
        'Time for which the event loops were not waiting for events.',
        performance.eventLoopUtilization().active / 1000,
      ),
    ],
  }
}

/** Incremental marking and weak callbacks are parts of a major collection. */
function kindOf(entry: PerformanceEntry): 'minor' | 'major' {
  const { kind } = (entry as PerformanceEntry & { detail: { kind: number } }).detail
  return kind === constants.NODE_PERFORMANCE_GC_MINOR ? 'minor' : 'major'
}
