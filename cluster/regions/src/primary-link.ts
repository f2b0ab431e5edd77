/** A standby's connection to its primary, through any one of the configured addresses. */

import { hasCode, messageOf } from '@orbitkv/base'
import type { ClientOptions } from '@orbitkv/cluster'
import type { Address } from '@orbitkv/runtime'
import { Peers } from '@orbitkv/transport'
import { regionErrors } from './errors.ts'
import type { Call, PrimaryDescription } from './protocol.ts'

export class PrimaryLink {
  readonly #peers: Peers
  readonly #addresses: readonly Address[]
  #index: number

  constructor(options: Omit<ClientOptions, 'coordinator'>, addresses: readonly Address[]) {
    this.#peers = new Peers({ ...options, timeoutMs: options.electionTimeoutMs })
    this.#addresses = addresses
    this.#index = options.randomUint32()
  }

  /** After a connection failure, later calls go to the next address. */
  readonly call: Call = async (method, ...[body]) => {
    const index = this.#index
    const address = this.#addresses[index % this.#addresses.length]
    try {
      if (address === undefined) throw regionErrors.primary_unreachable({ reason: 'it is not set on this node' })
      return await this.#peers.call(address, method, body)
    } catch (error) {
      if (hasCode(error, 'routing.disconnected') && index === this.#index) this.#index++
      throw error
    }
  }

  /** Asks every address. Fails with `region.primary_unreachable`. */
  async describe(): Promise<PrimaryDescription & { readonly address: string }> {
    const asked = this.#addresses.map(async (address) => ({
      ...(await this.#peers.call<PrimaryDescription>(address, 'region.describe')),
      address: `${address.host}:${address.port}`,
    }))
    return Promise.any(asked).catch(({ errors }: AggregateError) => {
      throw regionErrors.primary_unreachable({
        reason: errors.map(messageOf).join('; ') || 'it is not set on this node',
      })
    })
  }

  close(): Promise<void> {
    return this.#peers.close()
  }
}
