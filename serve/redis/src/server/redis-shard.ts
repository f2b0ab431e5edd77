/**
 * The Redis state of one shard while this replica keeps one role (leader or follower). It is built from the store when
 * the role begins and discarded when the role ends.
 */

import type { Shard } from '@orbitkv/shard'
import type { CommittedReads, Owner, StoreStats } from '@orbitkv/store'
import type { RedisLimits } from '../config.ts'
import { Blocking } from '../core/blocking.ts'
import { Conditions } from '../core/conditions.ts'
import { Databases } from '../core/databases.ts'
import { MemoryLimit } from '../core/memory-limit.ts'
import { cursorTimeOf, ScanPositions } from '../core/scan-positions.ts'
import type { Session } from '../core/session.ts'
import type { LocalShard } from '../core/shard.ts'
import type { ServerView } from '../core/view.ts'
import { ChangeStreams } from '../notifications/change-streams.ts'
import { type ExternalKeyEvent, Notifications } from '../notifications/notifications.ts'
import { Tracking } from '../notifications/tracking.ts'
import { cursorStepOf, type Placement } from '../workers/placement.ts'
import type { Exchange } from './exchange.ts'
import type { StoreOptions } from './options.ts'

export interface ShardSource extends Omit<StoreOptions, 'info'> {
  readonly id: number
  readonly epoch: number
  readonly isLeader: boolean
  readonly stats: () => StoreStats | undefined
  readonly publishedRevision: () => number
  readonly hosted?: Shard
}

export interface ShardEnvironment {
  readonly server: ServerView
  readonly limits: RedisLimits
  readonly exchange: Exchange
  /** Where the other shards are. Undefined for a server that has only one shard and forwards no commands. */
  readonly placement: Placement | undefined
  /** Makes `shard` the server's current shard, for work that runs outside a command. */
  readonly enter: (shard: RedisShard) => void
}

export class RedisShard implements LocalShard {
  readonly id: number
  readonly epoch: number
  readonly isLeader: boolean
  readonly source: ShardSource
  readonly owner: Owner & Partial<CommittedReads>
  readonly databases: Databases
  readonly scans: ScanPositions
  readonly blocking: Blocking
  readonly memoryLimit: MemoryLimit
  readonly conditions: Conditions
  readonly notifications: Notifications
  readonly tracking: Tracking
  readonly changes: ChangeStreams
  readonly hosted: Shard | undefined
  onCollectionWritten: Databases['onReady'] = () => {}
  isStopped = false
  /** The last event-loop turn in which the shard was used. */
  turn = 0
  /** The store's `markOf` from when the current run of commands first used the shard. */
  runMark = 0

  constructor(source: ShardSource, { server, limits, exchange, placement, enter }: ShardEnvironment) {
    const shardCount = (): number => placement?.slots.shards.length ?? 1
    const { id, owner, isLeader } = source
    const { clock, log } = server
    const inTurn = (run: () => void): void => {
      if (this.isStopped) return
      enter(this)
      run()
    }
    const databases = new Databases(owner, clock, server.compactLimits, isLeader)
    // Serving a blocked client queues its notifications, which would otherwise wait for the next command.
    const serveInTurn = (serve: () => void): void =>
      inTurn(() => {
        serve()
        exchange.runAdded()
      })
    const blocking = new Blocking(exchange, serveInTurn)
    databases.onReady = (database, key, start, end) => {
      this.onCollectionWritten(database, key, start, end)
      if (blocking.markReady(database, key, start, end)) server.later(() => blocking.serveReady())
    }
    databases.onExpired = (database, key) => {
      this.onCollectionWritten(database, key, 0, key.length)
      if (blocking.markReady(database, key, 0, key.length)) serveInTurn(() => blocking.serveReady())
    }
    // Only the leader announces expired keys, or subscribers would hear of them once per replica.
    const watch = isLeader ? source.watch : undefined
    this.id = id
    this.epoch = source.epoch
    this.isLeader = isLeader
    this.source = source
    this.hosted = source.hosted
    this.owner = owner
    this.databases = databases
    this.blocking = blocking
    const cursorTimeMs = cursorTimeOf(clock.now(), placement?.isCluster ? source.epoch : 0)
    const cursorStep = placement && cursorStepOf(placement)
    this.scans = new ScanPositions(cursorTimeMs, id, cursorStep, shardCount, server.inheritedScans)
    this.memoryLimit = new MemoryLimit(source.cache, source.stats()?.cache, shardCount())
    this.memoryLimit.onGarbage = (storageIndex) => databases.wakeCollector(storageIndex)
    this.conditions = new Conditions(this.memoryLimit, source.hosted?.lacksCopies)
    this.notifications = new Notifications({ server, databases, clock, log, watch, inTurn })
    this.tracking = new Tracking({
      server,
      databases,
      owner,
      clock,
      limits,
      watch,
      inTurn,
      isSharded: placement !== undefined,
    })
    this.changes = new ChangeStreams({ server, clock, watch, inTurn })
  }

  get publishedRevision(): number {
    return this.source.publishedRevision()
  }

  notify(events: readonly ExternalKeyEvent[]): void {
    this.notifications.announce(events)
  }

  forget(session: Session): void {
    this.blocking.forget(session)
    this.tracking.forget(session)
    this.changes.forget(session)
  }

  /** Stops timers and watches. */
  stopBackgroundWork(): void {
    this.databases.stop()
    this.notifications.stop()
    this.tracking.stop()
    this.changes.stop()
  }
}
