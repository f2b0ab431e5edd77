/**
 * Runs one shard's part of a cross-shard transaction and returns its encoded replies. The part has no local connection.
 *
 * Other shards may already have committed, so the part's contents must never make it fail as a whole. A command that exceeds
 * a size limit gets an error reply instead, like any command that fails inside EXEC. Never called while a command is
 * running.
 */

import { encodeText } from '@orbitkv/bytes'
import { type Change, Loads } from '@orbitkv/engine'
import type { Shard } from '@orbitkv/shard'
import { checkSize } from '@orbitkv/transactions'
import { systemUser, unauthenticatedUser } from '../access/built-in-users.ts'
import { PendingChanges } from '../collections/pending.ts'
import type { GateClient } from '../connection/gate.ts'
import type { Call, Command } from '../core/command.ts'
import type { Session } from '../core/session.ts'
import { runAtomically } from '../core/transaction.ts'
import type { Arguments } from '../protocol/arguments.ts'
import { BuffersExhausted } from '../protocol/buffers.ts'
import { OutputLimitReached, ReplyWriter } from '../protocol/reply.ts'
import { argumentsOf, type Work } from '../workers/shard-messages.ts'
import { runsOtherCommands } from '../workers/spread.ts'
import { placeholderSession } from './placeholder-session.ts'
import type { RedisShard } from './redis-shard.ts'
import type { Turns } from './turns.ts'

const tooLarge = encodeText('-ERR the reply exceeds the limit (outputBytesMax)\r\n')
const recordOverheadBytes = 64

export class PartRunner {
  readonly #turns: Turns
  #reply: ReplyWriter<Session> | undefined

  constructor(turns: Turns) {
    this.#turns = turns
  }

  /** Looks up a command. This cannot fail, because the same lookup succeeded when the command was queued. */
  readonly find = (args: Arguments): Command => this.#turns.executor.find(args) as Command

  /**
   * Writes the commands' changes and `records` as one batch. It runs inside the caller's attempt, and after a miss
   * it writes nothing and throws. A part must always finish, so after `coldRetriesMax` attempts, misses become error replies.
   */
  run(shard: RedisShard, hosted: Shard, work: Work, records: readonly Change[]): Uint8Array[] {
    const { call, exchange, executor } = this.#turns
    const { reply } = call
    const { notifications, owner } = shard
    const changes = new LimitedChanges(hosted, records)
    let replies: Uint8Array[] = []
    this.#turns.enterShard(shard)
    call.session = sessionOf(work)
    call.isInTransaction = true
    executor.attempts.begin(call)
    owner.endBatch()
    try {
      const runAll = (): void => {
        replies = this.#runCommands(call, work)
      }
      runAtomically(call, runAll, changes)
      call.isInTransaction = false
      notifications.committed()
    } catch (error) {
      call.isInTransaction = false
      notifications.failed(call)
      executor.attempts.recordMiss(error)
      throw error
    } finally {
      executor.attempts.end(call, Loads.hasMissed)
      owner.endBatch()
      call.reply = reply
      Loads.outside(() => exchange.runAdded())
    }
    return replies
  }

  #runCommands(call: Call, { commands, user }: Work): Uint8Array[] {
    const { pool, limits } = this.#turns
    const { server, session } = call
    this.#reply ??= new ReplyWriter(pool, limits, server.stats)
    call.reply = this.#reply
    let bytes = 0
    return commands.map((words) => {
      call.arguments = argumentsOf(words)
      const command = this.find(call.arguments)
      const isRestricted = user !== undefined && runsOtherCommands(command)
      session.user = isRestricted ? (server.access.users.get(user) ?? unauthenticatedUser) : systemUser
      const reply = this.#runCommand(command, call)
      bytes += reply.length
      return bytes > limits.outputBytesMax ? tooLarge : reply
    })
  }

  #runCommand(command: Command, call: Call): Uint8Array {
    const writer = this.#reply as ReplyWriter<Session>
    const { slices } = writer
    writer.begin(call.session)
    try {
      call.executor.runQueued(command, call)
      writer.end()
      const parts = Array.from({ length: slices.count }, (_, i) =>
        slices.chunks[i].bytes.subarray(slices.starts[i], slices.ends[i]),
      )
      // Copy the bytes: a view of Node's shared pool would clone the whole pool when sent to another thread.
      return new Uint8Array(parts.length === 1 ? parts[0] : Buffer.concat(parts))
    } catch (error) {
      writer.end()
      if (error instanceof OutputLimitReached || error instanceof BuffersExhausted) return tooLarge
      throw error
    } finally {
      slices.truncate(0, 0)
    }
  }
}

/**
 * Builds a session for running a part. Its replies are returned to the shard host, which holds them until they commit,
 * so `deliver` and `fail` have nothing to do.
 */
function sessionOf({ database, protocol }: Work): Session & GateClient {
  return { ...placeholderSession, database, protocol, isLane: true, held: [], deliver: () => {}, fail: () => {} }
}

/**
 * Checks size limits at each write, so that an oversized write fails its own command instead of the whole batch later.
 */
class LimitedChanges extends PendingChanges {
  readonly #shard: Shard
  /** An allowance for the index records that the store may add: an old and a new expiry or lease entry for each key. */
  #indexBytes = 0

  constructor(shard: Shard, records: readonly Change[]) {
    super(shard.store.owner)
    this.#shard = shard
    super.write(records)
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
