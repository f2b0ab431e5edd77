/** The keys that commands lock on a shard. A key has one lock for all databases, since MOVE and COPY reach into others. */

import type { LockedKeys } from '@orbitkv/shard'
import type { Command } from '../core/command.ts'
import type { Arguments } from '../protocol/arguments.ts'
import { latin1 } from '../protocol/text.ts'
import { indexesOfKeys } from './routed-keys.ts'
import { argumentsOf, type Work } from './shard-messages.ts'
import { isOfAllKeys } from './spread.ts'

interface KeyUse {
  readonly command: Command
  readonly arguments: Arguments
  /** Default: the argument indexes of all its keys. */
  readonly indexes?: readonly number[]
}

/** Returns undefined if the commands must lock whole slots. */
export function lockedKeysOf(
  uses: readonly KeyUse[],
  watched: Iterable<readonly [name: string, revision: number]> = [],
): LockedKeys | undefined {
  if (uses.some(({ command }) => reachesOtherKeys(command))) return undefined
  const writes: string[] = []
  const reads = Array.from(watched, ([name]) => name.slice(1))
  for (const { command, arguments: args, indexes = indexesOfKeys(command, args) } of uses) {
    const names = command.mayWrite ? writes : reads
    for (const index of indexes) names.push(latin1(args.bytes, args.start(index), args.end(index)))
  }
  return { writes, reads }
}

export function lockedKeysOfWork(
  { commands, watched }: Work,
  find: (args: Arguments) => Command,
): LockedKeys | undefined {
  const uses = commands.map(argumentsOf).map((args) => ({ command: find(args), arguments: args }))
  return lockedKeysOf(uses, watched)
}

/**
 * A script may use any key of its slots. A command that can create a list may wake a blocked move, which then writes another
 * key of the slot without a lock.
 */
function reachesOtherKeys(command: Command): boolean {
  const { group, name, mayWrite } = command
  if (group === 'scripting' || group === 'orbit' || isOfAllKeys(command)) return true
  return mayWrite && (group === 'list' || /^(rename|copy|move|restore|sort)/.test(name))
}
