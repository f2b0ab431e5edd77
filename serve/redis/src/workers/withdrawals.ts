/**
 * Withdraws the writes of a reset client from the lanes that this server has accepted. A lane whose first command waits holds up
 * the rest, and writes from other connections overtake them. Protocol: docs/formats/redis-lane-v1.md
 *
 * Invariant: only a lane that is held up loses commands, because a program may send a write and exit with unread replies.
 */

import type { Client } from '../connection/client.ts'
import type { Command } from '../core/command.ts'
import { CommandError } from '../protocol/command-error.ts'

export class Withdrawals {
  readonly #lanes = new Map<string, Client>()

  name(lane: Client, name: string): void {
    this.#lanes.set(name, lane)
  }

  /** The commands of a lane are numbered from 1. */
  withdraw(name: string, numbers: readonly number[]): void {
    const lane = this.#lanes.get(name)
    if (lane?.deferred === undefined) return
    lane.withdrawn ??= new Set()
    // This forgets the oldest numbers once their commands have ended.
    for (const number of lane.withdrawn) {
      if (number >= lane.commandCount) break
      lane.withdrawn.delete(number)
    }
    for (const number of numbers) lane.withdrawn.add(number)
  }

  forget(lane: Client): void {
    for (const [name, named] of this.#lanes) if (named === lane) this.#lanes.delete(name)
  }
}

/** Throws if the lane's present command is a write that has been withdrawn. */
export function refuseWithdrawn(command: Command, lane: Client): void {
  if (lane.withdrawn?.has(lane.commandCount) !== true) return
  if (command.name === 'exec') lane.transaction = lane.watched = undefined
  else if (!command.mayWrite) return
  lane.leavesShard = false
  throw new CommandError('ERR the command had no effect: its connection was reset')
}
