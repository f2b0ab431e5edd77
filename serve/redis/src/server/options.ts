/** The options for starting a Redis server, and the interface of a running one. */

import type { AccessRegistry, AccessSettings, TlsListener } from '@orbitkv/access'
import type { Family, MachineResources } from '@orbitkv/metrics'
import type { Address, Clock, Connection, Log, Network } from '@orbitkv/runtime'
import type { Owner, Snapshot } from '@orbitkv/store'
import type { Access } from '../access/access.ts'
import type { RedisLimits } from '../config.ts'
import type { CachedStore } from '../core/memory-limit.ts'
import type { DebugStore } from '../core/services.ts'
import type { RedisStats, ServerInfo } from '../core/view.ts'
import type { OpenWatcher } from '../notifications/database-watches.ts'
import type { RedisCluster } from '../workers/cluster-placement.ts'
import type { WorkerOptions } from '../workers/placement.ts'
import type { LocalArgument, LocalReply } from './local-call.ts'

export interface RedisOptions extends ServerOptions, StoreOptions {}

export interface HostedRedisOptions extends ServerOptions {
  /** The OrbitKV version, for INFO. */
  readonly version: string
  /** Set this if the server is one of several workers, among whose shards the keys are distributed. */
  readonly worker?: WorkerOptions
  /**
   * Set this instead of `worker` if the server is part of a cluster. It provides the topology and connections to other
   * nodes.
   */
  readonly cluster?: RedisCluster
}

export interface StoreOptions {
  readonly owner: Owner
  /** Supplies the store information for INFO. */
  readonly info: () => ServerInfo
  /** Pass `Store.snapshot` here. Without it, ORBIT.AT is rejected. */
  readonly snapshot?: (at: number | Date) => Snapshot
  /** Pass `Store.watcher` here. Without it, subscribers are not notified of expired keys. */
  readonly watch?: OpenWatcher
  /** The store's cache controls. Without them, `maxmemory` cannot be changed. */
  readonly cache?: CachedStore
  /** The store controls for DEBUG. Without them, the subcommands that need them are rejected. */
  readonly debugStore?: DebugStore
}

export interface ServerOptions {
  readonly network: Network
  readonly clock: Clock
  /**
   * The address to listen on. Default: `127.0.0.1`. A non-loopback address requires a password (`redis.not_loopback`).
   */
  readonly host?: string
  /** 0 picks a free port. */
  readonly port: number
  /** Overrides for the defaults in config.ts. */
  readonly limits?: Partial<RedisLimits>
  readonly tls?: TlsListener
  readonly access?: AccessSettings
  /** The users and permissions, if they are shared with other protocol servers. Set this instead of `access`. */
  readonly registry?: AccessRegistry
  /** Requests a graceful shutdown. Without it, SHUTDOWN is rejected. */
  readonly shutdown?: () => void
  /** Handles ORBIT.BACKUP. Without it, the command is rejected. */
  readonly backup?: (args: readonly string[]) => string
  /** Handles ORBIT.VERIFY. Without it, the command is rejected. */
  readonly verify?: (args: readonly string[]) => string
  /** The names of the node's other services, which INFO lists because no Redis command shows their data. */
  readonly services?: readonly string[]
  readonly log?: Log
  /**
   * Schedules `run` for the end of the current event-loop turn. Simulations override it. Default: the network's
   * `afterDelivery` if it has one, otherwise `setImmediate`.
   */
  readonly endOfTurn?: (run: () => void) => void
  /** The run ID in INFO, which the workers of a process must share: 40 hexadecimal digits. Default: a random one. */
  readonly runId?: string
  /** Set this if `port` is a worker's own, although the worker cannot listen on the shared one. */
  readonly hasOnlyOwnPort?: boolean
}

export interface RedisServer {
  readonly address: Address
  /** The address of the TLS listener, if any. */
  readonly tlsAddress: Address | undefined
  readonly access: Access
  /** Starts accepting clients. `startRedis` calls it itself. It fails with the same errors as `startRedis`. */
  listen(sharedPort?: number): Promise<void>
  /** The address that all workers share. */
  readonly sharedAddress: Address | undefined
  readonly stats: Readonly<RedisStats>
  readonly connections: number
  /** The metrics of this server and its store. */
  families(machine: MachineResources): Family[]
  /** Runs a command with full permissions on the shard that has its keys. Rejects with the text of an error reply. */
  call(args: readonly LocalArgument[]): Promise<LocalReply>
  /** Serves an internal connection that carries commands forwarded by another worker, or by this one. */
  acceptLane(connection: Connection, shard?: number): void
  /** Closes the internal connections to other shards. Call it after all workers have closed. */
  closeLanes(): void
  /**
   * Stops accepting clients, answers the commands already received, and closes every connection. Connections still open
   * after `deadlineMs` (default 5,000) are closed forcibly. Resolves when all are closed.
   */
  close(deadlineMs?: number): Promise<void>
}
