/**
 * Command definitions: a metadata entry plus a small handler function.
 *
 * Arity errors, COMMAND output and the table in docs/redis-compatibility.md are all derived from these entries. A handler
 * runs synchronously against the store's `Owner` interface, so it is atomic. It writes at most one batch.
 */

import type { Random } from '@orbitkv/base'
import type { Change, RecordView } from '@orbitkv/engine'
import type { Durations } from '@orbitkv/metrics'
import type { Owner } from '@orbitkv/store'
import type { Collections } from '../collections/collections.ts'
import { redisKeyspace, stringTag } from '../collections/keyspaces.ts'
import type { RedisLimits } from '../config.ts'
import type { Arguments } from '../protocol/arguments.ts'
import { CommandError, wrongType } from '../protocol/command-error.ts'
import type { Reply } from '../protocol/reply.ts'
import type { Scratch } from '../protocol/scratch.ts'
import type { Databases } from './databases.ts'
import type { ScanPositions } from './scan-positions.ts'
import type { Session } from './session.ts'
import type { LongReplies } from './sliced.ts'
import type { Spread } from './spread.ts'
import type { ServerView } from './view.ts'

export type CommandFlag =
  | 'write'
  | 'readonly'
  | 'denyoom'
  | 'admin'
  | 'no_async_loading'
  | 'noscript'
  | 'loading'
  | 'stale'
  | 'fast'
  | 'no_auth'
  | 'allow_busy'
  | 'movablekeys'
  | 'blocking'
  | 'pubsub'
  | 'skip_slowlog'
  | 'skip_monitor'
  | 'no_mandatory_keys'
  | 'no_multi'

export type CommandGroup =
  | 'string'
  | 'bitmap'
  | 'hash'
  | 'list'
  | 'set'
  | 'sorted-set'
  | 'stream'
  | 'hyperloglog'
  | 'geo'
  | 'generic'
  | 'transactions'
  | 'scripting'
  | 'pubsub'
  | 'connection'
  | 'server'
  | 'cluster'
  | 'orbit'

/** Key positions among the arguments. As in COMMAND INFO, the command name is position 0. */
export interface KeyRange {
  readonly first: number
  /** A negative value counts from the end. */
  readonly last: number
  readonly step: number
  /** Redis key-spec flags: RO, RW, OW or RM, and access, update, insert or delete. */
  readonly flags: readonly string[]
}

/** Keys that follow a count argument (`numkeys`) at index `countedAt`. */
export interface CountedKeys {
  readonly countedAt: number
  readonly flags: readonly string[]
}

/** Keys that follow a keyword, such as STREAMS in XREAD. */
export interface KeysAfterKeyword {
  readonly keyword: string
  /** The index at which COMMAND tells clients to start their search for the keyword. */
  readonly from: number
  /** The keys are the first 1/`parts` of the remaining arguments: 2 means the first half. */
  readonly parts: number
  readonly flags: readonly string[]
}

/** Keys whose positions depend on the command's own parsing. */
export interface UnknownKeys {
  readonly unknown: true
  /**
   * An approximation for COMMAND to report, if there is one: a key follows each of `words`, searched for from argument
   * `from`.
   */
  readonly reported?: { readonly words: readonly string[]; readonly from: number }
  readonly flags: readonly string[]
  /**
   * Finds the keys. Indexes are relative to the command name, which is argument `offset`. Returns `any` if
   * the keys are known only by running the command; that is also assumed when this function is absent.
   */
  readonly find?: (args: Arguments, offset: number) => readonly number[] | 'any'
  /** For a command that reads a range, returns a prefix common to all its keys. Returns undefined if `find` applies. */
  readonly findPrefix?: (args: Arguments, offset: number) => Uint8Array | undefined
}

export type KeySpec = KeyRange | CountedKeys | KeysAfterKeyword | UnknownKeys

export interface CommandSpec {
  readonly name: string
  /** The argument count, including the name. A negative value is a minimum. */
  readonly arity: number
  readonly flags: readonly CommandFlag[]
  readonly group: CommandGroup
  /** ACL categories, in addition to those implied by the flags. */
  readonly categories: readonly string[]
  readonly keys?: readonly KeySpec[]
  readonly tips?: readonly string[]
  /** The Redis version that introduced the command. */
  readonly since: string
  readonly deprecatedSince?: string
  readonly replacedBy?: string
  readonly complexity: string
  /** Whether the cost is proportional to the number of arguments, so that a call with few arguments is cheap. */
  readonly scalesWithArguments?: boolean
  /**
   * The index of the argument that names the first field or member that the command looks up. Pipelines use it to
   * prefetch.
   */
  readonly elementAt?: number
  readonly summary: string
  /** The argument syntax, for help text and documentation. */
  readonly syntax: string
  /** How the command differs from Redis, for docs/redis-compatibility.md. */
  readonly difference?: string
  /** Arguments from this index on may contain a password and are never shown or logged. */
  readonly secretsFrom?: number
  readonly run?: (call: Call) => void
  readonly subcommands?: readonly CommandSpec[]
}

/** A command table entry at run time: the spec, derived fields and statistics. */
export interface Command extends CommandSpec {
  /** How the command is routed among shards. Undefined if there is only one shard. */
  spread: Spread | undefined
  /** The command's index in ACL permission tables (access/access.ts), or -1 until one is assigned. */
  right: number
  /** The name, qualified for a subcommand: `client|setname`. */
  readonly fullName: string
  readonly byName: ReadonlyMap<string, Command> | undefined
  readonly isWrite: boolean
  /** True for writes, and for other commands that may have an effect, such as EVAL and PUBLISH (see `mayChange`). */
  readonly mayWrite: boolean
  readonly mayBlock: boolean
  /** Whether the command changes nothing, and its reply depends on nothing but the store. */
  readonly isStoreRead: boolean
  /** Whether an attempt of the command that misses can be undone (server/attempts.ts). If not, it waits for the disk. */
  readonly isRestartable: boolean
  readonly isAudited: boolean
  /** Whether it deletes the keys that are all of its arguments. */
  readonly isDelete: boolean
  /** The first entry of `keys` whose keys are at fixed argument positions. */
  readonly keyRange: KeyRange | undefined
  calls: number
  failures: number
  /** Calls rejected before execution, for wrong arity or missing permission. */
  rejections: number
  /** Undefined until a call has been timed (timings.ts). */
  durations: Durations | undefined
  /** The number of calls that `durations` accounts for. */
  timedCalls: number
  /** The next call is timed once `calls` reaches this value. */
  nextTimedCall: number
}

/** The context of a running command. One object is reused for all calls, so handlers must not retain any part of it. */
export interface Call {
  /** Access to the session's database, either directly in the store or through the running transaction. */
  owner: Owner
  reply: Reply
  arguments: Arguments
  session: Session
  readonly server: ServerView
  readonly limits: RedisLimits
  /** A reusable `Change` for commands that write a single record. */
  readonly change: Change
  readonly scratch: Scratch
  scans: ScanPositions
  /** The collections of the session's database. */
  collections: Collections
  databases: Databases
  random: Random
  readonly executor: CommandRunner
  readonly longReplies: LongReplies
  /** True for the commands run by EXEC, a script or another enclosing command. They must not block. */
  isInTransaction: boolean
}

/** Forwards commands that belong to another shard (workers/router.ts). */
export interface CommandRouter {
  /** Returns true if the router took over the command, false if it must run locally. A thrown error becomes the reply. */
  tryForward(command: Command, call: Call): boolean
  /** Called when a command is queued for EXEC. A thrown error aborts the transaction. */
  checkQueued(command: Command, call: Call): void
  /** Returns the reason why a command in a script or transaction cannot run on this shard, or undefined if it can. */
  refusal(command: Command, call: Call): string | undefined
}

/** Runs nested commands on behalf of EXEC and EVAL. */
export interface CommandRunner {
  /** Runs a command whose arity has been checked. A thrown error becomes its reply. */
  runQueued(command: Command, call: Call): void
  /** Validates and runs a command issued by a script. Any error becomes its reply. */
  runScripted(call: Call, mayWrite: boolean, mayGrow: boolean): void
  /** Replies 1 if the user may run a command, 0 if not. */
  replyWhetherAllowed(call: Call): void
}

export function hasArity({ arity }: Command, count: number): boolean {
  return arity > 0 ? count === arity : count >= -arity
}

/** Indexed by record tag. */
const typeNames = ['string', 'hash', 'list', 'set', 'zset', 'stream']

/** The type name that TYPE reports. */
export function typeName(record: RecordView): string {
  return typeNames[record.tag] ?? 'unknown'
}

/** The prefetch batch size: large enough to overlap memory latency, small enough to stay in the CPU cache. */
export const keysAheadMax = 32
const keySpans = new Uint32Array(2 * keysAheadMax)

/**
 * Prefetches keys for a command whose arguments are all keys. Call it before each lookup, in argument order. At every
 * `keysAheadMax`th key, it prefetches the next batch of keys.
 */
export function lookAhead({ arguments: args, owner }: Call, index: number): void {
  if ((index - 1) % keysAheadMax !== 0) return
  const count = Math.min(keysAheadMax, args.count - index)
  // Prefetching helps only by overlapping several lookups, so skip it for a single key.
  if (count < 2) return
  for (let i = 0; i < count; i++) {
    keySpans[2 * i] = args.start(index + i)
    keySpans[2 * i + 1] = args.end(index + i)
  }
  owner.prefetch(redisKeyspace, args.bytes, keySpans, count)
}

/** Returns the record of the key at argument index `index`. */
export function lookUp(call: Call, index: number): RecordView | undefined {
  const { bytes, starts, ends } = call.arguments
  return call.owner.get(redisKeyspace, bytes, starts[index], ends[index])
}

/** Like `lookUp`, but throws WRONGTYPE unless the value is a string. */
export function lookUpString(call: Call, index: number): RecordView | undefined {
  const record = lookUp(call, index)
  if (record !== undefined && record.tag !== stringTag) throw new CommandError(wrongType)
  return record
}

/** Like `lookUpString`, and counts a keyspace hit or miss. For read commands. */
export function readString(call: Call, index: number): RecordView | undefined {
  const record = lookUpString(call, index)
  if (record === undefined) call.server.stats.keyspaceMisses++
  else call.server.stats.keyspaceHits++
  return record
}

export function replyValue(call: Call, record: RecordView): void {
  call.reply.bulk(record.bytes, record.valueStart, record.valueStart + record.valueBytes, record.words)
}

export function replyValueOrNull(call: Call, record: RecordView | undefined): void {
  if (record === undefined) call.reply.null()
  else replyValue(call, record)
}

/**
 * Commands that have effects without the `write` flag: a script may write, and a published message reaches other clients.
 * Redis also includes PFCOUNT.
 */
const otherChangingCommands = new Set(['eval', 'evalsha', 'publish', 'spublish', 'pfcount'])

/** Whether a command is held by CLIENT PAUSE WRITE and rejected in read-only contexts. */
export function mayChange({ isWrite, name }: Pick<Command, 'isWrite' | 'name'>): boolean {
  return isWrite || otherChangingCommands.has(name)
}

/** A command's ACL categories: those in its spec and those implied by its flags. */
export function categoriesOf({ flags, categories }: CommandSpec): string[] {
  const found = new Set(categories)
  if (flags.includes('write')) found.add('write')
  if (flags.includes('readonly') && !categories.includes('scripting')) found.add('read')
  if (flags.includes('admin')) found.add('admin').add('dangerous')
  if (flags.includes('blocking')) found.add('blocking')
  found.add(flags.includes('fast') ? 'fast' : 'slow')
  return [...found]
}
