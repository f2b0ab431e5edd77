/** Finds the nodes of a cluster for a recovery, and the evidence that others are alive although they cannot be asked. */

import { hasCode, messageOf, type OrbitError } from '@orbitkv/base'
import type { Address } from '@orbitkv/runtime'
import type { ClusterClient } from '../client.ts'
import type { NodeDescription } from '../description.ts'
import { clusterErrors } from '../errors.ts'

export interface Discovery {
  readonly nodes: readonly NodeDescription[]
  /** The nodes that gave no description but refused the call or hold their lease, by id. */
  readonly alive: ReadonlyMap<string, { readonly refusal: string | undefined }>
}

/** Asks the given nodes, those that the coordinator lists, and all that any of them know. It refreshes the records. */
export async function discover(client: ClusterClient, peers: readonly Address[]): Promise<Discovery> {
  const { metadata } = client
  const found = new Map<string, NodeDescription>()
  const asked = new Set<string>()
  const failures = new Map<string, Error>()
  const keyOf = ({ host, port }: Address): string => `${host}:${port}`
  const ask = async (address: Address): Promise<void> => {
    if (asked.has(keyOf(address))) return
    asked.add(keyOf(address))
    const node = await client.peers.call<NodeDescription>(address, 'describe').catch((error: Error) => {
      failures.set(keyOf(address), error)
    })
    if (node?.cluster === undefined) return
    found.set(node.node, node)
    await askAll(node.nodes)
  }
  const askAll = (records: NodeDescription['nodes']): Promise<unknown> =>
    Promise.all(records.filter(({ state }) => state !== 'removed').map(({ endpoints }) => ask(endpoints.peer)))
  await metadata.refresh()
  await Promise.all([...peers.map(ask), askAll([...metadata.all('nodes').values()])])
  if (found.size === 0) {
    const last = Array.from(failures.values(), reasonOf).at(-1)
    const problem = last ? `${last}; start the nodes, and run the command again` : 'name at least one with --peers'
    throw clusterErrors.cannot_recover({ reason: `no node answered: ${problem}` })
  }
  await metadata.refresh()
  const nodes = [...found.values()]
  const alive = new Map<string, { refusal: string | undefined }>()
  for (const { id, endpoints } of [...nodes.flatMap((node) => node.nodes), ...metadata.all('nodes').values()]) {
    const failure = failures.get(keyOf(endpoints.peer))
    if (found.has(id)) continue
    if (failure !== undefined && !isSilence(failure)) alive.set(id, { refusal: reasonOf(failure) })
    else if (client.isLive(id)) alive.set(id, { refusal: undefined })
  }
  return { nodes, alive }
}

/** Whether a call failed without any reply from the peer, not even in the TLS or peer handshake. */
export function isSilence(error: Error): boolean {
  if (hasCode(error, 'routing.outcome_unknown')) return true
  if (!hasCode(error, 'routing.disconnected')) return false
  const { code = '', details } = (error.cause ?? {}) as Partial<OrbitError>
  return !code.startsWith('peer.') && !/SSL|TLS|CERT|SIGNATURE/.test(String(details?.reason))
}

function reasonOf(error: Error): string {
  return messageOf(error.cause ?? error)
}
