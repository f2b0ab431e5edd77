/**
 * The Redis service on a shard's leader. It coordinates and participates in cross-shard transactions, and wakes remote
 * blocking pops.
 */

import type { Change } from '@orbitkv/engine'
import { type Acknowledgement, type Call, routingErrors } from '@orbitkv/routing'
import type { Timer } from '@orbitkv/runtime'
import { loadAndRun, type Shard, sweepKeys } from '@orbitkv/shard'
import { checkSize, coordinate, type Participant, type Vote } from '@orbitkv/transactions'
import { collectionEviction } from '../collections/eviction.ts'
import { databaseCount, keyspaceAt, redisKeyspace, stringTag } from '../collections/keyspaces.ts'
import { hasChanged, nameOf, revisionOfName } from '../core/transaction.ts'
import { Division } from '../workers/division.ts'
import { indexesOfKeys } from '../workers/routed-keys.ts'
import {
  type Await,
  argumentsOf,
  type ExecResult,
  type RedisRequest,
  serviceName,
  type Work,
} from '../workers/shard-messages.ts'
import type { PartRunner } from './part-runner.ts'
import type { RedisShard } from './redis-shard.ts'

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

export class CrossShardService implements Participant<Work, Refusal, Uint8Array[]> {
  readonly #hosted: Shard
  readonly #shard: RedisShard
  readonly #runner: PartRunner
  /** The function that ends each waiter's wait. */
  readonly #wakeByWaiter = new Map<string, () => void>()
  readonly #wakesByName = new Map<string, Set<() => void>>()

  constructor(hosted: Shard, shard: RedisShard, runner: PartRunner) {
    this.#hosted = hosted
    this.#shard = shard
    this.#runner = runner
    shard.onCollectionWritten = (database, key, start, end) => {
      if (this.#wakesByName.size === 0) return
      for (const wake of this.#wakesByName.get(nameOf(database, key, start, end)) ?? []) wake()
    }
  }

  call(request: RedisRequest, { acknowledgement }: Call): Promise<ExecResult | undefined> {
    return request.kind === 'await' ? this.#await(request) : this.#exec(request.work, acknowledgement)
  }

  vote({ watched, commands }: Work): Vote<Refusal> {
    let partBytes = 0
    for (const words of commands) {
      const args = argumentsOf(words)
      const command = this.#runner.find(args)
      const problem = this.#shard.conditions.isOn ? this.#shard.conditions.refusal(command) : undefined
      if (problem !== undefined) return { canCommit: false, value: problem }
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

  apply(work: Work, records: readonly Change[]): Uint8Array[] {
    if (this.#shard.isStopped) throw routingErrors.not_leader({ shard: this.#shard.id })
    return this.#runner.run(this.#shard, this.#hosted, work, records)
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
  }

  async #exec(whole: Work, acknowledgement: Acknowledgement): Promise<ExecResult> {
    const hosted = this.#hosted
    const { id } = hosted
    const division = new Division(whole, hosted.router.slots, id, this.#runner.find)
    const { parts } = division
    const { slots, work } = parts.get(id)!
    const slot = slots.find((one) => !hosted.owns(one))
    if (slot !== undefined) throw routingErrors.wrong_shard({ shard: id, slot })
    if (parts.size === 1) return this.#execAlone(slots, whole)
    let own: Uint8Array[] = []
    const outcome = await coordinate<Work, Refusal, Refusal, Uint8Array[]>(hosted, {
      service: serviceName,
      parts,
      acknowledgement,
      decide: (votes, records) => {
        if (records !== undefined) own = this.apply(work, records)
        return { isCommitted: records !== undefined, value: votes.at(-1)?.value }
      },
    })
    const { isCommitted, value: refusal, results } = outcome
    if (!isCommitted) return { refusal }
    if ([...results.values()].some(({ value }) => value === undefined)) {
      throw routingErrors.outcome_unknown({ reason: 'the transaction has committed, but a reply was lost' })
    }
    return {
      replies: division.merge((shard) => results.get(shard)?.value ?? own),
      revisions: Array.from(results, ([shard, { revision }]) => [shard, revision]),
    }
  }

  async #execAlone(slots: readonly number[], work: Work): Promise<ExecResult> {
    const unlock = await this.#hosted.locks.acquire(slots)
    try {
      return await loadAndRun(this.#hosted, () => {
        const { canCommit, value: refusal } = this.vote(work)
        return canCommit ? { replies: this.apply(work, []) } : { refusal }
      })
    } finally {
      unlock()
    }
  }

  async #await({ waiter, database, keys }: Await): Promise<undefined> {
    const names = keys.map((key) => String.fromCharCode(database) + key)
    this.#wakeByWaiter.get(waiter)?.()
    if (names.some((name) => revisionOfName(this.#shard.databases, name) > 0)) return
    await new Promise<void>((resolve) => {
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
