/**
 * The plain and TLS listeners, and the admission check for new connections.
 *
 * In protected mode, only loopback connections are accepted while the default user has no password. A rejected connection
 * receives the reason, in Redis's wording.
 */

import type { TlsListener } from '@orbitkv/access'
import type { Address, Connection, Listener, Network } from '@orbitkv/runtime'
import type { Access } from '../access/access.ts'
import { isLoopback, type RedisLimits } from '../config.ts'
import type { RedisStats } from '../core/view.ts'
import { redisErrors } from '../errors.ts'
import type { ClientCount } from './client-count.ts'

export interface ListenersOptions {
  readonly network: Network
  readonly address: Address
  readonly tls: TlsListener | undefined
  readonly limits: RedisLimits
  readonly stats: RedisStats
  readonly access: Access
  /** Shared by all workers. */
  readonly clientCount: ClientCount
  readonly accept: (connection: Connection) => void
}

export class Listeners {
  address: Address = { host: '', port: 0 }
  sharedAddress: Address | undefined
  tlsAddress: Address | undefined
  readonly #options: ListenersOptions
  readonly #listeners: Listener[] = []
  readonly #isLoopbackOnly: boolean

  constructor(options: ListenersOptions) {
    this.#options = options
    this.#isLoopbackOnly = isLoopback(options.address.host)
  }

  /**
   * `sharedPort` is a port that all workers listen on, in addition to their own.
   *
   * Errors: `redis.not_loopback`, `network.address_in_use`, `network.address_refused`. After an error, no listener is open.
   */
  async open(sharedPort?: number): Promise<void> {
    const { address, network, tls } = this.#options
    if (!this.#isLoopbackOnly && this.#isProtected) throw redisErrors.not_loopback({ host: address.host })
    try {
      if (tls?.isOnly !== true) this.address = await this.#listen(network, address)
      if (sharedPort !== undefined && tls?.isOnly !== true) {
        this.sharedAddress = await this.#listen(network, { host: address.host, port: sharedPort }, true)
      }
      if (tls !== undefined) {
        this.tlsAddress = await this.#listen(
          tls.network,
          { host: address.host, port: tls.port },
          sharedPort !== undefined,
        )
        if (tls.isOnly && sharedPort !== undefined) {
          this.sharedAddress = this.tlsAddress
          this.address = await this.#listen(tls.network, address)
        } else if (tls.isOnly) this.address = this.tlsAddress
      }
    } catch (error) {
      await this.close()
      throw error
    }
  }

  async close(): Promise<void> {
    for (const listener of this.#listeners.splice(0)) await listener.close()
  }

  get #isProtected(): boolean {
    return this.#options.limits.protectedMode && this.#options.access.isOpenToAll
  }

  async #listen(network: Network, address: Address, isShared = false): Promise<Address> {
    const accept = (connection: Connection): void => this.#accept(connection)
    const listener = await network.listen(address, accept, isShared ? { isShared } : {})
    this.#listeners.push(listener)
    return listener.address
  }

  #accept(connection: Connection): void {
    const { access, clientCount, limits, stats, accept } = this.#options
    stats.connectionsReceived++
    const isRemote = !this.#isLoopbackOnly && !isLoopback(connection.remote.host)
    if (clientCount.value >= limits.clientsMax) {
      access.registry.clients.turnedAway.redis++
      this.#reject(connection, tooManyClients)
    } else if (isRemote && this.#isProtected) this.#reject(connection, protectedModeReply)
    else accept(connection)
  }

  #reject(connection: Connection, reason: Uint8Array): void {
    this.#options.stats.connectionsRejected++
    connection.onData = () => {}
    connection.onClose = () => {}
    connection.onDrain = () => {}
    connection.send(reason, 0, reason.length)
    connection.end()
  }
}

const tooManyClients = Buffer.from('-ERR max number of clients reached\r\n')
const protectedModeReply = Buffer.from(
  '-DENIED Redis is running in protected mode because protected mode is enabled and no password is set for the default user. Only this machine may connect until one is set (requirepass or ACL SETUSER default), or protected mode is switched off.\r\n',
)
