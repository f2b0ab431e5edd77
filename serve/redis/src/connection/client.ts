/**
 * A client connection, with its unexecuted input and unsent output.
 *
 * Invariants: replies are sent in command order. While more than `outputPauseBytes` are waiting to be sent, no command
 * runs, so a connection's output is bounded by that limit plus one reply. `#wantsInput` bounds its input.
 */

import type { ClientEntry, User } from '@orbitkv/access'
import { assert } from '@orbitkv/base'
import type { Acknowledgement, Consistency } from '@orbitkv/routing'
import { type Address, type Connection, isReset } from '@orbitkv/runtime'
import type { SlotLocks } from '@orbitkv/shard'
import { unknownRevision } from '@orbitkv/shard'
import { systemUser, unauthenticatedUser } from '../access/built-in-users.ts'
import { isOn, type RedisLimits } from '../config.ts'
import type { Subscriptions } from '../core/channels.ts'
import type { Call, Command } from '../core/command.ts'
import type { ReplyMode, Session, TrackingState } from '../core/session.ts'
import type { LocalShard } from '../core/shard.ts'
import type { Transaction, Watched } from '../core/transaction.ts'
import { keepArguments } from '../core/transaction.ts'
import type { Arguments } from '../protocol/arguments.ts'
import { unavailableReply, uncertainReply } from '../protocol/cluster-errors.ts'
import type { SliceSource } from '../protocol/output.ts'
import type { ParserLimits, RequestParser } from '../protocol/parser.ts'
import type { ProtocolVersion } from '../protocol/reply.ts'
import { ReplyScanner } from '../protocol/reply-scanner.ts'
import { type Activity, nextActivities, type Phase, phases } from './client-state.ts'
import type { GateClient } from './gate.ts'
import type { ReplyOrder, ReplySlotClient, Sink } from './reply-slot.ts'
import { ReplySlot } from './reply-slot.ts'

/** What a client needs from its server. */
export interface ClientHost {
  readonly limits: RedisLimits
  /** The request limits that apply before authentication. */
  readonly unauthenticatedLimits: ParserLimits
  /** Whether so much data is in flight to other shards that clients must pause. */
  readonly isCongested: boolean
  readonly isCluster: boolean
  readonly pool: { readonly takenBytes: number }
  readonly gate: { readonly turn: number }
  /** Runs the client's commands. Called when bytes arrive, and again later if the client had to wait. */
  received(client: Client, bytes: Uint8Array, start: number, end: number): void
  /** Schedules a client that has commands left to run in the next event-loop turn. */
  runLater(client: Client): void
  sent(client: Client, bytes: number): void
  closed(client: Client, error: Error | undefined): void
}

/**
 * A lane (a connection on which another worker forwards commands) carries the replies of many clients, and its peer
 * consumes them immediately even if those clients are slow. It may therefore buffer more than one client: up to
 * 1/`laneParts` of the output limit. The rest of the limit is headroom for the reply that crosses that threshold.
 */
const laneParts = 16

/** A command's wait for slot locks. */
export interface LockWait {
  readonly locks: SlotLocks
  readonly slots: readonly number[]
  /** `missed` means that the command neither holds the locks nor was refused them, and must request them again. */
  state: 'granted' | 'refused' | 'missed'
  release: () => void
}

export interface ReadAcross {
  readonly command: Command
  readonly args: Arguments
  /** The slot of each key. */
  readonly slots: readonly number[]
  readonly sink: Sink
}

interface Waiting {
  readonly chunk: SliceSource
  readonly start: number
  readonly end: number
}

/** A call whose session is a connection, which is true of every call that the command loop makes. */
export type ClientCall = Call & { session: Client }

export class Client implements Session, GateClient, ReplySlotClient {
  readonly id: number
  readonly parser: RequestParser
  readonly createdMs: number
  lastActiveMs: number
  protocol: ProtocolVersion = 2
  outputBytes = 0
  /**
   * The time at which the output buffer exceeded the soft limit for this type of client. Undefined while it is below
   * the limit.
   */
  overSoftSinceMs: number | undefined
  database = 0
  connectionName = ''
  libraryName = ''
  libraryVersion = ''
  replyMode: ReplyMode = 'on'
  isEvictionExempt = false
  consistency: Consistency = 'strong'
  acknowledgement: Acknowledgement = 'quorum'
  revisions: Map<number, number> | undefined
  isChangingUsers = false
  deferred: Arguments | undefined
  retry: Session['retry']
  reportsLoads = false
  eventSlot: number | undefined
  /** The unfinished rounds of server/load-ahead.ts. */
  loadRounds = 0
  lockWait: LockWait | undefined
  /** The version of the hash slot map that was used to route the commands now in flight. */
  slotMapVersion = 0
  /** Where the commands in flight went, while their effects are kept in order (workers/effect-order.ts). */
  lastTarget: number | undefined
  /** Whether the current command's script has reached beyond its shard, so that it must run again as a transaction. */
  leavesShard = false
  /** While reads across shards are in flight, those that wait to follow them (workers/cross-shard-reads.ts). */
  readsAcross: ReadAcross[] | undefined
  readonly held: GateClient['held'] = []
  /** On a connection that forwards commands from another worker, the shard that they run on. */
  shard: LocalShard | undefined
  /**
   * The number of possibly writing commands that the router has seen from this client. A forwarded read is not retried
   * if this has changed since the read was sent.
   */
  writesSent = 0
  lastCommand: Command | undefined
  followed: Session['followed']
  transaction: Transaction | undefined
  watched: Watched | undefined
  tracking: TrackingState | undefined
  subscriptions: Subscriptions | undefined
  isMonitor = false
  /** Whether this is a lane: an internal connection on which another worker forwards its clients' commands. */
  readonly isLane: boolean
  /** The connection in the table of all protocols' clients. Lanes and the hosting program's calls have none. */
  entry: ClientEntry | undefined
  /** Orders the replies. Created when a command is first forwarded to another shard. */
  order: ReplyOrder | undefined

  #activity: Activity = 'running'
  #phase: Phase = 'open'
  #user: User
  readonly #connection: Connection
  readonly #host: ClientHost
  /** Output that is ready to send but must wait for the socket to drain. */
  readonly #backlog: Waiting[] = []
  /** The output that the socket is still sending. Its memory cannot be released yet. */
  #pinned: Waiting | undefined
  #lastWriteTurn = 0
  #lastSetupTurn = 0
  /**
   * Set by `fail` in a cluster: the error reply to send in place of each reply that this worker encoded during the turn
   * whose commit failed.
   */
  #failure: (SliceSource & { readonly turn: number; readonly scanner: ReplyScanner }) | undefined
  #isDraining = false
  #onDrained: (() => void) | undefined
  #isReadPaused = false
  #wasReset = false
  #onReset: (() => void) | undefined

  constructor(
    id: number,
    connection: Connection,
    parser: RequestParser,
    nowMs: number,
    host: ClientHost,
    isLane = false,
  ) {
    this.id = id
    this.isLane = isLane
    this.#user = isLane ? systemUser : unauthenticatedUser
    this.parser = parser
    this.createdMs = nowMs
    this.lastActiveMs = nowMs
    this.#connection = connection
    this.#host = host
    connection.onData = (bytes, start, end) => host.received(this, bytes, start, end)
    connection.onDrain = () => this.#drained()
    connection.onClose = (error) => this.#closed(error)
    connection.onEnd = () => this.#ended()
  }

  get activity(): Activity {
    return this.#activity
  }

  become(next: Activity): void {
    assert(nextActivities[this.#activity].includes(next), "a client's activity changes as `nextActivities` allows")
    this.#activity = next
  }

  /** Moves to a later phase. Does nothing if the connection has already reached it. */
  #reach(phase: Phase): void {
    if (phases.indexOf(phase) > phases.indexOf(this.#phase)) this.#phase = phase
  }

  get isBlocked(): boolean {
    return this.#activity !== 'running' && this.#activity !== 'stalled'
  }

  block(): void {
    this.become('blocked')
  }

  /** Whether the client runs no more commands. */
  get isFinished(): boolean {
    return this.#phase === 'ending' || this.#phase === 'closed'
  }

  get isClosed(): boolean {
    return this.#phase === 'closed'
  }

  /** Registers what to call if the connection is reset. */
  onReset(end: () => void): void {
    if (this.#wasReset) end()
    else this.#onReset = end
  }

  get user(): User {
    return this.#user
  }

  /** Authentication also changes the request size limits. */
  set user(user: User) {
    this.#user = user
    this.parser.limits =
      user === unauthenticatedUser && !this.isLane ? this.#host.unauthenticatedLimits : this.#host.limits
  }

  get remote(): Address {
    return this.#connection.remote
  }

  get local(): Address {
    return this.#connection.local
  }

  get requestBytes(): number {
    return this.parser.heldBytes
  }

  /** Whether more commands may run now, or pending output must drain first. */
  get hasCapacity(): boolean {
    const { limits, isCongested } = this.#host
    if (this.isLane) return this.outputBytes < limits.outputBytesMax / laneParts
    const { order, outputBytes } = this
    if (order === undefined) return outputBytes < limits.outputPauseBytes
    return outputBytes + order.expectedBytes < limits.outputPauseBytes && !order.mayOvertake && !isCongested
  }

  /** Whether forwarded commands are still unanswered. */
  get hasForwarded(): boolean {
    return this.order !== undefined && this.order.open > 0
  }

  /** Whether the socket still has unsent bytes. */
  get isDraining(): boolean {
    return this.#isDraining && !this.isClosed
  }

  /** Call only while `isDraining`. Resolves when the socket has drained or closed. Supports one caller at a time. */
  drained(): Promise<void> {
    return new Promise((resolve) => {
      this.#onDrained = resolve
    })
  }

  /** Whether a write on a shard of this worker may still be waiting for its commit. */
  get hasHeldWrite(): boolean {
    return this.#lastWriteTurn === this.#host.gate.turn || this.held.length > 0
  }

  recordWrite(): void {
    this.writesSent++
    this.#lastWriteTurn = this.#host.gate.turn
  }

  /** Records that the client is running a command that changes connection state, such as SELECT. */
  recordSetup(): void {
    this.#lastSetupTurn = this.#host.gate.turn
  }

  /** Suspends the current command, and keeps a copy of its arguments so that it can be resumed later. */
  defer(args: Arguments, activity: 'suspended' | 'loading' = 'suspended'): void {
    this.deferred = keepArguments(args)
    this.become(activity)
  }

  deliver(chunk: SliceSource, start: number, end: number, turn: number): void {
    const failure = this.#failure
    this.followed?.delivered(turn)
    if (failure?.turn === turn && !(chunk instanceof ReplySlot)) {
      for (let at = start; at < end; ) {
        at = failure.scanner.scan(chunk.bytes, at, end)
        if (!failure.scanner.isDone) break
        this.outputBytes += failure.bytes.length
        this.#sendInOrder(failure, 0, failure.bytes.length)
      }
      this.#release(chunk, end - start)
    } else this.#sendInOrder(chunk, start, end)
    if (this.#activity === 'stalled' || this.#phase === 'ending') this.proceed()
  }

  #sendInOrder(chunk: SliceSource, start: number, end: number): void {
    if (this.isClosed || this.order?.tryQueue(chunk, start, end) !== true) this.emit(chunk, start, end)
  }

  emit(chunk: SliceSource, start: number, end: number): void {
    if (this.isClosed) this.#release(chunk, end - start)
    else if (this.#isDraining) {
      this.#backlog.push({ chunk, start, end })
      this.updateFlow()
    } else this.#send(chunk, start, end)
  }

  /**
   * Handles a failed commit of the given event-loop turn. Normally the connection is closed, which signals an unknown
   * outcome; an ordinary error would imply that nothing happened.
   *
   * In a cluster, failures are routine, and a client that reconnects would resend its writes at the default acknowledgement
   * level. There, the turn's replies are replaced by errors that state the outcome, unless that would hide a change to the
   * connection's own state.
   */
  fail(error: Error, turn: number): void {
    // The session has recorded revisions that may never commit, and must not report them as lost.
    for (const shard of this.revisions?.keys() ?? []) this.revisions!.set(shard, unknownRevision)
    const isPlain = !this.isLane && !this.isMonitor && this.subscriptions === undefined && this.#lastSetupTurn < turn
    if (this.#host.isCluster && isPlain && !isOn(this.#host.limits, 'closeOnUncertain')) {
      const bytes = this.#lastWriteTurn >= turn ? uncertainReply(error) : unavailableReply(error)
      this.#failure = { turn, scanner: new ReplyScanner(), bytes, slices: 0, release: () => {} }
    } else this.disconnect()
  }

  closeAfterReply(): void {
    this.#reach('ending')
    this.updateFlow()
  }

  beforeUncertain(): void {
    if (isOn(this.#host.limits, 'closeOnUncertain')) this.disconnect()
  }

  /** At server shutdown: answers the commands already received, then closes. */
  closeGracefully(): void {
    this.#reach('input-closed')
    this.updateFlow()
    if (this.#activity !== 'stalled' && this.deferred === undefined) this.closeAfterReply()
    this.endIfAnswered()
  }

  /** Called after the client's commands have run. If it reads no more input, closes it once they are answered. */
  closeIfDone(): void {
    // A command that is loading has not blocked yet, and may never do so.
    if (this.#phase === 'open' || this.#activity === 'stalled' || this.#activity === 'loading') return
    if (!this.#isWaitingRemotely) this.closeAfterReply()
    // Treat a client in a blocking command as gone. A client that waits for any other command, such as WATCH, stays
    // open, because it may have more commands to run.
    else if (this.lastCommand?.flags.includes('blocking') === true) this.disconnect()
  }

  /** Ends the stream if the client is closing and no replies are outstanding. */
  endIfAnswered(): void {
    if (this.#phase !== 'ending' || this.#activity === 'stalled' || this.outputBytes > 0 || this.isChangingUsers) return
    if (this.order !== undefined && (this.order.open > 0 || this.order.unsent > 0)) return
    this.#reach('closed')
    this.#connection.end()
  }

  disconnect(): void {
    if (this.isClosed) return
    this.#reach('closed')
    this.#connection.destroy()
    this.#dropBacklog()
  }

  /** Pauses or resumes the socket, as the client's state requires, and reports what it buffers to the shared budget. */
  updateFlow(): void {
    this.entry?.hold(this.requestBytes + (this.#isDraining ? this.outputBytes : 0) - this.entry.bufferedBytes)
    if (this.#isReadPaused !== this.#wantsInput || this.isClosed) return
    this.#isReadPaused = !this.#isReadPaused
    if (this.#isReadPaused) this.#connection.pause()
    else this.#connection.resume()
  }

  get #wantsInput(): boolean {
    if (this.#phase !== 'open') return false
    if (this.#activity === 'running') return true
    const { limits, pool } = this.#host
    const { heldBytes } = this.parser
    // A client that does not take its replies may be writing a whole pipeline first, and a pause would deadlock it. A
    // buffer doubles as it grows, so such clients stop at a quarter of the pool to leave the others theirs.
    const isWriting = this.#isDraining && !this.isLane && this.#user !== unauthenticatedUser
    if (isWriting && heldBytes < limits.outputBytesMax && pool.takenBytes <= limits.buffersBytesMax / 4) return true
    if (this.#activity === 'stalled' || this.#activity === 'suspended') return false
    // The pause of a lane tells its worker that commands are queued here, so that it runs no later ones ahead of them.
    if (this.isLane && (this.#activity === 'loading' || this.lastCommand?.spread?.kind === 'all')) return false
    // Only reading detects that a blocked client has gone, or finds the further keys that a loading one needs.
    return heldBytes <= limits.outputPauseBytes
  }

  /** Whether the client is waiting for another shard, as opposed to a local blocking command or pause. */
  get #isWaitingRemotely(): boolean {
    return this.isBlocked && (this.hasForwarded || this.deferred !== undefined || this.isChangingUsers)
  }

  /** Handles end of input. Pending writes are still answered, but a client blocked on a key is treated as gone. */
  #ended(): void {
    if (this.isBlocked && !this.#isWaitingRemotely) {
      this.disconnect()
      return
    }
    this.#reach('input-closed')
    this.updateFlow()
    this.closeIfDone()
    this.endIfAnswered()
  }

  #send(chunk: SliceSource, start: number, end: number): void {
    const isOut = this.#connection.send(chunk.bytes, start, end)
    this.#host.sent(this, end - start)
    if (isOut) this.#release(chunk, end - start)
    else this.#pinned = { chunk, start, end }
    this.#isDraining = !isOut || this.#connection.pendingBytes > 0
    if (this.#isDraining) this.updateFlow()
  }

  #drained(): void {
    this.#isDraining = false
    const pinned = this.#pinned
    this.#pinned = undefined
    if (pinned !== undefined) this.#release(pinned.chunk, pinned.end - pinned.start)
    let sent = 0
    while (sent < this.#backlog.length && !this.#isDraining && !this.isClosed) {
      const { chunk, start, end } = this.#backlog[sent++]
      this.#send(chunk, start, end)
    }
    this.#backlog.splice(0, sent)
    if (!this.#isDraining) this.#onDrained?.()
    this.updateFlow()
    this.proceed()
  }

  /** After output was sent, resumes the client's commands or finishes closing. */
  proceed(): void {
    if (this.#activity === 'stalled' && this.hasCapacity) this.#host.runLater(this)
    this.endIfAnswered()
  }

  #release(chunk: SliceSource, bytes: number): void {
    this.outputBytes -= bytes
    chunk.release()
  }

  #closed(error: Error | undefined): void {
    this.#reach('closed')
    this.#wasReset = isReset(error)
    if (this.#wasReset) this.#onReset?.()
    this.followed?.end()
    this.order?.drop()
    this.#dropBacklog()
    const pinned = this.#pinned
    this.#pinned = undefined
    if (pinned !== undefined) this.#release(pinned.chunk, pinned.end - pinned.start)
    this.parser.release()
    this.entry?.close()
    this.#host.closed(this, error)
  }

  /** Drops the queued output. A slice already passed to the socket is kept until the socket reports that it is closed. */
  #dropBacklog(): void {
    for (const { chunk, start, end } of this.#backlog) this.#release(chunk, end - start)
    this.#backlog.length = 0
    this.#onDrained?.()
  }
}
