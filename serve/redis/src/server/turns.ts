/**
 * The command loop. It runs the commands of a worker's connections one at a time, and tracks the running command's shard.
 *
 * A turn covers all commands that arrive in one iteration of the event loop. At its end, forwarded commands are sent and the
 * replies go to the reply gate. No connection runs more than `commandsPerTurnMax` commands in a turn.
 */

import { assert, Random } from '@orbitkv/base'
import { Change } from '@orbitkv/engine'
import type { Clock } from '@orbitkv/runtime'
import { holdOf, markOf } from '@orbitkv/shard'
import type { AckLevel } from '@orbitkv/store'
import type { Access } from '../access/access.ts'
import { redisKeyspace } from '../collections/keyspaces.ts'
import { ElementsAhead } from '../commands/types/elements-ahead.ts'
import { type RedisLimits, unauthenticatedLimitsOf } from '../config.ts'
import type { Client, ClientCall, ClientHost } from '../connection/client.ts'
import { Gate } from '../connection/gate.ts'
import { Inbox } from '../connection/inbox.ts'
import { type Call, keysAheadMax } from '../core/command.ts'
import type { ServerView } from '../core/view.ts'
import { Arguments } from '../protocol/arguments.ts'
import { BufferPool, BuffersExhausted } from '../protocol/buffers.ts'
import { type ParserLimits, RequestParser } from '../protocol/parser.ts'
import { OutputLimitReached, ReplyWriter, tooLargeReply } from '../protocol/reply.ts'
import { Scratch } from '../protocol/scratch.ts'
import { versionsCommand, versionsName } from '../workers/key-versions.ts'
import { laneCommand, runLaneCommand } from '../workers/lane-command.ts'
import type { Placement } from '../workers/placement.ts'
import { Router } from '../workers/router.ts'
import { Exchange, type ExchangeHost } from './exchange.ts'
import type { Executor } from './executor.ts'
import { loadAhead } from './load-ahead.ts'
import { LongReplyQueue } from './long-replies.ts'
import { placeholderSession } from './placeholder-session.ts'
import type { RedisShard } from './redis-shard.ts'
import { Shards } from './shards.ts'

export interface TurnsOptions {
  readonly server: { readonly access: Access; readonly sessions: ReadonlyMap<number, Client> } & ServerView
  readonly limits: RedisLimits
  readonly executor: Executor
  readonly placement: Placement | undefined
  readonly endOfTurn: (run: () => void) => void
  readonly closed: (client: Client) => void
}

/**
 * A turn that another worker is waiting for ends after this many commands. With longer turns, two workers would run
 * alternately, and one would always be idle.
 */
const sharedTurnCommandsMax = 200

export class Turns implements ClientHost, ExchangeHost {
  readonly limits: RedisLimits
  readonly unauthenticatedLimits: ParserLimits
  readonly isCluster: boolean
  readonly clock: Clock
  readonly pool: BufferPool
  readonly reply: ReplyWriter<Client>
  readonly inbox: Inbox
  readonly gate: Gate
  readonly executor: Executor
  readonly exchange: Exchange
  readonly shards: Shards
  readonly router: Router | undefined
  readonly call: Call
  /** The shard of the running command. */
  shard: RedisShard
  /** Whether the running command's reply is held back until `shard` has committed. */
  isGated = false
  readonly #options: TurnsOptions
  readonly #server: TurnsOptions['server']
  readonly #arguments = new Arguments()
  readonly #versions = versionsCommand()
  readonly #keySpans = new Uint32Array(2 * keysAheadMax)
  readonly #elementsAhead = new ElementsAhead(keysAheadMax)
  readonly #stalled = new Set<Client>()
  readonly #finishTurn = (): void => {
    if (!this.#isTurnOpen) return
    this.#depth++
    this.#endTurn()
    this.#depth--
  }
  /**
   * The nesting depth, which is above 0 while commands run or a turn is ending. During that time, a command forwarded
   * to a shard in this thread can re-enter `received`.
   */
  #depth = 0
  /** The client of the current run, which is a sequence of one client's commands. */
  #running: Client | undefined
  /** The shards whose state the run's replies may reveal. */
  readonly #runShards: RedisShard[] = []
  #isRunReading = true
  #commandsBeforeTurn = 0
  #isTurnOpen = false
  #turnMs = 0
  #turnStartedMs = 0

  constructor(options: TurnsOptions) {
    const { server, limits, executor, placement } = options
    this.#options = options
    this.#server = server
    this.limits = limits
    this.unauthenticatedLimits = unauthenticatedLimitsOf(limits)
    this.isCluster = server.isCluster
    this.clock = server.clock
    this.executor = executor
    this.pool = new BufferPool(limits.buffersBytesMax)
    this.reply = new ReplyWriter(this.pool, limits, server.stats)
    this.inbox = new Inbox(this.pool, limits, server.stats, (client, error) => this.abort(client as Client, error))
    this.gate = new Gate((error) => {
      server.log(this.isCluster ? 'warn' : 'error', 'commit failed; the commands waiting for it have failed', error)
    })
    this.exchange = new Exchange(this)
    this.shards = new Shards({
      server,
      limits,
      exchange: this.exchange,
      placement,
      enter: (shard) => this.enterShard(shard),
    })
    this.shard = this.shards.home
    const { owner, scans, databases } = this.shard
    this.call = {
      owner,
      reply: this.reply,
      arguments: this.#arguments,
      session: placeholderSession,
      server,
      limits,
      change: new Change(),
      scratch: new Scratch(),
      scans,
      collections: databases.collectionsOf(0),
      databases,
      random: new Random(server.startedMs),
      executor,
      longReplies: new LongReplyQueue(this),
      isInTransaction: false,
    }
    this.router = placement && this.#newRouter(placement)
    executor.router = this.router
  }

  #newRouter(placement: Placement): Router {
    const server = this.#server
    const { inbox } = this
    return new Router({
      placement,
      inbox,
      requests: server.access.registry.requests,
      clock: this.clock,
      limits: this.limits,
      shards: this.shards,
      scripts: server.scripts,
      gate: this.gate,
      channels: server.channels,
      monitors: server.monitors,
      commands: server.commands(),
      use: (client, shard, level) => this.#use(client, shard as RedisShard, level),
      attach: (slot) => this.reply.attach(slot),
      release: (client) => this.exchange.release(client),
      received: () => inbox.flush(),
      openTurn: () => this.openTurn(),
      drained: () => {
        for (const client of server.sessions.values()) client.proceed()
      },
    })
  }

  newParser(): RequestParser {
    return new RequestParser(this.limits, this.pool, this.#arguments)
  }

  get isCongested(): boolean {
    return this.router?.lanes.isFull ?? false
  }

  closed(client: Client, error: Error | undefined): void {
    if (error !== undefined) this.#server.log('debug', `connection ${client.id} was lost`, error)
    this.#stalled.delete(client)
    this.router?.forget(client)
    this.#options.closed(client)
  }

  sent(client: Client, bytes: number): void {
    this.#server.stats.outputBytes += bytes
    if (this.#server.access.users.isCounted) this.#server.access.countBytes(client, bytes)
  }

  received(client: Client, bytes: Uint8Array, start: number, end: number): void {
    if (client.isFinished) return
    this.#server.stats.inputBytes += end - start
    if (this.#server.access.users.isCounted) this.#server.access.countBytes(client, end - start)
    this.openTurn()
    this.#depth++
    this.#run(client, bytes, start, end)
    this.#depth--
    const isLong = this.#server.stats.commandsProcessed - this.#commandsBeforeTurn >= sharedTurnCommandsMax
    if (isLong && this.#depth === 0 && !this.isCluster && (client.isLane || client.hasForwarded)) this.#finishTurn()
  }

  runLater(client: Client): void {
    this.#stalled.add(client)
    this.openTurn()
  }

  enter(client: Client): void {
    this.#select((client.shard as RedisShard | undefined) ?? this.shards.home)
    this.call.databases.enter(this.call, client)
    // With a router, the shard is not known yet. The router later makes each reply wait for the shard that runs its
    // command.
    this.isGated = this.router === undefined
    if (this.isGated) this.#holdOwn(client, 'quorum')
  }

  /** Makes `shard` the current shard, for work that runs outside any connection's commands. */
  enterShard(shard: RedisShard): void {
    this.openTurn()
    this.#select(shard)
    this.isGated = true
  }

  hold(client: Client, level: AckLevel): void {
    if (this.isGated) this.gate.hold(client, this.shard.owner, level)
  }

  #use(client: Client, shard: RedisShard, level: AckLevel | undefined): void {
    if (shard !== this.shard) {
      this.#select(shard)
      shard.databases.enter(this.call, client)
    }
    this.isGated = level !== undefined
    if (level !== undefined) this.#holdOwn(client, level)
  }

  /** Makes the replies of the client whose command is about to run wait for the current shard's commit. */
  #holdOwn(client: Client, level: AckLevel): void {
    const { shard } = this
    if (level !== 'quorum' || this.#running !== client) this.gate.hold(client, shard.owner, level)
    else if (!this.#runShards.includes(shard)) {
      this.#runShards.push(shard)
      shard.runMark = markOf(shard.owner)
    }
  }

  #select(shard: RedisShard): void {
    this.shard = shard
    this.call.databases = shard.databases
    this.call.scans = shard.scans
    if (shard.turn === this.gate.turn) return
    shard.turn = this.gate.turn
    try {
      shard.owner.beginTurn()
      if (!shard.isLeader) shard.databases.reread()
    } catch (error) {
      // The store is closed. Each command of the turn will report that.
      this.#server.log('error', 'the store is unavailable', error)
    }
  }

  openTurn(): void {
    if (this.#isTurnOpen) return
    this.#isTurnOpen = true
    this.#options.endOfTurn(this.#finishTurn)
    this.#commandsBeforeTurn = this.#server.stats.commandsProcessed
    this.#turnMs = this.clock.now()
    this.#turnStartedMs = this.#server.timings.startOfTurn(this.#turnMs)
  }

  #endTurn(): void {
    if (this.#stalled.size > 0) {
      const stalled = [...this.#stalled]
      this.#stalled.clear()
      for (const client of stalled)
        if (client.activity === 'stalled' && !client.isClosed) this.#run(client, noBytes, 0, 0)
    }
    // Flush while the turn is open, so that commands forwarded within this thread still run in it.
    this.router?.lanes.flush()
    this.#isTurnOpen = false
    this.call.scratch.trim()
    const { stats, timings } = this.#server
    stats.turns++
    const sample = timings.endOfTurn(this.#turnStartedMs, stats.writes)
    if (this.gate.endTurn(this.reply.slices, this.#turnMs, sample && (() => timings.released(sample))))
      stats.turnsWithheld++
    // Start another turn for the clients that reached the per-turn command limit and have commands left.
    if (this.#stalled.size > 0) this.openTurn()
  }

  /** Runs a client's commands, up to the limit for this turn. */
  #run(client: Client, bytes: Uint8Array, start: number, end: number): void {
    const { parser } = client
    const reply = this.reply
    client.lastActiveMs = this.#turnMs
    if (client.activity === 'stalled') client.become('running')
    reply.begin(client)
    try {
      parser.begin(bytes, start, end)
      if (client.activity === 'loading') this.loadAhead(client)
      else if (!client.isBlocked && !client.isFinished) this.#runHeld(client)
      reply.end()
      if (!client.isFinished) parser.finish()
    } catch (error) {
      reply.end()
      this.abort(client, error)
    }
    client.closeIfDone()
    if (client.isFinished) parser.release()
    client.updateFlow()
    client.endIfAnswered()
  }

  /** Runs the client's commands, and then holds their replies for whatever they saw on each shard. */
  #runHeld(client: Client): void {
    assert(this.#running === undefined, 'runs do not nest')
    this.#running = client
    this.#isRunReading = true
    try {
      this.#runCommands(client)
    } finally {
      this.#running = undefined
      for (let shard = this.#runShards.pop(); shard !== undefined; shard = this.#runShards.pop()) {
        const { owner, databases, runMark } = shard
        // Every read depends on the SWAPDB map, which may itself be uncommitted.
        if (this.#isRunReading && !owner.settled && !shard.isStopped) databases.touchMap()
        this.gate.hold(client, owner, holdOf(owner, runMark, this.#isRunReading))
      }
    }
  }

  #runCommands(client: Client): void {
    const { parser } = client
    const call = this.call
    const { stats } = this.#server
    this.enter(client)
    // Do not prefetch before the first command: most clients send one command and wait.
    let untilPeek = 1
    for (let left = this.limits.commandsPerTurnMax; !client.isFinished; left--) {
      if (client.isBlocked) return
      if ((left <= 0 && !client.isLane) || !client.hasCapacity) {
        this.#stall(client)
        return
      }
      if (client.deferred === undefined) {
        if (untilPeek-- === 0) untilPeek = this.#prefetch(parser) - 1
        const result = parser.next()
        if (result === 'error') this.#rejectStream(client)
        if (result !== 'command') return
        call.arguments = parser.arguments
      }
      const processedAlone = stats.commandsProcessed + (client.deferred === undefined ? 1 : 0)
      const { refusals } = this.executor
      if (client.isLane) this.#runForwarded(call)
      else if (client.deferred === undefined) this.executor.run(call)
      else this.executor.resume(call)
      // A refused write has changed nothing, and must not wait for the writes that the same disk is holding up.
      const hasOnlyRead = client.lastCommand?.isStoreRead === true || this.executor.refusals > refusals
      // After EXEC or a script, `lastCommand` is only the last of several.
      this.#isRunReading &&= stats.commandsProcessed <= processedAlone && hasOnlyRead
      // Marking adds the bytes encoded so far to the client's output count, which `hasCapacity` checks.
      this.reply.mark()
      if (!this.exchange.isEmpty) this.exchange.run(client)
    }
  }

  loadAhead(client: Client): void {
    loadAhead(client, this, this.#options.placement)
  }

  #rejectStream(client: Client): void {
    const { error } = client.parser
    this.reply.error(`ERR ${error}`)
    this.#server.log('debug', `connection ${client.id} sent an invalid request: ${error}`)
    client.closeAfterReply()
  }

  /**
   * Runs a forwarded command. An oversized reply becomes an error instead of closing the connection, which other
   * clients share.
   */
  #runForwarded(call: Call): void {
    try {
      if (call.session.deferred !== undefined) this.executor.resume(call)
      else if (call.arguments.is(0, laneCommand)) {
        // A revision must commit before a session relies on it, also if its query arrives apart from the request.
        const isBareQuery = !this.isGated && this.shard.isLeader && call.arguments.is(1, 'REVISION')
        if (isBareQuery) this.#use(this.#running!, this.shard, 'quorum')
        if (!this.router?.runRelayed(call as ClientCall)) runLaneCommand(call)
      } else if (call.arguments.is(0, versionsName)) this.executor.runInternal(this.#versions, call)
      else this.executor.run(call)
    } catch (error) {
      if (!(error instanceof OutputLimitReached || error instanceof BuffersExhausted)) throw error
      this.reply.rewind()
      this.#server.stats.errorReplies++
      this.reply.attach(tooLarge)
    }
  }

  /** Prefetches the keys of upcoming commands. Returns the number of commands until the next prefetch. */
  #prefetch(parser: RequestParser): number {
    const spans = this.#keySpans
    const count = parser.peek(1, spans)
    // Prefetching helps only by overlapping several lookups, so skip it for a single key.
    if (count > 1) {
      const call = this.call
      call.owner.prefetch(redisKeyspace, parser.bytes, spans, count)
      if (call.collections.any) this.#elementsAhead.prefetch(call, parser, spans[0], spans[1])
    }
    return keysAheadMax
  }

  /** Defers a client's remaining commands until other clients have run or its replies have been sent. */
  #stall(client: Client): void {
    client.become('stalled')
    if (client.hasCapacity) this.#stalled.add(client)
  }

  /** Closes a connection that cannot continue: a limit was reached in the middle of a reply, or an unexpected error occurred. */
  abort(client: Client, error: unknown): void {
    const isLimit = error instanceof OutputLimitReached || error instanceof BuffersExhausted
    this.#server.stats.connectionsCut++
    if (isLimit) this.#server.log('warn', `closed connection ${client.id}: buffer limit exceeded`, error)
    else this.#server.log('error', `closed connection ${client.id}: internal error`, error)
    client.disconnect()
  }
}

const noBytes = new Uint8Array(0)

/** The error reply for an oversized reply. It is preallocated, because memory may be exhausted when it is needed. */
const tooLarge = {
  bytes: tooLargeReply,
  slices: 0,
  release: () => {},
}
