/**
 * Sends independent operations in one request. Each has its own result, and a retry resends only the operations that have no
 * result yet.
 *
 * Invariant: once a write may have been executed, every retry of it is deduplicated in the same way. A packed request uses
 * the batch's lane and sequence number (see batcher.ts). The JSON route, which every server version has, uses
 * the write's idempotency key.
 */

import { hasCode } from '@orbitkv/base'
import { portableClock as clock, type Timer } from '@orbitkv/runtime/portable'
import {
  ByteWriter,
  type OperationsHead,
  type PackedOperation,
  type PackedResult,
  packedReadPath,
  packedScanPath,
  packedWritePath,
  readResults,
  sequenceHeader,
  writeOperation,
} from '@orbitkv/wire'
import type { Request, Response } from './channel.ts'
import { bytesFrom, encodeQuery, type NamedKeyspace } from './encoding.ts'
import { clientErrors, type ErrorBody, isUnsupported, ServerError } from './errors.ts'
import { pausedMin, pausedPlainMax } from './limits.ts'
import { type Attempt, mayHaveRun, retry, wasNotRun } from './retry.ts'
import { isStrong, type Transport } from './transport.ts'
import type { Bytes, Query } from './types.ts'

export interface BatchOptions {
  /** A `first get` takes the snapshot of a transaction, and so waits for the writes in progress. */
  readonly kind: 'get' | 'first get' | 'scan' | 'write'
  /** Whether the caller gave each write an idempotency key. */
  readonly hasKeys: boolean
  /** Whether the server takes only version 1 of the bodies, whose operations name no keyspace and have no keys. */
  readonly isOfVersion1: boolean
  readonly query: Query
  /** In version 1, the keyspace of all operations. */
  readonly keyspace: NamedKeyspace | undefined
  readonly timeoutMs: number
  readonly traceparent: string | undefined
}

export interface Caller {
  /** Its key and value may have changed since the batch has copied them. */
  readonly operation: PackedOperation<Bytes>
  resolve(result: never): void
  reject(error: unknown): void
  readonly decode: ((result: never) => unknown) | undefined
  /** Makes the call with requests of its own. An operation needs this if `/v1/batch` has no form for it. */
  readonly alone: (() => Promise<unknown>) | undefined
  readonly signal: AbortSignal | undefined
  idempotencyKey: string | undefined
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
  readonly #operations: ByteWriter
  /** The byte offset of each operation in `#operations`. */
  readonly #offsets: number[] = []
  /** The callers by operation index. An entry is undefined once its operation has a result. */
  readonly #callers: (Caller | undefined)[] = []
  #isPacked = false
  /** The request that the shard must have run before this one. */
  #after: string | undefined
  /**
   * Whether the server has refused a read as cold. Until then, a packed batch of several reads asks only for values
   * that need no fetch from cold storage.
   */
  #hasColdReads = false

  constructor(transport: Transport, options: BatchOptions, slot: number | undefined, expectedBytes: number) {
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
    const { hasKeys, isOfVersion1 } = this.options
    this.#isPacked = this.#transport.isUpgraded && !(hasKeys && isOfVersion1)
    this.#after = after
    return this.#retry(onEnd)
  }

  /** Sends the open operations in the forms that every server takes, after a refusal that `isUnsupported` knows. */
  async sendUnpacked(): Promise<void> {
    this.#isPacked = false
    this.#transport.rediscover()
    const open = this.#openIndexes()
    if (!open.some((index) => this.#callers[index]?.alone)) return this.#retry()
    const sent: Promise<unknown>[] = []
    for (const index of open) {
      const result = this.#callers[index]?.alone?.() ?? this.#retry(undefined, index)
      const settled = result.then(
        (value) => this.#take(index)?.resolve(value as never),
        (error) => this.fail(error, [index]),
      )
      if (this.options.kind === 'write') await settled
      sent.push(settled)
    }
    await Promise.all(sent)
  }

  #retry(onEnd?: (hasReply: boolean) => void, only?: number): Promise<void> {
    const { kind, hasKeys, timeoutMs } = this.options
    const isRepeatable = kind !== 'write' || hasKeys || this.#transport.retriesWrites
    const attemptOf = (attempt: Attempt): Promise<void> => this.#attempt(attempt, isRepeatable, onEnd, only)
    return retry(attemptOf, { timeoutMs, isRepeatable, signal: undefined })
  }

  /**
   * Sends the unfinished operations and settles those that get a final result. If any should be retried, throws its
   * error, preferring an error that leaves the outcome unknown.
   */
  async #attempt(
    attempt: Attempt,
    isRepeatable: boolean,
    onEnd: ((hasReply: boolean) => void) | undefined,
    only: number | undefined,
  ): Promise<void> {
    let hasReply = false
    for (let open = this.#openIndexes(only); open.length > 0; open = this.#openIndexes(only)) {
      const results = await (this.#isPacked ? this.#sendPacked(open, attempt) : this.#sendJson(open, attempt))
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
          const isOfRequest = /^kv\.(condition_failed|spans_shards|long_counter)$/.test(error.code)
          // A refusal says nothing about an earlier attempt, so such a write must not be sent in another form.
          if ((isRepeatable && mayHaveRun(refusal)) || (attempt.isInDoubt && wasNotRun(refusal))) failure = refusal
          else if (wasNotRun(refusal) || isOfRequest) failure ??= refusal
          else this.#take(open[at]!)?.reject(refusal)
        }
      }
      this.#hasColdReads ||= hasColdReads
      if (failure !== undefined) throw failure
    }
    onEnd?.(hasReply)
  }

  async #sendPacked(open: readonly number[], attempt: Attempt): Promise<PackedResult[]> {
    const transport = this.#transport
    const { kind, timeoutMs } = this.options
    const ifCached = kind !== 'write' && !this.#hasColdReads && open.length > 1
    const request = this.#packedRequest(this.#bodyOf(open), ifCached)
    try {
      return await transport.send(request, attempt, { slot: this.#slot, decode: resultsIn, failureIn })
    } catch (error) {
      // The server has been replaced by a version that has neither the packed routes nor lanes.
      if (kind !== 'scan' && hasCode(error, 'http.no_such_route')) transport.isUpgraded = false
      if (kind !== 'write' || !attempt.isInDoubt || !isUnsupported(error)) throw error
      throw clientErrors.timeout({ timeoutMs, reason: 'the server was downgraded' })
    }
  }

  #packedRequest(body: Uint8Array, ifCached: boolean): Request {
    const { kind, query, keyspace, traceparent } = this.options
    const after = this.#after
    const { sequence } = this
    const { timeout, idempotencyTtl } = query
    const path = kind === 'write' ? packedWritePath : kind === 'scan' ? packedScanPath : packedReadPath
    const headers: Request['headers'] = sequence === undefined ? {} : { [sequenceHeader]: sequence }
    if (isStrong(query) && (keyspace ?? after ?? traceparent ?? query.snapshot ?? query.ack) === undefined) {
      const read = kind === 'scan' ? kind : 'read'
      const operations: OperationsHead = {
        kind: kind === 'write' ? kind : ifCached ? `cached-${read}` : read,
        timeout: Number(timeout),
        idempotencyTtl: Number(idempotencyTtl ?? 0),
        sequence: sequence ?? '',
      }
      const url = path + encodeQuery({ timeout, idempotencyTtl, ifCached: ifCached || undefined })
      return { method: 'POST', url, headers, body, operations }
    }
    const all = {
      ...query,
      after,
      ifCached: ifCached || undefined,
      keyspace: keyspace?.name,
      keyCodec: keyspace?.keyCodec,
    }
    return { ...this.#transport.toRequest({ method: 'POST', path, query: all, headers }, traceparent), body }
  }

  async #sendJson(open: readonly number[], attempt: Attempt): Promise<PackedResult[]> {
    const transport = this.#transport
    const callers = open.map((index) => this.#callers[index]!)
    const { jsonBatchOf, jsonResultsIn } = await transport.loadQueries()
    const request = jsonBatchOf(
      transport,
      this.options,
      callers,
      open.map((index) => this.#bodyOf([index])),
    )
    return transport.send(request, attempt, { slot: this.#slot, decode: jsonResultsIn, failureIn })
  }

  #bodyOf(open: readonly number[]): Uint8Array {
    if (open.length === this.size) return this.#operations.written()
    const body = new ByteWriter()
    for (const index of open) body.raw(this.#operations.written(this.#offsets[index], this.#offsets[index + 1]))
    return body.written()
  }

  #openIndexes(only?: number): number[] {
    const open: number[] = []
    for (let index = 0; index < this.size; index++)
      if (this.#callers[index] !== undefined && (only ?? index) === index) open.push(index)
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
