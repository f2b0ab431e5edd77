/** Defines which commands are written to the audit log, and which of their arguments are safe to record. */

import type { Arguments } from '../protocol/arguments.ts'
import type { Session } from './session.ts'

/**
 * The full names of the audited commands. A command that changes users is recorded a second time, with its result
 * (commands/change-users.ts).
 */
export const auditedCommands: ReadonlySet<string> = new Set(
  `acl|setuser acl|deluser acl|load acl|save config|set config|rewrite config|resetstat client|kill client|pause client|unpause
   flushall flushdb swapdb script|flush save bgsave bgrewriteaof shutdown monitor debug slowlog|reset latency|reset
   orbit.backup orbit.verify`.split(/\s+/),
)

const argumentsMax = 16

/** Returns the arguments to record, or undefined if the call only polls for a status. */
export function auditedArguments(fullName: string, args: Arguments): string | undefined {
  const first = fullName.includes('|') ? 2 : 1
  const words = Array.from({ length: Math.min(args.count - first, argumentsMax) }, (_, i) => args.text(first + i))
  if (fullName.startsWith('orbit.') && args.is(1, 'STATUS')) return undefined
  if (fullName === 'acl|setuser') return words[0]
  // A mistyped name could shift a password into any position, so only words that look like setting names are recorded.
  if (fullName === 'config|set')
    return words.filter((word, i) => i % 2 === 0 && /^[a-z]+(-[a-z]+)*$/i.test(word)).join(' ')
  return words.join(' ')
}

/** The database in which the session's next command will run, which a queued SELECT changes. */
export function databaseOf({ database, transaction }: Session): number {
  return transaction?.selected ?? database
}
