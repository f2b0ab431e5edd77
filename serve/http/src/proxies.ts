/**
 * Finds the address of a client behind reverse proxies. Each proxy appends its peer to `X-Forwarded-For`, so an entry is
 * true only if every hop after it is trusted.
 */

import { BlockList, isIP } from 'node:net'

/** Parses an address or a CIDR range. */
export function parseNetwork(text: string): Parameters<BlockList['addSubnet']> | undefined {
  const [, address = '', bits] = /^([^/%]+)(?:\/(\d{1,3}))?$/.exec(text) ?? []
  const bitsMax = isIP(address) === 4 ? 32 : 128
  if (isIP(address) === 0 || Number(bits) > bitsMax) return undefined
  return [address, Number(bits ?? bitsMax), familyOf(address)]
}

export class TrustedProxies {
  readonly #networks = new BlockList()

  /** `list` is the checked setting. */
  constructor(list: string) {
    for (const text of list.split(',').filter(Boolean)) this.#networks.addSubnet(...parseNetwork(text)!)
  }

  /** The nearest hop that is not trusted. An entry that is no address counts as the proxy that has passed it on. */
  clientOf(peer: string, forwardedFor: string | string[] | undefined): string {
    if (forwardedFor === undefined) return peer
    let client = peer
    for (const entry of String(forwardedFor).split(',').reverse()) {
      // Some proxies add the port.
      const address = entry.trim().replace(/^\[(.*)\](?::\d+)?$|^([\d.]+):\d+$/, '$1$2')
      if (!this.#networks.check(client, familyOf(client)) || isIP(address) === 0) break
      client = address
    }
    return client
  }
}

function familyOf(address: string): 'ipv4' | 'ipv6' {
  return address.includes(':') ? 'ipv6' : 'ipv4'
}
