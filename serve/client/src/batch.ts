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
  type OperationsHead,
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
import { bytesFrom, encodeQuery } from './encoding.ts'
import { clientErrors, type ErrorBody, isOfWholeRequest, needsRegrouping, ServerError } from './errors.ts'
import { pausedMin, pausedPlainMax } from './limits.ts'
import { type Attempt, mayHaveRun, retry, wasNotRun } from './retry.ts'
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
  /** The request that the shard must have run before this one. */
  #after: string | undefined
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
   * Sends the batch, with retries, and leaves the operations open if that fails. Otherwise it calls `onEnd` before the last
   * callers resume.
   */
  send(onEnd?: (hasReply: boolean) => void, after?: string): Promise<void> {
    this.#after = after
    return this.#retry(0, this.size, onEnd)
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
        await this.#retry(from, to).catch((other) => this.recover(other, nextSequence, from, to))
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

  #retry(start: number, end: number, onEnd?: (hasReply: boolean) => void): Promise<void> {
    const { kind, hasKeys, timeoutMs } = this.options
    if (hasKeys || this.sequence !== undefined) this.#delivery ??= new Delivery()
    const delivery = this.#delivery
    const isRepeatable = kind !== 'write' || delivery !== undefined
    const attemptOf = (attempt: Attempt): Promise<void> => this.#attempt(attempt, isRepeatable, onEnd, start, end)
    return retry(attemptOf, { timeoutMs, isRepeatable, delivery })
  }

  /**
   * Sends the unfinished operations and settles those that get a final result. If any should be retried, throws its
   * error, preferring an error that leaves the outcome unknown.
   */
  async #attempt(
    attempt: Attempt,
    isRepeatable: boolean,
    onEnd: ((hasReply: boolean) => void) | undefined,
    start: number,
    end: number,
  ): Promise<void> {
    let hasReply = false
    for (let open = this.#openIndexes(start, end); open.length > 0; open = this.#openIndexes(start, end)) {
      const results = await this.#send(open, attempt)
      if (results.length !== open.length) throw clientErrors.bad_reply({ status: 200 })
      hasReply = true
      let failure: ServerError | undefined
      let hasColdReads = false
      // If all callers resumed together, the client and the server would each idle while the other works.
      const isAll =
        open.length >= pausedMin &&
        open.length === this.#transport.callCount &&
        (open.length <= pausedPlainMax || this.#callers[0]?.operation.keyspace)
      for (let at = 0; at < open.length; at++) {
        if (isAll && at === open.length >> 1) {
          await new Promise<void>(clock.defer)
          await new Promise<void>(clock.defer)
        }
        const result = results[at]
        const error = errorIn(result)
        if (error === undefined) {
          const caller = this.#take(open[at]!)
          caller?.resolve((caller.decode === undefined ? result : caller.decode(result as never)) as never)
        }
        // Cold reads, and reads that did not fit in the reply, are resent without backoff: the batch made progress.
        else if (error.code === 'engine.cold' && !this.#hasColdReads) hasColdReads = true
        else if (error.code !== 'kv.reply_too_large') {
          const refusal = new ServerError(error)
          const isOfRequest = error.code === 'kv.condition_failed' || needsRegrouping(refusal)
          // A refusal says nothing about an earlier attempt, so such a write must not be regrouped.
          if ((isRepeatable && mayHaveRun(refusal)) || (attempt.isInDoubt && wasNotRun(refusal))) failure = refusal
          else if (wasNotRun(refusal) || isOfRequest) failure ??= refusal
          else this.#take(open[at]!)?.reject(this.#delivery?.reported(refusal) ?? refusal)
        }
      }
      this.#hasColdReads ||= hasColdReads
      if (failure !== undefined) throw failure
    }
    onEnd?.(hasReply)
  }

  #send(open: readonly number[], attempt: Attempt): Promise<PackedResult[]> {
    const ifCached = this.options.kind !== 'write' && !this.#hasColdReads && open.length > 1
    const request = this.#requestOf(this.#bodyOf(open), ifCached)
    return this.#transport.send(request, attempt, {
      slot: this.#slot,
      decode: resultsIn,
      failureIn,
      isPatient: !!this.#span,
    })
  }

  #requestOf(body: Uint8Array, ifCached: boolean): Request {
    const { kind, query, timeoutMs, traceparent } = this.options
    const after = this.#after
    const { sequence } = this
    const { timeout, idempotencyTtl } = query
    const deadline = this.#delivery && this.#transport.deadlineOf(this.#delivery, this.#slot, timeoutMs)
    const writePath = this.#span ? packedSpanPath : packedWritePath
    const path = kind === 'write' ? writePath : kind === 'scan' ? packedScanPath : packedReadPath
    const headers: Record<string, string> = sequence === undefined ? {} : { [sequenceHeader]: sequence }
    if (deadline !== undefined) headers[deadlineHeader] = `${deadline}`
    if (isStrong(query) && (after ?? this.#span ?? traceparent ?? query.snapshot ?? query.ack) === undefined) {
      const read = kind === 'scan' ? kind : 'read'
      const operations: OperationsHead = {
        kind: kind === 'write' ? kind : ifCached ? `cached-${read}` : read,
        timeout: Number(timeout),
        idempotencyTtl: Number(idempotencyTtl ?? 0),
        sequence: sequence ?? '',
        deadline,
      }
      const url = path + encodeQuery({ timeout, idempotencyTtl, ifCached: ifCached || undefined })
      return { method: 'POST', url, headers, body, operations }
    }
    const all = { ...query, after, ifCached: ifCached || undefined }
    return { ...this.#transport.toRequest({ method: 'POST', path, query: all, headers }, traceparent), body }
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

function resultsIn({ body }: Response): PackedResult[] {
  return readResults(body, bytesFrom)
}

function errorIn(result: PackedResult): ErrorBody | undefined {
  return typeof result === 'object' && 'error' in result ? (result.error as ErrorBody) : undefined
}

/** Finds a routing error among the results. It triggers failover, since the node may be cut off from its cluster. */
function failureIn(results: readonly PackedResult[]): ServerError | undefined {
  const error = errorIn(results.find((result) => errorIn(result)?.code.startsWith('routing.')))
  return error && new ServerError(error)
}
