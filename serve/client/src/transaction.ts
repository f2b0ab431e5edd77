/**
 * Optimistic transactions. Reads come from a snapshot of each shard and writes are buffered. The commit is one conditional request,
 * which succeeds only if every key and range that was read is unchanged. The server holds no state in between.
 *
 * After a run that only read has conflicted, the next reads one state of all shards, and needs no commit unless it writes.
 */

import { hasCode, warnOnce } from '@orbitkv/base'
import { prefixEnd } from '@orbitkv/bytes/portable'
import { portableClock as clock } from '@orbitkv/runtime/portable'
import { argumentErrors } from '@orbitkv/store/typed-codec'
import { type Condition, queueOf, writeAtomically } from './atomic-write.ts'
import {
  after,
  checkInteger,
  checkNames,
  decodeBytes,
  deleteOperation,
  encodeBytes,
  fromLatin1,
  type JsonBytes,
  type NamedKeyspace,
  type Operation,
  putOperation,
  refuseOption,
  toBytes,
  toLatin1,
} from './encoding.ts'
import { clientErrors, ServerError } from './errors.ts'
import { BaseReader, type Remote } from './reader.ts'
import { backoffMs } from './retry.ts'
import { ShardSnapshots } from './shard-snapshots.ts'
import type {
  Bytes,
  Entry,
  ExpiryOptions,
  RangeOptions,
  ReadBytes,
  ReadOptions,
  Transaction,
  TransactOptions,
} from './types.ts'

const repeatedConditionsMax = 1000

/** A range of keys. This file holds keys as Latin-1 strings, which sort in the same order as their bytes. */
interface Interval {
  gte: string
  lt: string | undefined
}

interface RangeRead {
  walked: Interval
  count: number
  readonly snapshot: string
}

export async function transact<Result>(
  remote: Remote,
  run: (tx: Transaction) => Result | PromiseLike<Result>,
  options: TransactOptions,
): Promise<Result> {
  const { attempts = 10, ack, timeout, signal } = options
  checkInteger('attempts', attempts, 1, 1000)
  if (typeof run !== 'function') throw clientErrors.bad_argument({ name: 'a transaction', expected: 'a function' })
  checkNames(options, 'transact', remote.transport.isStrict)
  const { retries, transport } = remote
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
      if (attempt > 1 || !isQueued) await clock.sleep(backoffMs(attempt))
    }
  } finally {
    retries.leave(call)
  }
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
class Execution {
  readonly options: TransactOptions
  readonly snapshots: ShardSnapshots
  readonly isReadOnly: boolean
  isEnded = false
  readonly remote: Remote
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
    const { retries } = this.remote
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
    return [...this.#parts.values()].flatMap((part) => [...part.writes.values()])
  }

  get #conditions(): Condition[] {
    return [...this.#parts.values()].flatMap((part) => part.conditions)
  }

  async #send(operations: readonly Operation[]): Promise<Condition | undefined> {
    const conditions = this.#conditions
    // A shard takes a lone condition with such a put for a merge, and would not make other merges give way to it.
    if (conditions.length <= repeatedConditionsMax && operations.some(({ keepExpiry }) => keepExpiry))
      conditions.push(...conditions.filter((read) => 'key' in read))
    return (await writeAtomically(this.remote, { conditions, operations }, this.options)).failed
  }
}

/** Tracks the reads and buffers the writes of one `Execution` in one keyspace: the raw keys or a typed keyspace. */
export class RemoteTransaction extends BaseReader implements Transaction {
  readonly #execution: Execution
  readonly #keyspace: NamedKeyspace | undefined
  readonly #isStrict: boolean
  readonly writes: Map<string, Operation> = new Map()
  /** The key of each write, in the order of the calls. */
  readonly written: string[] = []
  readonly #keyReads = new Map<string, { revision: number } | { exists: true }>()
  readonly #rangeReads: RangeRead[] = []

  constructor(execution: Execution, keyspace: NamedKeyspace | undefined) {
    super()
    this.#execution = execution
    this.#keyspace = keyspace
    this.#isStrict = execution.remote.transport.isStrict
  }

  in(keyspace: NamedKeyspace): RemoteTransaction {
    return this.#execution.in(keyspace)
  }

  put(key: Bytes, value: Bytes, options?: ExpiryOptions): void {
    this.#assertOpen()
    this.#write(nameOf(key), putOperation(this.#keyspace, key, value, options, this.#isStrict))
  }

  delete(key: Bytes, ignored?: never): void {
    this.#assertOpen()
    this.#write(nameOf(key), deleteOperation(this.#keyspace, key, ignored, this.#isStrict))
  }

  #write(name: string, operation: Operation): void {
    if (this.#execution.isReadOnly) {
      if (this.#isStrict) throw argumentErrors.transaction_read_only()
      warnOnce('ORBIT_UNKNOWN_OPTION', 'a transaction that writes ignores the option "readOnly"')
    }
    this.writes.set(name, after(this.writes.get(name), operation))
    this.written.push(name)
  }

  async getEntry(key: Bytes, options?: ReadOptions): Promise<Entry<ReadBytes> | undefined> {
    this.#assertOpen()
    checkNames(options, 'get', this.#isStrict)
    const name = nameOf(key)
    if (this.writes.has(name)) return this.ownEntry(name)
    const snapshot = await this.#execution.snapshots.ofKey(fromLatin1(name))
    const { timeout, signal } = this.#execution.options
    try {
      const entry = await snapshot.in(this.#keyspace).getEntry(fromLatin1(name), { timeout, signal })
      // Validate the first read of a key, since a later one may have seen a newer snapshot.
      if (!this.#keyReads.has(name)) this.#keyReads.set(name, { revision: entry?.revision ?? 0 })
      return entry
    } catch (error) {
      if (hasCode(error, 'kv.wrong_type')) this.#keyReads.set(name, { exists: true })
      throw error
    }
  }

  async *range(options: RangeOptions = {}): AsyncIterable<Entry<ReadBytes>> {
    this.#assertOpen()
    checkInteger('limit', options.limit, 0)
    refuseOption(options, 'cursor', 'a transaction has no pages')
    checkNames(options, 'range', this.#isStrict)
    const { limit = Infinity, ...unlimited } = options
    if (limit === 0) return
    let count = 0
    for await (const entry of this.scan(unlimited, limit)) {
      if (entry === undefined) continue
      yield entry
      if (++count === limit) return
    }
  }

  /** The conditions for the commit, which require every key and range that was read to be unchanged. */
  get conditions(): Condition[] {
    const keyspace = this.#keyspace && { name: this.#keyspace.name, keyCodec: this.#keyspace.keyCodec }
    const encode = (name: string): JsonBytes => encodeBytes(fromLatin1(name), 'key')
    return [
      ...Array.from(this.#keyReads, ([name, state]) => ({ keyspace, key: encode(name), ...state })),
      ...this.#rangeReads.map(({ walked: { gte, lt }, ...seen }) => ({
        keyspace,
        index: this.#keyspace?.index,
        range: { gte: encode(gte), lt: lt && encode(lt) },
        ...seen,
      })),
    ]
  }

  /** Merges the stored entries with the transaction's own writes. Yields undefined for a key that it has deleted. */
  async *scan(options: RangeOptions, expected: number): AsyncIterable<Entry<ReadBytes> | undefined> {
    let entries = this.#stored(options, expected)
    if (this.writes.size > 0) {
      const { withOwnWrites } = await this.#execution.remote.loadQueries()
      entries = withOwnWrites(this, { ...options, ...intervalOf(options) }, entries)
    }
    for await (const entry of entries) {
      const name = nameOf(entry.key)
      yield this.writes.has(name) ? this.ownEntry(name) : entry
    }
  }

  /** Scans the snapshot, and records for validation only the part of the range that was actually iterated. */
  async *#stored(options: RangeOptions, expected: number): AsyncIterable<Entry<ReadBytes>> {
    const whole = intervalOf(options)
    // The entries of an index are on every shard, whatever hash tag their bytes may seem to have.
    const bounds = this.#keyspace?.index
      ? { gte: '' }
      : { gte: fromLatin1(whole.gte), lt: whole.lt && fromLatin1(whole.lt) }
    const snapshot = await this.#execution.snapshots.ofRange(bounds)
    const { timeout, signal } = this.#execution.options
    const read: RangeRead = { walked: whole, count: 0, snapshot: snapshot.token }
    this.#rangeReads.push(read)
    for await (const entry of snapshot.in(this.#keyspace).scan({ ...options, timeout, signal }, expected)) {
      const name = nameOf(entry.key)
      read.walked = options.reverse === true ? { ...whole, gte: name } : { ...whole, lt: `${name}\0` }
      read.count++
      yield entry
    }
    read.walked = whole
  }

  ownEntry(name: string): Entry<ReadBytes> | undefined {
    const { op, key, value } = this.writes.get(name) as Operation
    return op === 'put' ? { key: decodeBytes(key), value: decodeBytes(value), revision: 0 } : undefined
  }

  #assertOpen(): void {
    if (this.#execution.isEnded) throw clientErrors.closed({ what: 'transaction' })
  }
}

function nameOf(key: Bytes): string {
  return toLatin1(toBytes(key, 'key'))
}

function intervalOf({ prefix, gt, gte = prefix ?? '', lt, lte }: RangeOptions): Interval {
  const start = gt === undefined ? nameOf(gte) : `${nameOf(gt)}\0`
  if (lte !== undefined) return { gte: start, lt: `${nameOf(lte)}\0` }
  const end = prefix === undefined ? lt : prefixEnd(toBytes(prefix, 'prefix'))
  return { gte: start, lt: end === undefined ? undefined : nameOf(end) }
}
