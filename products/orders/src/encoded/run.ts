/** Runs a protobuf batch on its shard: decodes each command for the executor, and encodes each result. */

import { OrbitError } from '@orbitkv/base'
import { toPlainError } from '@orbitkv/routing'
import type { CommandBatch, CommandDraft } from '../commands/draft.ts'
import type { Executor } from '../commands/executor.ts'
import { ArchivedRows, type CommandCall, type RowSource } from '../commands/late-fills.ts'
import { ordersErrors } from '../errors.ts'
import { commandTypes, sides } from '../types.ts'
import { CommandReader, fields, unknownField } from './command-reader.ts'
import { type Turn, TurnGate } from './pipeline.ts'
import { endOfResult, ResultWriter } from './result-writer.ts'

/** The authenticated sender of a batch. The node that forwards the batch has already checked their permissions. */
export interface Sender {
  /** The default user, for commands that do not specify one. */
  readonly user: Uint8Array
  /** An operator may address any user's order by its id alone. */
  readonly isOperator: boolean
  /** Whether an `expires_at` of 0 was given on purpose. Some protobuf libraries send it for every command. */
  readonly meansZeroExpiry?: boolean
}

/** A batch on its way to a shard. */
export interface EncodedRequest extends Sender {
  readonly kind: 'encoded'
  /** A well-formed `ExecuteRequest`. */
  readonly bytes: Uint8Array
  readonly count: number
  readonly atomic: boolean
  readonly turn: Turn | undefined
}

/**
 * The ordering state of pipelined streams. It is keyed by executor, which lasts for one leadership term, so a new
 * leader starts with none.
 */
const gates = new WeakMap<Executor, TurnGate>()

/** Returns an `ExecuteResponse`, or undefined if the batch arrived out of order and did not run. */
export function runEncoded(
  executor: Executor,
  request: EncodedRequest,
  source: RowSource,
): Uint8Array | Promise<Uint8Array> | undefined {
  if (request.turn !== undefined) {
    if (!gates.has(executor)) gates.set(executor, new TurnGate())
    if (!gates.get(executor)!.admits(request.turn)) return undefined
  }
  return new ArchivedRows().run(encodedCall(executor, request), source)
}

function encodedCall(executor: Executor, request: EncodedRequest): CommandCall<Uint8Array> {
  return {
    isAtomic: request.atomic,
    run(archived) {
      const batch = new EncodedBatch(request)
      executor.run(batch, { atomic: request.atomic, archived })
      return batch.finish()
    },
    part(indexes) {
      const commands: Uint8Array[] = []
      for (const reader = new CommandReader(request.bytes); reader.next(); )
        commands.push(request.bytes.subarray(reader.start, reader.end))
      const bytes = Buffer.concat(indexes.map((index) => commands[index]!))
      return encodedCall(executor, { ...request, bytes, count: indexes.length })
    },
    merge(results, indexes, part) {
      const merged = new ResultWriter(request.count)
      const replaced = new Set(indexes)
      for (let index = 0, at = 0, partAt = 0; index < request.count; index++) {
        if (!replaced.has(index)) merged.copy(results, at)
        else if (part instanceof OrbitError) merged.reject(toPlainError(part))
        else partAt = merged.copy(part, partAt)
        at = endOfResult(results, at)
      }
      return merged.finish()
    },
  }
}

class EncodedBatch extends ResultWriter implements CommandBatch {
  readonly #reader: CommandReader
  readonly #sender: Sender

  constructor(request: EncodedRequest) {
    super(request.count)
    this.#reader = new CommandReader(request.bytes)
    this.#sender = request
  }

  read(command: CommandDraft): boolean {
    const reader = this.#reader
    if (!reader.next()) return false
    if (reader.unknownField !== 0) throw unknownField('Command', reader.unknownField)
    command.type = commandTypes[(reader.integer(fields.type) ?? 0) - 1]
    command.instrument = reader.instrument()
    this.#readOrders(command)
    const side = reader.integer(fields.side) ?? 0
    if (side > sides.length) throw ordersErrors.bad_request({ field: 'side', expected: 'buy or sell' })
    if (side > 0) command.side = sides[side - 1]
    const expiresAt = reader.integer(fields.expiresAt)
    command.expiresAt = this.#sender.meansZeroExpiry ? expiresAt : expiresAt || undefined
    reader.copy(fields.clientOrderId, command.clientOrderId)
    reader.copy(fields.price, command.price)
    reader.copy(fields.quantity, command.quantity)
    reader.copy(fields.data, command.data)
    reader.copy(fields.tradeId, command.tradeId)
    reader.copy(fields.reportId, command.reportId)
    command.allowLate = Boolean(reader.integer(fields.allowLate))
    reader.copy(fields.user, command.user)
    const { user, isOperator } = this.#sender
    if (command.user.isGiven || command.type === 'trade') return true
    command.isForAnyUser = isOperator && command.type !== 'place' && command.id !== undefined
    if (!command.isForAnyUser) command.user.setBytes(user, 0, user.length)
    return true
  }

  /** Reads the order ids and versions. For a trade, those of the buy order go into the draft's `id` and `version`. */
  #readOrders(command: CommandDraft): void {
    const reader = this.#reader
    const isTrade = command.type === 'trade'
    if (isTrade && (reader.has(fields.id) || reader.has(fields.version)))
      throw ordersErrors.bad_request({ field: 'id and version', expected: 'absent from a trade' })
    if (!isTrade && (reader.has(fields.buyId) || reader.has(fields.buyVersion)))
      throw ordersErrors.bad_request({ field: 'buyId and buyVersion', expected: 'absent, except from a trade' })
    command.id = reader.integer(isTrade ? fields.buyId : fields.id)
    command.version = reader.integer(isTrade ? fields.buyVersion : fields.version)
    command.sellId = reader.integer(fields.sellId)
    command.sellVersion = reader.integer(fields.sellVersion)
  }
}
