/**
 * The Redis service on a shard's leader. It coordinates and participates in cross-shard transactions, and wakes remote
 * blocking pops.
 */

import { Random } from '@orbitkv/base'
import type { Change } from '@orbitkv/engine'
import { type Call, routingErrors } from '@orbitkv/routing'
import type { Timer } from '@orbitkv/runtime'
import { loadAndRun, type Shard, sweepKeys } from '@orbitkv/shard'
import { checkSize, type Participant, type Vote } from '@orbitkv/transactions'
import { collectionEviction } from '../collections/eviction.ts'
import { databaseCount, keyspaceAt, redisKeyspace, stringTag } from '../collections/keyspaces.ts'
import { typeName } from '../core/command.ts'
import { hasChanged, nameOf, revisionOfName } from '../core/transaction.ts'
import { indexesOfKeys } from '../workers/routed-keys.ts'
import {
  type Await,
  argumentsOf,
  type ExecResult,
  type KeyState,
  type PieceWork,
  type RedisRequest,
  type Work,
} from '../workers/shard-messages.ts'
import type { PartRunner } from './part-runner.ts'
import type { RedisShard } from './redis-shard.ts'
import { Rehearsal, type Terms } from './rehearsal.ts'
import { type Trial, Trials } from './trials.ts'

/**
 * A blocking pop on another worker waits here by long polling. Each poll ends after this long, so that it returns
 * before the RPC times out and does not linger if its client has gone.
 */
const awaitMsMax = 3000
/** An upper bound on the bytes that one argument adds to a batch, beyond its own length. */
const argumentOverheadBytes = 64

/**
 * The error reply with which a shard votes to abort. It is undefined if the shard can commit, and also if it aborts
 * because a watched key has changed.
 */
type Refusal = string | undefined

export class CrossShardService implements Participant<Work | PieceWork, Refusal | Trial, Uint8Array[]> {
  readonly #hosted: Shard
  readonly #shard: RedisShard
  readonly #runner: PartRunner
  readonly #trials: Trials
  readonly #random: Random
  /** Ends the call of each transaction that this shard coordinates. */
  readonly #interrupts = new Set<() => void>()
  /** The function that ends each waiter's wait. */
  readonly #wakeByWaiter = new Map<string, () => void>()
  readonly #wakesByName = new Map<string, Set<() => void>>()

  constructor(hosted: Shard, shard: RedisShard, runner: PartRunner) {
    this.#hosted = hosted
    this.#shard = shard
    this.#runner = runner
    this.#trials = new Trials(hosted, shard, runner)
    this.#random = new Random(hosted.clock.now() + hosted.id)
    shard.onCollectionWritten = (database, key, start, end) => {
      if (this.#wakesByName.size === 0) return
      for (const wake of this.#wakesByName.get(nameOf(database, key, start, end)) ?? []) wake()
    }
  }

  call(request: RedisRequest, { acknowledgement }: Call): Promise<ExecResult | KeyState | undefined> {
    if (request.kind === 'await') return this.#await(request)
    const { work, timeoutMs, ticket, arrivedMs } = request
    return this.#rehearse(work, {
      acknowledgement,
      timeoutMs,
      ticket,
      onWithdrawn: () => (work.yieldsAfterMs = arrivedMs),
    })
  }

  vote(work: Work | PieceWork): Vote<Refusal | Trial> {
    if ('pieces' in work) return { canCommit: true, value: work.trial && this.#trials.try(work) }
    const vote = this.#check(work)
    return vote.canCommit ? { ...vote, work: this.#trials.withWatchedKeys(work) } : vote
  }

  /** Only a coordinator below cluster version 9 sends whole commands instead of pieces. */
  #check({ database, watched, commands, yieldsAfterMs }: Work): Vote<Refusal> {
    let partBytes = 0
    for (const words of commands) {
      const args = argumentsOf(words)
      const command = this.#runner.find(args)
      const problem = this.#shard.conditions.isOn ? this.#shard.conditions.refusal(command) : undefined
      if (problem !== undefined) return { canCommit: false, value: problem }
      if (this.#trials.overtaking.overwrites({ database, words }, yieldsAfterMs))
        return { canCommit: false, value: undefined }
      for (const index of indexesOfKeys(command, args)) {
        this.#hosted.load.noteKey(args.bytes, args.start(index), args.end(index))
        if (command.isWrite) checkSize(this.#hosted, { keyBytes: args.length(index) })
      }
      for (const { length } of command.isWrite ? words : []) {
        partBytes += length + argumentOverheadBytes
        checkSize(this.#hosted, { valueBytes: length, partBytes })
      }
    }
    return { canCommit: !hasChanged(this.#shard.databases, watched), value: undefined }
  }

  apply(work: Work | PieceWork, records: readonly Change[]): Uint8Array[] {
    if ('pieces' in work) {
      this.#trials.apply(work, records)
      return []
    }
    const replies = this.#runner.run(this.#shard, this.#hosted, work, records)
    this.#trials.overtaking.noteTransaction()
    return replies
  }

  /**
   * Deletes the keys that a split has moved to another shard. A collection is deleted as if it were evicted, which
   * leaves its elements to the garbage collector.
   */
  *sweep(): Generator<Promise<void> | undefined> {
    const { evictWith } = collectionEviction(undefined, (index) => this.#shard.databases.wakeCollector(index))
    for (let index = 0; index < databaseCount; index++) {
      yield* sweepKeys(this.#hosted, keyspaceAt(index, redisKeyspace), (record) =>
        record.tag === stringTag ? [] : evictWith(record),
      )
    }
  }

  endWaits(): void {
    for (const wake of this.#wakeByWaiter.values()) wake()
    for (const interrupt of this.#interrupts) interrupt()
  }

  /**
   * A handover cannot wait for other shards. It need not either: an undecided transaction can no longer commit here, and a
   * decided one has its replies, which the shard holds until the decision has committed.
   */
  #rehearse(work: Work, terms: Terms): Promise<ExecResult> {
    const rehearsal = new Rehearsal(this.#trials, work, this.#random.uint32())
    return new Promise((resolve, reject) => {
      const end = (error: unknown): void => {
        if (rehearsal.result === undefined) reject(error)
        else if (terms.acknowledgement !== 'all') resolve(rehearsal.result)
        else reject(routingErrors.outcome_unknown({ reason: 'not every shard has confirmed the transaction yet' }))
      }
      const interrupt = (): void => end(routingErrors.not_leader({ shard: this.#shard.id }))
      this.#interrupts.add(interrupt)
      void rehearsal
        .run(terms)
        .then(resolve, end)
        .then(() => this.#interrupts.delete(interrupt))
    })
  }

  async #await({ waiter, database, keys, seen }: Await): Promise<KeyState | undefined> {
    const names = keys.map((key) => String.fromCharCode(database) + key)
    const { databases, owner } = this.#shard
    await loadAndRun(this.#hosted, () => {
      const isUnchanged = names.every((name) => revisionOfName(databases, name) === (seen ?? 0))
      this.#wakeByWaiter.get(waiter)?.()
      return isUnchanged && !this.#shard.isStopped ? this.#untilWritten(waiter, names) : undefined
    })
    if (seen === undefined) return undefined
    return loadAndRun(this.#hosted, () => {
      // A later write must get a later revision.
      owner.endBatch()
      const record = databases.ownerOf(database).get(redisKeyspace, Buffer.from(keys[0], 'latin1'), 0, keys[0].length)
      return { revision: record?.revision ?? 0, type: record === undefined ? 'none' : typeName(record) }
    })
  }

  #untilWritten(waiter: string, names: readonly string[]): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        timer.cancel()
        this.#wakeByWaiter.delete(waiter)
        for (const name of names) {
          const wakes = this.#wakesByName.get(name)
          if (wakes?.delete(wake) && wakes.size === 0) this.#wakesByName.delete(name)
        }
        resolve()
      }
      const timer: Timer = this.#hosted.clock.after(awaitMsMax, wake)
      this.#wakeByWaiter.set(waiter, wake)
      for (const name of names) this.#wakesByName.set(name, (this.#wakesByName.get(name) ?? new Set()).add(wake))
    })
  }
}
