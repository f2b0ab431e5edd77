/**
 * The component that reports a node's warnings: in the log when each begins, in the status, and as `orbit_node_warning`.
 * Unlike a problem, a warning never changes the node's health or readiness. Manual: docs/operating/monitoring.md
 */

import { second } from '@orbitkv/base'
import { nodeGauge } from '@orbitkv/metrics'
import { everyAsync } from '@orbitkv/runtime'
import type { Component, WorkerContext } from '../component.ts'
import { channelOver, type PeerPorts } from '../workers/ports.ts'

export { sharePortMesh as share } from '../workers/ports.ts'

export const warningKinds = [
  'settings',
  'backups-lost',
  'writes-refused',
  'disk-high',
  'replica-kept',
  'few-replicas',
  'backups-failing',
  'time-ahead',
  'ca-bundle',
  'certificate-expiring',
  'audit-failing',
  'next-start',
  'old-actors',
  'upkeep-failing',
  'clients-refused',
  'cold-reads-failing',
  'archive-failing',
  'dead-letters',
  'traces-lost',
] as const

export interface Warning {
  readonly kind: (typeof warningKinds)[number]
  /** It stays the same while the condition lasts. */
  readonly text: string
  /** Further fields for the log. The status leaves them out, because any user who may run INFO can read it. */
  readonly fields?: Readonly<Record<string, string>>
  /** Whether an ordinary procedure passes through it. The log then has it at the level `info`. */
  readonly isExpected?: boolean
}

type Source = () => Promise<readonly Warning[]>

const checkMs = 2 * second

export class NodeWarnings {
  /** Each is asked regularly once the node serves. It must not reject. */
  readonly sources: Source[] = []
  /** The last findings of each source of every worker. */
  readonly found: Map<string, readonly Warning[]> = new Map()

  /** Asks a source at once, so that the log has its news without delay. It does nothing before the node serves. */
  refresh: (source: Source) => void = () => {}

  get texts(): string[] {
    return [...new Set([...this.found.values()].flat().map(({ text }) => text))]
  }
}

/** Get it with `worker.shared(nodeWarnings)`. */
export function nodeWarnings(): NodeWarnings {
  return new NodeWarnings()
}

export function start(worker: WorkerContext, ports: PeerPorts): Component {
  const { clock, logger, index } = worker
  const warnings = worker.shared(nodeWarnings)
  const { sources, found } = warnings
  found.set('start', worker.startWarnings ?? [])
  const others = ports
    .filter((port) => port !== undefined)
    .map((port) => channelOver<[string, readonly Warning[]], void>(port, (entry) => void found.set(...entry)))
  const publish = (id: string, now: readonly Warning[]): void => {
    if (JSON.stringify(now) === JSON.stringify(found.get(id) ?? [])) return
    const known = warnings.texts
    for (const { kind, text, fields, isExpected } of now)
      if (!known.includes(text)) logger.tell(isExpected ? 'info' : 'warn', text, { kind, ...fields })
    found.set(id, now)
    // A worker that has stopped needs no news.
    for (const other of others) other.call([id, now]).catch(() => {})
  }
  return {
    joined() {
      const ask = async (source: Source): Promise<void> =>
        publish(`${index} ${sources.indexOf(source)}`, await source())
      warnings.refresh = (source) => void ask(source)
      for (const source of sources) {
        const timer = everyAsync(clock, checkMs, () => ask(source))
        worker.onStop(() => timer.cancel())
      }
    },
    metrics() {
      const kinds = [...found.values()].flat().map(({ kind }) => kind)
      const samples = warningKinds.map((kind) => ({ labels: { kind }, value: Number(kinds.includes(kind)) }))
      return [nodeGauge('orbit_node_warning', 'Whether this node has a warning of this kind.', samples)]
    },
  }
}
