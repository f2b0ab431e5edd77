/**
 * Executes one command: looks it up, checks its arity, calls it, and converts a thrown error to an error reply.
 *
 * Invariants: every command gets exactly one reply, unless CLIENT REPLY suppresses it. A command that fails has changed
 * nothing.
 */

import { hasCode } from '@orbitkv/base'
import { Loads } from '@orbitkv/engine'
import type { Log } from '@orbitkv/runtime'
import { CommandIndex, type CommandTable } from '../commands/table.ts'
import type { Wait } from '../core/blocking.ts'
import {
  type Call,
  type Command,
  type CommandRouter,
  type CommandRunner,
  hasArity,
  mayChange,
} from '../core/command.ts'
import { noReplicas, outOfMemory } from '../core/conditions.ts'
import type { Session } from '../core/session.ts'
import { hasLostSession } from '../core/shard.ts'
import { argumentsUntimedMax } from '../core/timings.ts'
import type { Transaction } from '../core/transaction.ts'
import type { Arguments } from '../protocol/arguments.ts'
import { BuffersExhausted } from '../protocol/buffers.ts'
import { sessionLostText } from '../protocol/cluster-errors.ts'
import { CommandError, notInTransaction } from '../protocol/command-error.ts'
import { OutputLimitReached } from '../protocol/reply.ts'
import { storeErrorText } from '../protocol/store-errors.ts'
import { Attempts, undo } from './attempts.ts'
import { auditDelete, countSample, countTime, follow } from './request-records.ts'

/** Commands that run immediately inside MULTI instead of being queued. */
const unqueuedCommands = new Set(['exec', 'discard', 'multi', 'watch', 'quit', 'reset'])
/** The commands allowed for a subscribed RESP2 client. */
const subscriberCommands = new Set([
  'ssubscribe',
  'sunsubscribe',
  'subscribe',
  'psubscribe',
  'unsubscribe',
  'punsubscribe',
  'ping',
  'quit',
  'reset',
])
/** Commands that answer with push messages, which CLIENT REPLY does not suppress. */
const pushes = new Set(['subscribe', 'psubscribe', 'ssubscribe', 'unsubscribe', 'punsubscribe', 'sunsubscribe'])
/** What a command inside a transaction or script replies after a miss. The reply is discarded with the attempt. */
const missText = 'ERR the data is being loaded'
/** Names and arguments in error messages are truncated to this length, as in Redis. */
const shownCharsMax = 128

export class Executor implements CommandRunner {
  /** How many commands a full disk has refused. */
  refusals = 0
  /** Forwards commands to other shards. Undefined if there is only one shard. */
  router: CommandRouter | undefined
  /** While set, it runs the commands of scripts, whose keys may then be on any shard. */
  divert: ((call: Call) => void) | undefined
  readonly attempts = new Attempts()
  readonly #index: CommandIndex
  readonly #log: Log
  /** The blocked clients whose turn has come, but whose data is still being loaded. */
  #loadingWaiters = 0

  constructor(table: CommandTable, log: Log) {
    this.#index = new CommandIndex(table)
    this.#log = log
  }

  /**
   * Runs the command in `call.arguments` for `call.session`. The caller must have called `reply.mark`, so that a
   * partial reply can be discarded.
   */
  run(call: Call): void {
    const { arguments: args, server, session } = call
    const named = this.#index.find(args.bytes, args.starts[0], args.ends[0])
    const command = named?.byName === undefined || args.count < 2 ? named : this.#subcommand(args, named)
    if (command !== undefined && server.pauses.isOn && this.#isHeld(command, call)) return
    server.stats.commandsProcessed++
    if (command !== undefined && session.entry !== undefined && server.access.registry.requests.busiest.isSampled())
      countSample(command, call)
    if (command === undefined) {
      if (isHttp(args)) this.#closeHttp(call)
      this.#refuse(call, named === undefined ? unknownCommand(call) : unknownSubcommand(call, named))
    } else if (!hasArity(command, args.count) || command.run === undefined) {
      command.rejections++
      this.#refuse(call, `ERR wrong number of arguments for '${command.fullName}' command`, command)
    } else if (!session.user.isFree && this.#isDenied(command, call)) {
      command.rejections++
    } else if (
      session.transaction !== undefined &&
      server.conditions.isOn &&
      this.#isRejectedByConditions(command, call)
    ) {
      command.rejections++
    } else if (session.subscriptions !== undefined && session.protocol === 2 && !subscriberCommands.has(command.name)) {
      this.#refuse(call, subscriberError(command), command)
    } else if (session.transaction !== undefined && !unqueuedCommands.has(command.name)) {
      this.#queue(command, call)
    } else {
      if (command.isAudited) server.access.audit(command, call, 'allowed')
      if (command.isDelete) auditDelete(command, call, 'allowed')
      if (session.followed === undefined && command.isRestartable) follow(command, call)
      if (server.monitors.isOn) this.#dispatchMonitored(command, call)
      else if (!waitsForRoom(command, call)) this.#dispatch(command, call)
    }
    this.#finish(command, call)
  }

  /** Runs a command that is not in the table, and that only lanes send. */
  runInternal(command: Command, call: Call): void {
    this.#dispatch(command, call)
    this.#finish(command, call)
  }

  /** Runs the session's deferred command, which has passed all checks. */
  resume(call: Call): void {
    const { session } = call
    const command = session.lastCommand as Command
    call.arguments = session.deferred as Arguments
    session.deferred = undefined
    if (session.followed?.isRunning === true) session.followed.resumed()
    // A pause that began during the load must hold the command too, or it could write after CLIENT PAUSE has replied.
    if (session.retry !== undefined && call.server.pauses.isOn && this.#isHeld(command, call)) {
      session.retry = undefined
      return
    }
    if (call.server.monitors.isOn && isReportedAgain(command, session)) this.#dispatchMonitored(command, call)
    else this.#dispatch(command, call)
    if (session.deferred === undefined) session.retry = undefined
    this.#finish(command, call)
  }

  /** Monitors see a command when it runs, which is its last attempt. */
  #dispatchMonitored(command: Command, call: Call): void {
    const { server, session } = call
    const { laterCount } = server
    server.monitors.report(command, call)
    this.#dispatch(command, call)
    if (session.deferred !== undefined && isReportedAgain(command, session)) server.laterCount = laterCount
  }

  #dispatch(command: Command, call: Call): void {
    if (this.router !== undefined && this.#route(this.router, command, call)) return
    if (call.session.revisions !== undefined && isRejectedAsLost(command, call)) command.rejections++
    else if (call.server.conditions.isOn && this.#isRejectedByConditions(command, call)) command.rejections++
    else {
      const served = this.#loadingWaiters > 0 ? call.server.blocking.servedBefore(command, call) : undefined
      const loaded = served ?? this.attempts.run(command, call, this.#call)
      if (loaded !== undefined) {
        if (call.session.followed?.isRunning !== true) follow(command, call)
        call.server.defer(command, call, loaded, 'loading')
      }
    }
    if (call.session.revisions !== undefined) recordRevision(command, call)
  }

  #finish(command: Command | undefined, call: Call): void {
    const { session } = call
    if (session.followed?.isRunning === true) session.followed.ran(call.server.gate.turn, call.reply.hasFailed)
    call.reply.hasFailed = false
    if (session.deferred !== undefined) return
    if (session.replyMode !== 'on') this.#suppress(call, command)
    if (session.tracking?.isCachingGiven === true) endCaching(session, command)
  }

  /** Closes a connection that sent HTTP. A web page could otherwise smuggle commands in a request body. */
  #closeHttp({ session }: Call): void {
    this.#log(
      'warn',
      `closed a connection from ${session.remote.host} that sent an HTTP request: possible cross-protocol attack from a web page`,
    )
    session.closeAfterReply()
  }

  /** Returns true if a pause holds the command for later, or rejects it because too much is already held. */
  #isHeld(command: Command, call: Call): boolean {
    const { arguments: args, server, session } = call
    if (!server.pauses.appliesTo(command, session)) return false
    if (!server.pauses.hold(session, args)) {
      this.#refuse(call, 'ERR too many commands are held by CLIENT PAUSE (buffersBytesMax)')
      if (session.replyMode !== 'on') this.#suppress(call, command)
    }
    return true
  }

  /** Returns true if the command was forwarded or answered with an error. */
  #route(router: CommandRouter, command: Command, call: Call): boolean {
    try {
      return router.tryForward(command, call)
    } catch (error) {
      this.#replyError(error, command, call)
      return true
    }
  }

  /** If the user may not run the command, replies with the error and returns true. */
  #isDenied(command: Command, call: Call): boolean {
    const problem = call.server.access.refusal(command, call)
    if (problem !== undefined && command.isDelete) auditDelete(command, call, 'denied')
    if (problem !== undefined) this.#refuse(call, problem, command)
    return problem !== undefined
  }

  /** If a server-wide condition forbids the command, replies with the error and returns true. */
  #isRejectedByConditions(command: Command, call: Call): boolean {
    const problem = call.server.conditions.refusal(command)
    if (problem !== undefined) this.#refuse(call, problem)
    return problem !== undefined
  }

  /** Permissions may have changed since the command was queued, so they are checked again unless `isAuthorized`. */
  runQueued(command: Command, call: Call, isAuthorized = false): void {
    if (!this.attempts.mayRun(command, call)) return
    call.server.stats.commandsProcessed++
    const { server, session } = call
    const denial = isAuthorized || session.user.isFree ? undefined : server.access.refusalInTransaction(command, call)
    const problem = denial ?? this.router?.refusal(command, call)
    if (server.monitors.isOn) server.monitors.report(command, call)
    if (problem === undefined) this.#call(command, call)
    else {
      command.rejections++
      call.reply.error(problem)
    }
  }

  /** Runs a command of a rehearsed transaction, whose permissions and keys have been checked. */
  runPiece(command: Command, call: Call): void {
    if (!this.attempts.mayRun(command, call)) return
    call.server.stats.commandsProcessed++
    this.#call(command, call)
  }

  runScripted(call: Call, mayWrite: boolean, mayGrow: boolean): void {
    const { arguments: args, reply, session, server } = call
    const command = this.find(args)
    const isSkipped = Loads.hasMissed || !this.attempts.mayRun(command, call)
    server.stats.commandsProcessed++
    if (isSkipped) reply.error(missText)
    else if (command === undefined) reply.error('ERR Unknown Redis command called from script')
    else if (!hasArity(command, args.count) || command.run === undefined) {
      reply.error('ERR Wrong number of args calling Redis command from script')
    } else if (command.flags.includes('noscript') && !server.scripts.mayRunAll) {
      reply.error('ERR This Redis command is not allowed from script')
    } else if (!mayWrite && mayChange(command)) {
      reply.error('ERR Write commands are not allowed from read-only scripts.')
    } else if (!mayGrow && command.flags.includes('denyoom')) {
      command.rejections++
      reply.error(outOfMemory)
    } else if (command.isWrite && server.conditions.refusesWrites) {
      command.rejections++
      reply.error(noReplicas)
    } else {
      const denial = session.user.isFree ? undefined : server.access.refusalInScript(command, call)
      // The ACL log has recorded the denial.
      if (denial !== undefined) Loads.forbidRestart()
      const divert = command.name === 'select' ? undefined : this.divert
      const problem = denial ?? (divert === undefined ? this.router?.refusal(command, call) : undefined)
      if (server.monitors.isOn) server.monitors.report(command, call, true)
      if (command.isAudited && problem === undefined) server.access.audit(command, call, 'allowed')
      if (command.isDelete && problem === undefined) auditDelete(command, call, 'allowed', true)
      if (problem !== undefined) {
        command.rejections++
        reply.error(problem)
      } else if (divert === undefined) this.#call(command, call)
      else divert(call)
    }
  }

  replyWhetherAllowed(call: Call): void {
    const { arguments: args, reply, session, server } = call
    const command = this.find(args)
    if (command === undefined) reply.error('ERR Invalid command passed to redis.acl_check_cmd()')
    else reply.integer(server.access.denialOf(session.user, command, args) === undefined ? 1 : 0)
  }

  find(args: Arguments): Command | undefined {
    const named = this.#index.find(args.bytes, args.start(0), args.end(0))
    return named?.byName === undefined || args.count < 2 ? named : this.#subcommand(args, named)
  }

  /** Tries to serve a blocked client. Returns whether it has a reply, which may be an error, or a promise for a load. */
  runServed(wait: Wait, call: Call, name: string): boolean | Promise<void> {
    const { command, take } = wait
    const { server, session } = call
    session.lastCommand = command
    // Permissions may have changed since the client blocked.
    const problem = session.user.isFree ? undefined : server.access.refusalAfterWait(command, call)
    if (problem !== undefined) {
      call.reply.error(problem)
      return true
    }
    let isServed = true
    const attempt = (): void => {
      try {
        if (server.notifications.isOn) server.notifications.began(call)
        const isTaken = take(call, name)
        call.collections.pending.commit(true)
        if (server.notifications.isOn) server.notifications.ended(command, call)
        recordRevision(command, call)
        isServed = isTaken
      } catch (error) {
        if (!this.attempts.recordMiss(error)) this.#replyError(error, command, call)
      }
    }
    const loaded = this.attempts.run(command, call, attempt)
    if (loaded === undefined) return isServed
    this.#loadingWaiters++
    return loaded.then(() => void this.#loadingWaiters--)
  }

  /** Replies with an error. A rejected command aborts the open transaction at EXEC; a rejected EXEC discards it now. */
  #refuse({ session, reply, arguments: args, server }: Call, text: string, command?: Command): void {
    if (isHandshake(args)) server.stats.handshakeErrors++
    if (session.transaction === undefined) reply.error(text)
    else if (command?.name !== 'exec') {
      session.transaction.isBroken = true
      reply.error(text)
    } else {
      session.transaction = undefined
      session.watched = undefined
      reply.error(`EXECABORT Transaction discarded because of: ${text.replace(/^ERR /, '')}`)
    }
  }

  #queue(command: Command, call: Call): void {
    const transaction = call.session.transaction as Transaction
    // Audit the command now, because EXEC may run it on another worker, which does not know the client.
    if (command.isAudited) call.server.access.audit(command, call, 'allowed')
    if (command.isDelete) auditDelete(command, call, 'allowed')
    if (command.flags.includes('no_multi')) {
      command.rejections++
      this.#refuse(call, notInTransaction)
      return
    }
    if (this.router !== undefined && !call.session.isLane) {
      try {
        this.router.checkQueued(command, call)
      } catch (error) {
        transaction.isBroken = true
        this.#replyError(error, command, call)
        return
      }
    }
    transaction.queue(command, call.arguments)
    const { frameBytesMax } = call.limits
    if (transaction.bytes <= frameBytesMax) call.reply.status('QUEUED')
    else this.#refuse(call, `ERR the queued commands of a transaction exceed ${frameBytesMax} bytes`)
    if (transaction.isBroken) transaction.commands.length = 0
  }

  readonly #call = (command: Command, call: Call): void => {
    const { server, session } = call
    if (!command.isRestartable) Loads.forbidRestart()
    session.lastCommand = command
    if (command.isWrite) server.stats.writes++
    const firstMissMs = call.isInTransaction ? undefined : this.attempts.firstMissMs
    const isTimed =
      ++command.calls >= command.nextTimedCall ||
      call.arguments.count > argumentsUntimedMax ||
      firstMissMs !== undefined
    const startedMs = isTimed ? server.timings.now() : 0
    const callsBefore = command.timedCalls
    const { notifications } = server
    if (notifications.isOn) notifications.began(call)
    const isTracking = session.tracking !== undefined
    if (isTracking) server.tracking.began(call)
    try {
      if (isTracking && command.isWrite) server.tracking.writing(command, call)
      ;(command.run as (call: Call) => void)(call)
      if (isTracking) server.tracking.ended(command, call)
      if (notifications.isOn) notifications.ended(command, call)
    } catch (error) {
      this.#replyError(error, command, call)
    }
    // A command that goes on in slices has counted itself as timed (`followSlices`).
    if (!isTimed || Loads.hasMissed || command.timedCalls > callsBefore) return
    const ms = server.timings.ended(command, call, startedMs, firstMissMs)
    if (!call.isInTransaction) countTime(command, call, ms * (command.timedCalls - callsBefore))
    const isUnnoticed = session.followed?.isRunning !== true && !call.isInTransaction
    if (isUnnoticed && ms >= server.access.registry.requests.slowMs) follow(command, call, ms)
  }

  /** Converts an error thrown by a command to its reply. */
  #replyError(error: unknown, command: Command, call: Call): void {
    undo(call)
    // Buffer limit errors are handled by the caller, which closes the connection.
    if (error instanceof OutputLimitReached || error instanceof BuffersExhausted) throw error
    if (this.attempts.recordMiss(error)) {
      this.attempts.probe(command, call)
      undo(call)
      if (call.isInTransaction) call.reply.error(missText)
    } else {
      command.failures++
      call.reply.error(this.#textOf(error, command))
    }
  }

  #subcommand(args: Arguments, container: Command): Command | undefined {
    const name = args.text(1).toLowerCase()
    return container.byName?.get(name)
  }

  #textOf(error: unknown, command: Command): string {
    if (error instanceof CommandError) return error.message
    if (hasCode(error, 'engine.full')) this.refusals++
    const text = storeErrorText(error)
    if (text !== undefined) return text
    this.#log('error', `the command ${command.fullName} failed`, error)
    return 'ERR internal error'
  }

  #suppress({ session, reply }: Call, command: Command | undefined): void {
    if (command === undefined || !pushes.has(command.name)) reply.rewind()
    if (session.replyMode === 'skip-next') session.replyMode = 'skip'
    else if (session.replyMode === 'skip') session.replyMode = 'on'
  }
}

/** If the shard has lost what the session has seen, answers a read with the error and returns true. */
function isRejectedAsLost({ flags }: Command, { server: { shard }, session: { revisions }, reply }: Call): boolean {
  if (!flags.includes('readonly') || !hasLostSession(shard, revisions!.get(shard.id))) return false
  revisions!.delete(shard.id)
  reply.error(sessionLostText)
  return true
}

/** While buffers are congested, defers a read whose reply may be large until there is room for it. */
function waitsForRoom(command: Command, call: Call): boolean {
  if (!command.isStoreRead || command.complexity === 'O(1)') return false
  const { server, session } = call
  const { congestedBytes, room, clock } = server.access.registry.clients
  if (session.entry === undefined || server.bufferBytes < congestedBytes) return false
  // Redis clients do not retry, so a command that gets no room runs without it.
  const reserved = Promise.resolve(room.reserve(session.entry, Number.POSITIVE_INFINITY)).catch(() => undefined)
  server.defer(command, call, reserved)
  void reserved.then(async (release) => {
    // The command runs in the next turn, and its reply counts as unsent once that has ended.
    await clock.turn()
    await clock.turn()
    release?.()
  })
  return true
}

/** For session consistency: later reads must be at least as new as this command. */
function recordRevision({ mayWrite }: Command, { server: { isGated, shard }, session: { revisions } }: Call): void {
  // A command such as PING must not hide a loss from the next read.
  if (isGated && (mayWrite || !hasLostSession(shard, revisions?.get(shard.id))))
    revisions?.set(shard.id, shard.owner.revision)
}

/** CLIENT CACHING applies only to the next command or transaction. */
function endCaching({ tracking, transaction }: Session, command: Command | undefined): void {
  const isOver = transaction === undefined && command?.fullName.startsWith('client|') !== true
  if (isOver && tracking !== undefined) tracking.isCachingGiven = false
}

function isHttp(args: Arguments): boolean {
  return args.is(0, 'POST') || args.is(0, 'HOST:')
}

function subscriberError({ fullName }: Command): string {
  return `ERR Can't execute '${fullName}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context`
}

function unknownCommand({ arguments: args }: Call): string {
  let shown = ''
  for (let index = 1; index < args.count && shown.length < shownCharsMax; index++) {
    shown += `'${args.text(index).slice(0, shownCharsMax - shown.length)}' `
  }
  return `ERR unknown command '${args.text(0).slice(0, shownCharsMax)}', with args beginning with: ${shown}`
}

/** Libraries send these when they connect, and ignore an error. */
function isHandshake(args: Arguments): boolean {
  if (args.count < 2 || args.ends[0] - args.starts[0] !== 'client'.length) return false
  return /^client$/i.test(args.text(0)) && /^(setinfo|maint_notifications)$/i.test(args.text(1))
}

function unknownSubcommand({ arguments: args }: Call, { name }: Command): string {
  return `ERR unknown subcommand '${args.text(1).slice(0, shownCharsMax)}'. Try ${name.toUpperCase()} HELP.`
}

/** Whether monitors see a deferred command only when it resumes. EXEC must follow the commands that it runs. */
function isReportedAgain({ name }: Command, { retry }: Session): boolean {
  return retry !== undefined || name === 'exec'
}
