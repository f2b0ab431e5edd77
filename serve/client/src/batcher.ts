/**
 * Groups the single-key operations issued in one event loop iteration into one batch per shard and set of options.
 *
 * A write of a key that is still being written joins the earlier write's batch if that has not been sent. Otherwise it joins
 * a follower: a batch that follows the earlier write's turn (key-turns.ts). The writes of a follower may differ in their timeouts.
 */

import { KiB } from '@orbitkv/base'
import { awaited, portableClock as clock } from '@orbitkv/runtime/portable'
import { type PackedOperation, type PackedResult, packedOperationsMax } from '@orbitkv/wire'
import { Batch, type BatchOptions, type Caller } from './batch.ts'
import { checkBytes, checkOptions, type NamedKeyspace } from './encoding.ts'
import { hashOf, type KeyTurns, noReply, Turn } from './key-turns.ts'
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
  /** Caches `sharedOptionsOf`. */
  sharedOptions?: string
}

/**
 * Allocates lanes and sequence numbers, by which the server recognizes a retried batch of writes. A lane is an id that
 * only one batch uses at a time. Lanes are reused, because the server stores a record for each.
 */
class Lanes {
  readonly #free: number[] = []
  #count = 0
  #sequence = 0

  take(): { lane: number; sequence: number } {
    return { lane: this.#free.pop() ?? this.#count++, sequence: ++this.#sequence }
  }

  release(lane: number): void {
    this.#free.push(lane)
  }
}

interface Followed extends Turn {
  /** The batches that follow this turn, by their slot range and options. */
  followers?: Record<string, BatchTurn>
}

class BatchTurn extends Turn {
  readonly batch: Batch
  readonly group: Group
  readonly isFollower: boolean
  /** Once it has been sent: when its queue had last moved. */
  #movedMs: number | undefined

  constructor(batch: Batch, group: Group, turns: KeyTurns, last: Turn | undefined) {
    super(turns, 'single', last === undefined ? [] : [last])
    this.batch = batch
    this.group = group
    this.isFollower = last !== undefined
  }

  async start(transport: Transport, lanes: Lanes): Promise<void> {
    const { batch, queue } = this
    const { isWrite, hasKeys } = batch.options
    const taken = isWrite && !hasKeys && transport.retriesWrites ? lanes.take() : undefined
    const mayBeEarly = !hasKeys && transport.nodes.checksOrder
    batch.sequence = taken && `${transport.id}.${taken.lane}.${taken.sequence}`
    if (mayBeEarly) this.name = batch.sequence
    const onEnd = (hasReply: boolean): void => {
      if (hasReply) queue.movedMs = clock.monotonic()
      this.end()
    }
    try {
      await this.run(mayBeEarly, (after) => {
        this.#movedMs = queue.movedMs
        return batch.send(onEnd, after?.[0])
      })
    } catch (error) {
      batch.fail(error)
      this.end()
    }
    if (taken !== undefined) lanes.release(taken.lane)
  }

  /** Gives the write that was added last its own timeout. The batch takes the longest. */
  limit(caller: Caller, options: BatchOptions): void {
    const { batch } = this
    const { timeoutMs } = options
    const index = batch.size - 1
    const calledMs = clock.monotonic()
    const fail = (): void => batch.fail(noReply(timeoutMs), [index])
    const expire = (): void => {
      const extraMs = (this.#movedMs ?? this.queue.movedMs) - calledMs
      if (extraMs > 0) {
        this.stopWaiting?.()
        caller.timer = clock.after(extraMs, fail, awaited)
      } else fail()
    }
    caller.timer = clock.after(timeoutMs, expire, awaited)
    if (timeoutMs > batch.options.timeoutMs) batch.options = options
  }

  hasRoom(bytes: number): boolean {
    const { size } = this.batch
    return this.#movedMs === undefined && size < packedOperationsMax && this.batch.bytes + bytes <= batchBytesMax
  }
}

/** The options that all writes of a request share. With the trace, the traced writes of one key would each need a request. */
function sharedOptionsOf(group: Group): string {
  const { keyspace, hasKeys, query } = group.options
  group.sharedOptions ??= JSON.stringify([keyspace, hasKeys, query.ack])
  return group.sharedOptions
}

export class Batcher {
  readonly #transport: Transport
  readonly #turns: KeyTurns
  readonly #lanes = new Lanes()
  readonly #reads = new Map<string, Group>()
  readonly #writes = new Map<string, Group>()
  #unsent: BatchTurn[] = []
  /** The size of the last write batch. The next one preallocates this much, so that its buffer seldom has to grow. */
  #lastWriteBytes = 0

  constructor(transport: Transport, turns: KeyTurns) {
    this.#transport = transport
    this.#turns = turns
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
      const hash = op === 'get' ? undefined : hashOf(scope.keyspace, key)
      const last = hash === undefined ? undefined : this.#turns.last.get(hash)
      const turn = this.#turnFor(group, key, key.length + (value?.length ?? 0), last)
      const caller = { resolve, reject, decode, idempotencyKey, signal }
      turn.batch.add(operation, caller)
      if (turn.isFollower) turn.limit(caller, group.options)
      if (hash === undefined || turn === last) return
      this.#turns.last.set(hash, turn)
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

  #turnFor(group: Group, key: Bytes, bytes: number, last: Followed | undefined): BatchTurn {
    const { options, batches } = group
    if (last instanceof BatchTurn && last.hasRoom(bytes) && sharedOptionsOf(last.group) === sharedOptionsOf(group)) {
      if (last.isFollower || last.group.options.timeoutMs === options.timeoutMs) return last
    }
    const { nodes } = this.#transport
    const slot = nodes.hasShards ? slotOfKey(key) : 0
    const range = nodes.rangeOf(slot)
    const open = last === undefined ? batches[range] : last.followers?.[range + sharedOptionsOf(group)]
    if (open?.hasRoom(bytes)) return open
    const expectedBytes = bytes + (options.isWrite && last === undefined ? this.#lastWriteBytes : 0)
    const turn = new BatchTurn(new Batch(this.#transport, options, slot, expectedBytes), group, this.#turns, last)
    if (last === undefined) batches[range] = turn
    else {
      last.followers ??= {}
      last.followers[range + sharedOptionsOf(group)] = turn
    }
    this.#unsent.push(turn)
    return turn
  }

  readonly #flush = (): void => {
    const batches = this.#unsent
    this.#unsent = []
    for (const group of this.#writes.values())
      this.#lastWriteBytes = Math.min(group.batches.at(-1)?.batch.bytes ?? 0, batchBytesMax)
    this.#reads.clear()
    this.#writes.clear()
    for (const batch of batches) void batch.start(this.#transport, this.#lanes)
  }
}
