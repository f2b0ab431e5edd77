/** The transaction service of a shard's leader, and the functions through which other services use it. */

import { MiB } from '@orbitkv/base'
import { defaultLimits, engineErrors, userKeyBytesMax } from '@orbitkv/engine'
import { routingErrors } from '@orbitkv/routing'
import type { RandomUint32 } from '@orbitkv/runtime'
import type { Service, ServiceDefinition, Shard } from '@orbitkv/shard'
import { randomId } from '@orbitkv/transport'
import { Coordinator } from './coordinator.ts'
import { PreparedParts } from './participant.ts'
import { type Message, type Outcome, type Plan, serviceName } from './protocol.ts'
import { SnapshotGate } from './snapshots/gate.ts'
import type { SnapshotMessage } from './snapshots/messages.ts'
import { SnapshotTaker } from './snapshots/taker.ts'
import { readTrace } from './snapshots/trace.ts'

export interface TransactionServiceOptions {
  readonly randomUint32: RandomUint32
  /** The limit that the stores were opened with. */
  readonly valueBytesMax?: number
}

/** Leaves room in a batch for what a store and a service add to a part. */
const partBytesMax = 32 * MiB

/** Register it before the services that use it, so that prepared parts are locked before anything is served. */
export function transactionService(options: TransactionServiceOptions): ServiceDefinition {
  return { name: serviceName, start: (shard) => new TransactionService(shard, options) }
}

/**
 * Runs a transaction with this shard as its coordinator. After `routing.outcome_unknown` it takes effect on all shards or on
 * none; after any other error, on none.
 */
export function coordinate<Work, VoteValue, Value, Result>(
  shard: Shard,
  plan: Plan<Work, VoteValue, Value>,
): Promise<Outcome<Value, Result>> {
  return serviceOf(shard).coordinator.run(plan)
}

/** Throws the error that the store would throw for these sizes. A vote calls it, since `apply` would be too late. */
export function checkSize(shard: Shard, sizes: { keyBytes?: number; valueBytes?: number; partBytes?: number }): void {
  const { keyBytes = 0, valueBytes = 0, partBytes = 0 } = sizes
  const { valueBytesMax } = serviceOf(shard)
  if (keyBytes > userKeyBytesMax) throw engineErrors.key_too_large({ bytes: keyBytes, max: userKeyBytesMax })
  if (valueBytes > valueBytesMax) throw engineErrors.value_too_large({ bytes: valueBytes, max: valueBytesMax })
  if (partBytes > partBytesMax)
    throw engineErrors.batch_too_large({ size: partBytes, unit: 'bytes', max: partBytesMax })
}

function serviceOf(shard: Shard): TransactionService {
  const service = shard.service(serviceName)
  if (service instanceof TransactionService) return service
  throw routingErrors.no_such_service({ shard: shard.id, service: serviceName })
}

class TransactionService implements Service<Message | SnapshotMessage> {
  readonly coordinator: Coordinator
  readonly valueBytesMax: number
  readonly #shard: Shard
  readonly #parts: PreparedParts
  readonly #gate: SnapshotGate
  readonly #taker: SnapshotTaker

  constructor(shard: Shard, { randomUint32, valueBytesMax = defaultLimits.valueBytesMax }: TransactionServiceOptions) {
    this.valueBytesMax = valueBytesMax
    this.#parts = new PreparedParts(shard, valueBytesMax)
    const idPrefix = randomId(randomUint32).slice(0, 16)
    this.#shard = shard
    this.#gate = new SnapshotGate(shard)
    this.#taker = new SnapshotTaker(shard, idPrefix)
    this.coordinator = new Coordinator(shard, idPrefix, this.#parts, this.#gate)
  }

  call(message: Message | SnapshotMessage): unknown {
    switch (message.kind) {
      case 'prepare':
        return this.#parts.prepare(message)
      case 'reserve':
        return this.#parts.reserve(message)
      case 'commit':
        return this.#parts.commit(message.id, message.revision)
      case 'check':
        return this.#parts.check(message)
      case 'abort':
      case 'release':
        return this.#parts.abort(message)
      case 'inquire':
        return this.coordinator.aborted(message.ids)
      case 'withdraw':
        return this.coordinator.withdraw(message.ticket)
      case 'snapshot':
        return this.#taker.take()
      case 'look':
        return this.#gate.look()
      case 'pause':
        return this.#gate.pause(message.id, message.limitMs)
      case 'close':
        return this.#gate.close(message.id)
      case 'open':
        return this.#gate.open(message.id)
      case 'trace':
        return readTrace(this.#shard, message)
    }
  }

  isRead({ kind }: Message | SnapshotMessage): boolean {
    return kind === 'check' || kind === 'look' || kind === 'open' || kind === 'trace'
  }

  /** The other messages end a transaction that has begun, and so free its locks. */
  isWrite({ kind }: Message | SnapshotMessage): boolean {
    return kind === 'prepare'
  }

  /** `open` confirms the other two steps of a gate, and every shard has confirmed its revision in a snapshot. */
  isProvisional({ kind }: Message | SnapshotMessage): boolean {
    return kind === 'pause' || kind === 'close' || kind === 'snapshot'
  }

  drain(): void {
    this.stop()
  }

  stop(): void {
    this.coordinator.stop()
    this.#taker.stop()
    this.#gate.stop()
  }

  tick(): void {
    this.#parts.tick()
    this.coordinator.tick()
  }
}
