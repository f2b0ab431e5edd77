/** The warnings that writes are refused, and that the disk is filling up, whoever fills it. */

import { statfs } from 'node:fs/promises'
import { minute, type OrbitError } from '@orbitkv/base'
import { type Family, nodeGauge } from '@orbitkv/metrics'
import { diskSpace } from '@orbitkv/runtime'
import type { Component, WorkerContext } from '../component.ts'
import { nodeWarnings, type Warning } from './warnings.ts'

/** A refusal is reported for this long, so that the warning lasts between the attempts of a client. */
const refusalMs = 1 * minute

export function start(worker: WorkerContext): Component {
  const { config, index } = worker
  const { sources } = worker.shared(nodeWarnings)
  sources.push(refusalsOf(worker))
  if (index !== 0 || config.get('persistence.backend') === 'memory') return {}
  const threshold = config.get('monitoring.alerts.disk_usage_threshold')
  let families: Family[] = []
  sources.push(async () => {
    const path = config.get('persistence.mmap.data_dir')
    // The restart test reports a directory that is gone.
    const { usedBytes, freeBytes } = await statfs(path).then(
      (stats) => diskSpace(path, stats),
      () => ({ usedBytes: 0, freeBytes: 0 }),
    )
    const totalBytes = usedBytes + freeBytes
    families = [
      nodeGauge('orbit_disk_used_bytes', 'Space that any files take on the disk of the data directory.', usedBytes),
      nodeGauge('orbit_disk_total_bytes', 'That space, and what is free for the server.', totalBytes),
    ]
    const text = `the disk of ${path} is more than ${threshold} full; free space or enlarge the volume`
    return usedBytes / totalBytes > Number.parseFloat(String(threshold)) / 100 ? [{ kind: 'disk-high', text }] : []
  })
  return { metrics: () => families }
}

function refusalsOf({ host, clock }: WorkerContext): () => Promise<Warning[]> {
  const noticed = new WeakSet<OrbitError>()
  const byCode = new Map<string, { warning: Warning; untilMs: number }>()
  return async () => {
    for (const { store } of host.shards) {
      const error = store.owner.lastRefusal
      if (error === undefined || noticed.has(error)) continue
      noticed.add(error)
      const text = `a store has refused writes with ${error.code} within the last minute; the log has the remedy`
      const warning: Warning = { kind: 'writes-refused', text, fields: { error: error.message } }
      byCode.set(error.code, { warning, untilMs: clock.monotonic() + refusalMs })
    }
    return [...byCode.values()].filter(({ untilMs }) => clock.monotonic() < untilMs).map(({ warning }) => warning)
  }
}
