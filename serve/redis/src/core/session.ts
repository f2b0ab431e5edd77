/** A connection as commands see it. */

import type { User } from '@orbitkv/access'
import type { Acknowledgement, Consistency } from '@orbitkv/routing'
import type { Address } from '@orbitkv/runtime'
import type { Arguments } from '../protocol/arguments.ts'
import type { ReplyOwner } from '../protocol/reply.ts'
import type { Subscriptions } from './channels.ts'
import type { Command } from './command.ts'
import type { Transaction, Watched } from './transaction.ts'

/** Whether replies are sent: CLIENT REPLY. `skip-next` becomes `skip` for one command, then `on`. */
export type ReplyMode = 'on' | 'off' | 'skip' | 'skip-next'

export interface Session extends ReplyOwner {
  readonly id: number
  readonly remote: Address
  readonly local: Address
  readonly createdMs: number
  readonly lastActiveMs: number
  /** Who may run what: as whom it logged in, or `stranger` (access/people.ts). */
  user: User
  /** Chosen by SELECT. Who changes it calls `Databases.enter`. */
  database: number
  /** Given by CLIENT SETNAME; empty for none. */
  connectionName: string
  libraryName: string
  libraryVersion: string
  replyMode: ReplyMode
  /** CLIENT NO-EVICT; kept to be shown, since clients are never evicted. */
  isEvictionExempt: boolean
  consistency: Consistency
  acknowledgement: Acknowledgement
  /** With session consistency: the newest revision that it has seen of each shard. */
  revisions: Map<number, number> | undefined
  /** It waits for its own change of users, and gets the reply even if that removes its user. */
  isChangingUsers: boolean
  /** The arguments of `lastCommand`, if that was admitted and waits to run. */
  deferred: Arguments | undefined
  lastCommand: Command | undefined
  /** Since MULTI. */
  transaction: Transaction | undefined
  watched: Watched | undefined
  /** What it sends runs here, as another worker decided. */
  readonly isLane: boolean
  /** It waits for an element (blocking.ts). */
  isBlocked: boolean
  /** It is shown what others do (monitors.ts, which sets it). */
  isMonitor: boolean
  /** Undefined while it does not track keys (tracking/tracking.ts, which sets it). */
  tracking: TrackingState | undefined
  /** Undefined while it listens to nothing. */
  subscriptions: Subscriptions | undefined
  /** Bytes of requests that are not whole yet. */
  readonly requestBytes: number
  /** Answers what came before, then closes. */
  closeAfterReply(): void
  /** Closes at once. */
  cut(): void
}

/** How a client tracks. */
export interface TrackingMode {
  /** It is told of all keys with its prefixes (BCAST), not of those that it has read. */
  readonly isBroadcast: boolean
  /** It is not told of what it changes itself. */
  readonly isNoLoop: boolean
  /** Which reads count: all, those behind CLIENT CACHING YES (OPTIN), or those not behind CLIENT CACHING NO (OPTOUT). */
  readonly reads: 'all' | 'chosen' | 'not_excluded'
  /** The client that is told in its place; 0: itself. */
  readonly redirect: number
  /** As latin1 text, of BCAST. */
  readonly prefixes: ReadonlySet<string>
}

/** What the server remembers of a client that tracks. */
export interface TrackingState extends TrackingMode {
  /** CLIENT CACHING has come, and is about the command or transaction that comes now. */
  isCachingGiven: boolean
  isRedirectBroken: boolean
}
