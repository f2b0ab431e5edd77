/** What a client is told about the server, which depends on the port that it came to. */

import type { Call } from './command.ts'

/** Whether the client has come to this worker's own port, which cluster clients take for a node. */
export function isOnWorkerPort({ server, session }: Pick<Call, 'server' | 'session'>): boolean {
  return server.hasOwnPort && session.local.port === server.address.port
}

/** Whether any command works on this port as it does on one Redis. */
export function isOnPlainPort(call: Call): boolean {
  return !call.limits.clusterRedirects && !isOnWorkerPort(call)
}

/**
 * The mode in INFO and HELLO, by which some clients refuse keys of several slots. `cluster_enabled` does not follow it,
 * because the cluster client of redis-py starts only on a port where that is 1.
 */
export function modeOf(call: Call): 'cluster' | 'standalone' {
  return isOnWorkerPort(call) || (call.server.isCluster && !isOnPlainPort(call)) ? 'cluster' : 'standalone'
}
