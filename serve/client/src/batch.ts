/**
 * Sends independent operations in one request. Each has its own result, and a retry resends only the operations that have no
 * result yet.
 *
 * Invariant: once a write may have been executed, every retry of it is recognized in the same way: by the caller's idempotency key,
 * or else by the batch's lane and sequence number (see batcher.ts). It gets another number only if no copy of it can run.
 */

import { assert } from '@orbitkv/base'
import { portableClock as clock, type Timer } from '@orbitkv/runtime/portable'
import {
  ByteWriter,
  deadlineHeader,
  type PackedOperation,
  type PackedResult,
  packedReadPath,
  packedScanPath,
  packedSpanPath,
  packedWritePath,
  readResults,
  sequenceHeader,
  writeOperation,
} from '@orbitkv/wire'
import type { Request, Response } from './channel.ts'
import { Delivery } from './delivery.ts'
import { bytesFrom } from './encoding.ts'
import { clientErrors, type ErrorBody, isOfWholeRequest, needsRegrouping, ServerError } from './errors.ts'
import { pausedMin, pausedPlainMax } from './limits.ts'
import { Attempts, mayHaveRun, wasNotRun } from './retry.ts'
import { isStrong, type Transport } from './transport.ts'
import type { Bytes, Query } from './types.ts'

export interface BatchOptions {
  /** A `first get` takes the snapshot of a transaction, and so waits for the writes in progress. */
  readonly kind: 'get' | 'first get' | 'scan' | 'write'
  /** Whether the caller gave each write an idempotency key. */
  readonly hasKeys: boolean
  readonly query: Query
  readonly timeoutMs: number
  readonly traceparent: string | undefined
}

export interface Caller {
  /** Its key and value may have changed since the batch has copied them. */
  readonly operation: PackedOperation<Bytes>
  resolve(result: never): void
  reject(error: unknown): void
  /** What it throws fails only this call. */
  readonly decode: ((result: never) => unknown) | undefined
  /** Makes the call in another way, if its shard cannot run it as an operation of a batch. */
  readonly alone: (() => Promise<unknown>) | undefined
  readonly signal: AbortSignal | undefined
  onAbort?: () => void
  /** Enforces the caller's timeout, if that of the batch does not. */
  timer?: Timer
}

export class Batch {
  declare options: BatchOptions
  /** The lane and sequence number by which the server recognizes a retry of packed writes. */
  sequence: string | undefined
  /** The request that the shard must have run before this one. */
  after: string | undefined
  readonly #transport: Transport
  readonly #slot: number | undefined
  /** Present if its writes need several shards. They then wait for a busy node in a line of their own, and for their whole timeout. */
  readonly #span: string | undefined
  readonly #operations: ByteWriter
  /** The byte offset of each operation in `#operations`. */
  readonly #offsets: number[] = []
  /** The callers by operation index. An entry is undefined once its operation has a result. */
  readonly #callers: (Caller | undefined)[] = []
  /** Undefined unless a shard can recognize a repetition of the operations. */
  #delivery: Delivery | undefined
  /**
   * Whether the server has refused a read as cold. Until then, a packed batch of several reads asks only for values
   * that need no fetch from cold storage.
   */
  #hasColdReads = false

  constructor(
    transport: Transport,
    options: BatchOptions,
    slot: number | undefined,
    expectedBytes: number,
    span?: string,
  ) {
    this.#span = span
    this.#operations = new ByteWriter(expectedBytes + 128)
    this.#transport = transport
    this.options = options
    this.#slot = isStrong(options.query) ? slot : undefined
  }

  get size(): number {
    return this.#callers.length
  }

  get bytes(): number {
    return this.#operations.length
  }

  add(operation: PackedOperation<Bytes>, caller: Caller): void {
    const index = this.#callers.push(caller) - 1
    this.#offsets.push(this.#operations.length)
    writeOperation(this.#operations, index, operation)
    const { signal } = caller
    if (signal === undefined) return
    const onAbort = (): void => this.#take(index)?.reject(signal.reason)
    caller.onAbort = onAbort
    signal.addEventListener('abort', onAbort)
  }

  /** Fails one operation, or all, unless they have ended. They are not sent again. */
  fail(error: unknown, indexes: readonly number[] = this.#openIndexes()): void {
    for (const index of indexes) this.#take(index)?.reject(error)
  }

  /**
   * Sends the operations from `start` to `end`, with retries. It calls `onEnd` before the last callers resume, or else `onError`,
   * and then leaves the operations open.
   */
  send(onEnd: (hasReply: boolean) => void, onError: (error: unknown) => void, start = 0, end = this.size): void {
    const transport = this.#transport
    const { kind, hasKeys, timeoutMs } = this.options
    if (hasKeys || this.sequence !== undefined) this.#delivery ??= new Delivery()
    const delivery = this.#delivery
    const isRepeatable = kind !== 'write' || delivery !== undefined
    let hasReply = false
    const attempt = (attempts: Attempts): void => {
      const open = this.#openIndexes(start, end)
      if (open.length === 0) {
        attempts.end()
        return void onEnd(hasReply)
      }
      const decode = ({ body }: Response): PackedResult[] => {
        const results = readResults(body, bytesFrom)
        if (results.length !== open.length) throw clientErrors.bad_reply({ status: 200 })
        hasReply = true
        return results
      }
      transport.send(
        this.#requestOf(open),
        attempts,
        { slot: this.#slot, decode, failureIn, isPatient: !!this.#span },
        (results) => this.#settle(open, results, attempts, isRepeatable),
        (error) => attempts.retry(error),
      )
    }
    new Attempts({ timeoutMs, isRepeatable, delivery, timers: transport.timers }, attempt, onError).send()
  }

  /**
   * Handles a failure of the operations from `start` to `end`. If the server has refused them only as a group, it sends them again in
   * two halves, one after the other. `nextSequence` returns a new sequence number on the batch's lane.
   */
  async recover(error: unknown, nextSequence: () => string | undefined, start = 0, end = this.size): Promise<void> {
    const open = this.#openIndexes(start, end)
    if (open.length === 0) return
    const mustRegroup = needsRegrouping(error)
    if (mustRegroup) this.#transport.rediscover()
    if (end - start > 1 && (mustRegroup || isOfWholeRequest(error))) {
      assert(mustRegroup || this.#delivery?.doubt === undefined, 'a write in doubt keeps its sequence number')
      const middle = open[(open.length - 1) >> 1] + 1
      for (const [from, to] of [
        [open[0], middle],
        [middle, open.at(-1)! + 1],
      ]) {
        this.sequence = nextSequence()
        this.#delivery = undefined
        await new Promise((resolve, reject) => this.send(resolve, reject, from, to)).catch((other) =>
          this.recover(other, nextSequence, from, to),
        )
      }
      return
    }
    const alone = mustRegroup ? this.#callers[start]?.alone : undefined
    if (alone === undefined) return this.fail(error, open)
    await alone().then(
      (value) => this.#take(start)?.resolve(value as never),
      (other) => this.fail(other, open),
    )
  }

  /**
   * Settles the operations that have a final result, from `first` on, and then sends the others again. If any has an error that
   * allows a retry, it is that of the attempt, preferably one that leaves the outcome unknown.
   */
  #settle(
    open: readonly number[],
    results: readonly PackedResult[],
    attempts: Attempts,
    isRepeatable: boolean,
    first = 0,
    failure?: ServerError,
    hadColdReads = this.#hasColdReads,
  ): void {
    const { length } = open
    // If all callers resumed together, the client and the server would each idle while the other works.
    const pauses =
      first === 0 &&
      length >= pausedMin &&
      length === this.#transport.callCount &&
      (length <= pausedPlainMax || this.#callers[0]?.operation.keyspace)
    const end = pauses ? length >> 1 : length
    for (let at = first; at < end; at++) {
      const result = results[at]
      const error = errorIn(result)
      if (error === undefined) {
        const caller = this.#take(open[at])
        try {
          caller?.resolve((caller.decode ? caller.decode(result as never) : result) as never)
        } catch (thrown) {
          caller!.reject(thrown)
        }
      }
      // Cold reads, and reads that did not fit in the reply, are resent without backoff: the batch made progress.
      else if (error.code === 'engine.cold' && !hadColdReads) this.#hasColdReads = true
      else if (error.code !== 'kv.reply_too_large') {
        const refusal = new ServerError(error)
        const isOfRequest = error.code === 'kv.condition_failed' || needsRegrouping(refusal)
        // A refusal says nothing about an earlier attempt, so such a write must not be regrouped.
        if ((isRepeatable && mayHaveRun(refusal)) || (attempts.isInDoubt && wasNotRun(refusal))) failure = refusal
        else if (wasNotRun(refusal) || isOfRequest) failure ??= refusal
        else this.#take(open[at])?.reject(this.#delivery?.reported(refusal) ?? refusal)
      }
    }
    if (pauses)
      clock.defer(() =>
        clock.defer(() => this.#settle(open, results, attempts, isRepeatable, end, failure, hadColdReads)),
      )
    else if (failure) attempts.retry(failure)
    else attempts.send()
  }

  #requestOf(open: readonly number[]): Request {
    const { kind, query, timeoutMs, traceparent } = this.options
    const { sequence, after } = this
    const body = this.#bodyOf(open)
    const ifCached = (kind !== 'write' && !this.#hasColdReads && open.length > 1) || undefined
    const deadline = this.#delivery && this.#transport.deadlineOf(this.#delivery, this.#slot, timeoutMs)
    const writePath = this.#span ? packedSpanPath : packedWritePath
    const path = kind === 'write' ? writePath : kind === 'scan' ? packedScanPath : packedReadPath
    const overHttp = (): Request => {
      const headers = {
        ...(sequence && { [sequenceHeader]: sequence }),
        ...(deadline !== undefined && { [deadlineHeader]: `${deadline}` }),
      }
      return this.#transport.toRequest(
        { method: 'POST', path, query: { ...query, after, ifCached }, headers },
        traceparent,
      )
    }
    if (!isStrong(query) || (after ?? this.#span ?? traceparent ?? query.snapshot ?? query.ack) !== undefined)
      return { ...overHttp(), body }
    const operations = {
      kind:
        kind === 'write'
          ? kind
          : kind === 'scan'
            ? ifCached
              ? 'cached-scan'
              : kind
            : ifCached
              ? 'cached-read'
              : 'read',
      timeout: query.timeout as number,
      idempotencyTtl: query.idempotencyTtl as number,
      sequence: sequence ?? '',
      deadline,
    } as const
    return { method: 'POST', url: path, headers: {}, body, operations, overHttp }
  }

  #bodyOf(open: readonly number[]): Uint8Array {
    if (open.length === this.size) return this.#operations.written()
    const body = new ByteWriter()
    for (const index of open) body.raw(this.#operations.written(this.#offsets[index], this.#offsets[index + 1]))
    return body.written()
  }

  #openIndexes(start = 0, end = this.size): number[] {
    const open: number[] = []
    for (let index = start; index < end; index++) if (this.#callers[index] !== undefined) open.push(index)
    return open
  }

  /** Removes and returns the caller of an operation, so that each is settled only once. */
  #take(index: number): Caller | undefined {
    const caller = this.#callers[index]
    if (caller === undefined) return undefined
    this.#callers[index] = undefined
    if (caller.onAbort !== undefined) caller.signal?.removeEventListener('abort', caller.onAbort)
    caller.timer?.cancel()
    this.#transport.endCall()
    return caller
  }
}

function errorIn(result: PackedResult): ErrorBody | undefined {
  return typeof result === 'object' && 'error' in result ? (result.error as ErrorBody) : undefined
}

/** Finds a routing error among the results. It triggers failover, since the node may be cut off from its cluster. */
function failureIn(results: readonly PackedResult[]): ServerError | undefined {
  const error = errorIn(results.find((result) => errorIn(result)?.code.startsWith('routing.')))
  return error && new ServerError(error)
}
