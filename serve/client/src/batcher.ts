/** Groups the single-key operations issued in one event loop iteration into one batch per shard and set of options. */

import { KiB } from '@orbitkv/base'
import { portableClock as clock } from '@orbitkv/runtime/portable'
import { type PackedOperation, type PackedResult, packedOperationsMax } from '@orbitkv/wire'
import { Batch, type BatchOptions, Lanes } from './batch.ts'
import { checkBytes, checkOptions, type NamedKeyspace } from './encoding.ts'
import { slotOfKey } from './nodes.ts'
import type { Transport } from './transport.ts'
import type { Bytes, ReadOptions, WriteOptions } from './types.ts'

/** The size limit of a batch. A larger operation is sent alone, so that its rejection affects no other operation. */
const batchBytesMax = 256 * KiB
const noOptions = {}

/** The keyspace and snapshot that an operation applies to. Undefined means the raw keys and the latest state. */
export interface Scope {
  readonly keyspace: NamedKeyspace | undefined
  readonly snapshot: string | undefined
  /** Identifies the scope: equal scopes have equal names. */
  readonly name: string
}

export function scopeOf(keyspace: NamedKeyspace | undefined, snapshot?: string): Scope {
  return { keyspace, snapshot, name: JSON.stringify([keyspace, snapshot]) }
}

type Options = ReadOptions & WriteOptions & { readonly at?: unknown; readonly durability?: unknown }

/** The batches being filled for one set of options, indexed by slot range (see `Nodes.rangeOf`). */
interface Group {
  readonly options: BatchOptions
  readonly batches: (Batch | undefined)[]
}

export class Batcher {
  readonly #transport: Transport
  readonly #lanes = new Lanes()
  readonly #reads = new Map<string, Group>()
  readonly #writes = new Map<string, Group>()
  #unsent: Batch[] = []
  /** The size of the last write batch. The next one preallocates this much, so that its buffer seldom has to grow. */
  #lastWriteBytes = 0

  constructor(transport: Transport) {
    this.#transport = transport
  }

  /**
   * Adds a copy of the operation to a batch and resolves to its result. It creates only one promise, because promises
   * account for much of the cost of a call.
   */
  run<Result>(
    operation: PackedOperation<Bytes>,
    scope: Scope,
    options: Options = noOptions,
    decode?: (result: PackedResult) => Result,
  ): Promise<Result> {
    return new Promise((resolve, reject) => {
      const transport = this.#transport
      const { op, key, value } = operation
      checkOptions(options)
      const { signal } = options
      checkBytes(key, 'key')
      if (op === 'put') checkBytes(value, 'value')
      signal?.throwIfAborted()
      const group = this.#groupFor(op !== 'get', scope, options)
      const idempotencyKey = group.options.hasKeys ? transport.idempotencyKey(options) : undefined
      transport.beginCall()
      this.#batchFor(group, key, key.length + (value?.length ?? 0)).add(operation, {
        resolve,
        reject,
        decode,
        idempotencyKey,
        signal,
      })
    })
  }

  #groupFor(isWrite: boolean, scope: Scope, options: Options): Group {
    const transport = this.#transport
    const groups = isWrite ? this.#writes : this.#reads
    const { timeout, consistency, session, ack, idempotencyKey, at, durability } = options
    // A request belongs to one trace, so traced operations share a batch only with those of the same span.
    const traceparent = transport.traceparent()
    const hasDefaults =
      (traceparent ?? timeout ?? consistency ?? session ?? ack ?? idempotencyKey ?? at ?? durability) === undefined
    if (scope.keyspace !== undefined) transport.requireUpgraded('a typed keyspace')
    const known = hasDefaults ? groups.get(scope.name) : undefined
    if (known !== undefined) return known
    const query = isWrite ? transport.writeQuery(options) : transport.readQuery(options, scope.snapshot)
    const hasKeys = isWrite && idempotencyKey !== undefined
    const timeoutMs = transport.timeoutOf(options)
    const batchOptions = { isWrite, hasKeys, query, keyspace: scope.keyspace, timeoutMs, traceparent }
    const name = hasDefaults ? scope.name : JSON.stringify(batchOptions)
    const group = groups.get(name) ?? { options: batchOptions, batches: [] }
    if (this.#reads.size + this.#writes.size === 0) clock.defer(this.#flush)
    groups.set(name, group)
    return group
  }

  #batchFor({ options, batches }: Group, key: Bytes, bytes: number): Batch {
    const { nodes } = this.#transport
    const slot = nodes.hasShards ? slotOfKey(key) : 0
    const range = nodes.rangeOf(slot)
    const open = batches[range]
    if (open !== undefined && open.size < packedOperationsMax && open.bytes + bytes <= batchBytesMax) return open
    const batch = new Batch(this.#transport, options, slot, bytes + (options.isWrite ? this.#lastWriteBytes : 0))
    batches[range] = batch
    this.#unsent.push(batch)
    return batch
  }

  readonly #flush = (): void => {
    const batches = this.#unsent
    this.#unsent = []
    for (const group of this.#writes.values())
      this.#lastWriteBytes = Math.min(group.batches.at(-1)?.bytes ?? 0, batchBytesMax)
    this.#reads.clear()
    this.#writes.clear()
    for (const batch of batches) void batch.send(this.#lanes)
  }
}
