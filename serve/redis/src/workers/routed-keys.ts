/** Finds a command's keys and their hash slots, for routing. */

import { type SlotMap, slotOf } from '@orbitkv/routing'
import type { Command } from '../core/command.ts'
import { findKeys } from '../core/key-positions.ts'
import type { Session } from '../core/session.ts'
import type { Arguments } from '../protocol/arguments.ts'
import { CommandError } from '../protocol/command-error.ts'

export const crossSlot = "CROSSSLOT Keys in request don't hash to the same slot"

/** The slot of each key, in order. The channel of SPUBLISH does not count as a key. */
export function slotsOfKeys(command: Command, args: Arguments): number[] {
  if (command.spread?.kind === 'publish' || command.spread?.kind === 'here') return []
  const indexes = indexesOfKeys(command, args)
  return indexes.map((index) => slotOf(args.bytes, args.start(index), args.end(index)))
}

/**
 * Returns the hash slots of the queued commands' keys, followed by those of the watched keys. Stops after `enough`
 * slots.
 */
export function slotsOfTransaction({ transaction, watched }: Session, enough = Number.POSITIVE_INFINITY): number[] {
  const slots: number[] = []
  for (const { command, arguments: args } of transaction?.commands ?? []) {
    for (const slot of slotsOfKeys(command, args)) if (slots.push(slot) >= enough) return slots
  }
  for (const name of watched?.keys() ?? []) if (slots.push(slotOfText(name.slice(1))) >= enough) break
  return slots
}

export function slotOfText(key: string): number {
  return slotOf(Buffer.from(key, 'latin1'), 0, key.length)
}

export function isOneSlot(slots: readonly number[]): boolean {
  return slots.every((slot) => slot === slots[0])
}

/** Returns the shard that owns all the slots, or undefined if they belong to several shards. */
export function commonShard(map: SlotMap, slots: readonly number[]): number | undefined {
  const shard = map.shardOfSlot(slots[0])
  return slots.every((slot) => map.shardOfSlot(slot) === shard) ? shard : undefined
}

/** The argument indexes of the keys. There are none for malformed arguments, which the command itself will reject. */
export function indexesOfKeys(command: Command, args: Arguments): number[] {
  const indexes: number[] = []
  const add = (index: number): void => void indexes.push(index)
  for (const spec of command.keys ?? []) if (findKeys(spec, args, 0, add) === 'malformed') return []
  if (command.name === 'sort' || command.name === 'sort_ro') assertNoPatterns(args)
  return indexes
}

/**
 * Rejects the BY and GET patterns of SORT, as Redis Cluster does. They read keys derived from the elements, so their
 * shards cannot be known in advance.
 */
function assertNoPatterns(args: Arguments): void {
  for (let index = 2; index + 1 < args.count; index++) {
    if (args.is(index, 'LIMIT')) index += 2
    else if (args.is(index, 'BY')) {
      if (args.text(++index).includes('*')) throw new CommandError('ERR BY option of SORT denied in cluster mode')
    } else if (args.is(index, 'GET')) throw new CommandError('ERR GET option of SORT denied in cluster mode')
    else if (args.is(index, 'STORE')) index++
  }
}
