/** The address and the URL of a listening socket. */

import type { Address, Network } from '@orbitkv/runtime'
import type { Listener } from './component.ts'

export function listenerAt(scheme: string, { host, port }: Address): Listener & { readonly url: string } {
  return { host, port, url: `${scheme}://${host.includes(':') ? `[${host}]` : host}:${port}` }
}

/**
 * Call this before the first worker opens a shared listener. The kernel would let it join the listeners of another
 * server, and the two stores would split the clients. Errors: `network.address_in_use`, `network.address_refused`.
 */
export async function checkPortIsFree(network: Network, address: Address): Promise<void> {
  if (address.port === 0) return
  const exclusive = await network.listen(address, (connection) => connection.destroy())
  await exclusive.close()
}
