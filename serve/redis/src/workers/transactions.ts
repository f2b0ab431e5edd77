/**
 * WATCH, MULTI and EXEC with several shards. Commands are queued at the connection's worker, and sent together at EXEC.
 *
 * Invariants: all keys of a transaction, watched ones included, are in one slot. A watch does not survive its leader or its
 * lane: EXEC then reports a conflict.
 */

import type { Client } from '../connection/client.ts'
import type { Sink } from '../connection/hole.ts'
import type { Call, Command } from '../core/command.ts'
import type { LocalShard } from '../core/shard.ts'
import type { Spread } from '../core/spread.ts'
import type { Transaction } from '../core/transaction.ts'
import { CommandError } from '../protocol/command-error.ts'
import type { Forwarder } from './forwarder.ts'
import { Lane, nobodyWaits } from './lane.ts'
import type { Lanes } from './lanes.ts'
import type { Placement } from './placement.ts'
import { crossSlot, slotOfKeys } from './routed-keys.ts'
import { aboutAllShards, notInTransactions, runsOtherCommands } from './spread.ts'

export interface TransactionRouting {
  readonly placement: Placement
  readonly lanes: Lanes
  readonly forwarder: Forwarder
  readonly useLeader: (client: Client, shard: number, isWrite: boolean) => LocalShard | undefined
  readonly redirect: (slot: number) => void
}

interface Pin {
  readonly slot: number
  /** What holds the watched keys. */
  watcher: Lane | LocalShard | undefined
}

/** `watch` and `exec` return false if the command is to run here. */
export class RoutedTransactions {
  readonly #routing: TransactionRouting
  readonly #pins = new Map<Client, Pin>()

  constructor(routing: TransactionRouting) {
    this.#routing = routing
  }

  isWatching(client: Client): boolean {
    return this.#pins.get(client)?.watcher !== undefined
  }

  watch({ arguments: found, reply, session }: Call, slot: number): boolean {
    const { forwarder, lanes, placement, useLeader } = this.#routing
    const client = session as Client
    // The command itself reports this error.
    if (client.transaction !== undefined) return false
    if (forwarder.defersUntilIdle(client, found)) return true
    const pin = this.#pin(client, slot)
    if (isLost(pin)) {
      reply.ok()
      return true
    }
    const shard = placement.slots.shardOfSlot(slot)
    const local = pin.watcher instanceof Lane ? undefined : useLeader(client, shard, false)
    if (local !== undefined) {
      pin.watcher = local
      return false
    }
    const lane = lanes.private(client, shard)
    pin.watcher = lane
    const write = (to: Lane, sink: Sink): void => to.send(found, sink)
    forwarder.send(client, { shard, isWrite: false, needsUser: false, lane, write }, forwarder.reserveAndBlock(client))
    return true
  }

  /** Throws if the command cannot be part of the transaction. */
  queue(command: Command, call: Call): void {
    const spread = command.spread as Spread
    const name = command.fullName.split('|')[0] as string
    if (notInTransactions.has(name)) {
      throw new CommandError(`ERR ${name.toUpperCase()} is not allowed in a transaction where there are several shards`)
    }
    if (spread.kind === 'refused') throw new CommandError(spread.error)
    if (spread.kind === 'all' || spread.kind === 'cursor') throw new CommandError(aboutAllShards(command))
    const slot = spread.kind === 'publish' ? undefined : slotOfKeys(command, call.arguments)
    if (slot !== undefined) this.#pin(call.session as Client, slot)
  }

  exec(call: Call): boolean {
    const { forwarder, lanes, placement, useLeader } = this.#routing
    const client = call.session as Client
    const { transaction } = client
    const pin = this.#pins.get(client)
    if (transaction === undefined || pin === undefined) return false
    if (pin.watcher !== undefined && forwarder.defersUntilIdle(client, call.arguments)) return true
    const shard = placement.slots.shardOfSlot(pin.slot)
    const isWatchedRemotely = pin.watcher instanceof Lane
    const isWrite = transaction.mayWrite
    if (
      transaction.isBroken ||
      (!isWatchedRemotely && !isLost(pin) && useLeader(client, shard, isWrite) !== undefined)
    ) {
      this.discard(client)
      return false
    }
    client.transaction = undefined
    client.watched = undefined
    const denial = denialOf(call, transaction)
    if (denial !== undefined || isLost(pin)) {
      this.discard(client)
      if (denial !== undefined) throw new CommandError(denial)
      call.reply.nullArray()
      return true
    }
    this.#pins.delete(client)
    const write = (to: Lane, sink: Sink): void => {
      to.say(['MULTI'], nobodyWaits)
      for (const queued of transaction.commands) to.send(queued.arguments, nobodyWaits)
      to.say(['EXEC'], sink)
    }
    const needsUser = transaction.commands.some(({ command }) => runsOtherCommands(command))
    const lane = isWatchedRemotely ? lanes.private(client, shard) : undefined
    const sink = isWatchedRemotely ? forwarder.reserveAndBlock(client) : forwarder.reserve(client)
    forwarder.send(client, { shard, isWrite, needsUser, lane, write }, sink)
    return true
  }

  discard(client: Client): void {
    const watcher = this.#pins.get(client)?.watcher
    if (watcher instanceof Lane && !watcher.isClosed) watcher.say(['UNWATCH'], nobodyWaits)
    this.#pins.delete(client)
  }

  #pin(client: Client, slot: number): Pin {
    const pin = this.#pins.get(client) ?? { slot, watcher: undefined }
    if (pin.slot !== slot) throw new CommandError(crossSlot)
    this.#routing.redirect(slot)
    this.#pins.set(client, pin)
    return pin
  }
}

function isLost({ watcher }: Pin): boolean {
  return watcher instanceof Lane ? watcher.isClosed : watcher?.isStopped === true
}

/** Permissions may have changed since the commands were queued. */
function denialOf(call: Call, { commands }: Transaction): string | undefined {
  if (call.session.user.isFree) return undefined
  for (const { command, arguments: found } of commands) {
    const denial = call.server.access.refusalInTransaction(command, { ...call, arguments: found })
    if (denial !== undefined) return denial
  }
  return undefined
}
