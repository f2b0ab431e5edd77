/** Sends the single-key operations of one turn of the event loop as one request. Each keeps its own result and retries. */

import { MiB } from '@orbitkv/base'
import { realClock } from '@orbitkv/runtime'
import type { JsonBytes, Operation } from './encoding.ts'
import { type ErrorBody, ServerError } from './errors.ts'
import type { Transport } from './transport.ts'
import type { ApiCall, CallOptions, Query } from './types.ts'

const operationsMax = 500
/** A larger operation travels alone, so that its refusal affects no other. */
const batchCharsMax = MiB

interface Pending {
  readonly operation: Operation
  resolve(result: unknown): void
  reject(error: unknown): void
}

interface Batch {
  readonly query: Query
  readonly pending: Pending[]
  chars: number
  deadlineMs: number
}

interface BatchReply {
  readonly results: readonly { readonly error?: ErrorBody }[]
}

export class Batcher {
  readonly #transport: Transport
  /** Operations share a batch if their options are equal. */
  readonly #open = new Map<string, Batch>()

  constructor(transport: Transport) {
    this.#transport = transport
  }

  run<Result>(operation: Operation, query: Query, options: CallOptions): Promise<Result> {
    const attempt = (deadlineMs: number): Promise<Result> =>
      new Promise((resolve, reject) => this.#add({ operation, resolve, reject }, query, deadlineMs))
    return this.#transport.run(attempt, options, operation.op === 'get' || operation.idempotencyKey !== undefined)
  }

  #add(pending: Pending, query: Query, deadlineMs: number): void {
    const name = JSON.stringify(query)
    const chars = lengthOf(pending.operation.key) + lengthOf(pending.operation.value)
    let batch = this.#open.get(name)
    if (batch === undefined || batch.pending.length === operationsMax || batch.chars + chars > batchCharsMax) {
      batch = { query, pending: [], chars: 0, deadlineMs }
      this.#open.set(name, batch)
      void this.#sendSoon(name, batch)
    }
    batch.pending.push(pending)
    batch.chars += chars
    batch.deadlineMs = Math.max(batch.deadlineMs, deadlineMs)
  }

  async #sendSoon(name: string, batch: Batch): Promise<void> {
    await realClock.turn()
    if (this.#open.get(name) === batch) this.#open.delete(name)
    const { query, pending, deadlineMs } = batch
    const body = { operations: pending.map(({ operation }) => operation) }
    const call: ApiCall = { method: 'POST', path: '/v1/batch', query, body }
    try {
      const { results } = await this.#transport.send(call, deadlineMs, routingFailureIn)
      for (const [index, one] of pending.entries()) {
        const error = results[index]?.error
        if (error === undefined) one.resolve(results[index])
        // The batch made progress, so the rest needs no backoff.
        else if (error.code === 'kv.reply_too_large') this.#add(one, query, deadlineMs)
        else one.reject(new ServerError(error))
      }
    } catch (error) {
      for (const { reject } of pending) reject(error)
    }
  }
}

/** A node that cannot reach a shard may be cut off from the others. */
function routingFailureIn({ results }: BatchReply): ServerError | undefined {
  const error = results.find((result) => result.error?.code.startsWith('routing.'))?.error
  return error && new ServerError(error)
}

function lengthOf(bytes: JsonBytes = ''): number {
  return typeof bytes === 'string' ? bytes.length : bytes.base64.length
}
