/**
 * Groups the single-key operations issued in one event loop iteration into one batch per shard and set of options.
 *
 * A write of a key that is still being written joins the earlier write's batch if that has not been sent. Otherwise it joins
 * a batch that follows the earlier write's turn (key-turns.ts), together with the other writes that wait for that turn.
 */

import { KiB } from '@orbitkv/base'
import { portableClock as clock } from '@orbitkv/runtime/portable'
import { type PackedOperation, type PackedResult, packedOperationsMax } from '@orbitkv/wire'
import { Batch, type BatchOptions, Lanes } from './batch.ts'
import { checkBytes, checkOptions, type NamedKeyspace } from './encoding.ts'
import { clientErrors } from './errors.ts'
import { endOf, hashOf, type KeyTurns, type Turn } from './key-turns.ts'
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
  readonly batches: (BatchTurn | undefined)[]
  /** Caches `optionsNameOf`. */
  optionsName?: string
}

interface Followed extends Turn {
  /** The batches that wait for this turn, by their slot range and options. */
  followers?: Record<string, BatchTurn>
}

class BatchTurn implements Turn {
  readonly batch: Batch
  readonly group: Group
  /** The hashes of the keys that it writes. */
  readonly hashes: number[] = []
  hasFailed = false
  /** For a follower: resolves when it may start, to whether the earlier write has failed. */
  start: Promise<boolean | undefined> | undefined
  readonly #turns: KeyTurns | undefined
  #isSent = false
  #ended: Promise<void> | undefined
  #onEnd: (() => void) | undefined

  constructor(batch: Batch, group: Group, turns: KeyTurns | undefined) {
    this.batch = batch
    this.group = group
    this.#turns = turns
  }

  /** Few batches have a follower, so the promise is made on demand. Nobody can find a turn that has ended. */
  get ended(): Promise<void> {
    this.#ended ??= new Promise((resolve) => {
      this.#onEnd = resolve
    })
    return this.#ended
  }

  send(lanes: Lanes): void {
    this.#isSent = true
    void this.batch.send(lanes, (hasFailed) => {
      if (hasFailed) this.hasFailed = true
      this.#turns?.end(this, this.hashes)
      this.#onEnd?.()
    })
  }

  /** Makes the operation that was added last fail at its own timeout, if the earlier write fails. */
  limitLast(): void {
    if (this.start === undefined) return
    const { timeoutMs } = this.group.options
    const index = this.batch.size - 1
    const deadlineMs = clock.monotonic() + timeoutMs
    const expire = (): void => {
      this.hasFailed = true
      this.batch.fail(index, clientErrors.timeout({ timeoutMs, reason: 'no reply' }))
    }
    void this.start.then((hasFailed) => hasFailed && clock.after(deadlineMs - clock.monotonic(), expire))
  }

  hasRoom(bytes: number): boolean {
    return !this.#isSent && this.batch.size < packedOperationsMax && this.batch.bytes + bytes <= batchBytesMax
  }
}

/** It leaves out the trace, or the traced writes of one key would each need a round trip. */
function optionsNameOf(group: Group): string {
  group.optionsName ??= JSON.stringify({ ...group.options, traceparent: undefined })
  return group.optionsName
}

export class Batcher {
  readonly #transport: Transport
  readonly #lanes = new Lanes()
  readonly #reads = new Map<string, Group>()
  readonly #writes = new Map<string, Group>()
  #unsent: BatchTurn[] = []
  /** The size of the last write batch. The next one preallocates this much, so that its buffer seldom has to grow. */
  #lastWriteBytes = 0

  constructor(transport: Transport) {
    this.#transport = transport
  }

  /**
   * Adds a copy of the operation to a batch and resolves to its result. It creates only one promise, because promises
   * account for much of the cost of a call. A write needs `turns`.
   */
  run<Result>(
    operation: PackedOperation<Bytes>,
    scope: Scope,
    options: Options = noOptions,
    decode?: (result: PackedResult) => Result,
    turns?: KeyTurns,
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
      const hash = turns === undefined ? 0 : hashOf(scope.keyspace, key)
      const last = turns?.last.get(hash)
      const turn = this.#turnFor(group, key, key.length + (value?.length ?? 0), last, turns)
      turn.batch.add(operation, { resolve, reject, decode, idempotencyKey, signal })
      turn.limitLast()
      if (turns === undefined || turn === last) return
      turns.last.set(hash, turn)
      turn.hashes.push(hash)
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

  #turnFor(
    group: Group,
    key: Bytes,
    bytes: number,
    last: Followed | undefined,
    turns: KeyTurns | undefined,
  ): BatchTurn {
    if (last instanceof BatchTurn && last.hasRoom(bytes) && optionsNameOf(last.group) === optionsNameOf(group))
      return last
    const { options, batches } = group
    const { nodes } = this.#transport
    const slot = nodes.hasShards ? slotOfKey(key) : 0
    const range = nodes.rangeOf(slot)
    const open = last === undefined ? batches[range] : last.followers?.[range + optionsNameOf(group)]
    if (open?.hasRoom(bytes)) return open
    const expectedBytes = bytes + (options.isWrite && last === undefined ? this.#lastWriteBytes : 0)
    const turn = new BatchTurn(new Batch(this.#transport, options, slot, expectedBytes), group, turns)
    if (last === undefined) {
      batches[range] = turn
      this.#unsent.push(turn)
    } else {
      last.followers ??= {}
      last.followers[range + optionsNameOf(group)] = turn
      // The callers of the earlier write may write again at once, so the batch stays open for this iteration.
      turn.start = endOf([last], options.timeoutMs)?.then(() => {
        clock.defer(() => turn.send(this.#lanes))
        return last.hasFailed
      })
    }
    return turn
  }

  readonly #flush = (): void => {
    const batches = this.#unsent
    this.#unsent = []
    for (const group of this.#writes.values())
      this.#lastWriteBytes = Math.min(group.batches.at(-1)?.batch.bytes ?? 0, batchBytesMax)
    this.#reads.clear()
    this.#writes.clear()
    for (const batch of batches) batch.send(this.#lanes)
  }
}
