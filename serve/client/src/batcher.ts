/**
 * Groups the operations issued in one event loop iteration into one batch per shard, kind and set of options. The shards of a
 * standalone server share their batches.
 *
 * A write of a key that is still being written joins the earlier write's batch if that has not been sent. Otherwise it joins
 * a follower: a batch that follows the earlier write's turn (key-turns.ts). The writes of a follower may differ in their timeouts.
 */

import { assert } from '@orbitkv/base'
import { portableClock as clock } from '@orbitkv/runtime/portable'
import { type PackedOperation, packedOperationsMax } from '@orbitkv/wire'
import { Batch, type BatchOptions, type Caller } from './batch.ts'
import { checkBytes, checkOptions } from './encoding.ts'
import { needsRegrouping } from './errors.ts'
import { hashOf, type KeyTurns, Turn } from './key-turns.ts'
import { batchWeightMax } from './limits.ts'
import { slotOfKey } from './nodes.ts'
import type { Transport } from './transport.ts'
import type { Bytes, ReadOptions, WriteOptions } from './types.ts'

const nothing = {}

/** How an operation is sent. */
export interface Sending<Result> {
  readonly snapshot?: string | undefined
  readonly decode?: ((result: never) => Result) | undefined
  /** See `Caller.alone`. */
  readonly alone?: (() => Promise<Result>) | undefined
  /** Of a scan that needs only one shard. */
  readonly slot?: number | undefined
  /** Of a write across shards: names them, so that it shares a batch only with writes that wait for the same shards. */
  readonly span?: string
  /** Default: the bytes of its key and value. */
  readonly weight?: number
  /** Of an atomic write: the turn that it follows, and the keys whose later writes follow it. Without them, it is in its turn. */
  readonly last?: Turn | undefined
  readonly hashes?: readonly number[]
  /** Whether it starts a batch, to leave room for the operations that the caller adds next. */
  readonly isFirst?: boolean
}

type Options = ReadOptions & WriteOptions & { readonly at?: unknown; readonly durability?: unknown }

/** The batches being filled for one set of options, by their slot range (see `Nodes.rangeOf`) or their span. */
interface Group {
  readonly options: BatchOptions
  readonly batches: Record<string, BatchTurn | undefined>
  /** Caches `sharedOptionsOf`. */
  sharedOptions?: string
}

interface Followed extends Turn {
  /** The batches that follow this turn, by their slot range and options. */
  followers?: Record<string, BatchTurn>
}

class BatchTurn extends Turn {
  declare readonly batch: Batch
  declare readonly group: Group
  declare readonly isFollower: boolean
  /** The weights of its operations. It is infinite once the batch has been sent. */
  weight = 0

  constructor(batch: Batch, group: Group, turns: KeyTurns, last: Turn | undefined) {
    super(turns, 'shared', last === undefined ? [] : [last])
    this.batch = batch
    this.group = group
    this.isFollower = last !== undefined
  }

  hasRoom(weight: number): boolean {
    return this.batch.size < packedOperationsMax && this.weight + weight <= batchWeightMax
  }
}

/** The options that all writes of a request share. With the trace, the traced writes of one key would each need a request. */
function sharedOptionsOf(group: Group): string {
  const { hasKeys, query } = group.options
  group.sharedOptions ??= JSON.stringify([hasKeys, query.ack])
  return group.sharedOptions
}

export class Batcher {
  readonly #transport: Transport
  readonly #turns: KeyTurns
  /** A lane is an id that only one batch uses at a time. Lanes are reused, because the server stores a record for each. */
  readonly #freeLanes: number[] = []
  #laneCount = 0
  #sequence = 0
  #groups = new Map<string, Group>()
  /** By kind, for the calls without options. */
  readonly #defaults: Record<string, BatchOptions> = {}
  #unsent = new Set<BatchTurn>()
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
    options: Options = nothing,
    sending: Sending<Result> = nothing,
  ): Promise<Result> {
    return new Promise((resolve, reject) => {
      const transport = this.#transport
      const { op, key, value, keyspace, write } = operation
      checkOptions(options)
      const { signal } = options
      checkBytes(key, 'key')
      if (op === 'put') checkBytes(value, 'value')
      signal?.throwIfAborted()
      const group = this.#groupFor(operation, sending.snapshot, options)
      const { kind, hasKeys, timeoutMs } = group.options
      const idempotencyKey = hasKeys ? transport.idempotencyKey(options) : undefined
      transport.beginCall()
      const hash = kind === 'write' && write === undefined ? hashOf(keyspace, key) : undefined
      const { decode, alone, weight = key.length + (value?.length ?? 0) } = sending
      const last = hash === undefined ? sending.last : this.#turns.last.get(hash)
      const first = write?.operations[0].key ?? key
      const slot = op === 'scan' ? sending.slot : transport.nodes.hasShards ? slotOfKey(first) : 0
      const turn = this.#turnFor(group, slot, weight, last, sending)
      const { batch } = turn
      const caller: Caller = { operation, resolve, reject, decode, alone, signal }
      assert(batch.size === 0 || turn.weight !== Infinity, 'a sent batch is full')
      batch.add(hasKeys ? { ...operation, idempotencyKey } : operation, caller)
      turn.weight += weight
      if (hash !== undefined) turn.claim(hash)
      else for (const written of sending.hashes ?? []) turn.claim(written)
      if (kind === 'write' && alone !== undefined) this.#turns.unsent.add(turn)
      if (!turn.isFollower) return
      const index = batch.size - 1
      caller.timer = turn.limit(timeoutMs, (error) => batch.fail(error, [index]))
      if (timeoutMs > batch.options.timeoutMs) batch.options = group.options
    })
  }

  #groupFor(operation: PackedOperation<Bytes>, snapshot: string | undefined, options: Options): Group {
    const transport = this.#transport
    const { op } = operation
    const kind = op === 'scan' ? op : op !== 'get' ? 'write' : operation.takesSnapshot ? 'first get' : op
    const { timeout, consistency, session, ack, idempotencyKey, at, durability } = options
    // A request belongs to one trace, so traced operations share a batch only with those of the same span.
    const traceparent = transport.traceparent()
    const hasDefaults =
      (traceparent ?? timeout ?? session ?? ack ?? idempotencyKey ?? at ?? durability) === undefined &&
      transport.isDefault(consistency)
    let name = snapshot === undefined ? kind : `${kind} ${snapshot}`
    const known = hasDefaults ? this.#groups.get(name) : undefined
    if (known !== undefined) return known
    const isPlain = hasDefaults && snapshot === undefined
    const batchOptions = (isPlain && this.#defaults[kind]) || {
      kind,
      hasKeys: kind === 'write' && idempotencyKey !== undefined,
      query: kind === 'write' ? transport.writeQuery(options) : transport.readQuery(options, snapshot),
      timeoutMs: transport.timeoutOf(options),
      traceparent,
    }
    if (isPlain) this.#defaults[kind] = batchOptions
    if (!hasDefaults) name = JSON.stringify(batchOptions)
    const group = this.#groups.get(name) ?? { options: batchOptions, batches: {} }
    if (this.#groups.size === 0) clock.defer(this.#flush)
    this.#groups.set(name, group)
    return group
  }

  #turnFor(
    group: Group,
    slot: number | undefined,
    weight: number,
    last: Followed | undefined,
    { isFirst, span }: Sending<unknown>,
  ): BatchTurn {
    const { options, batches } = group
    if (last instanceof BatchTurn && last.hasRoom(weight) && sharedOptionsOf(last.group) === sharedOptionsOf(group)) {
      if (last.isFollower || last.group.options.timeoutMs === options.timeoutMs) return last
    }
    const { nodes } = this.#transport
    // In a cluster, a shard without a leader must not delay the calls of another.
    const range = span ?? (slot === undefined ? '' : nodes.isStandalone ? 0 : nodes.rangeOf(slot))
    const open = last ? last.followers?.[range + sharedOptionsOf(group)] : batches[range]
    if (!isFirst && open?.hasRoom(weight)) return open
    // A full request of scans leaves at once, so that the server reads it while this client decodes other pages.
    if (open && options.kind === 'scan' && this.#unsent.delete(open)) this.#start(open)
    const expectedBytes = options.kind === 'write' && !last ? this.#lastWriteBytes : 0
    const turn = new BatchTurn(new Batch(this.#transport, options, slot, expectedBytes, span), group, this.#turns, last)
    if (!last) batches[range] = turn
    else {
      last.followers ??= {}
      last.followers[range + sharedOptionsOf(group)] = turn
    }
    this.#unsent.add(turn)
    return turn
  }

  readonly #flush = (): void => {
    const turns = this.#unsent
    this.#unsent = new Set()
    this.#groups = new Map()
    for (const turn of turns) {
      const { options, bytes } = turn.batch
      if (options.kind === 'write' && !turn.isFollower) this.#lastWriteBytes = Math.min(bytes, batchWeightMax)
      this.#start(turn)
    }
  }

  #start(turn: BatchTurn): void {
    const { id, retriesWrites } = this.#transport
    const { batch } = turn
    const { kind, hasKeys } = batch.options
    // By its lane and sequence number, the server recognizes a retried batch of writes.
    const lane =
      kind === 'write' && !hasKeys && retriesWrites ? (this.#freeLanes.pop() ?? this.#laneCount++) : undefined
    const nextSequence = (): string | undefined => (lane === undefined ? lane : `${id}.${lane}.${++this.#sequence}`)
    batch.sequence = nextSequence()
    turn.name = batch.sequence
    const onEnd = (hasSucceeded: boolean): void => {
      turn.end(hasSucceeded)
      if (lane !== undefined) this.#freeLanes.push(lane)
    }
    const onError = (error: unknown): unknown =>
      batch.recover(error, nextSequence).then(() => onEnd(needsRegrouping(error)))
    const send = (reject: (error: unknown) => void, after?: string[]): void => {
      turn.weight = Infinity
      batch.after = after?.[0]
      batch.send(onEnd, reject)
    }
    // The promise of a follower only reports its failure.
    if (turn.isFollower) turn.run(!hasKeys, (after) => new Promise((_, reject) => send(reject, after))).catch(onError)
    else turn.start(() => send(onError))
  }
}
