/** The per-connection state that commands can access. */

import type { ClientEntry, RequestRecord, User } from '@orbitkv/access'
import type { Loads } from '@orbitkv/engine'
import type { Acknowledgement, Consistency } from '@orbitkv/routing'
import type { Address } from '@orbitkv/runtime'
import type { Arguments } from '../protocol/arguments.ts'
import type { ReplyOwner } from '../protocol/reply.ts'
import type { Subscriptions } from './channels.ts'
import type { Command } from './command.ts'
import type { Transaction, Watched } from './transaction.ts'

/** Whether replies are sent, as set by CLIENT REPLY. `skip-next` becomes `skip` for one command, and then `on`. */
export type ReplyMode = 'on' | 'off' | 'skip' | 'skip-next'

/** The command whose time a connection is measuring. It is told of each step, and implemented in server/request-records.ts. */
export interface Followed {
  /** Whether it is the command that is running or deferred, as opposed to one that waits to be answered. */
  readonly isRunning: boolean
  resumed(): void
  /** An attempt has ended, in this turn of the reply gate. */
  ran(turn: number, hasFailed: boolean): void
  /** Another shard is going to answer. Returns what to call in place of `onFilled` when it has. */
  forwarded(onFilled: (() => void) | undefined): (hasFailed: boolean) => void
  /** The connection's replies of this turn wait for a commit. */
  held(turn: number): void
  delivered(turn: number): void
  /** Stops following, and returns the record so far for the caller to end. */
  handOver(): RequestRecord
  end(): void
}

export interface Session extends ReplyOwner {
  readonly id: number
  readonly remote: Address
  readonly local: Address
  readonly createdMs: number
  readonly lastActiveMs: number
  /** The authenticated user, or `unauthenticatedUser` before authentication (access/built-in-users.ts). */
  user: User
  /** The connection in the table of all protocols' clients, which limits the connections of a user. */
  readonly entry?: ClientEntry | undefined
  /** Set by SELECT. After changing it, call `Databases.enter`. */
  database: number
  /** Set by CLIENT SETNAME; empty if unset. */
  connectionName: string
  libraryName: string
  libraryVersion: string
  replyMode: ReplyMode
  /** Set by CLIENT NO-EVICT. It is only reported, because clients are never evicted. */
  isEvictionExempt: boolean
  consistency: Consistency
  acknowledgement: Acknowledgement
  /** With session consistency, the latest revision that the client has seen on each shard. */
  revisions: Map<number, number> | undefined
  /** Whether the client is waiting for its own ACL change. It gets the reply even if the change removes its user. */
  isChangingUsers: boolean
  /** Set while `lastCommand` has passed its checks but is suspended. It holds a copy of that command's arguments. */
  deferred: Arguments | undefined
  /** What the next attempt of a command that missed takes over from the earlier ones. */
  retry: { readonly loads: Loads; readonly randomState: number; readonly firstMissMs: number } | undefined
  lastCommand: Command | undefined
  followed?: Followed | undefined
  /** Set from MULTI until EXEC or DISCARD. */
  transaction: Transaction | undefined
  watched: Watched | undefined
  /** Whether this is an internal connection from another worker. Its commands are already routed and run locally. */
  readonly isLane: boolean
  /** Whether the client's last command is waiting, for example for an element. Its later commands wait too. */
  readonly isBlocked: boolean
  /** Whether the client is in MONITOR mode. Set by monitors.ts. */
  isMonitor: boolean
  /** Undefined unless CLIENT TRACKING is on. Set by notifications/tracking.ts. */
  tracking: TrackingState | undefined
  /** Undefined if the client has no subscriptions. */
  subscriptions: Subscriptions | undefined
  /** The buffered bytes of incomplete requests. */
  readonly requestBytes: number
  /** On a lane, whether its worker wants to hear when a command waits for the disk. */
  reportsLoads: boolean
  /** On a lane, says that the next PUBLISH is the notification of a key in this slot. */
  eventSlot?: number | undefined
  /** Runs no further command until the server releases the client. */
  block(): void
  /** Sends the pending replies, then closes. */
  closeAfterReply(): void
  /** Closes immediately. */
  disconnect(): void
}

/** The options of CLIENT TRACKING. */
export interface TrackingMode {
  /** BCAST: invalidate every key that matches the prefixes, instead of the keys that the client has read. */
  readonly isBroadcast: boolean
  /** NOLOOP: send no invalidations for the client's own writes. */
  readonly isNoLoop: boolean
  /**
   * Which reads are tracked: all, only those after CLIENT CACHING YES (OPTIN), or all but those after CLIENT CACHING NO
   * (OPTOUT).
   */
  readonly reads: 'all' | 'chosen' | 'not_excluded'
  /** The ID of the client that receives the invalidations, or 0 for this client. */
  readonly redirect: number
  /** The BCAST prefixes, as latin1 strings. */
  readonly prefixes: ReadonlySet<string>
}

/** The server's state for a tracking client. */
export interface TrackingState extends TrackingMode {
  /** Whether CLIENT CACHING was sent for the current command or transaction. */
  isCachingGiven: boolean
  isRedirectBroken: boolean
}
