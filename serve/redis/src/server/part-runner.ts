/**
 * Runs one shard's part of a cross-shard transaction and returns its encoded replies. The part has no local connection.
 *
 * Other shards may already have committed, so the part's contents must never make it fail as a whole. A command that exceeds
 * a size limit gets an error reply instead, like any command that fails inside EXEC. Never called while a command is
 * running.
 */

import { encodeText } from '@orbitkv/bytes'
import { type Change, coldMiss, Loads } from '@orbitkv/engine'
import { routingErrors } from '@orbitkv/routing'
import type { Shard } from '@orbitkv/shard'
import { checkSize } from '@orbitkv/transactions'
import { unauthenticatedUser } from '../access/built-in-users.ts'
import { PendingChanges } from '../collections/pending.ts'
import type { GateClient } from '../connection/gate.ts'
import type { Call, Command } from '../core/command.ts'
import type { Session } from '../core/session.ts'
import { revisionOfName, runAtomically } from '../core/transaction.ts'
import type { Arguments } from '../protocol/arguments.ts'
import { BuffersExhausted } from '../protocol/buffers.ts'
import { OutputLimitReached, ReplyWriter } from '../protocol/reply.ts'
import { replay } from '../protocol/reply-reader.ts'
import { argumentsOf, type Piece, type Work, wordsOf } from '../workers/shard-messages.ts'
import { runsOtherCommands } from '../workers/spread.ts'
import { placeholderSession } from './placeholder-session.ts'
import type { RedisShard } from './redis-shard.ts'
import type { Turns } from './turns.ts'

const tooLarge = encodeText('-ERR the reply exceeds the limit (outputBytesMax)\r\n')
const recordOverheadBytes = 64
const partSession = { ...placeholderSession, isLane: true, held: [], deliver: () => {}, fail: () => {} }

export class PartRunner {
  readonly #turns: Turns
  /** One for each level of nesting: a script has a writer, and so have the commands that it calls. */
  readonly #spareWriters: ReplyWriter<Session>[] = []

  constructor(turns: Turns) {
    this.#turns = turns
  }

  get scriptMs(): number {
    return this.#turns.limits.scriptMs
  }

  /** Looks up a command. This cannot fail, because the same lookup succeeded when the command was queued. */
  readonly find = (args: Arguments): Command => this.#turns.executor.find(args) as Command

  /**
   * Writes the commands' changes and `records` as one batch. It runs inside the caller's attempt, and after a miss
   * it writes nothing and throws. A part must always finish, so after `coldRetriesMax` attempts, misses become error replies.
   */
  run(shard: RedisShard, hosted: Shard, work: Work, records: readonly Change[]): Uint8Array[] {
    return this.write(shard, new LimitedChanges(hosted, records, work.nowMs), (call) => {
      this.restoreExpired(shard, work)
      const lapsed = work.expiries?.filter((piece) => isAbsent(shard, piece)) ?? []
      const replies = this.#runCommands(call, work)
      for (const piece of lapsed) this.runPiece(piece)
      return replies
    })
  }

  /** Inside `try`, runs the commands of a part that may write. */
  tryWrites(call: Call, work: Work): void {
    const { laterCount } = call.server
    for (const words of work.commands)
      if (this.find(argumentsOf(words)).mayWrite) this.runPiece({ ...work, words }, work.user)
    this.takeEffects(laterCount)
  }

  /** Inside `write`, puts back the keys that a vote saw and that have expired since. It notifies nobody. */
  restoreExpired(shard: RedisShard, { expiring = [] }: Pick<Work, 'expiring'>): void {
    for (const piece of expiring) {
      if (!isAbsent(shard, piece)) continue
      this.runPiece(piece)
      shard.notifications.take()
    }
  }

  /** Calls `run` as a transaction on `changes`, writes them, and sends what the transaction has queued for others. */
  write<Result>(shard: RedisShard, changes: PendingChanges, run: (call: Call) => Result): Result {
    return this.#transact(shard, changes, run, true)
  }

  /** Like `write`, but it leaves no trace. */
  try<Result>(shard: RedisShard, changes: PendingChanges, run: (call: Call) => Result): Result {
    return this.#transact(shard, changes, run, false)
  }

  #transact<Result>(shard: RedisShard, changes: PendingChanges, run: (call: Call) => Result, isKept: boolean): Result {
    const { call, exchange, executor } = this.#turns
    const { random } = call
    const { notifications, owner, blocking } = shard
    if (shard.isStopped) throw routingErrors.not_leader({ shard: shard.id })
    if (blocking.loading !== undefined) throw coldMiss(blocking.loading)
    let result!: Result
    let isWritten = false
    this.#turns.enterShard(shard)
    call.session = placeholderSession
    call.isInTransaction = true
    executor.attempts.begin(call)
    owner.endBatch()
    try {
      const runAll = (): void => {
        result = run(call)
        if (!isKept) changes.drop()
      }
      runAtomically(call, runAll, changes)
      isWritten = isKept
      call.isInTransaction = false
      notifications.committed()
    } catch (error) {
      call.isInTransaction = false
      notifications.failed(call)
      executor.attempts.recordMiss(error)
      throw error
    } finally {
      executor.attempts.end(call, !isWritten)
      owner.endBatch()
      call.random = random
      Loads.outside(() => exchange.runAdded())
    }
    return result
  }

  /** Resolves once the shard's writes of this turn have committed and their messages are delivered, or have failed. */
  announced({ owner }: RedisShard): Promise<void> {
    const session = sessionOf(placeholderSession)
    this.#turns.gate.hold(session, owner, 'quorum')
    return this.#turns.gate.released(session)
  }

  /** Removes and returns what the running transaction has queued for after its reply, since `laterCount`. */
  takeEffects(laterCount: number): (() => void)[] {
    return this.#turns.exchange.later.splice(laterCount)
  }

  #runCommands(call: Call, work: Work): Uint8Array[] {
    let bytes = 0
    // The connection's worker has checked the commands as the client sent them. Here an EVALSHA may be an EVAL.
    const run = (command: Command): void => this.#turns.executor.runQueued(command, call, true)
    return work.commands.map((words) => {
      const reply = this.#runAs(work.user, { ...work, words }, run)
      bytes += reply.length
      return bytes > call.limits.outputBytesMax ? tooLarge : reply
    })
  }

  /** Runs a command inside `write` or `try`, whichever shard its keys belong to. */
  runPiece(piece: Piece, user?: string): Uint8Array {
    const { call, executor } = this.#turns
    return this.#runAs(user, piece, (command) => executor.runPiece(command, call))
  }

  /** Like `runPiece`, for a script whose commands `run` answers. */
  runScript(script: Piece, user: string | undefined, run: (piece: Piece) => Uint8Array): Uint8Array {
    const { executor } = this.#turns
    executor.divert = ({ arguments: args, reply, session: { database } }) =>
      replay(run({ database, protocol: reply.isVersion3 ? 3 : 2, words: wordsOf(args) }), reply)
    try {
      return this.runPiece(script, user)
    } finally {
      executor.divert = undefined
    }
  }

  #runAs(user: string | undefined, piece: Piece, run: (command: Command) => void): Uint8Array {
    const { call, pool, limits } = this.#turns
    const { arguments: args, reply, session, server, databases } = call
    const writer = this.#spareWriters.pop() ?? new ReplyWriter<Session>(pool, limits, server.stats)
    const { slices } = writer
    call.reply = writer
    call.arguments = argumentsOf(piece.words)
    databases.enter(call, sessionOf(piece))
    const command = this.find(call.arguments)
    if (user !== undefined && runsOtherCommands(command))
      call.session.user = server.access.users.get(user) ?? unauthenticatedUser
    writer.begin(call.session)
    try {
      run(command)
      writer.end()
      const parts: Uint8Array[] = []
      for (let i = 0; i < slices.count; i++)
        parts.push(slices.chunks[i].bytes.subarray(slices.starts[i], slices.ends[i]))
      // Copy the bytes: a view of Node's shared pool would clone the whole pool when sent to another thread.
      return new Uint8Array(parts.length === 1 ? parts[0] : Buffer.concat(parts))
    } catch (error) {
      writer.end()
      if (error instanceof OutputLimitReached || error instanceof BuffersExhausted) return tooLarge
      throw error
    } finally {
      slices.truncate(0, 0)
      this.#spareWriters.push(writer)
      call.reply = reply
      call.arguments = args
      databases.enter(call, session)
    }
  }
}

function isAbsent({ databases }: RedisShard, { database, words }: Piece): boolean {
  return revisionOfName(databases, String.fromCharCode(database) + words[1]) === 0
}

/**
 * Builds a session for running a part. Its replies are returned to the shard host, which holds them until they commit,
 * so `deliver` and `fail` have nothing to do.
 */
function sessionOf({ database, protocol }: Omit<Piece, 'words'>): Session & GateClient {
  return { ...partSession, database, protocol, held: [] }
}

/**
 * Checks size limits at each write, so that an oversized write fails its own command instead of the whole batch later.
 */
export class LimitedChanges extends PendingChanges {
  readonly #shard: Shard
  /** An allowance for the index records that the store may add: an old and a new expiry or lease entry for each key. */
  #indexBytes = 0
  readonly #nowMs: number | undefined

  constructor(shard: Shard, records: readonly Change[], nowMs?: number) {
    super(shard.store.owner)
    this.#shard = shard
    this.#nowMs = nowMs
    super.write(records)
  }

  override now(): number {
    return this.#nowMs ?? super.now()
  }

  override write(changes: readonly Change[]): void {
    let partBytes = this.batchBytes
    for (const { keyStart, keyEnd, valueStart, valueEnd } of changes) {
      const [keyBytes, valueBytes] = [keyEnd - keyStart, valueEnd - valueStart]
      partBytes += keyBytes + valueBytes + recordOverheadBytes
      this.#indexBytes += 2 * (keyBytes + recordOverheadBytes)
      checkSize(this.#shard, { keyBytes, valueBytes, partBytes: partBytes + this.#indexBytes })
    }
    super.write(changes)
  }
}
