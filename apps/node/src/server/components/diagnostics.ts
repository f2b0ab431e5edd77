/** Profiles every worker of this node on request, and exports the metrics of the process. */

import { gauge, nodeGauge } from '@orbitkv/metrics'
import { openFilesLeft } from '@orbitkv/runtime'
import { certificatesInUse } from '../certificates.ts'
import type { Component, WorkerContext } from '../component.ts'
import { channelOver, type PeerPorts } from '../workers/ports.ts'

export { sharePortMesh as share } from '../workers/ports.ts'

export interface WorkerProfile {
  readonly worker: number
  /** In the format of Chrome's developer tools. */
  readonly profile: object
}

/**
 * Holds the worker's way to profile its node once it has started. Get it with `worker.shared(profilesHandle)`. A worker
 * that is still taking an earlier profile answers undefined.
 */
export function profilesHandle(): { take?: (durationMs: number) => Promise<(WorkerProfile | undefined)[]> } {
  return {}
}

export function start(worker: WorkerContext, ports: PeerPorts): Component {
  const profileOwn = profilerOf(worker)
  const others = ports.filter((port) => port !== undefined).map((port) => channelOver(port, profileOwn))
  worker.shared(profilesHandle).take = (durationMs) =>
    Promise.all([profileOwn(durationMs), ...others.map((other) => other.call(durationMs))])
  return {
    metrics: () => [
      nodeGauge(
        'orbit_start_time_seconds',
        'When the process started, in Unix time.',
        worker.index === 0 ? [{ value: startSeconds }] : [],
      ),
      nodeGauge(
        'orbit_descriptors_free',
        'How many more files and connections the process may open.',
        worker.index === 0 ? [{ value: openFilesLeft() }] : [],
      ),
      gauge(
        'orbit_watches',
        'Watches of keys that are open on the shards of this node.',
        worker.host.shards.reduce((sum, { store }) => sum + store.stats().watchesOpen, 0),
      ),
      nodeGauge(
        'orbit_certificate_expiry_seconds',
        'When the first certificate of a chain in use or of its CA bundle expires, in Unix time.',
        [...worker.shared(certificatesInUse)].map(([use, expiresMs]) => ({
          labels: { use },
          value: expiresMs / 1000,
        })),
      ),
    ],
  }
}

const startSeconds = Math.round(performance.timeOrigin / 1000)

function profilerOf({ clock, index }: WorkerContext): (durationMs: number) => Promise<WorkerProfile | undefined> {
  let isProfiling = false
  return async (durationMs) => {
    const { Session } = await import('node:inspector/promises')
    if (isProfiling) return undefined
    const session = new Session()
    session.connect()
    isProfiling = true
    try {
      await session.post('Profiler.enable')
      await session.post('Profiler.start')
      await clock.sleep(durationMs)
      return { worker: index, profile: (await session.post('Profiler.stop')).profile }
    } finally {
      isProfiling = false
      session.disconnect()
    }
  }
}
