/** Turns counters of refusals and failures into warnings while they keep rising. A single incident raises none. */

import { second } from '@orbitkv/base'
import type { Family } from '@orbitkv/metrics'
import type { Component, WorkerContext } from '../component.ts'
import { nodeWarnings, type Warning } from './warnings.ts'

interface Watched extends Warning {
  readonly counter: string
  /** Selects the samples that count. Default: all. */
  readonly counts?: (labels: Readonly<Record<string, string>>) => boolean
}

export const watchedCounters: readonly Watched[] = [
  {
    counter: 'orbit_connections_rejected_total',
    kind: 'clients-refused',
    text: 'the server keeps rejecting connections; close some or raise redis.clients_max, or set a password for remote clients',
  },
  {
    counter: 'orbit_listener_dropped_total',
    counts: ({ listener }) => listener !== 'redis',
    kind: 'clients-refused',
    text: 'a full listener keeps dropping connections, and orbit_listener_dropped_total names it; close some, or for HTTP raise http.connections_max',
  },
  {
    counter: 'orbit_clients_dropped_total',
    kind: 'clients-refused',
    text: "clients keep exceeding the budget for buffers or a user's limit on connections; `orbit clients` lists them",
  },
  {
    counter: 'orbit_cold_fetch_failures_total',
    kind: 'cold-reads-failing',
    text: 'reads from the cold tier keep failing; check the bucket and its credentials',
  },
  {
    counter: 'orbit_orders_archive_failures_total',
    kind: 'archive-failing',
    text: 'finished orders cannot be archived; check the archive that the orders file names',
  },
  {
    counter: 'orbit_actor_dead_letters_total',
    kind: 'dead-letters',
    text: 'messages or reminders keep becoming dead letters; the log names their actors and errors',
  },
  {
    counter: 'orbit_trace_spans_total',
    counts: ({ outcome }) => outcome !== 'exported',
    kind: 'traces-lost',
    text: 'spans keep being lost; check the collector, or lower monitoring.traces.sample',
  },
]

const sampleMs = 20 * second
/** A trouble lasts if its counter has risen in this many of the latest samples, which cover five minutes. */
const risesMin = 3
const samplesKept = 15

export function start(worker: WorkerContext): Component {
  const { clock } = worker
  const trends = watchedCounters.map((watched) => new Trend(watched))
  let dueMs = clock.monotonic() + sampleMs
  worker.shared(nodeWarnings).sources.push(async () => {
    if (clock.monotonic() >= dueMs) {
      dueMs = clock.monotonic() + sampleMs
      // No counter depends on the machine, and a scrape reports metrics that cannot be collected.
      const families = await worker.metrics({ memoryTotalBytes: 0, storageFreeBytes: 0 }).catch(() => undefined)
      if (families !== undefined) for (const trend of trends) trend.sample(families)
    }
    return trends.filter(({ isLasting }) => isLasting).map(({ watched: { kind, text } }) => ({ kind, text }))
  })
  return {}
}

class Trend {
  readonly watched: Watched
  #count = 0
  #rises: boolean[] = []

  constructor(watched: Watched) {
    this.watched = watched
  }

  get isLasting(): boolean {
    return this.#rises.filter(Boolean).length >= risesMin
  }

  sample(families: readonly Family[]): void {
    const { counter, counts = () => true } = this.watched
    const samples = families.find(({ name }) => name === counter)?.samples ?? []
    const count = samples.reduce((sum, { labels = {}, value }) => sum + (counts(labels) ? value : 0), 0)
    this.#rises = [...this.#rises, count > this.#count].slice(-samplesKept)
    this.#count = count
  }
}
