/**
 * Keeps the effects of a pipeline in order across shards. Commands for one shard follow each other at once. A command for
 * another starts when they have committed and their messages are delivered.
 */

import type { SlotMap } from '@orbitkv/routing'
import type { ClientCall } from '../connection/client.ts'
import type { Gate } from '../connection/gate.ts'
import type { Command } from '../core/command.ts'
import type { Forwarder } from './forwarder.ts'
import { commonShard, slotsOfKeys, slotsOfTransaction } from './routed-keys.ts'

const subscribers = -1
/** The target of a command for several shards. It equals no target, not even itself. */
const several = Number.NaN

/** Suspends the command if it could overtake the client's earlier ones, and returns true if so. */
export function waitsForEffects(
  command: Command,
  call: ClientCall,
  target: number | undefined,
  forwarder: Forwarder,
  gate: Gate,
): boolean {
  const client = call.session
  if (target === undefined) return false
  if (client.lastTarget !== undefined && client.lastTarget !== target) {
    if (forwarder.defersUntilIdle(client, call.arguments)) return true
    if (client.hasHeldWrite) {
      client.lastTarget = undefined
      call.server.defer(command, call, gate.released(client))
      return true
    }
  }
  client.lastTarget = target
  return false
}

/** Undefined for a command that concerns only its connection. */
export function targetOf(command: Command, { arguments: args, session }: ClientCall, map: SlotMap): number | undefined {
  const spread = command.spread!
  if (spread.kind === 'here') return command.group === 'pubsub' ? several : undefined
  if (spread.kind === 'publish') return subscribers
  const slots = spread.kind === 'exec' ? slotsOfTransaction(session) : slotsOfKeys(command, args)
  return commonShard(map, slots) ?? several
}
