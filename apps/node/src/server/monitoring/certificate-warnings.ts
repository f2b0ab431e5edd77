/** The warnings about certificates that are about to expire, and about CA bundles that are not wholly usable. */

import type { Configuration } from '../../config/load.ts'
import { bundleFaults, certificatesInUse } from '../certificates.ts'
import type { Component, WorkerContext } from '../component.ts'
import { nodeWarnings, type Warning } from './warnings.ts'

export function start(worker: WorkerContext): Component {
  const { config, clock, index } = worker
  // The first worker has every listener.
  if (index !== 0) return {}
  worker
    .shared(nodeWarnings)
    .sources.push(async () => [
      ...Array.from(worker.shared(bundleFaults).values(), (text): Warning => ({ kind: 'ca-bundle', text })),
      ...[...worker.shared(certificatesInUse)].flatMap(([name, timeMs]): Warning[] =>
        expiresSoon(config, timeMs, clock.now())
          ? [{ kind: 'certificate-expiring', text: `one of the ${name} or of their authorities ${expiryText(timeMs)}` }]
          : [],
      ),
    ])
  return {}
}

export function expiresSoon(config: Configuration, timeMs: number, nowMs: number): boolean {
  return timeMs - nowMs < Number(config.get('monitoring.alerts.certificate_expiry_threshold'))
}

export function expiryText(timeMs: number): string {
  return `is valid only until ${new Date(timeMs).toISOString()}; renew it`
}
