/** Which implementation of HTTP/2 the gRPC listeners run, as a metric and for the status. */

import { type Family, gauge } from '@orbitkv/metrics'

type Implementation = 'native' | 'node'

export function http2Metrics(listener: { readonly http2: Implementation } | undefined): Family[] {
  if (listener === undefined) return []
  const family = gauge(
    'orbit_grpc_native',
    "Whether the gRPC listeners use the addon's HTTP/2 instead of node:http2.",
    Number(listener.http2 === 'native'),
  )
  return [{ ...family, isOfAll: true }]
}

/** Undefined for a node without a gRPC listener. */
export function http2Of(families: readonly Family[]): Implementation | undefined {
  const family = families.find(({ name }) => name === 'orbit_grpc_native')
  return family && (family.samples[0].value > 0 ? 'native' : 'node')
}
