/** Exports how often this worker's reads find their data on disk, and what that costs. */

import { blockedReads, loadCounts } from '@orbitkv/engine'
import { Durations, histogramOf } from '@orbitkv/metrics'
import type { Component } from '../component.ts'

export function start(): Component {
  const waits = new Durations()
  loadCounts.observeWait = (ms) => waits.add(1000 * ms)
  return {
    metrics: () => [
      {
        name: 'orbit_read_misses_total',
        type: 'counter',
        help: 'Reads that found their data on disk, and loaded it while the worker served other requests.',
        samples: [{ value: loadCounts.misses }],
      },
      {
        name: 'orbit_load_wait_seconds',
        type: 'histogram',
        help: 'Waits of requests for data from the disk or the cold tier.',
        samples: histogramOf(waits),
      },
      {
        name: 'orbit_blocked_reads_total',
        type: 'counter',
        help: 'Reads and page faults that stopped a worker until the disk had answered.',
        samples: [{ value: blockedReads() }],
      },
    ],
  }
}
