/**
 * The coordinating side of two-phase commit, on the leader of one of a transaction's shards.
 *
 * 1. A transaction collects its votes (transaction.ts). The coordinator's own work and the decision are then one batch.
 * 2. A transaction that is neither running here nor has a decision never commits (presumed abort).
 *    One that has a decision in the store always does, whatever `decide` throws.
 * 3. While a snapshot has paused the shard's gate, it takes no decision that another shard would have to apply.
 */

import { assert } from '@orbitkv/base'
import { Loads } from '@orbitkv/engine'
import { type Acknowledgement, type Reply, routingErrors } from '@orbitkv/routing'
import { loadAndRun, runInBackground, type Shard } from '@orbitkv/shard'
import { type Admission, admissionOf, type Place } from './admission.ts'
import type { PreparedParts } from './participant.ts'
import { type Decision, type Message, type Outcome, type Plan, type Step, serviceName, type Vote } from './protocol.ts'
import {
  append,
  type Decided,
  decisionChange,
  decisionDelete,
  dependencyChanges,
  isDecided,
  readDecisions,
} from './records.ts'
import type { SnapshotGate } from './snapshots/gate.ts'
import { Transaction } from './transaction.ts'

const retryMs = 500

export class Coordinator {
  readonly #shard: Shard
  readonly #idPrefix: string
  readonly #admission: Admission
  readonly #parts: PreparedParts
  readonly #gate: SnapshotGate
  #count = 0
  /** Transactions that may still commit, or that have a decision record. */
  readonly #known = new Set<string>()
  /** Decisions that some participant may not have applied, and that nobody is sending. */
  #unsent: Decided[]
  #retryAtMs = 0
  /** The decisions that every participant has applied, and each shard's revision that includes them. */
  #applied: string[] = []
  readonly #appliedRevisions = new Map<number, number>()

  constructor(shard: Shard, idPrefix: string, parts: PreparedParts, gate: SnapshotGate) {
    this.#gate = gate
    this.#parts = parts
    this.#shard = shard
    this.#idPrefix = idPrefix
    this.#admission = admissionOf(shard)
    this.#unsent = readDecisions(shard.store.owner)
    for (const { id } of this.#unsent) {
      this.#known.add(id)
      gate.noteDecided(id)
    }
  }

  run<Work, VoteValue, Value, Result>(plan: Plan<Work, VoteValue, Value>): Promise<Outcome<Value, Result>> {
    const id = `${this.#idPrefix}.${(++this.#count).toString(36)}`
    return this.#admission.run(this.#shard, plan, (place) => this.#run(id, plan, place))
  }

  async #run<Work, VoteValue, Value, Result>(
    id: string,
    plan: Plan<Work, VoteValue, Value>,
    place: Place,
  ): Promise<Outcome<Value, Result>> {
    const { owner } = this.#shard.store
    const transaction = new Transaction(id, plan, place, this.#parts)
    let decided: Decided | undefined
    /** Undefined if `decide` failed after it had committed. */
    let decision: Decision<Value> | undefined
    assert(!this.#known.has(id), 'a transaction id is used once')
    this.#known.add(id)
    try {
      const votes = (await transaction.collectVotes()) as Vote<VoteValue>[]
      // Its caller has gone, and may have written its keys again while it waited.
      if (place.isWithdrawn && place.hasWaited && plan.onWithdrawn === undefined)
        throw routingErrors.unavailable({ shard: this.#shard.id })
      const { prepared, checked } = transaction
      const participants = [...prepared.keys()]
      const decide = (): 'paused' | undefined => {
        assert(this.#known.has(id), 'a transaction that was reported as aborted is not decided')
        const canCommit = votes.every((vote) => vote.canCommit)
        if (canCommit && participants.length > 0 && !this.#gate.isOpen) return 'paused'
        // A restore must not show this write without the deletions that let its checks pass.
        const records = canCommit
          ? [decisionChange(id, participants), ...dependencyChanges(owner, new Map([...checked, ...prepared]))]
          : undefined
        try {
          decision = plan.decide(votes, records, transaction.ownWork as Work)
          if (!decision.isCommitted) return undefined
        } catch (error) {
          if (!isDecided(owner, id)) throw error
          this.#shard.reportError(error)
        }
        assert(isDecided(owner, id), 'the decision is written with the work of the coordinator')
        decided = { id, participants, revision: owner.revision }
        if (participants.length > 0) this.#gate.noteDecided(id)
        return undefined
      }
      while ((await loadAndRun(this.#shard, decide)) === 'paused') {
        place.isPaused = true
        await this.#gate.opened
        place.isPaused = false
      }
    } finally {
      if (decided === undefined) this.#known.delete(id)
      transaction.end(decided === undefined ? 'aborted' : 'decided')
    }
    if (decision?.announced !== undefined) await decision.announced
    const results = decided && (await this.#commit<Result>(decided, plan.acknowledgement, place))
    if (decision === undefined)
      throw routingErrors.outcome_unknown({ reason: 'the transaction has committed, but its result was lost' })
    return { ...decision, results: results ?? new Map() }
  }

  /** Returns the ids of the given transactions that will never commit. */
  aborted(ids: readonly string[]): string[] {
    return ids.filter((id) => !this.#known.has(id))
  }

  withdraw(ticket: string): void {
    this.#admission.withdraw(ticket)
  }

  stop(): void {
    this.#admission.dismiss(this.#shard)
  }

  tick(): void {
    const { clock } = this.#shard
    if (this.#applied.length > 0) runInBackground(this.#shard, this, () => this.#forgetApplied())
    if (this.#unsent.length === 0 || clock.monotonic() < this.#retryAtMs) return
    this.#retryAtMs = clock.monotonic() + retryMs
    // `#commit` queues a decision again if sending it fails.
    for (const decided of this.#unsent.splice(0)) this.#commit(decided, 'quorum').catch(() => {})
  }

  async #commit<Result>(
    decided: Decided,
    level: Acknowledgement,
    place?: Place,
  ): Promise<Map<number, Reply<Result | undefined>>> {
    const { id, revision, participants } = decided
    assert(this.#known.has(id), 'a decided transaction is not reported as aborted')
    const message: Message = { kind: 'commit', id, revision }
    const options = { idempotent: true, acknowledgement: level === 'all' ? level : 'quorum', job: place } as const
    const send = (shard: number): Promise<Reply<Step<Result>>> =>
      this.#shard.router.call(shard, serviceName, message, options)
    try {
      await this.#shard.sync()
      const replies = await Promise.all(participants.map(send))
      this.#applied.push(id)
      this.#gate.noteApplied(id)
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
