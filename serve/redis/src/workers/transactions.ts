/**
 * WATCH, MULTI and EXEC with several shards. Commands are queued on the connection's worker and sent together at EXEC.
 *
 * A watch records its key's revision on this worker, and the key's shard compares it at EXEC. It therefore survives a leader
 * change or a split.
 */

import { encodeText } from '@orbitkv/bytes'
import type { Client, ClientCall } from '../connection/client.ts'
import type { Sink } from '../connection/reply-slot.ts'
import type { Command } from '../core/command.ts'
import type { LocalShard } from '../core/shard.ts'
import type { Spread } from '../core/spread.ts'
import { nameOf, type Transaction } from '../core/transaction.ts'
import { CommandError } from '../protocol/command-error.ts'
import { elementsOf, integerOf, isError } from '../protocol/reply-reader.ts'
import type { CrossShardRequests } from './cross-shard.ts'
import type { FanOut } from './fan-out.ts'
import type { Forwarder } from './forwarder.ts'
import { Gather } from './gather.ts'
import { discardReply, type Lane } from './lane.ts'
import { laneCommand } from './lane-command.ts'
import type { Placement } from './placement.ts'
import { commonShard, crossSlot, isOneSlot, slotsOfKeys, slotsOfTransaction } from './routed-keys.ts'
import type { SharedScripts } from './shared-scripts.ts'
import { allShardsError, isOfAllKeys, notInTransactions, runsOtherCommands } from './spread.ts'

export interface TransactionRouting {
  readonly placement: Placement
  readonly forwarder: Forwarder
  readonly fanOut: FanOut
  readonly crossShard: CrossShardRequests
  readonly scripts: SharedScripts
  readonly useLeader: (client: Client, shard: number, isWrite: boolean) => LocalShard | undefined
  readonly redirect: (slot: number) => void
}

const ok = encodeText('+OK\r\n')

/** Routes the transaction commands. `watch` and `exec` return false if the command must run locally. */
export class RoutedTransactions {
  readonly #routing: TransactionRouting

  constructor(routing: TransactionRouting) {
    this.#routing = routing
  }

  watch(command: Command, call: ClientCall): boolean {
    const { forwarder, fanOut, placement, useLeader } = this.#routing
    const { arguments: args } = call
    const client = call.session
    // WATCH inside MULTI runs locally, so that its handler reports the error.
    if (client.transaction !== undefined) return false
    if (forwarder.defersUntilIdle(client, args)) return true
    const slots = slotsOfKeys(command, args)
    this.#redirect(slots)
    const shard = commonShard(placement.slots, slots)
    if (shard !== undefined && useLeader(client, shard, false) !== undefined) return false
    const names = slots.map((_, i) => nameOf(client.database, args.bytes, args.start(i + 1), args.end(i + 1)))
    const recorded = new Gather(1, forwarder.reserveAndBlock(client), ([reply]) => {
      if (isError(reply)) return reply
      client.watched ??= new Map()
      for (const [i, revision] of elementsOf(reply).entries()) {
        if (!client.watched.has(names[i])) client.watched.set(names[i], integerOf(revision))
      }
      return ok
    })
    fanOut.watch(call, recorded.part(0))
    return true
  }

  /** Throws if the command cannot be part of the transaction. */
  queue(command: Command, call: ClientCall): void {
    const spread = command.spread as Spread
    const name = command.fullName.split('|')[0]
    if (notInTransactions.has(name)) {
      throw new CommandError(`ERR ${name.toUpperCase()} is not allowed in a transaction with several shards`)
    }
    if (spread.kind === 'refused') throw new CommandError(spread.error)
    if (name === 'pubsub') return
    if ((spread.kind === 'all' || spread.kind === 'cursor') && !isOfAllKeys(command))
      throw new CommandError(allShardsError(command))
    const slots = slotsOfKeys(command, call.arguments)
    if (command.group === 'orbit' && !isOneSlot(slots)) throw new CommandError(crossSlot)
    this.#routing.scripts.share(command, call.arguments)
    this.#redirect(slots)
  }

  exec(call: ClientCall): boolean {
    const { crossShard, forwarder, useLeader, scripts } = this.#routing
    const client = call.session
    const { transaction, watched } = client
    if (transaction === undefined || transaction.isBroken) return false
    const slots = slotsOfTransaction(client)
    if (slots.length === 0 && (client.leavesShard || crossShard.hasOneShard)) slots.push(0)
    if (slots.length === 0) return false
    const needsUser = transaction.commands.some(({ command }) => runsOtherCommands(command))
    const shard = crossShard.shardFor(client, slots, needsUser)
    const isWrite = transaction.mayWrite
    if (shard !== undefined && useLeader(client, shard, isWrite) !== undefined) return false
    if (shard === undefined && forwarder.defersUntilIdle(client, call.arguments)) return true
    client.transaction = undefined
    client.watched = undefined
    const denial = denialOf(call, transaction)
    if (denial !== undefined) throw new CommandError(denial)
    const { monitors } = call.server
    // The shard that runs the commands does not know their client.
    for (const queued of monitors.isOn ? transaction.commands : [])
      monitors.report(queued.command, { ...call, arguments: queued.arguments })
    if (shard === undefined) {
      crossShard.answer(client, () => crossShard.exec(client, slots[0], transaction, watched))
      return true
    }
    const write = (to: Lane, sink: Sink): void => {
      if (needsUser) for (const queued of transaction.commands) scripts.sendAhead(queued.command, queued.arguments, to)
      if (watched !== undefined)
        to.sendWords([laneCommand, 'WATCHED', ...[...watched].flat().map(String)], discardReply)
      to.sendWords(['MULTI'], discardReply)
      for (const queued of transaction.commands) to.send(queued.arguments, discardReply)
      to.sendWords(['EXEC'], sink)
    }
    const divide = crossShard.divider(client, (sender) => crossShard.exec(sender, slots[0], transaction, watched))
    forwarder.send(client, { shard, slots, isWrite, needsUser, write, divide }, forwarder.reserve(client))
    return true
  }

  #redirect(slots: readonly number[]): void {
    if (slots.length > 0 && isOneSlot(slots)) this.#routing.redirect(slots[0])
  }
}

/**
 * Checks the queued commands' permissions again, because they may have changed. Returns the first error reply, if any.
 */
function denialOf(call: ClientCall, { commands }: Transaction): string | undefined {
  if (call.session.user.isFree) return undefined
  for (const { command, arguments: args } of commands) {
    const denial = call.server.access.refusalInTransaction(command, { ...call, arguments: args })
    if (denial !== undefined) return denial
  }
  return undefined
}
