/** The quorum commit policy for one epoch: drives core/progress.ts with the local log and one sender for each other node. */

import { assert, MiB } from '@orbitkv/base'
import type { EncodedBatches } from '@orbitkv/engine'
import type { AckLevel, CommitPolicy, ReplicaLog } from '@orbitkv/store'
import { Activity, dormantTicks } from './core/dormancy.ts'
import { epochAt, type Fence } from './core/epochs.ts'
import { holdTicks, Lease } from './core/lease.ts'
import { Progress, replyTicksMax } from './core/progress.ts'
import { nodeOf, type ReplicaId, votersOf } from './core/quorum.ts'
import { replicationErrors } from './errors.ts'
import type { FollowerStatus, ReplicaContext } from './protocol.ts'
import { Sender, type Source } from './sender.ts'

type Done = (error?: Error) => void

const messageBytesMax = 1 * MiB
/** Every leader reads its log into this. A new buffer for each round would trigger a full collection every 64 MiB. */
let readBuffer: Uint8Array | undefined

export class Leader implements CommitPolicy, Source {
  readonly id: ReplicaId
  readonly fence: Fence
  readonly log: ReplicaLog
  readonly progress: Progress<Done>
  readonly senders = new Map<string, Sender>()
  readonly holdMs: number
  roundHead = 0
  readonly #context: ReplicaContext
  readonly #lease: Lease | undefined
  readonly #onEstablished: () => void
  /** The last read made while a round starts, so that followers at the same position share its bytes. */
  #roundRead: { after?: number; batches?: EncodedBatches | undefined } | undefined
  #syncRequested = 0
  readonly #activity = new Activity()
  #isRoundScheduled = false
  #isStopped = false

  /** The store must append the epoch's first entry next. `onEstablished` runs when that has committed. */
  constructor(
    context: ReplicaContext,
    { id, fence, log }: Pick<Source, 'id' | 'fence' | 'log'>,
    onEstablished: () => void,
  ) {
    assert(epochAt(log.epochs(), log.head) < fence.epoch, 'a leader starts an epoch above all in its log')
    this.id = id
    this.fence = fence
    this.log = log
    this.progress = new Progress(fence, id, log.head + 1)
    this.#context = context
    const takesLease = context.clock.sinceBoot !== undefined && context.wantsLease?.() === true
    this.holdMs = takesLease ? holdTicks * context.tickMs : 0
    this.#lease = this.holdMs > 0 ? new Lease(this.holdMs) : undefined
    this.#onEstablished = onEstablished
  }

  get isEstablished(): boolean {
    return this.progress.committed > 0
  }

  get followers(): FollowerStatus[] {
    return Array.from(this.senders.values(), (sender) => sender.status)
  }

  /** Whether a restored coordinator has issued this epoch twice, and a node has entered the other election. */
  get isEpochContested(): boolean {
    return [...this.senders.values()].some((sender) => sender.hasRivalFence)
  }

  /** The lease's clock, which keeps counting while the machine is suspended. */
  get #nowMs(): number {
    return this.#context.clock.sinceBoot!()
  }

  /** Whether the shard is unused, so that its heartbeats may be too far apart to keep a lease. */
  get isDormant(): boolean {
    return this.#activity.isUnused && this.log.head === this.progress.committed
  }

  /** Whether a quorum, and every follower that is attached, has confirmed a dormant heartbeat for the last round. */
  get maySkipTick(): boolean {
    if (!this.isDormant || this.progress.confirmed < this.progress.round) return false
    for (const sender of this.senders.values()) if (sender.isAwaited) return false
    return true
  }

  get isLeaseHeld(): boolean {
    return !this.#isStopped && this.#lease?.isHeld(this.#nowMs) === true
  }

  /** For metrics. Unlike `isLeaseHeld`, it overlooks the lapse between two heartbeats of a dormant shard. */
  get isRenewingLease(): boolean {
    const lapseMs = this.isDormant ? dormantTicks * this.#context.tickMs : 0
    return !this.#isStopped && this.#lease?.isHeld(this.#nowMs - lapseMs) === true
  }

  /** Called for each strong read, so it keeps the shard awake. */
  hasLease(): boolean {
    this.#activity.note('read')
    return this.isLeaseHeld
  }

  settle(position: number, level: AckLevel, done: Done): void {
    this.#activity.note('write')
    this.progress.wait(position, level, done)
    // This level must not wait for the followers to finish a round.
    if (level === 'one') queueMicrotask(() => this.#syncAndReply())
    this.#scheduleRound()
  }

  /** Ships the log to the voters and to these nodes. */
  setLearners(learners: readonly string[]): void {
    const nodes = new Set([...votersOf(this.fence).map(nodeOf), ...learners])
    nodes.delete(this.#context.node)
    for (const [node, sender] of this.senders) {
      if (nodes.delete(node)) continue
      sender.stop()
      this.senders.delete(node)
    }
    for (const node of nodes) {
      const sender = new Sender(this.#context, this, node)
      this.senders.set(node, sender)
      sender.tick()
    }
  }

  read(after: number): EncodedBatches | undefined {
    const shared = this.#roundRead ?? {}
    readBuffer ??= new Uint8Array(messageBytesMax)
    if (shared.after !== after) shared.batches = this.log.read(after, messageBytesMax, readBuffer)
    shared.after = after
    return shared.batches
  }

  acknowledge(replica: ReplicaId, durable: number, round: number): void {
    if (this.#isStopped) return
    const { progress, log, isEstablished: wasEstablished } = this
    assert(durable <= log.head, 'a replica acknowledges only what its leader has')
    progress.acknowledge(replica, durable, round)
    assert(progress.committed <= log.durable, 'a leader has synced what it commits')
    this.#lease?.confirm(progress.confirmed)
    if (progress.committed > log.committed) log.commit(progress.committed)
    if (this.isEstablished && !wasEstablished) this.#onEstablished()
    this.#reply()
    this.#scheduleRound()
  }

  tick(): void {
    const { shard, tickMs } = this.#context
    this.#activity.tick(this.progress.isIdle)
    for (const { reply, level } of this.progress.tick()) {
      reply(replicationErrors.not_acknowledged({ shard, level, timeoutMs: replyTicksMax * tickMs }))
    }
    this.#startRound({ isTick: true })
    for (const sender of this.senders.values()) sender.tick()
  }

  /** Ends the lease, and then lets the followers vote. The store fails the pending replies when it becomes a follower. */
  stop(): void {
    this.#isStopped = true
    for (const sender of this.senders.values()) sender.stop()
    if (this.#lease === undefined) return
    // A follower that does not hear this waits out its hold.
    for (const node of this.senders.keys()) this.#context.call(node, 'release', this.fence.election).catch(() => {})
  }

  #scheduleRound(): void {
    if (this.#isRoundScheduled || !this.progress.isRoundDue) return
    this.#isRoundScheduled = true
    // A client's pipeline arrives in several reads. Waiting for the end of the turn lets all of them share one round.
    this.#context.beforeSend(() => {
      this.#isRoundScheduled = false
      if (this.progress.isRoundDue) this.#startRound()
    })
  }

  #startRound({ isTick = false } = {}): void {
    if (this.#isStopped) return
    const { progress } = this
    progress.startRound()
    this.#lease?.startRound(progress.round, this.#nowMs)
    // The only voter confirms a round by itself.
    this.#lease?.confirm(progress.confirmed)
    this.roundHead = this.log.head
    this.#roundRead = {}
    for (const sender of this.senders.values()) sender.send(isTick)
    this.#roundRead = undefined
    this.#syncAndReply()
  }

  #syncAndReply(): void {
    if (this.#isStopped) return
    if (this.log.head > this.#syncRequested) {
      this.#syncRequested = this.log.head
      this.log
        .sync()
        .then((durable) => this.acknowledge(this.id, durable, 0))
        .catch(this.#context.onError)
    }
    this.#reply()
  }

  #reply(): void {
    for (const { reply } of this.progress.takeReady()) reply()
  }
}
