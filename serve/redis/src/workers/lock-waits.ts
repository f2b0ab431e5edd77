/** Keeps a command that is about to run on a shard from touching slots that a transaction across shards has locked. */

import { hasCode } from '@orbitkv/base'
import type { Shard, Unlock } from '@orbitkv/shard'
import type { Client, LockWait } from '../connection/client.ts'
import type { Call, Command } from '../core/command.ts'
import { lockedText } from '../protocol/cluster-errors.ts'
import { CommandError } from '../protocol/command-error.ts'
import { slotsOfKeys, slotsOfTransaction } from './routed-keys.ts'

/** A client that cannot go on at once, because it does not read its replies, gives up its turn after this long. */
const turnMsMax = 50

/**
 * True if the command has been suspended. `earlier` is the wait that it is resumed from, which has released its lock: the
 * next holder starts only after the current command.
 */
export function waitsForLocks(shard: Shard, command: Command, call: Call, earlier: LockWait | undefined): boolean {
  const client = call.session as Client
  if (earlier?.locks === shard.locks && earlier.state !== 'missed') {
    if (earlier.state === 'granted') return false
    if (command.name === 'exec') client.transaction = client.watched = undefined
    throw new CommandError(lockedText)
  }
  const { locks, clock } = shard
  if (locks.isEmpty) return false
  const slots = command.name === 'exec' ? slotsOfTransaction(client) : slotsOfKeys(command, call.arguments)
  const isOfAllKeys = slots.length === 0 && (command.isWrite || command.flags.includes('readonly'))
  if (!isOfAllKeys && (slots.length === 0 || locks.isFree(slots))) return false
  const wait: LockWait = { locks, state: 'missed', release: () => {} }
  const granted = (unlock: Unlock | undefined): void => {
    const timer = clock.after(turnMsMax, () => {
      wait.state = 'missed'
      unlock?.()
    })
    wait.state = 'granted'
    wait.release = () => {
      timer.cancel()
      unlock?.()
    }
  }
  // After a change of role the command is routed anew.
  const refused = (error: unknown): void => {
    if (!hasCode(error, 'routing.not_leader')) wait.state = 'refused'
  }
  const request: Promise<Unlock | undefined> = isOfAllKeys ? locks.barrier() : locks.acquire(slots)
  client.lockWait = wait
  call.server.defer(command, call, request.then(granted, refused))
  return true
}
