/**
 * Chooses the channel to one node: its WebSocket if one is open, and otherwise HTTP. A proxy may never
 * accept a WebSocket.
 */

import { backoffMs } from '@orbitkv/base'
import { portableClock as clock } from '@orbitkv/runtime/portable'
import type { Channel } from './channel.ts'
import { Connection } from './connection.ts'
import { HttpChannel } from './http-channel.ts'
import { upgradeDelayMsMax, upgradeDelayMsMin } from './limits.ts'
import type { HttpStack, Platform } from './platform.ts'
import type { ConnectOptions } from './types.ts'

export interface LinkOptions extends Pick<ConnectOptions, 'tls' | 'transport'> {
  readonly platform: Platform
  readonly http: HttpStack
  readonly attemptMs: number
}

export class Link {
  /** The node's URL without a trailing slash. Behind a proxy it may have a path. */
  declare readonly origin: string
  readonly #options: LinkOptions
  /** The WebSocket connections, oldest first. Older ones may still be finishing calls. */
  #connections: Connection[] = []
  /** Resolves when calls should stop waiting for the newest connection to open. */
  #handshake: Promise<unknown> | undefined
  #http: HttpChannel | undefined
  #failedUpgrades = 0
  #nextUpgradeMs = 0
  #isClosed = false

  constructor(origin: string, options: LinkOptions) {
    this.origin = origin
    this.#options = options
  }

  get socket(): Channel | undefined {
    return this.#connections.findLast(({ state }) => state === 'open')
  }

  /** That of the channel in use. */
  get authorization(): string | undefined {
    return (this.socket ?? this.#http)?.authorization
  }

  /** Ends the WebSockets and streams, whose calls and subscriptions then connect again. */
  reconnect(): void {
    for (const connection of this.#connections) connection.close('its cookies have changed')
    this.#http?.endStreams()
  }

  overHttp(authorization: string | undefined): Channel {
    if (this.#http === undefined || this.#http.authorization !== authorization) {
      this.#http = new HttpChannel(this.origin, authorization, this.#options)
    }
    return this.#http
  }

  channel(authorization: string | undefined): Channel | Promise<Channel> {
    const newest = this.#connections.at(-1)
    if (newest?.state === 'open') return newest
    const mayUpgrade = this.#options.transport !== 'http' && !this.#isClosed && clock.monotonic() >= this.#nextUpgradeMs
    if (mayUpgrade && newest?.state !== 'opening') this.#upgrade(authorization)
    return Promise.resolve(this.#handshake).then(() => {
      const connection = this.#connections.at(-1)
      return connection?.state === 'open' ? connection : this.overHttp(authorization)
    })
  }

  /** Stops using credentials that the node has refused, so that the next call reconnects at once with new ones. */
  forget(authorization: string | undefined): void {
    this.#failedUpgrades = this.#nextUpgradeMs = 0
    const newest = this.#connections.at(-1)
    if (newest?.state === 'open' && newest.authorization === authorization) newest.state = 'refused'
  }

  close(): void {
    this.#isClosed = true
    for (const connection of this.#connections) connection.close('the client is closed')
  }

  #upgrade(authorization: string | undefined): void {
    const { platform, tls, attemptMs } = this.#options
    const connection = new Connection(platform, this.origin, { authorization, tls }, attemptMs)
    this.#connections = [...this.#connections.filter(({ state }) => state !== 'closed'), connection]
    const ended = connection.opened.then((isOpen) => {
      this.#failedUpgrades = isOpen ? 0 : this.#failedUpgrades + 1
      const delayMs = backoffMs(this.#failedUpgrades, upgradeDelayMsMin, upgradeDelayMsMax)
      this.#nextUpgradeMs = isOpen ? 0 : clock.monotonic() + delayMs
    })
    // After a failure, calls go over HTTP while the next upgrade is tried.
    if (this.#failedUpgrades > 0) return
    this.#handshake = new Promise((resolve) => {
      const timer = clock.after(attemptMs / 4, () => resolve(undefined))
      void ended.then(() => timer.cancel()).then(resolve)
    })
  }
}
