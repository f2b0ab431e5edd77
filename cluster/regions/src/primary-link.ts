/** A standby's connection to its primary, through any one of the configured addresses. */

import { hasCode, messageOf } from '@orbitkv/base'
import { type ClientOptions, isSilence } from '@orbitkv/cluster'
import type { Address } from '@orbitkv/runtime'
import { Peers } from '@orbitkv/transport'
import { regionErrors } from './errors.ts'
import { FarewellListener } from './farewell.ts'
import type { Call, PrimaryDescription, SignOfLife } from './protocol.ts'

export class PrimaryLink {
  readonly farewells: FarewellListener
  readonly #peers: Peers
  readonly #addresses: readonly Address[]
  #index: number

  constructor(options: Omit<ClientOptions, 'coordinator'>, addresses: readonly Address[]) {
    this.#peers = new Peers({ ...options, timeoutMs: options.electionTimeoutMs })
    this.farewells = new FarewellListener(this.#peers, options.clock)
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
  async describe(): Promise<PrimaryDescription> {
    const asked = this.#addresses.map((address) => this.#peers.call<PrimaryDescription>(address, 'region.describe'))
    return Promise.any(asked).catch(({ errors }: AggregateError) => {
      throw regionErrors.primary_unreachable({
        reason: errors.map(messageOf).join('; ') || 'it is not set on this node',
      })
    })
  }

  /** Asks every address. A refusal of this region's credentials is a sign of life: that node may be serving clients. */
  async probe(): Promise<SignOfLife | undefined> {
    const signs = this.#addresses.map(async (address) => {
      const answer = await this.#peers.call<PrimaryDescription>(address, 'region.describe').then(
        ({ role }) => (role === 'primary' ? 'it is a primary' : undefined),
        (error: Error) => (isSilence(error) ? undefined : messageOf(error.cause ?? error)),
      )
      return answer === undefined ? [] : { address: `${address.host}:${address.port}`, answer }
    })
    return (await Promise.all(signs)).flat()[0]
  }

  close(): Promise<void> {
    return this.#peers.close()
  }
}

/** Whether an open connection timed out. A node that is stopped closes its connections instead. */
export function hasFallenSilent(error: unknown): boolean {
  return hasCode(error, 'routing.outcome_unknown') && messageOf(error).includes('not responding')
}
