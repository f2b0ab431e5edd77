/**
 * Sends independent single-key operations in one request. Each has its own result, and a retry resends only the
 * operations that have no result yet.
 *
 * Invariant: once a write may have been executed, every retry of it is deduplicated in the same way. The packed
 * (binary) route uses the batch's lane and sequence number (see `Lanes` in batcher.ts). The JSON route, which every server version
 * has, uses the write's idempotency key.
 */

import { hasCode } from '@orbitkv/base'
import type { Timer } from '@orbitkv/runtime/portable'
import {
  ByteWriter,
  type OperationsHead,
  type PackedOperation,
  type PackedResult,
  packedReadPath,
  packedWritePath,
  readOperations,
  readResults,
  requestHeadOf,
  sequenceHeader,
  writeOperation,
} from '@orbitkv/wire'
import { jsonOf, type Request, type Response } from './channel.ts'
import { alignedCopy, decodeBytes, encodeBytes, type JsonEntry, type NamedKeyspace } from './encoding.ts'
import { clientErrors, type ErrorBody, ServerError } from './errors.ts'
import { type Attempt, mayHaveRun, retry, wasNotRun } from './retry.ts'
import { isStrong, type Transport } from './transport.ts'
import type { ApiCall, Bytes, Query } from './types.ts'

export interface BatchOptions {
  readonly isWrite: boolean
  /** Whether the caller gave each write an idempotency key. */
  readonly hasKeys: boolean
  readonly query: Query
  readonly keyspace: NamedKeyspace | undefined
  readonly timeoutMs: number
  readonly traceparent: string | undefined
}

export interface Caller {
  resolve(result: never): void
  reject(error: unknown): void
  readonly decode: ((result: PackedResult) => unknown) | undefined
  readonly signal: AbortSignal | undefined
  idempotencyKey: string | undefined
  onAbort?: () => void
  /** Enforces the caller's timeout, if that of the batch does not. */
  timer?: Timer
}

export class Batch {
  options: BatchOptions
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

  constructor(transport: Transport, options: BatchOptions, slot: number, expectedBytes: number) {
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
    caller.onAbort = () => this.#take(index)?.reject(signal.reason)
    signal.addEventListener('abort', caller.onAbort)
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
    const transport = this.#transport
    const { isWrite, hasKeys, timeoutMs } = this.options
    this.#isPacked = transport.isUpgraded && !hasKeys
    this.#after = after
    const isRepeatable = !isWrite || hasKeys || transport.retriesWrites
    return retry((attempt) => this.#attempt(attempt, isRepeatable, onEnd), {
      timeoutMs,
      isRepeatable,
      signal: undefined,
    })
  }

  /**
   * Sends the unfinished operations and settles those that get a final result. If any should be retried, throws its
   * error, preferring an error that leaves the outcome unknown.
   */
  async #attempt(attempt: Attempt, isRepeatable: boolean, onEnd?: (hasReply: boolean) => void): Promise<void> {
    let hasReply = false
    for (let open = this.#openIndexes(); open.length > 0; open = this.#openIndexes()) {
      const results = await (this.#isPacked ? this.#sendPacked(open, attempt) : this.#sendJson(open, attempt))
      if (results.length !== open.length) throw clientErrors.bad_reply({ status: 200 })
      hasReply = true
      let failure: ServerError | undefined
      let hasColdReads = false
      for (let at = 0; at < open.length; at++) {
        const result = results[at]
        const error = errorIn(result)
        if (error === undefined) {
          const caller = this.#take(open[at]!)
          caller?.resolve((caller.decode === undefined ? result : caller.decode(result)) as never)
        }
        // Cold reads, and reads that did not fit in the reply, are resent without backoff: the batch made progress.
        else if (error.code === 'engine.cold' && !this.#hasColdReads) hasColdReads = true
        else if (error.code !== 'kv.reply_too_large') {
          const refusal = new ServerError(error)
          if (isRepeatable && mayHaveRun(refusal)) failure = refusal
          else if (wasNotRun(refusal) || error.code === 'kv.condition_failed') failure ??= refusal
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
    const { isWrite } = this.options
    const request = this.#packedRequest(this.#bodyOf(open), !isWrite && !this.#hasColdReads && open.length > 1)
    try {
      return await transport.send(request, attempt, { slot: this.#slot, decode: packedResultsIn, failureIn })
    } catch (error) {
      if (!hasCode(error, 'http.no_such_route')) throw error
      // The server has been replaced by an older version, which has neither the packed routes nor lanes.
      transport.isUpgraded = this.#isPacked = false
      if (isWrite && attempt.isInDoubt)
        throw clientErrors.timeout({ timeoutMs: this.options.timeoutMs, reason: 'the server was downgraded' })
      return this.#sendJson(open, attempt)
    }
  }

  #packedRequest(body: Uint8Array, ifCached: boolean): Request {
    const { isWrite, query, keyspace, traceparent } = this.options
    const after = this.#after
    if ((keyspace ?? after ?? traceparent ?? query.consistency ?? query.snapshot ?? query.ack) === undefined) {
      const operations: OperationsHead = {
        kind: isWrite ? 'write' : ifCached ? 'cached-read' : 'read',
        timeout: Number(query.timeout),
        idempotencyTtl: Number(query.idempotencyTtl ?? 0),
        sequence: this.sequence ?? '',
      }
      const [method, url, headers] = requestHeadOf(operations)
      return { method, url, headers, body, operations }
    }
    const call: ApiCall = {
      method: 'POST',
      path: isWrite ? packedWritePath : packedReadPath,
      query: {
        ...query,
        after,
        ifCached: ifCached || undefined,
        keyspace: keyspace?.name,
        keyCodec: keyspace?.keyCodec,
      },
      headers: this.sequence === undefined ? {} : { [sequenceHeader]: this.sequence },
    }
    return { ...this.#transport.toRequest(call, traceparent), body }
  }

  #sendJson(open: readonly number[], attempt: Attempt): Promise<PackedResult[]> {
    const transport = this.#transport
    const { isWrite, query, keyspace, traceparent } = this.options
    const operations = readOperations(this.#bodyOf(open)).map(({ index, key, value, ...fields }) => {
      const caller = this.#callers[index]
      if (isWrite && caller !== undefined) caller.idempotencyKey ??= transport.idempotencyKey({})
      const bytes = { key: encodeBytes(key, 'key'), value: value && encodeBytes(value, 'value') }
      return { ...fields, ...bytes, keyspace, idempotencyKey: caller?.idempotencyKey }
    })
    const request = transport.toRequest({ method: 'POST', path: '/v1/batch', query, body: { operations } }, traceparent)
    return transport.send(request, attempt, { slot: this.#slot, decode: jsonResultsIn, failureIn })
  }

  #bodyOf(open: readonly number[]): Uint8Array {
    if (open.length === this.size) return this.#operations.written()
    const body = new ByteWriter()
    for (const index of open) body.raw(this.#operations.written(this.#offsets[index], this.#offsets[index + 1]))
    return body.written()
  }

  #openIndexes(): number[] {
    const open: number[] = []
    for (let index = 0; index < this.size; index++) if (this.#callers[index] !== undefined) open.push(index)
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

interface JsonResult {
  readonly entry?: JsonEntry | null
  readonly revision?: number
  readonly deleted?: boolean
  readonly error?: ErrorBody
}

function packedResultsIn({ body }: Response): PackedResult[] {
  return readResults(body).map((result) =>
    typeof result === 'object' && 'value' in result
      ? { value: alignedCopy(result.value), revision: result.revision, expiresAt: result.expiresAt }
      : result,
  )
}

function jsonResultsIn(response: Response): PackedResult[] {
  return jsonOf<{ results: JsonResult[] }>(response).results.map(({ entry, revision, deleted, error }) => {
    if (error !== undefined) return { error }
    if (!entry) return revision ?? deleted
    return { value: decodeBytes(entry.value), revision: entry.revision, expiresAt: entry.expiresAt ?? 0 }
  })
}

function errorIn(result: PackedResult): ErrorBody | undefined {
  return typeof result === 'object' && 'error' in result ? (result.error as ErrorBody) : undefined
}

/** Finds a routing error among the results. It triggers failover, since the node may be cut off from its cluster. */
function failureIn(results: readonly PackedResult[]): ServerError | undefined {
  const error = errorIn(results.find((result) => errorIn(result)?.code.startsWith('routing.')))
  return error && new ServerError(error)
}
