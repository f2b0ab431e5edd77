/**
 * A leader's state for one epoch: what has committed and which replies may leave (rules 5 and 8). No I/O, and time
 * arrives as ticks.
 *
 * Messages go out in numbered rounds. A reply waits for a quorum to answer a round that started after it was queued,
 * which proves that no later epoch had a leader by then. A round costs about the same whatever it carries, so only a few
 * are under way at once, and what arrives meanwhile shares the next.
 */

import { assert } from '@orbitkv/base'
import type { AckLevel } from '@orbitkv/store'
import { quorumValue, type ReplicaId, type ReplicaSet, votersOf } from './quorum.ts'

/** Ticks in an election timeout. A leader sends a heartbeat on each, unless its shard is dormant. */
export const electionTicks = 20
export const replyTicksMax = 50
/** With more uncommitted batches than this, writes at level `one` wait for a quorum. */
const uncommittedMax = 4096
const roundsInFlightMax = 2
const levels: readonly AckLevel[] = ['one', 'quorum', 'all']

export interface Waiter<Reply> {
  readonly reply: Reply
  readonly level: AckLevel
  readonly position: number
  readonly round: number
  readonly tick: number
}

export class Progress<Reply> {
  /** 0 until the epoch's first entry commits. */
  committed = 0
  round = 0
  /** The last round that a quorum has answered. */
  confirmed = 0
  readonly #set: ReplicaSet
  readonly #self: ReplicaId
  readonly #start: number
  readonly #replicas = new Map<ReplicaId, { durable: number; round: number; tick: number }>()
  /** Each in order of position and round. */
  readonly #waiters: Record<AckLevel, Waiter<Reply>[]> = { one: [], quorum: [], all: [] }
  /** The last round that a waiter needs. */
  #wanted = 0
  #tick = 0
  /** The last tick at which the leader's own disk made progress or held up no commit. */
  #syncedTick = 0

  /** `start` is the position of the epoch's first entry. */
  constructor(set: ReplicaSet, self: ReplicaId, start: number) {
    assert(votersOf(set).includes(self), 'a leader is a voter')
    this.#set = set
    this.#self = self
    this.#start = start
  }

  get isIdle(): boolean {
    return levels.every((level) => this.#waiters[level].length === 0)
  }

  get isRoundDue(): boolean {
    return this.#wanted > this.round && this.round - this.confirmed < roundsInFlightMax
  }

  /** Whether a quorum has answered within the election timeout. */
  get hasQuorum(): boolean {
    return this.#tick - quorumValue(this.#set, (id) => this.#replicas.get(id)?.tick ?? 0) <= electionTicks
  }

  /** Whether the leader's own disk has held up, for an election timeout, entries that a quorum of the others has synced. */
  get isDiskStalled(): boolean {
    return this.#tick - this.#syncedTick > electionTicks
  }

  /** The position up to which every voter has synced the log. */
  get durableOnAll(): number {
    return Math.min(...votersOf(this.#set).map((id) => this.durable(id)))
  }

  durable(replica: ReplicaId): number {
    return this.#replicas.get(replica)?.durable ?? 0
  }

  wait(position: number, wanted: AckLevel, reply: Reply): void {
    const level = wanted === 'one' && position - this.committed > uncommittedMax ? 'quorum' : wanted
    this.#wanted = this.round + 1
    this.#waiters[level].push({ reply, level, position, round: this.#wanted, tick: this.#tick })
  }

  startRound(): void {
    this.acknowledge(this.#self, 0, ++this.round)
  }

  /** A replica in this epoch has synced the leader's log up to `durable`, and has answered `round`. */
  acknowledge(replica: ReplicaId, durable: number, round: number): void {
    assert(round <= this.round, 'only a round that has started is answered')
    if (replica === this.#self && durable > this.durable(replica)) this.#syncedTick = this.#tick
    this.#replicas.set(replica, {
      durable: Math.max(durable, this.durable(replica)),
      round: Math.max(round, this.#replicas.get(replica)?.round ?? 0),
      tick: this.#tick,
    })
    this.confirmed = quorumValue(this.#set, (id) => this.#replicas.get(id)?.round ?? 0)
    const onQuorum = quorumValue(this.#set, (id) => this.durable(id))
    // A store publishes only what its own disk holds.
    const position = Math.min(onQuorum, this.durable(this.#self))
    // An entry of an earlier epoch can still be overwritten while it is on a quorum, until one of this epoch is too.
    if (position < this.#start) return
    assert(position >= this.committed, 'the commit position never falls')
    this.committed = position
  }

  /** Removes and returns the waiters whose level is met. */
  takeReady(): Waiter<Reply>[] {
    return this.#take(({ level, position, round }) => {
      if (level === 'one') return position <= this.durable(this.#self)
      if (position > this.committed || round > this.confirmed) return false
      return level === 'quorum' || position <= this.durableOnAll
    })
  }

  /** Removes and returns the waiters that have timed out. */
  tick(): Waiter<Reply>[] {
    this.#tick++
    if (quorumValue(this.#set, (id) => this.durable(id)) <= this.durable(this.#self)) this.#syncedTick = this.#tick
    return this.#take(({ tick }) => this.#tick - tick > replyTicksMax)
  }

  #take(isDue: (waiter: Waiter<Reply>) => boolean): Waiter<Reply>[] {
    let taken: Waiter<Reply>[] = []
    for (const level of levels) {
      const queue = this.#waiters[level]
      let count = 0
      while (count < queue.length && isDue(queue[count])) count++
      if (count > 0) taken = taken.concat(queue.splice(0, count))
    }
    return taken
  }
}
