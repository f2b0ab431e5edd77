/** Logs the problems of every store that this worker hosts, and warns of those that last. */

import type { Service, Shard } from '@orbitkv/shard'
import type { Component, WorkerContext } from '../component.ts'
import { nodeWarnings, type Warning } from '../monitoring/warnings.ts'
import { StoreWarnings } from '../store-warnings.ts'

const timeAhead: Warning = {
  kind: 'time-ahead',
  text: "the store's time is ahead of the clock, so the times that it records are wrong; check the clock, stop the server and run orbit reset-time",
}

export function start(worker: WorkerContext): Component {
  const { host, logger, serviceShards } = worker
  const running = new Set<StoreWarnings>()
  worker.shared(nodeWarnings).sources.push(async () =>
    [...new Set([...running].flatMap(({ lasting }) => lasting))].map((trouble) => ({
      kind: 'upkeep-failing',
      text: `a store reports "${trouble}"; the log has the reason`,
    })),
  )
  // A cluster compares each shard's time with its own, and reports that as a problem of the shard.
  if (worker.config.get('cluster.coordinator') === '')
    worker
      .shared(nodeWarnings)
      .sources.push(async () => ([...running].some((one) => one.isTimeAhead) ? [timeAhead] : []))
  const watch = ({ store, clock }: Shard): Service => {
    const warnings = new StoreWarnings({ store, logger, clock })
    warnings.start()
    running.add(warnings)
    return {
      stop() {
        running.delete(warnings)
        warnings.stop()
      },
    }
  }
  host.register({ name: 'warnings', onFollowers: true, start: watch })
  for (const { id } of serviceShards)
    host.register({ name: `warnings-${id}`, shard: id, onFollowers: true, start: watch })
  return {}
}
