/**
 * One transaction on its coordinator, from its first lock to its decision.
 *
 * It asks all shards at once to lock and prepare their parts, and a shard whose locks are taken answers "busy" instead of
 * waiting. The transaction then keeps its parts on lower shards, gives up those on higher ones, and waits at that shard.
 * For example, with parts on shards 1, 4 and 7, and a lock taken on shard 4:
 *
 *   round 0   prepare 1, 4 and 7   1 and 7 vote, and 4 is busy
 *             release 7            the holder on 4 may need 7, and would wait for ever
 *   round 1   prepare 4, waiting   4 votes once the holder has finished
 *             prepare 7            7 votes, so the transaction is decided
 *
 * Invariants:
 * 1. While it waits at a shard, it keeps no lock on a higher one, so transactions cannot deadlock. It never gives up the
 *    shard at which it has waited for a higher one, so it cannot starve.
 * 2. A part is given up only after its reply, and a lost reply aborts the transaction. `release` names its round, so a
 *    late or repeated one cannot end the part of a later round.
 * 3. `prepare` runs at most once in a round: it is not idempotent, so the router resends it only if it has not run. A
 *    repetition could arrive after the part was applied, and a repeated `commit` would then apply it again.
 * 4. Checks run while every part is held, and run again if any part is taken anew.
 * 5. A transaction that explores holds all of its reservations at one moment, after it has taken the last.
 *
 * ../scenarios has more examples.
 */

import { assert, hasCode } from '@orbitkv/base'
import { type Reply, routingErrors } from '@orbitkv/routing'
import { loadAndRun, type Shard, type Unlock } from '@orbitkv/shard'
import type { Place } from './admission.ts'
import { type PreparedParts, participantOf } from './participant.ts'
import type { Check, Message, Part, Plan, Prepare, Reserve, Step, Vote } from './protocol.ts'
import { serviceName } from './protocol.ts'

export type TransactionState =
  /** It reserves slots and lets its plan read other shards. Nothing is logged yet. */
  | 'exploring'
  /** It locks its parts, which the other shards log. */
  | 'preparing'
  /** It holds every part, and asks the shards that have only a check. */
  | 'checking'
  /** Every shard has agreed, or one has refused. The coordinator decides. */
  | 'voted'
  /** The decision is in the coordinator's log, so every part will be applied. */
  | 'decided'
  /** It will never commit. */
  | 'aborted'

const transitions: Readonly<Record<TransactionState, readonly TransactionState[]>> = {
  exploring: ['preparing', 'aborted'],
  preparing: ['checking', 'voted', 'aborted'],
  checking: ['preparing', 'voted', 'aborted'],
  voted: ['decided', 'aborted'],
  decided: [],
  aborted: [],
}

/** Locks a part and returns its vote, or undefined if the shard is busy and the part may not wait. */
type Take = (shard: number, part: Part, mayWait: boolean) => Promise<Vote | undefined>

const lostReplyCodes = ['routing.outcome_unknown', 'routing.timeout', 'store.leadership_lost']

export class Transaction {
  readonly id: string
  /** The other shards that have prepared, with the revision of their record. */
  readonly prepared: Map<number, number> = new Map()
  /** The shards that passed a check, with the revision that they read. */
  readonly checked: Map<number, number> = new Map()
  /** The coordinator's own work, once it has voted. */
  ownWork: unknown
  readonly #shard: Shard
  readonly #place: Place
  readonly #ownParts: PreparedParts
  readonly #plan: Plan<unknown, unknown, unknown>
  #state: TransactionState
  #round = 0
  /** The shards that may hold locks, each with a promise that resolves once it has answered the last message. */
  readonly #contacted = new Map<number, Promise<unknown>>()
  readonly #reserved = new Set<number>()
  #unlockOwn: Unlock | undefined

  constructor(id: string, plan: Plan<unknown, unknown, unknown>, place: Place, ownParts: PreparedParts) {
    const { shard } = place
    this.id = id
    this.#place = place
    this.#plan = plan
    this.#shard = shard
    this.#ownParts = ownParts
    this.#state = plan.explore === undefined ? 'preparing' : 'exploring'
  }

  /** Returns the votes of the parts. If a shard refused, its vote is the last. */
  async collectVotes(): Promise<Vote[]> {
    const parts = new Map(this.#state === 'exploring' ? await this.#explore() : this.#plan.parts)
    const checks = new Map(this.#plan.checks)
    const votes = new Map<number, Vote>()
    let busy: number[] = []
    for (;;) {
      for (const shard of busy) {
        parts.set(shard, checks.get(shard)!)
        checks.delete(shard)
      }
      let refusal = await this.#takeAll(parts, votes, this.#prepare, busy.length > 0)
      busy = []
      if (refusal === undefined && checks.size > 0) refusal = await this.#checkAll(checks, busy)
      if (refusal !== undefined || busy.length === 0) {
        assert(refusal !== undefined || votes.size === parts.size, 'a transaction commits once every part has voted')
        this.#enter('voted')
        return refusal === undefined ? inLockOrder(votes).map(([, vote]) => vote) : [refusal]
      }
      this.#enter('preparing')
      this.#giveUpAbove(busy[0], votes)
    }
  }

  /** Unlocks everything, except the prepared parts of a transaction that is decided. */
  end(state: 'decided' | 'aborted'): void {
    this.#enter(state)
    this.#unlockOwn?.()
    for (const [shard, answered] of this.#contacted) {
      if (state === 'decided' && this.prepared.has(shard)) continue
      // A participant that misses this will inquire.
      void answered.then(() => this.#notify(shard, { kind: 'abort', id: this.id }))
    }
  }

  #enter(state: TransactionState): void {
    assert(transitions[this.#state].includes(state), 'a transaction follows its transitions')
    this.#state = state
  }

  /** Adds the parts that it lacks to `votes`. Returns the refusal of the lowest shard, if there is one. */
  async #takeAll(
    parts: ReadonlyMap<number, Part>,
    votes: Map<number, Vote>,
    take: Take,
    mustWait = false,
  ): Promise<Vote | undefined> {
    const ordered = inLockOrder(parts)
    while (votes.size < ordered.length) {
      const missing = ordered.slice(votes.size)
      const [[lowest, part]] = missing
      assert(!votes.has(lowest), 'the parts that are held are the lowest')
      // A part that is taken alone may wait. The coordinator's own costs no message, so overlapping it would gain nothing.
      const { id } = this.#shard
      const isAlone = mustWait || lowest === id || missing.every(([shard]) => shard === lowest || shard === id)
      const replies = isAlone ? [take(lowest, part, true)] : await this.#tryAll(missing, take)
      mustWait = false
      for (const [i, reply] of replies.entries()) {
        const [shard] = missing[i]
        const vote = await reply
        if (vote?.canCommit === false) return vote
        if (vote !== undefined) {
          votes.set(shard, vote)
          continue
        }
        await Promise.all(replies)
        this.#giveUpAbove(shard, votes)
        mustWait = true
        break
      }
    }
    return undefined
  }

  /** Asks without waiting. If the coordinator's own part fails, the higher shards are not asked. */
  async #tryAll(parts: readonly [number, Part][], take: Take): Promise<Promise<Vote | undefined>[]> {
    const index = parts.findIndex(([shard]) => shard === this.#shard.id)
    const own = index < 0 ? undefined : take(...parts[index], false)
    const isStopped = own !== undefined && (await own.catch(() => undefined))?.canCommit !== true
    const asked = isStopped ? parts.slice(0, index + 1) : parts
    return asked.map(([shard, part], i) => handled(i === index ? own! : take(shard, part, false)))
  }

  #giveUpAbove(busy: number, votes: Map<number, Vote>): void {
    const message: Message = { kind: 'release', id: this.id, round: this.#round++ }
    for (const shard of votes.keys()) if (shard > busy) votes.delete(shard)
    if (this.#shard.id > busy) this.#unlockOwn?.()
    for (const shard of this.#contacted.keys()) {
      if (shard <= busy || !(this.prepared.delete(shard) || this.#reserved.delete(shard))) continue
      // If this is lost, the part of the next round replaces the old one.
      this.#notify(shard, message)
    }
  }

  readonly #prepare: Take = async (shard, part, mayWait) => {
    const isReserved = this.#reserved.has(shard)
    if (!isReserved) this.#place.noteLockRequest()
    if (shard === this.#shard.id) return this.#lockOwn(part, mayWait)
    const message: Prepare = { ...this.#fieldsOf(part, mayWait), kind: 'prepare' }
    const step = await this.#lock<Step<Vote>>(shard, isReserved ? { ...message, isReserved } : message, part)
    if (step?.value.hasWaited) this.#place.hasWaitedForLock = true
    if (step?.value.canCommit) this.prepared.set(shard, step.revision)
    return step?.value
  }

  /** The coordinator's part needs no record: if it loses its locks with its role, it can no longer decide either. */
  async #lockOwn(part: Part, mayWait: boolean): Promise<Vote | undefined> {
    const { locks } = this.#shard
    const { keys } = part
    if (!locks.isFree(part.slots, keys)) {
      if (!mayWait) return undefined
      this.#place.hasWaitedForLock = true
    }
    this.#unlockOwn = await locks.acquire(part.slots, keys)
    return loadAndRun(this.#shard, () => {
      const vote = participantOf(this.#shard, this.#plan.service).vote(part.work)
      this.ownWork = vote.work ?? part.work
      return vote
    })
  }

  /** Returns a refusal, if there is one. Adds the shards that are busy to `busy`, in ascending order. */
  async #checkAll(checks: ReadonlyMap<number, Part>, busy: number[]): Promise<Vote | undefined> {
    this.#enter('checking')
    const { service } = this.#plan
    const replies = inLockOrder(checks).map(([shard, part]) => {
      const message: Check = { kind: 'check', service, slots: part.slots, keys: part.keys, work: part.work }
      return [shard, handled(this.#send<Step<Vote> | undefined>(shard, message, part))] as const
    })
    for (const [shard, reply] of replies) {
      const { value: step, revision } = await reply
      if (step === undefined) busy.push(shard)
      else if (!step.value.canCommit) return step.value
      // Both include what was read. The step's revision is durable on a single server, and the reply's in a cluster.
      else this.checked.set(shard, Math.min(step.revision, revision))
    }
    return undefined
  }

  /** Reserves the plan's parts and lets it explore. Returns the parts to prepare. */
  async #explore(): Promise<[number, Part][]> {
    const reserveLocks: Take = (shard, part, mayWait) => this.#reserve(shard, { ...part, work: undefined }, mayWait)
    await this.#takeAll(this.#plan.parts, new Map(), reserveLocks)
    let hasGrown = false
    const works = await this.#plan.explore!((shard, part) => {
      hasGrown ||= part.slots.length > 0
      return this.#reserve(shard, part, false)
    })
    assert(!works.has(this.#shard.id), "the coordinator's own work is left to `decide`")
    // A shard that was only read may have lost its locks before the last ones were taken elsewhere.
    const unconfirmed = hasGrown ? [...this.#reserved].filter((shard) => !works.has(shard)) : []
    await Promise.all(unconfirmed.map((shard) => reserveLocks(shard, { slots: [], work: undefined }, false)))
    this.#enter('preparing')
    return Array.from(works, ([shard, work]) => [shard, { slots: [], work }])
  }

  async #reserve(shard: number, part: Part, mayWait: boolean): Promise<Vote | undefined> {
    const isReserved = this.#reserved.has(shard)
    const message: Reserve = { ...this.#fieldsOf(part, mayWait), kind: 'reserve', isReserved, mayWait }
    if (part.slots.length > 0) this.#place.noteLockRequest()
    const vote = await this.#lock<Vote>(shard, message, part)
    if (vote?.hasWaited) this.#place.hasWaitedForLock = true
    if (vote !== undefined) this.#reserved.add(shard)
    return vote
  }

  #fieldsOf({ slots, keys, work }: Part, mayWait: boolean): Omit<Prepare, 'kind'> {
    const { service } = this.#plan
    return { id: this.id, coordinator: this.#shard.id, service, slots, work, keys, mayWait, round: this.#round }
  }

  /** Sends a message that may take locks. */
  #lock<Value>(shard: number, message: Prepare | Reserve, part: Part): Promise<Value | undefined> {
    const reply =
      shard === this.#shard.id
        ? this.#reserveOwn(message as Reserve, part)
        : this.#send(shard, message, part).then(({ value }) => value)
    this.#contacted.set(shard, Promise.allSettled([reply]))
    return reply as Promise<Value | undefined>
  }

  async #reserveOwn(message: Reserve, part: Part): Promise<Vote | undefined> {
    for (const slot of ownedSlotsOf(part))
      if (!this.#shard.owns(slot)) throw routingErrors.wrong_shard({ shard: this.#shard.id, slot })
    return this.#ownParts.reserve(message)
  }

  async #send<Value>(shard: number, message: Prepare | Reserve | Check, part: Part): Promise<Reply<Value>> {
    const options = { slots: ownedSlotsOf(part), idempotent: message.kind === 'check', job: this.#place }
    try {
      return await this.#shard.router.call<Value>(shard, serviceName, message, options)
    } catch (error) {
      // Whether or not the part was prepared, the transaction aborts, so its outcome is known.
      throw lostReplyCodes.some((code) => hasCode(error, code)) ? routingErrors.unavailable({ shard }) : error
    }
  }

  #notify(shard: number, message: Extract<Message, { kind: 'abort' | 'release' }>): void {
    const { id, router, signal } = this.#shard
    if (signal.aborted) return
    const sent =
      shard === id
        ? this.#ownParts.abort(message)
        : router.call(shard, serviceName, message, { idempotent: message.kind === 'release' })
    sent?.catch(() => {})
  }
}

function inLockOrder<Value>(byShard: ReadonlyMap<number, Value>): [number, Value][] {
  return [...byShard].sort(([a], [b]) => a - b)
}

/** The slots that a shard must still own to take the part. */
function ownedSlotsOf({ slots, lastSlot }: Part): readonly number[] {
  return slots === 'all' ? [lastSlot!] : slots
}

/** Marks a reply that may never be awaited, because that of a lower shard ends the transaction. */
function handled<Value>(reply: Promise<Value>): Promise<Value> {
  reply.catch(() => {})
  return reply
}
