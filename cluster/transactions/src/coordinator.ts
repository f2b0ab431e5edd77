/**
 * The coordinating side of two-phase commit, on the leader of one of a transaction's shards.
 *
 * 1. Parts are locked in the order of their shards, so transactions cannot deadlock.
 * 2. The coordinator's own work and the decision are one batch. Its part needs no prepare record: if it loses its locks
 *    with its role, it can no longer decide either.
 * 3. A transaction that is neither running here nor has a decision never commits (presumed abort).
 *    One that has a decision in the store always does, whatever `decide` throws.
 * 4. `prepare` is sent once. A repetition could arrive after the part was applied, and be applied again.
 * 5. A transaction that explores holds all of its reservations at one moment, after it has taken the last.
 */

import { assert, hasCode } from '@orbitkv/base'
import { Loads } from '@orbitkv/engine'
import { type Acknowledgement, type Reply, routingErrors } from '@orbitkv/routing'
import { loadAndRun, runInBackground, type Shard, type Unlock } from '@orbitkv/shard'
import { Admission } from './admission.ts'
import { type PreparedParts, participantOf } from './participant.ts'
import {
  type Decision,
  type Message,
  type Outcome,
  type Part,
  type Plan,
  type Prepare,
  type Reserve,
  type Step,
  serviceName,
  type Vote,
} from './protocol.ts'
import {
  append,
  type Decided,
  decisionChange,
  decisionDelete,
  dependencyChanges,
  isDecided,
  readDecisions,
} from './records.ts'

const retryMs = 500
const lostReplyCodes = ['routing.outcome_unknown', 'routing.timeout', 'store.leadership_lost']

export class Coordinator {
  readonly #shard: Shard
  readonly #idPrefix: string
  readonly #admission: Admission
  readonly #parts: PreparedParts
  #count = 0
  /** Transactions that may still commit, or that have a decision record. */
  readonly #known = new Set<string>()
  /** Decisions that some participant may not have applied, and that nobody is sending. */
  #unsent: Decided[]
  #retryAtMs = 0
  /** The decisions that every participant has applied, and each shard's revision that includes them. */
  #applied: string[] = []
  readonly #appliedRevisions = new Map<number, number>()

  constructor(shard: Shard, idPrefix: string, parts: PreparedParts) {
    this.#parts = parts
    this.#shard = shard
    this.#idPrefix = idPrefix
    this.#admission = new Admission(shard.clock)
    this.#unsent = readDecisions(shard.store.owner)
    for (const { id } of this.#unsent) this.#known.add(id)
  }

  async run<Work, VoteValue, Value, Result>(plan: Plan<Work, VoteValue, Value>): Promise<Outcome<Value, Result>> {
    const id = `${this.#idPrefix}.${(++this.#count).toString(36)}`
    const admitted = this.#admission.enter(id)
    try {
      if (admitted !== undefined) await admitted
      this.#shard.signal.throwIfAborted()
      return await this.#run(id, plan)
    } finally {
      this.#admission.leave(id)
    }
  }

  async #run<Work, VoteValue, Value, Result>(
    id: string,
    plan: Plan<Work, VoteValue, Value>,
  ): Promise<Outcome<Value, Result>> {
    const { owner } = this.#shard.store
    const votes: Vote<VoteValue>[] = []
    /** The other shards that may have prepared, with the revision of their record. */
    const prepared = new Map<number, number>()
    const reserved = new Set<number>()
    let unlock: Unlock | undefined
    let decided: Decided | undefined
    /** Undefined if `decide` failed after it had committed. */
    let decision: Decision<Value> | undefined
    assert(!this.#known.has(id), 'a transaction id is used once')
    this.#known.add(id)
    try {
      const parts = plan.explore === undefined ? inLockOrder(plan.parts) : await this.#explore(id, plan, reserved)
      for (const [shard, part] of parts) {
        if (shard === this.#shard.id) {
          unlock = await this.#shard.locks.acquire(part.slots)
          const vote = () => participantOf(this.#shard, plan.service).vote(part.work) as Vote<VoteValue>
          votes.push(await loadAndRun(this.#shard, vote))
        } else {
          prepared.set(shard, 0)
          const message: Prepare = {
            kind: 'prepare',
            id,
            coordinator: this.#shard.id,
            service: plan.service,
            slots: part.slots,
            work: part.work,
            ...(reserved.delete(shard) && { isReserved: true }),
          }
          const { value: vote, revision } = await this.#send<Step<Vote<VoteValue>>>(shard, message, part)
          prepared.set(shard, revision)
          votes.push(vote)
        }
        if (!votes.at(-1)?.canCommit) break
      }
      const participants = [...prepared.keys()]
      await loadAndRun(this.#shard, () => {
        assert(this.#known.has(id), 'a transaction that was reported as aborted is not decided')
        const canCommit = votes.every((vote) => vote.canCommit)
        assert(!canCommit || votes.length === parts.length, 'a transaction commits only once every part has voted')
        const records = [decisionChange(id, participants), ...dependencyChanges(owner, prepared)]
        try {
          decision = plan.decide(votes, canCommit ? records : undefined)
          if (!decision.isCommitted) return
        } catch (error) {
          if (!isDecided(owner, id)) throw error
          this.#shard.reportError(error)
        }
        assert(isDecided(owner, id), 'the decision is written with the work of the coordinator')
        decided = { id, participants, revision: owner.revision }
      })
    } finally {
      unlock?.()
      if (decided === undefined) this.#known.delete(id)
      this.#abort(id, decided === undefined ? [...reserved, ...prepared.keys()] : reserved)
    }
    if (decision?.announced !== undefined) await decision.announced
    const results = decided && (await this.#commit<Result>(decided, plan.acknowledgement))
    if (decision === undefined)
      throw routingErrors.outcome_unknown({ reason: 'the transaction has committed, but its result was lost' })
    return { ...decision, results: results ?? new Map() }
  }

  /** Returns the ids of the given transactions that will never commit. */
  aborted(ids: readonly string[]): string[] {
    return ids.filter((id) => !this.#known.has(id))
  }

  tick(): void {
    const { clock } = this.#shard
    this.#admission.tick()
    if (this.#applied.length > 0) runInBackground(this.#shard, this, () => this.#forgetApplied())
    if (this.#unsent.length === 0 || clock.monotonic() < this.#retryAtMs) return
    this.#retryAtMs = clock.monotonic() + retryMs
    // `#commit` queues a decision again if sending it fails.
    for (const decided of this.#unsent.splice(0)) this.#commit(decided, 'quorum').catch(() => {})
  }

  /** Locks the plan's slots and lets it explore. Returns the parts to prepare, and adds the locked shards to `reserved`. */
  async #explore<Work, VoteValue>(
    id: string,
    plan: Plan<Work, VoteValue, unknown>,
    reserved: Set<number>,
  ): Promise<[number, Part][]> {
    const { id: coordinator } = this.#shard
    const reserve = async (shard: number, part: Part, mayWait = false): Promise<Vote | undefined> => {
      const isReserved = reserved.has(shard)
      const message: Reserve = { ...part, kind: 'reserve', id, coordinator, service: plan.service, isReserved, mayWait }
      reserved.add(shard)
      if (shard !== coordinator) return this.#send(shard, message, part)
      for (const slot of ownedSlotsOf(part))
        if (!this.#shard.owns(slot)) throw routingErrors.wrong_shard({ shard, slot })
      return this.#parts.reserve(message)
    }
    for (const [shard, part] of inLockOrder(plan.parts)) await reserve(shard, { ...part, work: undefined }, true)
    let hasGrown = false
    const works = await plan.explore!((shard, part) => {
      hasGrown ||= part.slots.length > 0
      return reserve(shard, part) as Promise<Vote<VoteValue> | undefined>
    })
    assert(!works.has(coordinator), "the coordinator's own work is left to `decide`")
    // A shard that was only read may have lost its locks before the last ones were taken elsewhere.
    const unconfirmed = hasGrown ? [...reserved].filter((shard) => !works.has(shard)) : []
    await Promise.all(unconfirmed.map((shard) => reserve(shard, { slots: [], work: undefined })))
    return Array.from(works, ([shard, work]) => [shard, { slots: [], work }])
  }

  async #send<Value>(shard: number, message: Prepare | Reserve, part: Part): Promise<Value> {
    try {
      return (await this.#shard.router.call<Value>(shard, serviceName, message, { slots: ownedSlotsOf(part) })).value
    } catch (error) {
      // Whether or not the part was prepared, the transaction aborts, so its outcome is known.
      throw lostReplyCodes.some((code) => hasCode(error, code)) ? routingErrors.unavailable({ shard }) : error
    }
  }

  #abort(id: string, shards: Iterable<number>): void {
    const { router, signal } = this.#shard
    if (signal.aborted) return
    // A participant that misses this will inquire.
    for (const shard of shards) {
      const message: Message = { kind: 'abort', id }
      const aborted = shard === this.#shard.id ? this.#parts.abort(id) : router.call(shard, serviceName, message)
      aborted?.catch(() => {})
    }
  }

  async #commit<Result>(decided: Decided, level: Acknowledgement): Promise<Map<number, Reply<Result | undefined>>> {
    const { id, revision, participants } = decided
    assert(this.#known.has(id), 'a decided transaction is not reported as aborted')
    const message: Message = { kind: 'commit', id, revision }
    const options = { idempotent: true, acknowledgement: level === 'all' ? level : 'quorum' } as const
    const send = (shard: number) => this.#shard.router.call<Step<Result>>(shard, serviceName, message, options)
    try {
      await this.#shard.sync()
      const replies = await Promise.all(participants.map(send))
      this.#applied.push(id)
      for (const [i, shard] of participants.entries()) {
        this.#appliedRevisions.set(shard, Math.max(replies[i].value.revision, this.#appliedRevisions.get(shard) ?? 0))
      }
      return new Map(participants.map((shard, i) => [shard, replies[i].value]))
    } catch (error) {
      this.#unsent.push(decided)
      const cause = (error as { code?: string }).code ?? (error as Error).message
      throw routingErrors.outcome_unknown({ reason: `not every shard has confirmed the transaction yet (${cause})` })
    }
  }

  #forgetApplied(): void {
    const { owner } = this.#shard.store
    const ids = this.#applied
    const changes = [...ids.map(decisionDelete), ...dependencyChanges(owner, this.#appliedRevisions)]
    // If the batch is refused, the records stay for the next leader.
    Loads.stage(() => {
      this.#applied = []
    })
    append(owner, changes)
    for (const id of ids) this.#known.delete(id)
  }
}

function inLockOrder(parts: ReadonlyMap<number, Part>): [number, Part][] {
  return [...parts].sort(([a], [b]) => a - b)
}

/** The slots that a shard must still own to take the part. */
function ownedSlotsOf({ slots, lastSlot }: Part): readonly number[] {
  return slots === 'all' ? [lastSlot!] : slots
}
