/**
 * Runs serializable transactions. See docs/decisions/store.md.
 *
 * A synchronous function "runs alone": no other write can happen between its reads and its commit. It therefore reads
 * the latest state, including uncommitted writes, and never conflicts. Its promise resolves once everything that it
 * read has committed.
 *
 * An asynchronous function uses optimistic concurrency control. It reads the newest revision that was committed when it
 * started. When it returns, its reads are validated (transaction.ts): if they are unchanged it commits immediately, and
 * otherwise it runs again. A transaction that wrote nothing needs no validation.
 */

import { assert, OrbitError, warnOnce } from '@orbitkv/base'
import { type Change, Loads, latest, missed, noTiering } from '@orbitkv/engine'
import { storeErrors } from '../errors.ts'
import { checkFunction, checkKnownOptions, checkSignal } from '../options.ts'
import type { Durability } from '../types.ts'
import { writeOptionNames } from '../write-options.ts'
import type { WritePath } from '../write-path.ts'
import { ContestedKeys } from './contested-keys.ts'
import { hashOf, ReadWriteSet } from './read-write-set.ts'
import { RetryQueues } from './retry-queues.ts'
import { SeparateWrites } from './separate-writes.ts'
import { StoreTransaction, type TransactionSource } from './transaction.ts'
import { type Transaction, type TransactOptions, transactionLimits } from './types.ts'

const defaultAttempts = 10
/** The maximum number of `ReadWriteSet` objects pooled for reuse. */
const spareMax = 64
const backoffTurnsMax = 64
/** Most conflicts end with the second attempt, which therefore need not pay for being watched. */
const firstWatchedAttempt = 3
const separateWritesText =
  'its function writes to the store outside tx; each attempt repeats those writes, they stay, and they conflict with ' +
  'it if it has read their keys; write through tx instead'

/** The part of the store that transactions use. */
export type TransactionsOptions = TransactionSource &
  Pick<
    WritePath,
    'clock' | 'gate' | 'queue' | 'load' | 'randomUint32' | 'now' | 'durabilityOf' | 'append' | 'settleWrite'
  >

type Run<Result> = (tx: Transaction) => Result | PromiseLike<Result>

/** One call of `transact`. */
interface Call<Result> {
  readonly run: Run<Result>
  readonly durability: Durability
  readonly tenure: number
  readonly attempts: number
  readonly readOnly: boolean
  readonly signal: AbortSignal | undefined
}

const AsyncFunction = (async () => {}).constructor

export class Transactions {
  readonly #options: TransactionsOptions
  readonly #retries: RetryQueues<number>
  readonly #contested: ContestedKeys
  readonly #separateWrites = new SeparateWrites()
  readonly #spare: ReadWriteSet[] = []
  /** Skips some conflict checks, for tests that must detect the anomalies. */
  readonly #unsound: 'keys' | 'ranges' | undefined
  #open = 0
  #conflicts = 0
  #runsAlone = false

  constructor(options: TransactionsOptions, unsound?: 'keys' | 'ranges') {
    this.#unsound = unsound
    this.#options = options
    this.#retries = new RetryQueues(options.clock)
    this.#contested = new ContestedKeys(options.clock)
  }

  get open(): number {
    return this.#open
  }

  /** The number of attempts that conflicted. */
  get conflicts(): number {
    return this.#conflicts
  }

  /** Whether the function of a synchronous transaction is running. */
  get runsAlone(): boolean {
    return this.#runsAlone
  }

  /** Refuses a direct write to the store from inside a synchronous transaction, which should have used `tx`. */
  assertOutside(): void {
    if (this.#runsAlone) throw storeErrors.inside_transaction()
    this.#separateWrites.note()
  }

  /** What a merge of this key must await before it returns, so that a transaction that has conflicted gets its turn. */
  giveWay({ keyspace, key, keyStart, keyEnd }: Change): Promise<void> | undefined {
    return this.#contested.isEmpty ? undefined : this.#contested.giveWay(hashOf(keyspace, key, keyStart, keyEnd))
  }

  transact<Result>(run: Run<Result>, options: TransactOptions = {}): Promise<Result> {
    if (this.#options.engine.tiering === noTiering) return this.#attempt(run, options)
    return this.#attemptFetching(run, options)
  }

  /** Runs a synchronous transaction, and appends its writes and `changes` as one batch. See `ShardOwner.writeWith`. */
  appendWith(changes: readonly Change[], run: Run<unknown>): void {
    const tx = this.#begin(this.#check(run, {}), true)
    try {
      this.#runsAlone = true
      const result = run(tx)
      this.#runsAlone = false
      if (isThenable(result)) {
        // The promise will reject if the function uses the ended transaction. Ignore that: the error below names the
        // cause.
        result.then(undefined, () => {})
        throw storeErrors.bad_argument({ name: 'the function', expected: 'synchronous', found: 'a promise' })
      }
      this.#options.append([...changes, ...tx.accessed.changes()])
    } finally {
      this.#runsAlone = false
      this.#end(tx)
    }
  }

  /**
   * Runs a transaction on a store with tiered storage. A synchronous read of a value in cold storage throws before
   * anything is written, so this fetches the value and repeats the attempt.
   */
  async #attemptFetching<Result>(run: Run<Result>, options: TransactOptions): Promise<Result> {
    const step = (): Promise<Result> => {
      // The caller's function may have effects, so it runs again only for what no read can wait for.
      Loads.forbidRestart()
      return this.#attempt(run, options)
    }
    for (const loads = new Loads(); ; await loads.wait()) {
      try {
        const result = loads.attempt(step)
        if (result !== missed) return await result
      } catch (error) {
        if (!loads.restartFor(error)) throw error
      }
    }
  }

  #attempt<Result>(run: Run<Result>, options: TransactOptions): Promise<Result> {
    let call: Call<Result>
    let tx: StoreTransaction
    try {
      call = this.#check(run, options)
      tx = this.#begin(call, run.constructor !== AsyncFunction)
    } catch (error) {
      return Promise.reject(error)
    }
    let result: Result | PromiseLike<Result>
    this.#runsAlone = run.constructor !== AsyncFunction
    try {
      result = run(tx)
    } catch (error) {
      return this.#abort(tx, call, error)
    } finally {
      this.#runsAlone = false
    }
    if (isThenable(result)) {
      this.#switchToAsync(tx)
      return this.#runAsync(call, tx, result)
    }
    return this.#finish(call, tx, result)
  }

  #check<Result>(run: Run<Result>, options: TransactOptions): Call<Result> {
    this.#options.assertOpen()
    if (this.#runsAlone) throw storeErrors.inside_transaction()
    checkKnownOptions(options, writeOptionNames.transact, 'transact')
    const durability = this.#options.durabilityOf(options)
    const { attempts = defaultAttempts, readOnly = false, signal } = options
    const { attemptsMax, openMax } = transactionLimits
    checkFunction(run, 'the callback of transact')
    if (!Number.isInteger(attempts) || attempts < 1 || attempts > attemptsMax) {
      const expected = `a whole number from 1 to ${attemptsMax}`
      throw storeErrors.bad_argument({ name: 'attempts', expected, found: String(attempts) })
    }
    checkSignal(signal)
    signal?.throwIfAborted()
    if (!readOnly) this.#options.gate.assertLeader()
    if (this.#open >= openMax) throw storeErrors.transactions_open({ open: this.#open, max: openMax })
    return { run, durability, attempts, readOnly, signal, tenure: this.#options.gate.tenure }
  }

  /**
   * Starts an attempt. With `mayRunAlone`, it assumes that the function is synchronous, so that no other write can
   * interleave.
   */
  #begin({ readOnly }: Call<unknown>, mayRunAlone: boolean): StoreTransaction {
    const { engine, queue } = this.#options
    // An asynchronous function reads only what has committed.
    if (mayRunAlone && !readOnly) queue.drain()
    const base = engine.publishedRevision
    const isSettled = engine.publishedPosition === engine.appendedPosition
    const at = mayRunAlone && !readOnly && !isSettled ? latest : base
    this.#open++
    const accessed = this.#spare.pop() ?? new ReadWriteSet()
    const now = this.#options.now()
    return new StoreTransaction({ source: this.#options, accessed, base, at, now, readOnly })
  }

  #end(tx: StoreTransaction): void {
    tx.end()
    this.#open--
    assert(this.#open >= 0, 'a transaction ends once')
    if (tx.accessed.reset() && this.#spare.length < spareMax) this.#spare.push(tx.accessed)
  }

  /**
   * Called when a function that was assumed to be synchronous returns a promise, after which other writes can
   * interleave. The attempt continues at its base revision if everything that it has read is committed, and must run
   * again otherwise.
   */
  #switchToAsync(tx: StoreTransaction): void {
    if (tx.at !== latest) return
    const lane = tx.validate(this.#options.now())
    if (lane >= 0 || tx.hasOpenRange) tx.markConflict(Math.max(lane, 0))
    else tx.at = tx.base
  }

  /** Appends any writes, and resolves once everything that the transaction read and wrote has committed. */
  #finish<Result>(call: Call<Result>, tx: StoreTransaction, result: Result): Promise<Result> {
    const { isWriting } = tx
    const mustSettle = isWriting || this.#mustConfirm(tx, call)
    try {
      this.#options.assertOpen()
      if (mustSettle) this.#options.gate.assertLeader(call.tenure)
      if (isWriting) this.#options.append(tx.accessed.changes())
    } catch (error) {
      this.#end(tx)
      return Promise.reject(error)
    }
    this.#end(tx)
    return mustSettle ? this.#settled(call.durability, result) : Promise.resolve(result)
  }

  /**
   * Whether the result must wait for a commit even if nothing was written: the transaction may have read uncommitted
   * data, or stale data if another replica has become leader.
   */
  #mustConfirm(tx: StoreTransaction, { readOnly }: Call<unknown>): boolean {
    return tx.at === latest || (!readOnly && !this.#options.gate.isLocal)
  }

  /**
   * Aborts a transaction whose function threw. Writes nothing, and rethrows once everything that it read has committed.
   */
  async #abort(tx: StoreTransaction, call: Call<unknown>, error: unknown): Promise<never> {
    this.#end(tx)
    if (this.#mustConfirm(tx, call)) await this.#settled(call.durability, undefined)
    throw error
  }

  #settled<Result>(durability: Durability, result: Result): Promise<Result> {
    return new Promise((resolve, reject) => {
      this.#options.settleWrite(durability, (error) => (error === undefined ? resolve(result) : reject(error)))
    })
  }

  /** Drives an asynchronous transaction to completion, retrying after conflicts. */
  async #runAsync<Result>(call: Call<Result>, first: StoreTransaction, running: PromiseLike<Result>): Promise<Result> {
    let outcome = await this.#outcomeOf(call, first, running, call.attempts > 1)
    if ('result' in outcome) return outcome.result
    const lostKeys = new Set<number>()
    const watched = { hasWrittenSeparately: false }
    let lastLane: number | undefined
    try {
      for (let attempt = 2; 'conflictLane' in outcome; attempt++) {
        this.#conflicts++
        if (watched.hasWrittenSeparately)
          warnOnce('ORBIT_SEPARATE_WRITE', `a transaction keeps conflicting, and ${separateWritesText}`)
        if (attempt > call.attempts) throw conflictAfter(call.attempts, watched.hasWrittenSeparately)
        lostKeys.add(outcome.conflictLane)
        for (const key of lostKeys) this.#contested.noteConflict(key)
        // Wait for the conflicting write to commit. Until then, the next attempt would not see it.
        await this.#settled('none', undefined)
        // A key's queue holds up that key's writers. It cannot help a transaction that conflicts on another key each time,
        // such as one that takes the first record of a range.
        const { conflictLane, rangeLane = conflictLane } = outcome
        await this.#retries.enter(call, (lastLane ?? conflictLane) === conflictLane ? conflictLane : rangeLane)
        lastLane = conflictLane
        await this.#backOff(attempt)
        this.#options.assertOpen()
        call.signal?.throwIfAborted()
        const tx = this.#begin(call, false)
        const run = async (): Promise<Result> => call.run(tx)
        const running = attempt < firstWatchedAttempt ? run() : this.#separateWrites.watch(watched, run)
        outcome = await this.#outcomeOf(call, tx, running)
      }
      return outcome.result
    } finally {
      this.#retries.leave(call)
      for (const key of lostKeys) this.#contested.end(key)
    }
  }

  /** Yields for a random number of event loop turns before the third and later attempts, which are numbered from 1. */
  async #backOff(attempt: number): Promise<void> {
    if (attempt < 3) return
    const turns = 1 + (this.#options.randomUint32() % Math.min(backoffTurnsMax, 2 ** (attempt - 2)))
    for (let turn = 0; turn < turns; turn++) await this.#options.clock.turn()
  }

  /** The retry queue that a first attempt must join because of a range or key that it read, or -1. */
  #queueAhead({ accessed, rangeLanes }: StoreTransaction): number {
    if (this.#retries.isEmpty) return -1
    const lane = rangeLanes.find((one) => this.#retries.mustJoin(one))
    if (lane !== undefined) return lane
    const entry = accessed.findInvalidRead(
      (keyspace, key, start, end) => !this.#retries.mustJoin(hashOf(keyspace, key, start, end)),
    )
    return entry < 0 ? -1 : accessed.laneOf(entry)
  }

  /** Resolves to an attempt's committed result, or to the id of the retry queue for its conflict. */
  async #outcomeOf<Result>(
    call: Call<Result>,
    tx: StoreTransaction,
    running: PromiseLike<Result>,
    mayGiveWay = false,
  ): Promise<{ readonly result: Result } | { readonly conflictLane: number; readonly rangeLane?: number | undefined }> {
    let result: Result
    try {
      result = await running
      const loaded = tx.isWriting && tx.conflictLane < 0 ? this.#options.load(tx.accessed.changes()) : undefined
      if (loaded !== undefined) await loaded
      this.#options.assertOpen()
    } catch (error) {
      if (tx.conflictLane < 0) return this.#abort(tx, call, error)
      this.#end(tx)
      return { conflictLane: tx.conflictLane }
    }
    if (tx.isWriting) this.#options.queue.drain()
    if (tx.conflictLane < 0 && tx.isWriting && mayGiveWay) tx.markConflict(this.#queueAhead(tx))
    // There must be no await between this validation and the commit.
    if (tx.conflictLane < 0 && tx.isWriting) tx.markConflict(tx.validate(this.#options.now(), this.#unsound))
    if (tx.conflictLane < 0) return { result: await this.#finish(call, tx, result) }
    const rangeLane = mayGiveWay ? undefined : tx.changedRangeLane(this.#options.now())
    this.#end(tx)
    return { conflictLane: tx.conflictLane, rangeLane }
  }
}

function conflictAfter(attempts: number, hasWrittenSeparately: boolean): Error {
  if (!hasWrittenSeparately) return storeErrors.transaction_conflict({ attempts })
  const text = `the transaction conflicted {attempts} times and did not commit, but ${separateWritesText}`
  return new OrbitError('store.transaction_conflict', { retry: 'later', text }, { attempts })
}

function isThenable<Result>(result: Result | PromiseLike<Result>): result is PromiseLike<Result> {
  return typeof (result as { then?: unknown } | undefined | null)?.then === 'function'
}
