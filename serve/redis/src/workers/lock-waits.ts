/** Makes a command wait while a cross-shard transaction has locked the keys that it uses. */

import { hasCode } from '@orbitkv/base'
import type { Shard, Unlock } from '@orbitkv/shard'
import type { ClientCall, LockWait } from '../connection/client.ts'
import type { Command } from '../core/command.ts'
import { lockedText } from '../protocol/cluster-errors.ts'
import { CommandError } from '../protocol/command-error.ts'
import { loadingByte } from './lane.ts'
import { lockedKeysOf } from './locked-keys.ts'
import { slotsOfKeys, slotsOfTransaction } from './routed-keys.ts'

/** A client that cannot resume immediately, because it is not reading its replies, loses the granted lock after this long. */
const turnMsMax = 50

/**
 * Suspends the command if it must wait for locks, and returns true if so. `earlier` is the wait from which the command
 * is resuming, if any. Its locks have already been released, which is safe because their next holder cannot start until
 * the current command has finished.
 */
export function waitsForLocks(
  shard: Shard,
  command: Command,
  call: ClientCall,
  earlier: LockWait | undefined,
): boolean {
  const client = call.session
  if (earlier?.locks === shard.locks && earlier.state !== 'missed') {
    if (earlier.state === 'granted') return false
    if (command.name === 'exec') client.transaction = client.watched = undefined
    throw new CommandError(lockedText)
  }
  const { locks, clock } = shard
  if (locks.isEmpty) return false
  const slots = command.name === 'exec' ? slotsOfTransaction(client) : slotsOfKeys(command, call.arguments)
  const isOfAllKeys = slots.length === 0 && (command.isWrite || command.flags.includes('readonly'))
  if (!isOfAllKeys && slots.length === 0) return false
  const keys =
    command.name === 'exec'
      ? lockedKeysOf(client.transaction?.commands ?? [], client.watched)
      : lockedKeysOf([{ command, arguments: call.arguments }])
  if (!isOfAllKeys && locks.isFree(slots, keys)) return false
  const wait: LockWait = { locks, slots, state: 'missed', release: () => {} }
  const granted = (unlock: Unlock | undefined): void => {
    if (client.isClosed) {
      unlock?.()
      return
    }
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
  // Losing the leadership is not a refusal: the state stays `missed`, and the command is routed again.
  const refused = (error: unknown): void => {
    if (!hasCode(error, 'routing.not_leader')) wait.state = 'refused'
  }
  const request: Promise<Unlock | undefined> = isOfAllKeys ? locks.barrier() : locks.acquire(slots, keys)
  client.lockWait = wait
  // A script may hold these slots for long, and the commands behind this one on its lane may be for others.
  if (client.reportsLoads) call.reply.raw(Uint8Array.of(loadingByte))
  call.server.defer(command, call, request.then(granted, refused))
  return true
}
