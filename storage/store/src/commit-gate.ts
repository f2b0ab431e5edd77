/**
 * Holds the store's role, and routes writes that await acknowledgement to the current commit policy: the local disk
 * (committer.ts), or the policy passed to `lead`.
 *
 * Invariant: every waiter is called exactly once, and never with success after its leader has stepped down.
 */

import { assert, InFlightMap } from '@orbitkv/base'
import type { Engine } from '@orbitkv/engine'
import type { Committer, Done } from './committer.ts'
import { storeErrors } from './errors.ts'
import type { AckLevel, CommitPolicy, Role } from './replication/types.ts'
import type { Durability } from './types.ts'

/** See `ShardOwner.holdLaterReplies`. */
interface ReplyHold {
  readonly revision: number
  readonly waiters: Parameters<CommitGate['settle']>[]
}

export class CommitGate {
  role: Role
  /**
   * Counts changes between leader and follower. Work that was prepared before such a change must not be appended after
   * it.
   */
  tenure = 0
  readonly #engine: Engine
  readonly #local: Committer
  readonly #path: string
  #policy: CommitPolicy | undefined
  readonly #pending = new InFlightMap<Done, Done>()
  #hold: ReplyHold | undefined

  constructor(engine: Engine, local: Committer, path: string) {
    this.#engine = engine
    this.#local = local
    this.#path = path
    this.role = engine.replication === undefined ? 'leader' : 'follower'
  }

  /** Whether commits depend only on the local disk, in which case no other replica can be ahead. */
  get isLocal(): boolean {
    return this.role === 'leader' && this.#policy === undefined
  }

  /** Whether a reply based on the latest state may be sent without waiting. */
  get settled(): boolean {
    return this.#engine.publishedPosition === this.#engine.appendedPosition && this.isLocal && !this.#isHeld
  }

  /** Whether this replica is known to have every committed write, and may show them. */
  get isCurrent(): boolean {
    return this.role === 'leader' && (this.#policy === undefined || this.#policy.hasLease?.() === true) && !this.#isHeld
  }

  get #isHeld(): boolean {
    return this.#hold !== undefined && this.#engine.appendedRevision > this.#hold.revision
  }

  holdLaterReplies(): () => void {
    assert(this.#hold === undefined, 'replies have one hold at a time')
    const hold: ReplyHold = { revision: this.#engine.appendedRevision, waiters: [] }
    this.#hold = hold
    return () => {
      if (this.#hold !== hold) return
      this.#hold = undefined
      for (const [durability, done, , level] of hold.waiters) this.settle(durability, done, false, level)
    }
  }

  get waiting(): number {
    return this.#local.waiting + this.#pending.size
  }

  assertLeader(tenure: number = this.tenure): void {
    if (this.role !== 'leader' || tenure !== this.tenure) throw storeErrors.not_leader({ path: this.#path })
  }

  /** Calls `done` once everything appended so far has committed. For `now`, see `Committer.settle`. */
  settle(durability: Durability, done: Done, now: boolean, level: AckLevel = 'quorum'): void {
    if (this.role !== 'leader') done(storeErrors.not_leader({ path: this.#path }))
    else if (this.#isHeld) this.#hold?.waiters.push([durability, done, now, level])
    else if (this.#policy === undefined) this.#local.settle(durability, done, now)
    else {
      const once: Done = (error) => this.#pending.take(once)?.(error)
      this.#pending.set(once, done)
      this.#policy.settle(this.#engine.appendedPosition, level, once)
    }
  }

  /** See `ShardOwner.writeLog`. */
  writeLog(): void {
    if (this.isLocal) this.#local.write()
  }

  lead(policy: CommitPolicy | undefined): void {
    this.role = 'leader'
    this.tenure++
    this.#policy = policy
    this.#local.resume(this.#engine.replication?.durablePosition ?? 0)
  }

  follow(): void {
    this.role = 'follower'
    this.tenure++
    this.#policy = undefined
    const held = this.#hold?.waiters.map(([, done]) => done) ?? []
    this.#hold = undefined
    const lost = storeErrors.leadership_lost({ path: this.#path })
    for (const done of [...this.#local.suspend(), ...this.#pending.list().map(([once]) => once), ...held]) done(lost)
  }
}
