/**
 * The open connections: clients, and lanes (internal connections on which other workers forward their clients' commands).
 *
 * Invariant: connection IDs are unique across the servers of a node. At shutdown, the server waits for its clients until a
 * deadline. Lanes close with the workers that opened them.
 */

import type { User } from '@orbitkv/access'
import type { Clock, Connection, Log } from '@orbitkv/runtime'
import type { Access } from '../access/access.ts'
import type { LocalShard } from '../core/shard.ts'
import type { RedisStats } from '../core/view.ts'
import type { RequestParser } from '../protocol/parser.ts'
import { Client, type ClientHost } from './client.ts'
import type { ClientCount } from './client-count.ts'
import { Sweeper } from './sweeper.ts'

export interface ConnectionsOptions {
  readonly host: ClientHost
  readonly clock: Clock
  readonly access: Access
  readonly stats: RedisStats
  readonly log: Log
  readonly newParser: () => RequestParser
  /** Shared by all workers. */
  readonly clientCount: ClientCount
  /**
   * Despite their names, these are this server's index within the node and the number of servers. They keep IDs unique.
   */
  readonly shard: number
  readonly shardCount: number
}

export class Connections {
  readonly clients = new Map<number, Client>()
  readonly lanes = new Map<number, Client>()
  readonly #options: ConnectionsOptions
  readonly #sweeper: Sweeper
  #nextId: number
  #allClosed: (() => void) | undefined

  constructor(options: ConnectionsOptions) {
    const { clock, host, log, shard, stats } = options
    this.#options = options
    this.#nextId = shard + 1
    this.#sweeper = new Sweeper({
      clock,
      limits: host.limits,
      clients: this.clients,
      onDisconnect: (client, reason) => {
        stats.connectionsCut++
        log('debug', `closed connection ${client.id}: ${reason}`)
      },
    })
  }

  /** Starts enforcing the idle timeout and the soft output limits. */
  start(): void {
    this.#sweeper.start()
  }

  acceptClient(connection: Connection, user?: User): void {
    const { access } = this.#options
    const client = this.#newClient(connection, false)
    if (user === undefined)
      client.entry = access.registry.clients.open('redis', connection.remote, () => client.disconnect())
    client.user = user ?? access.firstUserOf(client)
    this.clients.set(client.id, client)
    this.#options.clientCount.add(1)
  }

  acceptLane(connection: Connection, shard: LocalShard | undefined): void {
    const lane = this.#newClient(connection, true)
    lane.shard = shard
    this.lanes.set(lane.id, lane)
  }

  /** Finds a client or a lane by ID. */
  find(id: number): Client | undefined {
    return this.clients.get(id) ?? this.lanes.get(id)
  }

  /** Removes a connection whose stream has closed. */
  forget(client: Client): void {
    if (client.isLane) this.lanes.delete(client.id)
    else if (this.clients.delete(client.id)) this.#options.clientCount.add(-1)
    if (this.clients.size === 0) this.#allClosed?.()
  }

  /** Answers the commands already received and closes every client. Closes the rest forcibly after `deadlineMs`. */
  async close(deadlineMs: number): Promise<void> {
    this.#sweeper.stop()
    if (this.clients.size === 0) return
    const allClosed = new Promise<void>((resolve) => {
      this.#allClosed = resolve
    })
    const deadline = this.#options.clock.after(deadlineMs, () => {
      for (const client of [...this.clients.values()]) client.disconnect()
    })
    for (const client of [...this.clients.values()]) client.closeGracefully()
    await allClosed
    deadline.cancel()
  }

  #newClient(connection: Connection, isLane: boolean): Client {
    const { clock, host, newParser, shardCount } = this.#options
    const id = this.#nextId
    this.#nextId += shardCount
    return new Client(id, connection, newParser(), clock.now(), host, isLane)
  }
}
