/** Exports how often this worker's reads find their data on disk, and what that costs. */

import { blockedReads, loadCounts } from '@orbitkv/engine'
import { counter, Durations, histogram, histogramOf } from '@orbitkv/metrics'
import type { Component } from '../component.ts'

export function start(): Component {
  const waits = new Durations()
  loadCounts.observeWait = (ms) => waits.add(1000 * ms)
  return {
    metrics: () => [
      counter(
        'orbit_read_misses_total',
        'Reads that found their data on disk, and loaded it while the worker served other requests.',
        loadCounts.misses,
      ),
      histogram(
        'orbit_load_wait_seconds',
        'Waits of requests for data from the disk or the cold tier.',
        histogramOf(waits),
      ),
      counter(
        'orbit_blocked_reads_total',
        'Reads and page faults that stopped a worker until the disk had answered.',
        blockedReads(),
      ),
    ],
  }
}
