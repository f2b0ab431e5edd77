/** Reads a command's keys from disk before it runs, so that a page fault does not stall the worker's other clients. */

import type { Call, Command } from '../core/command.ts'

/** Bounds the disk reads that one command starts. */
const coldKeysMax = 128

/**
 * Starts reading the command's keys into memory. Returns a promise for the reads, or undefined if the keys are already
 * there. It covers only the first `coldKeysMax` keys, and not the elements of collections.
 */
export function warmKeys({ keyRange }: Command, call: Call): Promise<unknown> | undefined {
  if (keyRange === undefined) return undefined
  const { arguments: args, databases, session } = call
  const { first, last, step } = keyRange
  const end = Math.min(last < 0 ? args.count + last : last, args.count - 1, first + (coldKeysMax - 1) * step)
  const keyspace = databases.keyspaceOf(session.database)
  let reads: Promise<void>[] | undefined
  for (let i = first; i <= end; i += step) {
    const read = databases.base.warm?.(keyspace, args.bytes, args.start(i), args.end(i))
    if (read !== undefined) reads = [...(reads ?? []), read]
  }
  return reads && Promise.all(reads)
}
