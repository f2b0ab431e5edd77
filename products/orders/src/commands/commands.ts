/**
 * Runs a batch of commands given as JavaScript objects, and returns the results as objects. encoded/ does the same for
 * protobuf.
 */

import type { PlainError } from '@orbitkv/routing'
import type { Amendment, Command, OrderRef, Placement, Result, Trade } from '../types.ts'
import type { CommandBatch, CommandDraft, Outcome } from './draft.ts'
import { assertField, assertFields, isReturned, reportValueOf } from './fields.ts'

export class ObjectBatch implements CommandBatch {
  readonly results: Result[]
  readonly #commands: readonly Command[]
  #readCount = 0
  #resultCount = 0

  constructor(commands: readonly Command[]) {
    this.#commands = commands
    this.results = new Array(commands.length)
  }

  read(draft: CommandDraft): boolean {
    if (this.#readCount === this.#commands.length) return false
    const command = this.#commands[this.#readCount++]!
    draft.type = command.type
    draft.instrument = command.instrument
    if (command.type === 'trade') readTrade(command, draft)
    else readTerms(command, draft)
    if (command.type === 'fill' || command.type === 'reduce') readReport(command, draft)
    return true
  }

  accept(outcome: Outcome): void {
    const { id, state, version, sequence, duplicate } = outcome
    const ack = { id, state, version, sequence, duplicate }
    this.results[this.#resultCount++] =
      outcome.sellId === 0
        ? ack
        : { ...ack, sell: { id: outcome.sellId, state: outcome.sellState, version: outcome.sellVersion } }
  }

  reject(error: PlainError): void {
    this.results[this.#resultCount++] = { error }
  }
}

export function readRef(ref: OrderRef, draft: CommandDraft): void {
  draft.id = ref.id
  draft.user.setString(ref.user)
  draft.clientOrderId.setString(ref.clientOrderId)
}

function readTerms(
  command: Amendment & Partial<Pick<Placement, 'side' | 'expiresAt' | 'data'>>,
  draft: CommandDraft,
): void {
  for (const field in command) if (!isCommonField(field)) assertField(command, field, 'order')
  readRef(command, draft)
  draft.version = command.version
  draft.side = command.side
  draft.expiresAt = command.expiresAt
  draft.price.setString(command.price)
  draft.quantity.setString(command.quantity)
  draft.data.setString(command.data)
  // A returned order can be placed again. Its id and version are then ignored.
  if (draft.type === 'place' && isReturned(command)) draft.id = draft.version = undefined
}

function readReport(command: Command, draft: CommandDraft): void {
  draft.reportId.setString(reportValueOf(command, 'reportId'))
  draft.allowLate = command.type === 'fill' && reportValueOf(command, 'allowLate') === true
}

/** Recognises the most common fields of an order. The switch is faster than searching the array. */
function isCommonField(field: string): boolean {
  switch (field) {
    case 'type':
    case 'instrument':
    case 'id':
    case 'user':
    case 'clientOrderId':
    case 'side':
    case 'price':
    case 'quantity':
      return true
    default:
      return false
  }
}

function readTrade(trade: Trade, draft: CommandDraft): void {
  assertFields(trade, 'trade')
  draft.id = trade.buyId
  draft.version = trade.buyVersion
  draft.sellId = trade.sellId
  draft.sellVersion = trade.sellVersion
  draft.tradeId.setString(trade.tradeId)
  draft.price.setString(trade.price)
  draft.quantity.setString(trade.quantity)
}
