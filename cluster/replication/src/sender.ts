/**
 * Ships a leader's log to one node: attach, then pipelined appends, with a snapshot if the log no longer reaches back.
 *
 * Nothing is queued for a slow follower: beyond the window, batches are read from the log when it has room again.
 * Any failure ends the session, and the next tick starts another.
 */

import { assert, hasCode, MiB, type OrbitError } from '@orbitkv/base'
import { type EncodedBatches, Loads, type LogSnapshot, missed } from '@orbitkv/engine'
import type { UpkeepJob } from '@orbitkv/runtime'
import type { ReplicaLog } from '@orbitkv/store'
import type { Fence } from './core/epochs.ts'
import { electionTicks } from './core/progress.ts'
import { type ReplicaId, votersOf } from './core/quorum.ts'
import { replicationErrors } from './errors.ts'
import type { Acknowledged, FollowerStatus, ReplicaContext } from './protocol.ts'

const windowBytes = 4 * MiB
const windowMessages = 16

/** What a sender needs from its leader. */
export interface Source {
  readonly id: ReplicaId
  readonly fence: Fence
  readonly log: ReplicaLog
  readonly progress: { readonly round: number; readonly committed: number }
  /** The head of the log when the last round started. Later batches wait for the next. */
  readonly roundHead: number
  /** 0 without a lease. */
  readonly holdMs: number
  readonly isDormant: boolean
  /** As `log.read`. The bytes are valid until the next read of any source. */
  read(after: number): EncodedBatches | undefined
  acknowledge(replica: ReplicaId, durable: number, round: number): void
}

interface Session {
  readonly replica: ReplicaId
  /** A learner's backlog up to this position is throttled. Later writes are not, or it might never catch up. */
  readonly throttledUntil: number
  sent: number
  round: number
  /** The commit position that the follower is known to have applied. */
  committed: number
  bytesInFlight: number
  messagesInFlight: number
  isInstalling: boolean
  /** The last round for which the follower has confirmed a dormant heartbeat. */
  dormantRound?: number
  /** Loads the batches that are not in memory. Meanwhile the follower gets only empty rounds. */
  readonly loads: Loads
  isLoading: boolean
  transfer?: Transfer | undefined
}

interface Transfer {
  readonly id: string
  readonly snapshot: LogSnapshot
  readonly chunks: AsyncIterator<Uint8Array>
  readonly upkeep: UpkeepJob
  sentBytes: number
}

export class Sender {
  /** The node is fenced by another election of this epoch, so it will never follow in it. */
  hasRivalFence = false
  readonly #context: ReplicaContext
  readonly #source: Source
  readonly #node: string
  #session: Session | undefined
  #acknowledged: Acknowledged | undefined
  #isAttaching = false
  #isStopped = false
  /** A follower whose disk is full gets only heartbeats for this long. */
  #pausedTicks = 0
  /** Lag is measured by sampling: how long the follower takes to reach the position that was the head at `atMs`. */
  #sample: { readonly position: number; readonly atMs: number } | undefined
  #sampledLagMs: number | undefined

  constructor(context: ReplicaContext, source: Source, node: string) {
    this.#context = context
    this.#source = source
    this.#node = node
  }

  get status(): FollowerStatus {
    const { clock, tickMs } = this.#context
    const session = this.#session
    const lagMs = Math.max(this.#sampledLagMs ?? 0, this.#sample ? clock.monotonic() - this.#sample.atMs : 0)
    let state: FollowerStatus['state'] = 'catching-up'
    if (session === undefined) state = 'unreachable'
    else if (session.isInstalling) state = 'snapshot'
    else if (this.#sampledLagMs !== undefined && lagMs < (tickMs * electionTicks) / 2) state = 'in-sync'
    const transfer = state === 'snapshot' ? session?.transfer : undefined
    return {
      node: this.#node,
      replica: this.#acknowledged?.replica,
      state,
      lagBatches: this.#source.log.head - (this.#acknowledged?.position ?? 0),
      lagMs,
      snapshotProgress: transfer && transfer.sentBytes / transfer.snapshot.bytes,
    }
  }

  /** Whether the follower expects a heartbeat at the next tick, or owes an answer. */
  get isAwaited(): boolean {
    return this.#session !== undefined && this.#session.dormantRound !== this.#source.progress.round
  }

  tick(): void {
    if (this.#pausedTicks > 0) this.#pausedTicks--
    const session = this.#session
    if (session === undefined) return void this.#attach()
    const { round, committed } = this.#source.progress
    // If the follower needs only the round, the merged heartbeat carries it.
    const isLevel = session.committed === committed && this.#acknowledged?.position === this.#source.log.head
    if (this.#addBeat(session, isLevel && this.#source.isDormant) && isLevel) session.round = round
    // A follower must still hear from its leader while its slow disk keeps the window full.
    if (session.round < round) this.#append(session)
    // A busy follower confirms no round, but it counts as reachable, so that the leader does not step down.
    if (this.#context.isBusy?.(this.#node)) this.#source.acknowledge(session.replica, 0, 0)
  }

  /** Sends new batches and the round, as far as the window allows. With `isTick`, empty rounds are left to `tick`. */
  send(isTick = false): void {
    const { log, progress } = this.#source
    const session = this.#session
    this.#sample ??= { position: log.head, atMs: this.#context.clock.monotonic() }
    if (session === undefined || session.isInstalling) return
    try {
      if (this.#pausedTicks === 0) this.#sendBatches(session)
      if (!isTick && session.round < progress.round && session.messagesInFlight < windowMessages) this.#append(session)
    } catch (error) {
      if (!hasCode(error, 'engine.compacted')) this.#fail(session, error)
      else this.#sendSnapshot(session).catch((failure: unknown) => this.#fail(session, failure))
    }
  }

  async chunk(id: string): Promise<Uint8Array | undefined> {
    const { throttle, shard } = this.#context
    await this.#session?.transfer?.upkeep.rest()
    const transfer = this.#session?.transfer
    if (transfer?.id !== id) throw replicationErrors.not_ready({ shard })
    const { done, value } = await transfer.chunks.next()
    if (done) return undefined
    transfer.sentBytes += value.length
    throttle.charge(value.length)
    return value
  }

  stop(): void {
    this.#isStopped = true
    this.#endSession()
  }

  async #attach(): Promise<void> {
    if (this.#isAttaching) return
    this.#isAttaching = true
    const { id, fence, log, holdMs } = this.#source
    try {
      const acknowledged = this.#acknowledged
      const request = { fence, leader: id, epochs: log.epochs(), head: log.head, acknowledged, holdMs }
      const { replica, position } = await this.#context.call(this.#node, 'attach', request)
      if (this.#isStopped) return
      assert(position <= log.head, 'an attached log is a prefix of the log of its leader')
      this.#acknowledged = { replica, position }
      this.#session = {
        replica,
        throttledUntil: votersOf(fence).includes(replica) ? 0 : log.head,
        sent: position,
        round: 0,
        committed: 0,
        bytesInFlight: 0,
        messagesInFlight: 0,
        isInstalling: false,
        loads: new Loads(),
        isLoading: false,
      }
      this.#onReply(this.#session, position, 0)
    } catch (error) {
      this.hasRivalFence ||= hasCode(error, 'replication.fenced') && (error as OrbitError).details.epoch === fence.epoch
      this.#context.onError(error)
    } finally {
      this.#isAttaching = false
    }
  }

  #sendBatches(session: Session): void {
    const { throttle } = this.#context
    while (session.bytesInFlight < windowBytes && session.messagesInFlight < windowMessages) {
      if (session.sent >= this.#source.roundHead) return
      const isThrottled = session.sent < session.throttledUntil
      if (isThrottled && throttle.delayMs > 0) return
      const batches = this.#read(session)
      if (batches === undefined) return
      if (isThrottled) throttle.charge(batches.bytes.length)
      session.sent = batches.last
      this.#append(session, batches.bytes)
    }
  }

  /** The next batches. If they are on disk, it returns none, and sends again once they are loaded. */
  #read(session: Session): EncodedBatches | undefined {
    const { loads } = session
    if (session.isLoading) return undefined
    const batches = loads.attempt(() => this.#source.read(session.sent))
    if (batches !== missed) {
      loads.advanced()
      return batches
    }
    session.isLoading = true
    void loads.wait().then(() => {
      session.isLoading = false
      if (session === this.#session) this.send()
    })
    return undefined
  }

  #append(session: Session, batches?: Uint8Array): void {
    const { round, committed } = this.#source.progress
    const bytes = batches?.length ?? 0
    session.round = round
    session.bytesInFlight += bytes
    session.messagesInFlight++
    const onError = (error: unknown): void => this.#fail(session, error)
    const onDurable = (durable: number): void => {
      session.bytesInFlight -= bytes
      session.messagesInFlight--
      session.committed = Math.max(session.committed, Math.min(committed, durable))
      try {
        this.#onReply(session, durable, round)
      } catch (error) {
        onError(error)
      }
    }
    const { append, call, shard } = this.#context
    const { election } = this.#source.fence
    if (append !== undefined) append(this.#node, [shard, election, committed, batches], { onDurable, onError })
    else call(this.#node, 'append', election, committed, batches && Buffer.from(batches)).then(onDurable, onError)
  }

  /**
   * Adds the session to the merged heartbeat, even if it is active, so that the roster does not change with the load.
   * Returns false if heartbeats are not merged.
   */
  #addBeat(session: Session, isDormant: boolean): boolean {
    const { heartbeats, shard } = this.#context
    if (heartbeats === undefined) return false
    const { round } = this.#source.progress
    const isWanted = (): boolean => session === this.#session
    const onError = (error: unknown): void => this.#fail(session, error)
    const onAnswer = (isConfirmed: boolean): void => {
      if (isConfirmed && isDormant) session.dormantRound = round
      try {
        if (isConfirmed) this.#onReply(session, this.#acknowledged!.position, round)
        // The heartbeat did not confirm this shard. An append finds the replica in any worker, or fails with a reason.
        else if (isWanted()) this.#append(session)
      } catch (error) {
        onError(error)
      }
    }
    const { election } = this.#source.fence
    heartbeats.add(this.#node, { shard, election, isDormant, isWanted, onAnswer, onError })
    return true
  }

  async #sendSnapshot(session: Session): Promise<void> {
    const { call, newId, report } = this.#context
    session.isInstalling = true
    this.#releaseSnapshot(session)
    const snapshot = await this.#source.log.exportSnapshot()
    if (session !== this.#session) return snapshot.release()
    session.transfer = {
      id: newId(),
      snapshot,
      chunks: snapshot.chunks[Symbol.asyncIterator](),
      sentBytes: 0,
      // The shard may lack a copy meanwhile, so only the limit slows the transfer.
      upkeep: this.#context.throttle.newJob(1),
    }
    report('info', 'sending a snapshot', { to: this.#node, bytes: snapshot.bytes })
    session.sent = await call(this.#node, 'install', this.#source.fence.election, session.transfer.id)
    session.isInstalling = false
    this.#onReply(session, session.sent, 0)
  }

  #onReply(session: Session, durable: number, round: number): void {
    if (session !== this.#session) return
    const { replica } = session
    const { progress, roundHead } = this.#source
    this.#acknowledged = { replica, position: Math.max(durable, this.#acknowledged?.position ?? 0) }
    if (this.#sample !== undefined && durable >= this.#sample.position) {
      this.#sampledLagMs = this.#context.clock.monotonic() - this.#sample.atMs
      this.#sample = undefined
    }
    if (session.sent < roundHead || session.round < progress.round) this.send()
    // The snapshot protects the log after it from compaction, so it is kept until the follower has caught up.
    if (!session.isInstalling && session.sent >= roundHead) this.#releaseSnapshot(session)
    this.#source.acknowledge(replica, durable, round)
  }

  #fail(session: Session, error: unknown): void {
    if (session !== this.#session) return
    this.#endSession()
    if (hasCode(error, 'engine.full') || hasCode(error, 'disk.full')) this.#pausedTicks = electionTicks
    this.#context.onError(error)
  }

  #endSession(): void {
    if (this.#session !== undefined) this.#releaseSnapshot(this.#session)
    this.#session = undefined
    this.#sampledLagMs = undefined
  }

  #releaseSnapshot(session: Session): void {
    const { transfer } = session
    if (transfer === undefined) return
    session.transfer = undefined
    Promise.resolve(transfer.chunks.return?.())
      .finally(() => transfer.snapshot.release())
      .catch(this.#context.onError)
  }
}
