/** The server interface that commands use, and the store information supplied by the code that starts the server. */

import type { TlsListener } from '@orbitkv/access'
import type { Address, Clock, Log } from '@orbitkv/runtime'
import type { Durability, Snapshot, StoreStats } from '@orbitkv/store'
import type { CompactLimits } from '../collections/compact-limits.ts'
import type { Reply } from '../protocol/reply.ts'
import type { Blocking } from './blocking.ts'
import type { Channels, RemoteSubscribers } from './channels.ts'
import type { ClusterMap } from './cluster-map.ts'
import type { Call, Command } from './command.ts'
import type { Conditions } from './conditions.ts'
import type { MemoryLimit } from './memory-limit.ts'
import type { Message } from './messages.ts'
import type { Monitors } from './monitors.ts'
import type { Pauses } from './pauses.ts'
import type { Saves } from './saves.ts'
import type { ScanPositions } from './scan-positions.ts'
import type { AccessControl, ChangeFeeds, DebugStore, KeyEvents, KeyTracking, ScriptRunner } from './services.ts'
import type { Session } from './session.ts'
import type { Settings } from './setting.ts'
import type { LocalShard, StoreTotals } from './shard.ts'
import type { Timings } from './timings.ts'

/** Information that the protocol server cannot obtain by itself. */
export interface ServerInfo {
  /** The OrbitKV version. */
  readonly version: string
  readonly store: StoreStats
}

export interface RedisStats {
  connectionsReceived: number
  connectionsRejected: number
  /** Connections closed for exceeding an output buffer or memory limit. */
  connectionsCut: number
  commandsProcessed: number
  /** Commands that may change keys. */
  writes: number
  errorReplies: number
  /** The error replies to optional requests that a client library makes when it connects. */
  handshakeErrors: number
  /** Error counts by prefix. Only the first 128 distinct prefixes are tracked. */
  readonly errors: Map<string, number>
  keyspaceHits: number
  keyspaceMisses: number
  inputBytes: number
  outputBytes: number
  /** Rates over the last full second. */
  commandsPerSecond: number
  inputBytesPerSecond: number
  outputBytesPerSecond: number
  turns: number
  /** Event-loop turns whose replies had to wait for a commit. */
  turnsWithheld: number
}

export interface ServerView {
  /**
   * The `stream-node-max-entries` setting. Approximate stream trimming (`~`) removes whole multiples of this many
   * entries. With 0, the whole stream counts as one such block.
   */
  streamNodeEntries: number
  readonly stats: RedisStats
  readonly access: AccessControl
  /** Undefined if there is no TLS port. */
  readonly tls: TlsListener | undefined
  readonly tlsAddress: Address | undefined
  readonly clock: Clock
  readonly gate: { durability: Durability | undefined; readonly turn: number }
  readonly log: Log
  readonly debugStore: DebugStore | undefined
  readonly address: Address
  /** Whether `address` is this worker's own, and not the one for plain clients. */
  readonly hasOwnPort: boolean
  /** The address for plain clients, if `address` is this worker's own. */
  readonly sharedAddress: Address | undefined
  readonly startedMs: number
  /** 40 hexadecimal digits, new at each start. The workers of a process share it. */
  readonly runId: string
  /** The run ID on this worker's own port. */
  readonly workerRunId: string
  readonly sessions: ReadonlyMap<number, Session>
  /** Bytes of request and reply buffers in use. */
  readonly bufferBytes: number
  /** How long the oldest reply has been waiting for the disk, or 0 if none is waiting. */
  readonly repliesWaitMs: number
  info(): { readonly version: string; readonly store: StoreTotals }
  /** The number of user keys in this worker's shards. Must not be called from a command. */
  userKeys(): number
  /**
   * The shard of the running command. `blocking`, `notifications` and the other per-shard services belong to this
   * shard.
   */
  readonly shard: LocalShard
  /** Whether the running command's reply is held back until `shard` has committed. */
  readonly isGated: boolean
  readonly ledShards: readonly LocalShard[]
  /** The SCAN cursors that leaders have sent when they handed over. */
  readonly inheritedScans: ScanPositions
  readonly blockedClients: number
  readonly isCluster: boolean
  clusterMap(): ClusterMap
  /** Every command and subcommand. */
  commands(): Iterable<Command>
  resetStats(): void
  /** Opens a snapshot of the store, for ORBIT.AT. See `StoreOptions.snapshot` in server/options.ts. */
  readonly snapshot: ((at: number | Date) => Snapshot) | undefined
  readonly shutdown: (() => void) | undefined
  readonly backup: ((args: readonly string[]) => string) | undefined
  readonly verify?: ((args: readonly string[]) => string) | undefined
  readonly services: readonly string[]
  readonly changes: ChangeFeeds
  readonly timings: Timings
  readonly notifications: KeyEvents
  readonly tracking: KeyTracking
  /** The CONFIG settings, by name. */
  readonly settings: Settings
  readonly blocking: Blocking
  readonly pauses: Pauses
  readonly channels: Channels
  readonly monitors: Monitors
  readonly scripts: ScriptRunner
  readonly memoryLimit: MemoryLimit
  readonly compactLimits: CompactLimits
  readonly conditions: Conditions
  readonly saves: Saves
  /** The other servers' subscribers, as they have announced them. */
  readonly remoteSubscribers: RemoteSubscribers | undefined
  /** Whether `sendToOtherWorkers` delivers to this worker's subscribers too, in the order that all servers share. */
  readonly ordersMessages: boolean
  leadsSlot(slot: number): boolean
  /** Forwards a message to the other workers, for delivery to their subscribers. */
  sendToOtherWorkers(message: Message): void
  /** Tells the other servers that this one has more or fewer monitors. The session's reply waits until they know. */
  announceMonitors(session: Session): void
  /** Sends a line to the monitors of other servers. */
  sendToMonitors(line: string): void
  /** Unblocks the client with this ID, with an error or as if it had timed out. Returns false if it is not blocked. */
  unblock(id: number, isError: boolean): boolean
  /** Suspends the command, and its connection, until the promise resolves. */
  defer(command: Command, call: Call, until: Promise<unknown>, activity?: 'suspended' | 'loading'): void
  /** Runs a function after the current command's reply is encoded and before the next command. */
  later(run: () => void): void
  /** The number of functions that `later` has queued. Lowering it drops the newest. */
  laterCount: number
  /** Encodes a push message after a client's pending replies. Disconnects the client if it exceeds its output limit. */
  message(session: Session, encode: (reply: Reply) => void): void
}
