/**
 * Optimistic transactions. Reads come from a snapshot of each shard and writes are buffered. The commit is one conditional request,
 * which succeeds only if every key and range that was read is unchanged. The server holds no state in between.
 *
 * After a run that only read has conflicted, the next reads one state of all shards, and needs no commit unless it writes.
 */

import { hasCode } from '@orbitkv/base'
import { portableClock as clock } from '@orbitkv/runtime/portable'
import { indexErrors, RetryQueues, RunningReads } from '@orbitkv/store/typed-queries'
import type { PackedScan } from '@orbitkv/wire'
import { type Condition, queueOf, writeAtomically } from '../atomic-write.ts'
import {
  after,
  bytesFrom,
  checkInteger,
  checkNames,
  deleteOperation,
  fromLatin1,
  type NamedKeyspace,
  type Operation,
  putOperation,
  type Replaced,
  toBytes,
  toLatin1,
} from '../encoding.ts'
import { clientErrors, ServerError } from '../errors.ts'
import { attemptsDefault, patientAttempts } from '../limits.ts'
import { BaseReader, entryOf, type Remote } from '../reader.ts'
import { backoffMs } from '../retry.ts'
import type {
  Bytes,
  Entry,
  ExpiryOptions,
  RangeOptions,
  ReadBytes,
  ReadOptions,
  Transaction,
  TransactOptions,
} from '../types.ts'
import { findConflict } from './duplicates.ts'
import { ShardSnapshots } from './shard-snapshots.ts'

export async function transact<Result>(
  remote: Remote,
  run: (tx: RemoteTransaction) => Result | PromiseLike<Result>,
  options: TransactOptions,
): Promise<Result> {
  checkNames(options, 'transact')
  const { attempts = attemptsDefault, ack, timeout, signal } = options
  checkInteger('attempts', attempts, 1, 1000)
  if (typeof run !== 'function') throw clientErrors.bad_argument({ name: 'a transaction', expected: 'a function' })
  const { transport } = remote
  const retries = retriesOf(remote)
  const call = { ack, timeout, signal }
  let deadlineMs: number | undefined
  let conflicted: Execution | undefined
  try {
    for (let attempt = 1; ; attempt++) {
      const tx = new Execution(remote, call, conflicted, options.readOnly === true)
      let conflict: Condition | undefined
      let result: Result | undefined
      try {
        result = await run(tx.in(undefined))
        await tx.reads.end(() => clock.sleep(0))
        if (tx.checks.size > 0) await Promise.all(tx.checks)
      } catch (error) {
        // A read may have built its index after the snapshot was taken.
        if (attempt < attempts && hasCode(error, 'store.index_not_then')) continue
        // The function may have failed only because it saw different shards at different times.
        conflict = await tx.check().catch(() => undefined)
        if (conflict === undefined) throw error
      } finally {
        tx.isEnded = true
      }
      conflict ??= await tx.commit(attempt === 1 && attempts > 1)
      if (conflict === undefined) return result as Result
      conflicted = tx
      if (attempt >= attempts && clock.monotonic() >= (deadlineMs ?? 0)) throw conflictAfter(attempt)
      const isQueued = await retries.enter(call, queueOf(conflict))
      // The queue of another client can win many times in a row, so the default limit becomes one of time.
      if (isQueued && options.attempts === undefined) deadlineMs ??= clock.monotonic() + transport.timeoutOf(options)
      // A transaction that has lost often retries sooner than its younger rivals, so that it cannot starve.
      if (attempt > 1 || !isQueued) await clock.sleep(backoffMs(attempt < patientAttempts ? attempt : 2))
    }
  } finally {
    retries.leave(call)
  }
}

export function retriesOf(remote: Remote): RetryQueues<string> {
  remote.retries ??= new RetryQueues(clock)
  return remote.retries
}

export function conflictAfter(attempts: number): ServerError {
  return new ServerError({
    status: 412,
    code: 'store.transaction_conflict',
    message: `the transaction conflicted ${attempts} times and did not commit`,
    retry: 'later',
    details: { attempts },
  })
}

/** One run of a transaction's function. */
export class Execution {
  declare readonly options: TransactOptions
  declare readonly snapshots: ShardSnapshots
  declare readonly isReadOnly: boolean
  readonly reads: RunningReads = new RunningReads()
  /** The running comparisons of the codecs that it has written with, and the checks of `ifAbsent`. */
  readonly checks: Set<Promise<void>> = new Set()
  isEnded = false
  declare readonly remote: Remote
  /** The reads and writes in the raw keys, and in each keyspace and index. */
  readonly #parts = new Map<string, RemoteTransaction>()

  constructor(remote: Remote, options: TransactOptions, conflicted: Execution | undefined, isReadOnly: boolean) {
    this.isReadOnly = isReadOnly
    this.options = options
    this.snapshots = new ShardSnapshots(remote, options)
    if (conflicted !== undefined && conflicted.#operations.length === 0) this.snapshots.takeWhole(conflicted.snapshots)
    else if (isReadOnly) this.snapshots.takeWhole(this.snapshots)
    this.remote = remote
  }

  in(keyspace: NamedKeyspace | undefined): RemoteTransaction {
    const name = JSON.stringify([keyspace?.name, keyspace?.index])
    const part = this.#parts.get(name) ?? new RemoteTransaction(this, keyspace)
    this.#parts.set(name, part)
    return part
  }

  /** Resolves to the read that conflicted, if any. With `mayGiveWay`, so does one for which other transactions queue. */
  async commit(mayGiveWay: boolean): Promise<Condition | undefined> {
    const retries = retriesOf(this.remote)
    const operations = this.#operations
    if (operations.length === 0) return this.check()
    const queued = mayGiveWay && !retries.isEmpty && this.#conditions.find((read) => retries.mustJoin(queueOf(read)))
    return queued || this.#send(operations)
  }

  /** Resolves to a read that is known to have changed, if the function may have seen an inconsistent state. */
  async check(): Promise<Condition | undefined> {
    return this.snapshots.isSerializable ? undefined : this.#send([])
  }

  get #operations(): Operation[] {
    return [...this.#parts.values()].flatMap((part) => part.operations)
  }

  get #conditions(): Condition[] {
    return [...this.#parts.values()].flatMap((part) => part.conditions)
  }

  async #send(operations: readonly Operation[]): Promise<Condition | undefined> {
    const conditions = this.#conditions
    const intent = conditions.length === 0 ? 'batch' : 'transaction'
    const write = { intent, conditions, operations } as const
    const { failedCondition } = await writeAtomically(this.remote, write, this.options).catch((error) =>
      findConflict(this.remote, write, this.options, error),
    )
    return failedCondition < 0 ? undefined : conditions[failedCondition]
  }
}

/** Tracks the reads and buffers the writes of one `Execution` in one keyspace: the raw keys or a typed keyspace. */
export class RemoteTransaction extends BaseReader implements Transaction {
  declare readonly '~sealed': 'transaction'
  declare readonly execution: Execution
  declare readonly keyspace: NamedKeyspace | undefined
  /** A write whose value depends on the stored record has it once it is `settled`. */
  readonly writes: Map<string, Operation & { settled?: Promise<void> }> = new Map()
  /** The key of each write, in the order of the calls. */
  readonly written: string[] = []
  /** The revision of each key that was read, or undefined for a Redis collection, which must still exist. */
  readonly #keyReads = new Map<string, number | undefined>()
  /** The records that were read, if the keyspace has indexes. */
  readonly #records = new Map<string, Replaced>()
  readonly rangeReads: PackedScan[] = []

  constructor(execution: Execution, keyspace: NamedKeyspace | undefined) {
    super()
    this.execution = execution
    this.keyspace = keyspace
  }

  in(keyspace: NamedKeyspace): RemoteTransaction {
    return this.execution.in(keyspace)
  }

  put(key: Bytes, value: Bytes, options?: ExpiryOptions): void {
    this.#assertOpen()
    this.#write(nameOf(key), putOperation(this.keyspace, key, value, options))
  }

  delete(key: Bytes, ignored?: never): void {
    this.#assertOpen()
    this.#write(nameOf(key), deleteOperation(this.keyspace, key, ignored))
  }

  #write(name: string, operation: Operation): void {
    if (this.execution.isReadOnly) throw indexErrors.transaction_read_only()
    this.execution.reads.noteWrite()
    this.writes.set(name, after(this.writes.get(name), operation))
    this.written.push(name)
  }

  getEntry(key: Bytes, options?: ReadOptions): Promise<Entry<ReadBytes> | undefined> {
    return this.execution.reads.track(this.#getEntry(key, options))
  }

  async #getEntry(key: Bytes, options?: ReadOptions): Promise<Entry<ReadBytes> | undefined> {
    this.#assertOpen()
    checkNames(options, 'get')
    const name = nameOf(key)
    const own = this.writes.get(name)
    if (own?.settled !== undefined) await own.settled.catch(() => {})
    if (own) return this.ownEntry(name, own)
    const { remote, snapshots } = this.execution
    const bytes = fromLatin1(name)
    try {
      const entry = await snapshots.get(this.keyspace, bytes)
      // Validate the first read of a key, since a later one may have seen a newer snapshot.
      if (!this.#keyReads.has(name)) {
        this.#keyReads.set(name, entry?.revision ?? 0)
        if (this.keyspace && remote.declarations.get(this.keyspace.name)?.isIndexed)
          this.#records.set(name, entry ? { revision: entry.revision, value: bytesFrom(entry.value) } : null)
      }
      return entryOf(bytes, entry)
    } catch (error) {
      if (hasCode(error, 'kv.wrong_type')) this.#keyReads.set(name, undefined)
      throw error
    }
  }

  range(options: RangeOptions = {}): AsyncIterable<Entry<ReadBytes>> {
    return this.execution.reads.trackSteps(this.#range(options))
  }

  async *#range(options: RangeOptions): AsyncIterable<Entry<ReadBytes>> {
    this.#assertOpen()
    yield* (await this.execution.remote.transport.loadQueries()).rangeIn(this, options)
  }

  get operations(): Operation[] {
    const records = this.#records
    return Array.from(this.writes, ([name, one]) => (records.has(name) ? { ...one, replaced: records.get(name) } : one))
  }

  /** The conditions for the commit, which require every key and range that was read to be unchanged. */
  get conditions(): Condition[] {
    const keyspace = this.keyspace && { name: this.keyspace.name, keyCodec: this.keyspace.keyCodec }
    const conditions: Condition[] = []
    for (const [name, ifRevision] of this.#keyReads)
      conditions.push({ op: 'get', keyspace, key: fromLatin1(name), ifRevision })
    for (const scan of this.rangeReads) conditions.push({ op: 'scan', keyspace, key: '', scan })
    return conditions
  }

  ownEntry(name: string, { op, key, value }: Operation = this.writes.get(name)!): Entry<ReadBytes> | undefined {
    return op === 'put' ? { key: bytesFrom(key), value: bytesFrom(value), revision: 0 } : undefined
  }

  #assertOpen(): void {
    if (this.execution.isEnded) throw clientErrors.closed({ what: 'transaction' })
  }
}

/** A key as a Latin-1 string. */
export function nameOf(key: Bytes): string {
  return toLatin1(toBytes(key, 'key'))
}
